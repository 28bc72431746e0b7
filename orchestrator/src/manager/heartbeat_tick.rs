//! Follows the cluster's `Raft.HeartbeatTick`, the factor on Raft's times for managers that are far
//! apart.
//!
//! Raft's times are fixed while it runs, and are needed before the state can be read. So a manager
//! keeps the factor in a file, and when it changes, stops to be started again by its agent.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use orchestrator_core::State;
use tokio::time::sleep;
use transport::backoff::Backoff;

use crate::host::write_secret;
use crate::log::Log;

const FILE: &str = "heartbeat-tick";

/// With more, an election would outlast the wait of a request for a leader.
const MAX: u32 = 3;

/// The time between the restarts of two managers, so that the others keep their quorum.
const RESTART_INTERVAL: Duration = Duration::from_secs(5);

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// The factor that this manager was started with.
pub(super) struct HeartbeatTick {
    pub(super) factor: u32,
    file: PathBuf,
}

impl HeartbeatTick {
    /// A file that is missing or damaged is written again once the state is known.
    pub(super) fn read(folder: &Path) -> HeartbeatTick {
        let file = folder.join(FILE);
        let ticks = std::fs::read_to_string(&file).ok().and_then(|text| text.trim().parse().ok());
        HeartbeatTick { factor: factor_of(ticks.unwrap_or(1)), file }
    }

    /// Returns when the manager has to restart with another factor.
    pub(super) async fn changed(&self, log: &Log<State>) {
        let (mut saved, mut backoff) = (self.factor, BACKOFF);
        // While the log is replayed, the state has earlier values.
        let replayed = log.extent().last;
        loop {
            let wanted = other_than(saved, log, replayed).await;
            if let Err(error) = write_secret(&self.file, format!("{wanted}\n").as_bytes()) {
                tracing::error!(%error, file = %self.file.display(), "cannot save Raft.HeartbeatTick");
                backoff.pause().await;
                continue;
            }
            saved = wanted;
            let before = log.members().iter().filter(|member| member.node < log.node()).count();
            sleep(RESTART_INTERVAL * (u32::try_from(before).unwrap_or(0) + 1)).await;
            let state = &log.state().state;
            if wanted == self.factor || factor_in(state) != Some(wanted) {
                continue;
            }
            if state.cluster().is_some_and(|cluster| cluster.unlock_key.is_some()) {
                tracing::warn!(
                    "Raft.HeartbeatTick has changed; restart and unlock this manager to apply it"
                );
                continue;
            }
            tracing::info!(heartbeat_tick = wanted, "restarting to apply Raft.HeartbeatTick");
            return;
        }
    }
}

/// Waits for a state from position `from` on whose factor is not `known`.
async fn other_than(known: u32, log: &Log<State>, from: u64) -> u32 {
    let (mut now, mut changes) = log.watch();
    loop {
        match factor_in(&now.state) {
            Some(factor) if factor != known && now.position >= from => return factor,
            Some(_) | None => drop(now),
        }
        if changes.next_throttled().await.is_none() {
            return pending().await;
        }
        now = log.state();
    }
}

fn factor_in(state: &State) -> Option<u32> {
    state.cluster().map(|cluster| factor_of(cluster.spec.raft.heartbeat_tick))
}

/// The first release accepted any number, so none is refused.
fn factor_of(ticks: i64) -> u32 {
    u32::try_from(ticks.clamp(1, MAX.into())).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_factor_is_within_its_limits_whatever_the_file_has() {
        let folder = tempfile::tempdir().expect("a folder");
        assert_eq!(HeartbeatTick::read(folder.path()).factor, 1);
        for (text, factor) in [("2\n", 2), ("0", 1), ("-4", 1), ("1000", MAX), ("two", 1)] {
            std::fs::write(folder.path().join(FILE), text).expect("written");
            assert_eq!(HeartbeatTick::read(folder.path()).factor, factor, "{text:?}");
        }
    }
}
