//! Loads nftables rule sets, each as one transaction, through `nft -f -`.

use std::collections::BTreeSet;
use std::io;

use super::KernelError;
use super::netns::{Netns, Threads};
use super::program::{complaint, run};

/// Loads a rule set into this process's own namespace.
///
/// # Errors
/// [`KernelError::Rules`] with the output of `nft`; the old rules stay in effect.
pub async fn load_here(text: String) -> Result<(), KernelError> {
    let outcome = tokio::task::spawn_blocking(move || load(&text))
        .await
        .unwrap_or_else(|e| Err(io::Error::other(e)));
    judge(outcome)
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

fn judge(outcome: io::Result<Option<String>>) -> Result<(), KernelError> {
    match outcome {
        Ok(None) => Ok(()),
        Ok(Some(message)) => Err(KernelError::Rules { message }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Err(KernelError::NoNft),
        Err(source) => Err(KernelError::Io { what: "running nft".into(), source }),
    }
}

/// `Some`: nft's error message. A child starts in the namespace of the thread that starts it.
fn load(text: &str) -> io::Result<Option<String>> {
    let output = run("nft", &["-f", "-"], text)?;
    Ok((!output.status.success()).then(|| complaint(&output)))
}

/// The tables of the calling thread's namespace, such as `inet filter`.
///
/// # Errors
/// When they cannot be listed.
pub fn tables() -> Result<BTreeSet<String>, KernelError> {
    let source = |source| KernelError::Io { what: "running nft".into(), source };
    let output = run("nft", &["list", "tables"], "").map_err(source)?;
    if !output.status.success() {
        return Err(KernelError::Rules { message: complaint(&output) });
    }
    let list = String::from_utf8_lossy(&output.stdout);
    Ok(list
        .lines()
        .filter_map(|line| line.trim_end().strip_prefix("table "))
        .map(str::to_owned)
        .collect())
}

/// The output of `list` commands, if they succeed.
pub async fn list(commands: String) -> Option<String> {
    let one = |command: &str| {
        let output = run("nft", &[command], "").ok().filter(|it| it.status.success())?;
        String::from_utf8(output.stdout).ok()
    };
    tokio::task::spawn_blocking(move || commands.lines().map(one).collect()).await.ok()?
}
