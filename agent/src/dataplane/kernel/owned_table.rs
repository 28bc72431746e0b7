//! An nftables table that no other program can change, not even by `nft flush ruleset`.
//!
//! The kernel ties such a table to the socket that made it, so an `nft` process stays to hold it.
//! That ends with its input, and so with this process. Needs Linux 5.12.

use std::io;
use std::process::Stdio;

use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

use super::program::PLACES;

/// The table exists until this is dropped.
#[derive(Debug)]
pub struct OwnedTable {
    holder: Child,
    chains: String,
}

impl OwnedTable {
    /// Loads `chains`, which are on one line, in the family `inet`. The name gets a random suffix,
    /// because a predecessor may still hold its own. A refusal shows on standard error.
    ///
    /// # Errors
    /// `nft` cannot be started.
    pub async fn load(name: &str, chains: String) -> io::Result<OwnedTable> {
        let spawn = |place| {
            let mut nft = Command::new(format!("{place}nft"));
            // It would write a history file there.
            nft.arg("--interactive").env("HOME", "/nonexistent");
            nft.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true).spawn().ok()
        };
        let mut holder = PLACES.into_iter().find_map(spawn).ok_or(io::ErrorKind::NotFound)?;
        let suffix: u32 = rand::random();
        let line = format!("add table inet {name}-{suffix:08x} {{ flags owner; {chains} }}\n");
        holder.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(line.as_bytes()).await?;
        Ok(OwnedTable { holder, chains })
    }

    /// Whether it still exists, with these chains.
    pub fn holds(&mut self, chains: &str) -> bool {
        self.chains == chains && matches!(self.holder.try_wait(), Ok(None))
    }
}
