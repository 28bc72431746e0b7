//! Loads nftables rule sets, each as one transaction, through `nft -f -`.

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

/// Whether the namespace of the calling thread has all of these tables, given as family and name.
///
/// # Errors
/// When they cannot be listed.
pub fn has_tables(wanted: &[(&str, &str)]) -> Result<bool, KernelError> {
    let source = |source| KernelError::Io { what: "running nft".into(), source };
    let output = run("nft", &["list", "tables"], "").map_err(source)?;
    if !output.status.success() {
        return Err(KernelError::Rules { message: complaint(&output) });
    }
    let list = String::from_utf8_lossy(&output.stdout);
    let has = |(family, name): &(&str, &str)| {
        list.lines().any(|line| line.trim_end() == format!("table {family} {name}"))
    };
    Ok(wanted.iter().all(has))
}
