//! Tracks the current leader, and whether this manager may act as the leader.
//!
//! Being elected is not enough: a new leader may act only when an entry of its own term has been
//! applied here (then nothing acknowledged before is missing), and only while a quorum has
//! acknowledged it recently, which means within several leases: acting on a leadership that has
//! just ended does no harm, because writes and orders are fenced, while stepping down at every
//! brief delay would. Reads use a stricter check.

use model::NodeId;

use super::latest::{Receiver, Sender};
use super::open::RaftTiming;
use super::time::sleep;
use super::types::Metrics;

/// A manager that leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: NodeId,
    /// `host:port`.
    pub address: String,
}

/// The current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Raft's term; rises with every election. With the leader it makes a fence.
    pub term: u64,
    /// The last known leader of this term. May be gone.
    pub leader: Option<Leader>,
    /// Whether this manager may act as the leader: elected, up to date, and acknowledged by a quorum.
    pub is_leading: bool,
}

/// Follows Raft's metrics until it ends. Runs on Raft's thread.
pub(super) async fn follow(
    mut metrics: Receiver<Metrics>,
    timing: RaftTiming,
    told: Sender<Leadership>,
) {
    loop {
        let (now, running, acked) = {
            let metrics = metrics.borrow();
            (judge(&metrics, timing), metrics.running_state.is_ok(), metrics.last_quorum_acked)
        };
        let leading = now.is_leading;
        told.send_if_modified(|before| {
            let changed = *before != now;
            if changed {
                tracing::info!(
                    term = now.term,
                    leader = now.leader.as_ref().map(|l| tracing::field::display(l.node)),
                    leading = now.is_leading,
                    "leadership",
                );
                *before = now;
            }
            changed
        });
        if !running {
            break;
        }
        // A lease expires without an event.
        let left = acked.map(|at| timing.lease_wait().saturating_sub(at.elapsed()));
        let pause = left.unwrap_or_default().max(timing.heartbeat);
        tokio::select! {
            biased;
            changed = metrics.changed() => if changed.is_err() {
                break;
            },
            () = sleep(pause), if leading => {}
        }
    }
    told.send_if_modified(|last| {
        last.is_leading = false;
        true
    });
}

fn judge(metrics: &Metrics, timing: RaftTiming) -> Leadership {
    let leader = metrics.current_leader.and_then(|id| {
        let address = metrics.membership_config.get_node(&id)?.addr.clone();
        Some(Leader { node: id.0, address })
    });
    let applied_own =
        metrics.last_applied.is_some_and(|applied| applied.leader_id.term == metrics.current_term);
    let alone = metrics.membership_config.voter_ids().all(|id| id == metrics.id);
    let heard =
        alone || metrics.last_quorum_acked.is_some_and(|at| at.elapsed() < timing.lease_wait());
    Leadership {
        term: metrics.current_term,
        leader,
        is_leading: metrics.state.is_leader() && applied_own && heard,
    }
}
