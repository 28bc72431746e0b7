//! Hands proposals to Raft in rounds: those that arrive while one round is written form the next.
//!
//! Raft's thread has priority. Without rounds it would take each proposal as it comes, and every
//! manager would pay for a message, an fsync and a wake-up of all watchers per entry.

use std::time::Duration;

use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::mpsc;

use super::state_machine::StateMachine;
use super::time::timeout;
use super::types::{Text, TypeConfig};
use super::{Raft, latest};

/// Proposals that wait for a round at most; further proposers wait for room.
const MAX_ROUND: usize = 1_024;

/// The next round begins after this at the latest, so that rounds overlap on slow disks and networks.
const MAX_WAIT: Duration = Duration::from_millis(20);

type Outcome = ClientWriteResult<TypeConfig>;

pub(super) struct GroupCommit {
    queue: mpsc::Sender<(Text, ProgressResponder<TypeConfig, Outcome>)>,
}

impl GroupCommit {
    /// The future submits the rounds, and ends with the handle or with Raft. `applied` is the position
    /// of the state.
    pub(super) fn new<M: StateMachine>(
        raft: Raft<M>,
        mut applied: latest::Receiver<u64>,
    ) -> (GroupCommit, impl Future<Output = ()>) {
        let (queue, mut waiting) = mpsc::channel(MAX_ROUND);
        let submit = async move {
            let mut round = Vec::new();
            while waiting.recv_many(&mut round, MAX_ROUND).await > 0 {
                let before = *applied.borrow();
                for (text, responder) in round.drain(..) {
                    if raft.client_write_ff(text, Some(responder)).await.is_err() {
                        return;
                    }
                }
                let _ = timeout(MAX_WAIT, applied.wait_for(|at| *at != before)).await;
            }
        };
        (GroupCommit { queue }, submit)
    }

    /// Entries enter the log in the order of the calls. `None` means that Raft stopped, and the
    /// entry may have been written.
    pub(super) async fn write(&self, text: Text) -> Option<Outcome> {
        let (responder, outcome) = ProgressResponder::complete_only();
        self.queue.send((text, responder)).await.ok()?;
        outcome.await.ok()
    }
}
