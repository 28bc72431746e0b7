//! Object names for shell completion.
//!
//! The user is waiting at a prompt, so timeouts are short and errors yield no names.

use std::time::Duration;

use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use model::api::{Service, Task};
use model::spec::STACK_LABEL;
use serde_json::Value;
use tokio::time::timeout;

use crate::client::Client;
use crate::endpoint::{ApiEndpoint, EndpointArgs, environment};
use crate::tasks::{name_of, service_names};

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
        let names = runtime.block_on(async { timeout(TIMEOUT, fetch(&client, kind)).await.ok()? });
        runtime.shutdown_background();
        names
    };
    let mut names = lookup().unwrap_or_default();
    names.sort();
    names.dedup();
    names
}

async fn fetch(client: &Client, kind: NameKind) -> Option<Vec<String>> {
    let all = |found: &Value, pointer: &str| -> Vec<String> {
        let objects = found.as_array().into_iter().flatten();
        objects.filter_map(|it| Some(it.pointer(pointer)?.as_str()?.to_owned())).collect()
    };
    let list = async |path: &str, pointer: &str| Some(all(&client.get(path).await.ok()?, pointer));
    match kind {
        NameKind::Service => list("/services", "/Spec/Name").await,
        NameKind::Scale => {
            Some(list("/services", "/Spec/Name").await?.into_iter().map(|it| it + "=").collect())
        }
        NameKind::Node => list("/nodes", "/Description/Hostname").await,
        NameKind::Secret => list("/secrets", "/Spec/Name").await,
        NameKind::Config => list("/configs", "/Spec/Name").await,
        NameKind::Network => list("/networks", "/Name").await,
        NameKind::Stack => list("/services", &format!("/Spec/Labels/{STACK_LABEL}")).await,
        NameKind::Volume => {
            // Workers have only the first list, and a cluster without a leader is slow to say so.
            let mut names = Vec::new();
            for path in ["/volumes", "/cluster-volumes"] {
                if let Ok(Ok(response)) = timeout(TIMEOUT / 2, client.get::<Value>(path)).await {
                    names.extend(all(&response["Volumes"], "/Name"));
                }
            }
            Some(names)
        }
        NameKind::Task => {
            let services: Vec<Service> = client.get("/services").await.ok()?;
            let names = service_names(&services);
            let tasks =
                client.list::<Task>("/tasks", &[("desired-state", "running")]).await.ok()?;
            let is_named = |it: &&Task| {
                names.contains_key(&*it.service_id) && (it.slot > 0 || !it.node_id.is_empty())
            };
            let tasks = tasks.iter().filter(is_named).map(|task| name_of(task, &names));
            Some(tasks.chain(services.iter().map(|it| it.spec.name.clone())).collect())
        }
    }
}
