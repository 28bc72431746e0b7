//! `autolock`, `unlock-key`, `unlock`: managers that need a key after a restart.

use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};
use model::api::UnlockKey;
use serde_json::Value;

use super::cluster::Swarm;
use crate::client::Client;

/// `swarmctl autolock`
#[derive(Debug, Args)]
pub struct AutolockArgs {
    /// New autolock setting
    #[arg(value_enum)]
    wanted: Wanted,
}

/// `swarmctl unlock-key`
#[derive(Debug, Args)]
pub struct UnlockKeyArgs {
    /// Rotate the unlock key; offline managers need the old key until they reconnect
    #[arg(long)]
    rotate: bool,
    /// Only print the key
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Wanted {
    /// Require the unlock key after a manager restarts
    On,
    /// Start managers without a key
    Off,
}

/// Enables or disables autolock.
///
/// # Errors
/// When an API call fails.
pub async fn autolock(client: &Client, args: &AutolockArgs) -> anyhow::Result<()> {
    let mut swarm: Swarm = client.get("/swarm").await?;
    let on = args.wanted == Wanted::On;
    swarm.spec["EncryptionConfig"]["AutoLockManagers"] = Value::Bool(on);
    swarm.update(client, "").await?;
    if on {
        return show(client).await;
    }
    crate::output::print("Managers start without a key.\n")
}

/// Prints or rotates the unlock key.
///
/// # Errors
/// When an API call fails, or managers are not locked.
pub async fn unlock_key(client: &Client, args: &UnlockKeyArgs) -> anyhow::Result<()> {
    if args.rotate {
        let swarm: Swarm = client.get("/swarm").await?;
        // Like Docker's, the API would accept the request and do nothing.
        if swarm.spec["EncryptionConfig"]["AutoLockManagers"] != true {
            bail!("managers are not locked by a key, so there is none to rotate");
        }
        swarm.update(client, "&rotateManagerUnlockKey=true").await?;
    }
    if args.quiet {
        return crate::output::print(&format!("{}\n", key(client).await?));
    }
    show(client).await
}

/// Unlocks this host's manager.
///
/// # Errors
/// When an API call fails, or the key is not the right one.
pub async fn unlock(client: &Client) -> anyhow::Result<()> {
    match client.swarm_info().await?.local_node_state.as_str() {
        "locked" => {}
        "inactive" | "" => bail!("this host is not a node of a cluster"),
        _ => bail!("the manager of this host is not locked"),
    }
    let unlock_key = tokio::task::spawn_blocking(read_key).await.context("reading the key")??;
    let _: Value = client.post("/swarm/unlock", &UnlockKey { unlock_key }).await?;
    crate::output::print("Unlocked.\n")
}

/// Reads a line from standard input without echo.
fn read_key() -> anyhow::Result<String> {
    let line = crate::prompt::secret("Unlock key: ")?;
    let key = line.trim();
    if key.is_empty() {
        bail!("no key was given");
    }
    Ok(key.to_owned())
}

async fn key(client: &Client) -> anyhow::Result<String> {
    let UnlockKey { unlock_key } = client.get("/swarm/unlockkey").await?;
    if unlock_key.is_empty() {
        bail!("managers are not locked, so there is no key (swarmctl autolock on)");
    }
    Ok(unlock_key)
}

/// Prints the key and how to use it.
pub(super) async fn show(client: &Client) -> anyhow::Result<()> {
    let key = key(client).await?;
    crate::output::print(&format!(
        "A manager that is restarted waits for this key (swarmctl unlock on its host):\n\n    {key}\n\n\
         Keep it where you keep passwords. Without it a manager's data cannot be read any more.\n"
    ))
}
