//! Loads nftables rule sets, each as one transaction, through `nft -f -`.

use std::collections::BTreeSet;
use std::io;
use std::process::Output;

use super::KernelError;
use super::netns::{Netns, Threads};
use super::program::{printed, run};

/// Loads a rule set into this process's own namespace.
///
/// # Errors
/// [`KernelError::Refused`] with the output of `nft`; the old rules stay in effect.
pub async fn load_here(text: String) -> Result<(), KernelError> {
    let outcome = tokio::task::spawn_blocking(move || load(&text)).await;
    judge(outcome.map_err(io::Error::other).flatten())
}

/// Loads a rule set into a namespace.
///
/// # Errors
/// See [`load_here`].
pub async fn load_inside(
    threads: &Threads,
    netns: &Netns,
    text: String,
) -> Result<(), KernelError> {
    judge(threads.inside(netns, move || load(&text)).await)
}

fn judge(outcome: io::Result<Output>) -> Result<(), KernelError> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(KernelError::NoNft),
        outcome => printed("nft", outcome).map(drop),
    }
}

/// A child starts in the namespace of the thread that starts it.
fn load(text: &str) -> io::Result<Output> {
    run("nft", &["-f", "-"], text)
}

/// The tables of the calling thread's namespace, such as `inet filter`.
///
/// # Errors
/// When they cannot be listed.
pub fn tables() -> Result<BTreeSet<String>, KernelError> {
    let list = printed("nft", run("nft", &["list", "tables"], ""))?;
    let names = list.lines().filter_map(|line| line.trim_end().strip_prefix("table "));
    Ok(names.map(str::to_owned).collect())
}

/// The output of `list` commands, if they succeed.
pub async fn list(commands: String) -> Option<String> {
    let one = |command: &str| printed("nft", run("nft", &[command], "")).ok();
    tokio::task::spawn_blocking(move || commands.lines().map(one).collect()).await.ok()?
}
