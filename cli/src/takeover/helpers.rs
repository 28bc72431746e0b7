//! Has the Swarm run this program on its nodes.
//!
//! The program is static and comes from the node's own disk, so any image that the node has will do.

use std::time::Duration;

use anyhow::Context as _;
use bytes::BytesMut;
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::api::{self, items, say, text, until};
use super::host::{LocalHost, SECRETS};
use super::link::{self, Link, Listener};
use super::snapshot::{HELPER_LABEL, has_ended};
use crate::client::{Client, filters};

const PROGRAM: &str = "/.swarmctl";
const HOST_ROOT: &str = "/.host";
const TICKET: &str = "ticket";

/// How a helper was started.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Mode {
    /// By a user on the host.
    Manual,
    /// By the Swarm, with the host's files.
    #[value(hide = true)]
    Host,
    /// By the Swarm, with secrets and nothing of the host.
    #[value(hide = true)]
    Secrets,
}

/// `swarmctl takeover --helper`
pub async fn run(mode: Mode) -> anyhow::Result<()> {
    let mut ticket = String::new();
    if let Mode::Manual = mode {
        say("Paste the ticket. This command ends when the one on the manager does.");
        std::io::stdin().read_line(&mut ticket)?;
    } else {
        ticket = std::fs::read_to_string(format!("{SECRETS}/{TICKET}"))?;
    }
    if let Mode::Host = mode {
        std::os::unix::fs::chroot(HOST_ROOT)?;
        std::env::set_current_dir("/")?;
    }
    link::serve(&ticket, LocalHost::new()?).await
}

pub struct Helpers {
    pub swarm: Client,
    pub listener: Listener,
    pub limit: Duration,
}

/// Where a helper is to run.
pub struct Place<'a> {
    pub node: &'a str,
    pub name: &'a str,
    /// Tried in turn.
    pub images: Vec<String>,
    /// Ids and names. A helper gets either these or the host's files.
    pub secrets: Vec<(&'a str, &'a str)>,
}

impl Helpers {
    /// Returns the image that has worked.
    pub async fn start(&self, place: &Place<'_>) -> anyhow::Result<(Link, String)> {
        let mut failure = None;
        for image in &place.images {
            match self.start_in(place, image).await {
                Ok(link) => return Ok((link, image.clone())),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        let failure =
            failure.unwrap_or_else(|| anyhow::anyhow!("it takes no tasks, or has no image"));
        Err(failure.context(format!("Swarm cannot run a helper on {}", place.name)))
    }

    pub async fn start_by_hand(&self, name: &str) -> anyhow::Result<Link> {
        let (ticket, arrival) = self.listener.invite()?;
        say(&format!(
            "On {name}, run `sudo swarmctl takeover --helper` and paste this ticket, which works once:\n\n{ticket}\n"
        ));
        let stream = tokio::time::timeout(self.limit, arrival).await.ok();
        Ok(Link::remote(name, stream.with_context(|| format!("no helper was started on {name}"))??))
    }

    async fn start_in(&self, place: &Place<'_>, image: &str) -> anyhow::Result<Link> {
        let (ticket, arrival) = self.listener.invite()?;
        let name = format!("swarmctl-takeover-{:.12}", link::random()?);
        let secret = json!({"Name": name, "Labels": {HELPER_LABEL: ""}, "Data": BASE64.encode(ticket.as_bytes())});
        let secret: Value = self.swarm.post("/secrets/create", &secret).await?;
        let spec = spec(place, image, &name, text(&secret["ID"]))?;
        let service: Value = self.swarm.post("/services/create", &spec).await?;
        let id = text(&service["ID"]);
        let watch = until(self.limit, async || {
            let state = match api::tasks(&self.swarm, &[id]).await?.into_iter().next() {
                Some(task) if task.status.err.contains("bind source path does not exist") => {
                    anyhow::bail!("install the package of swarmctl there ({})", task.status.err)
                }
                Some(task) if has_ended(&task) => {
                    anyhow::bail!(self.output(id).await.unwrap_or(task.status.err))
                }
                task => task.map_or("new".to_owned(), |it| it.status.state),
            };
            Ok(Some(format!("the helper on {} is {state}", place.name)))
        });
        tokio::select! {
            stream = arrival => Ok(Link::remote(place.name, stream?)),
            Err(error) = watch => Err(error),
        }
    }

    async fn output(&self, service: &str) -> Option<String> {
        let path = format!("/services/{service}/logs?stderr=1&tail=1");
        let read = async {
            let response = self.swarm.open(http::Method::GET, &path).await.ok()?;
            transport::client::read(response.into_body(), 1 << 16).await.ok()
        };
        let body = tokio::time::timeout(Duration::from_secs(10), read).await.ok()??;
        let (_, line) = crate::stream::next_frame(&mut BytesMut::from(&body[..]))?;
        Some(String::from_utf8_lossy(&line).trim().trim_start_matches("swarmctl: ").to_owned())
    }
}

fn spec(place: &Place<'_>, image: &str, name: &str, ticket: &str) -> anyhow::Result<Value> {
    let secret = |id: &str, name: &str, file: &str| json!({"SecretID": id, "SecretName": name, "File": {"Name": file, "UID": "0", "GID": "0", "Mode": 0o400}});
    let mut secrets = vec![secret(ticket, name, TICKET)];
    secrets.extend(place.secrets.iter().map(|(id, name)| secret(id, name, id)));
    let program = std::env::current_exe()?;
    let mut mounts = vec![
        json!({"Type": "bind", "Source": program.to_string_lossy(), "Target": PROGRAM, "ReadOnly": true}),
    ];
    let is_for_host = place.secrets.is_empty();
    mounts.extend(is_for_host.then(|| json!({"Type": "bind", "Source": "/", "Target": HOST_ROOT})));
    Ok(json!({
        "Name": name,
        "Labels": {HELPER_LABEL: ""},
        "EndpointSpec": {"Mode": "dnsrr"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": image,
                // Nothing of the image runs: neither its entrypoint nor its health check.
                "Command": [PROGRAM, "takeover", "--helper", if is_for_host { "host" } else { "secrets" }],
                "Healthcheck": {"Test": ["NONE"]},
                "User": "0:0",
                "Dir": "/",
                "StopSignal": "SIGKILL",
                "Privileges": {"SELinuxContext": {"Disable": true}},
                "Mounts": mounts,
                "Secrets": secrets,
            },
            "LogDriver": {"Name": "json-file"},
            "Networks": [{"Target": "host"}],
            "Placement": {"Constraints": [format!("node.id == {}", place.node)]},
            "RestartPolicy": {"Condition": "none"},
        },
    }))
}

/// Removes all helpers, also those of a run that was killed.
pub async fn remove(swarm: &Client) -> anyhow::Result<()> {
    for kind in ["services", "secrets"] {
        let found: Value =
            swarm.get(&format!("/{kind}?filters={}", filters(&[("label", HELPER_LABEL)]))).await?;
        for it in items(&found) {
            api::remove(swarm, &format!("/{kind}/{}", text(&it["ID"]))).await?;
        }
    }
    Ok(())
}
