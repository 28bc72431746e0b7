//! Hands proposals to Raft in rounds: those that arrive while one round is written form the next.
//!
//! Raft's thread has priority. Without rounds it would take each proposal as it comes, and every
//! manager would pay for a message, an fsync and a wake-up of all watchers per entry.
//!
//! A round also waits briefly for the clients that the last one has answered, if there are several.
//! Otherwise they split into small groups that take turns, and each group pays for a round.

use std::sync::Arc;
use std::time::Duration;

use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use tokio::sync::{Semaphore, mpsc};

use super::state_machine::StateMachine;
use super::time::timeout;
use super::types::{Text, TypeConfig};
use super::{Raft, latest};

/// Proposals that wait for a round at most; further proposers wait for room.
const MAX_ROUND: usize = 1_024;

/// The next round begins after this at the latest, so that rounds overlap on slow disks and networks.
const MAX_WAIT: Duration = Duration::from_millis(20);

/// How long after the end of a round the next one waits for its clients.
const LINGER: Duration = Duration::from_millis(2);

/// Fewer concurrent proposals are not worth a wait.
const MIN_CONCURRENT: usize = 4;

type Outcome = ClientWriteResult<TypeConfig>;

pub(super) struct GroupCommit {
    queue: mpsc::Sender<(Text, ProgressResponder<TypeConfig, Outcome>)>,
    /// A permit for each queued proposal, so that waiting for several takes one wake-up.
    queued: Arc<Semaphore>,
}

impl GroupCommit {
    /// The future submits the rounds, and ends with the handle or with Raft. `applied` is the position
    /// of the state.
    pub(super) fn new<M: StateMachine>(
        raft: Raft<M>,
        mut applied: latest::Receiver<u64>,
    ) -> (GroupCommit, impl Future<Output = ()>) {
        let (queue, mut waiting) = mpsc::channel(MAX_ROUND);
        let queued = Arc::new(Semaphore::new(0));
        let handle = GroupCommit { queue, queued: queued.clone() };
        let submit = async move {
            let mut round = Vec::new();
            while waiting.recv_many(&mut round, MAX_ROUND).await > 0 {
                let (before, size) = (*applied.borrow(), round.len());
                queued.forget_permits(size);
                for (text, responder) in round.drain(..) {
                    if raft.client_write_ff(text, Some(responder)).await.is_err() {
                        return;
                    }
                }
                let _ = timeout(MAX_WAIT, applied.wait_for(|at| *at != before)).await;
                let concurrent = MAX_ROUND.min(size + waiting.len());
                if concurrent >= MIN_CONCURRENT {
                    let _ = timeout(LINGER, queued.acquire_many(concurrent as u32)).await;
                }
            }
        };
        (handle, submit)
    }

    /// Entries enter the log in the order of the calls. `None` means that Raft stopped, and the
    /// entry may have been written.
    pub(super) async fn write(&self, text: Text) -> Option<Outcome> {
        let (responder, outcome) = ProgressResponder::complete_only();
        let slot = self.queue.reserve().await.ok()?;
        // First, so that a proposal is never taken before it is counted.
        self.queued.add_permits(1);
        slot.send((text, responder));
        outcome.await.ok()
    }
}
