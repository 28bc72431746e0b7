//! Object names for shell completion.
//!
//! The user is waiting at a prompt, so timeouts are short and errors yield no names.

use std::time::Duration;

use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use serde_json::Value;

use crate::client::Client;
use crate::endpoint::{ApiEndpoint, EndpointArgs, environment};

/// How long a prompt may wait.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// The kind of name to complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    Service,
    /// A service name with its separator: `web=`.
    Scale,
    Task,
    Node,
    Stack,
    Secret,
    Config,
    Network,
    /// A volume of the cluster, or of the API's host.
    Volume,
}

/// The completion candidates for a kind.
#[must_use]
pub fn of(kind: NameKind) -> ArgValueCandidates {
    ArgValueCandidates::new(move || names(kind).into_iter().map(CompletionCandidate::new).collect())
}

fn names(kind: NameKind) -> Vec<String> {
    let lookup = || {
        let client =
            Client::at(&ApiEndpoint::choose(&EndpointArgs::default(), &environment).ok()?).ok()?;
        // `ssh` might ask for a password in the middle of the user's line.
        if client.host().starts_with("ssh://") {
            return None;
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let names = runtime.block_on(async {
            tokio::time::timeout(TIMEOUT, fetch(&client, kind)).await.ok().flatten()
        });
        runtime.shutdown_background();
        names
    };
    let mut names = lookup().unwrap_or_default();
    names.sort();
    names.dedup();
    names
}

async fn fetch(client: &Client, kind: NameKind) -> Option<Vec<String>> {
    let list = |path: &'static str| async move { client.get::<Vec<Value>>(path).await.ok() };
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let all = |found: Vec<Value>, of: fn(&Value) -> &Value| {
        found.iter().filter_map(|object| text(of(object))).collect::<Vec<_>>()
    };
    Some(match kind {
        NameKind::Service => all(list("/services").await?, |s| &s["Spec"]["Name"]),
        NameKind::Scale => {
            let services = all(list("/services").await?, |s| &s["Spec"]["Name"]);
            services.into_iter().map(|name| format!("{name}=")).collect()
        }
        NameKind::Volume => {
            // Workers have only the first list, and a cluster without a leader is slow to say so.
            let mut names = Vec::new();
            for path in ["/volumes", "/cluster-volumes"] {
                let response = tokio::time::timeout(TIMEOUT / 2, client.get::<Value>(path)).await;
                if let Ok(Ok(response)) = response
                    && let Some(volumes) = response["Volumes"].as_array()
                {
                    names.extend(all(volumes.clone(), |v| &v["Name"]));
                }
            }
            names
        }
        NameKind::Node => all(list("/nodes").await?, |n| &n["Description"]["Hostname"]),
        NameKind::Secret => all(list("/secrets").await?, |s| &s["Spec"]["Name"]),
        NameKind::Config => all(list("/configs").await?, |c| &c["Spec"]["Name"]),
        NameKind::Network => all(list("/networks").await?, |n| &n["Name"]),
        NameKind::Stack => {
            all(list("/services").await?, |s| &s["Spec"]["Labels"][model::spec::STACK_LABEL])
        }
        NameKind::Task => {
            let services = list("/services").await?;
            let name_of = |id: &Value| {
                services.iter().find(|s| s["ID"] == *id).and_then(|s| text(&s["Spec"]["Name"]))
            };
            let tasks =
                list("/tasks?filters=%7B%22desired-state%22%3A%5B%22running%22%5D%7D").await?;
            let slot = |task: &Value| task["Slot"].as_u64().filter(|slot| *slot > 0);
            let name = |task: &Value| {
                let service = name_of(&task["ServiceID"])?;
                Some(match slot(task) {
                    Some(slot) => format!("{service}.{slot}"),
                    None => format!("{service}.{}", text(&task["NodeID"])?),
                })
            };
            let mut names: Vec<String> = tasks.iter().filter_map(name).collect();
            names.extend(all(services.clone(), |s| &s["Spec"]["Name"]));
            names
        }
    })
}
