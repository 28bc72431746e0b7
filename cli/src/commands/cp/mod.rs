//! `cp`: copies files between this machine and a task on any node, by the rules of `docker cp`.

mod download;
mod upload;

use super::target;
use crate::UsageError;
use crate::client::{Client, encoded};

/// `swarmctl cp`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl cp shop_db:/tmp/dump.sql .       from a running task of a service\n  \
    swarmctl cp ./site/. web.2:/srv/www       the contents of a directory, into one task\n  \
    swarmctl cp web.2:/var/log - | tar -t     - is a tar archive on standard output or input\n\n\
    What is copied into a container is gone when its task is replaced, unless it is in a volume.")]
pub struct CpArgs {
    /// A local path, or TASK:PATH with a task (web.2, or its id) or a service
    source: String,
    /// A local path or TASK:PATH; the source is copied into it if it is a directory
    destination: String,
}

/// Copies.
///
/// # Errors
/// When the task or a path does not exist, or the transfer fails.
pub async fn run(client: &Client, args: &CpArgs) -> anyhow::Result<()> {
    let (from, to) = (remote(&args.source), remote(&args.destination));
    let Some((name, path)) = from.xor(to).filter(|(_, path)| !path.is_empty()) else {
        anyhow::bail!(UsageError(
            "expected one local path and one TASK:PATH, such as web.1:/etc/hosts".to_owned(),
        ));
    };
    let target = target::find(client, name).await?;
    let container = format!("/containers/{}", encoded(&target.container));
    // Afterwards, "not found" can only mean the path.
    client
        .get::<serde_json::Value>(&format!("{container}/json"))
        .await
        .map_err(|error| target.explain(error))?;
    let remote = RemotePath { client, container, name: target.name(), path };
    if from.is_some() {
        download::run(&remote, &args.destination).await?;
        eprintln!("Copied {}:{path} to {}", remote.name, args.destination);
    } else {
        upload::run(&args.source, &remote).await?;
        eprintln!("Copied {} to {}:{path}", args.source, remote.name);
    }
    Ok(())
}

/// A path in a container.
struct RemotePath<'a> {
    client: &'a Client,
    /// The container's path in the API.
    container: String,
    /// The task's name, for messages.
    name: &'a str,
    path: &'a str,
}

impl RemotePath<'_> {
    fn archive(&self, path: &str) -> String {
        format!("{}/archive?path={}", self.container, encoded(path))
    }
}

/// `TASK:PATH` split. `./a:b` and `C:\a` are local.
fn remote(text: &str) -> Option<(&str, &str)> {
    let is_drive = |name: &str| cfg!(windows) && name.len() == 1;
    text.split_once(':')
        .filter(|(name, _)| !name.is_empty() && !name.contains(['/', '\\']) && !is_drive(name))
}

/// Whether a source stands for the contents of a directory, instead of the directory.
fn means_contents(source: &str) -> bool {
    matches!(source.trim_end_matches('/').rsplit('/').next(), Some("" | "." | ".."))
}
