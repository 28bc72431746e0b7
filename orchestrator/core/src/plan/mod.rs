//! Proposes what should happen next, from the state alone.
//!
//! Input: the state, node liveness ([`Liveness`]), the time, and the dirty keys ([`WorkQueue`]).
//! Output: batches of commands, and the next wake-up time. The same input gives the same plan; once
//! its batches are applied, planning again gives none.
//!
//! The parts, in the order in which they run: `nodes` (heartbeat timeouts), `trust` (whether the
//! authority has been rotated), `drain` (which tasks may stop now), then for each service
//! `service`, which asks `replicated`, `global` or `job` which slots there should be,
//! `service_plan` what each slot needs, `restart` and `rollout` when, `scheduler` where.
//! `failover` deals with tasks on silent nodes, and `slot_cache` says which slots can be skipped.

mod better_place;
mod builder;
mod drain;
mod failover;
mod forecast;
mod former;
mod gate;
mod global;
mod isolation;
mod job;
mod lease;
mod liveness;
pub mod membership;
mod nodes;
mod one_off;
#[cfg(test)]
mod props;
mod rebalance;
mod replicated;
mod restart;
mod rollout;
mod scheduled;
mod scheduler;
mod service;
mod service_plan;
mod slot_cache;
mod slots;
#[cfg(test)]
pub(crate) mod tests;
mod trial;
mod trust;
mod work_queue;

use model::Timestamp;

pub use better_place::better_place;
pub(crate) use better_place::is_equal_place;
pub(crate) use forecast::forecast;
pub use global::nodes as global_slots;
pub use lease::fenced_at;
pub use liveness::Liveness;
pub(crate) use nodes::ready;
pub use nodes::{heartbeat, heartbeat_timeout};
pub use rebalance::{Left, PlannedMove, Rebalance, rebalance};
pub(crate) use rollout::awaited_members;
pub use scheduled::awaits_run;
pub(crate) use trial::has_failed;
pub(crate) use work_queue::Timers;
pub use work_queue::WorkQueue;

use crate::State;
use crate::command::Batch;
use builder::PlanBuilder;

/// Bounds of one call, and of one round of reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlanLimits {
    /// Commands in one batch, about. Keeps an entry small enough to be replicated at once.
    pub batch: usize,
    /// The approximate limit on commands per plan; the rest stays in the work queue.
    pub commands: usize,
    /// No further service is planned after visiting this many slots, so that a pass over a large
    /// cluster does not hold up reports and orders.
    pub slots: usize,
    /// Nodes that get their deferred deltas after a plan that leaves a backlog.
    pub deltas: usize,
}

impl Default for PlanLimits {
    fn default() -> Self {
        PlanLimits { batch: 1_000, commands: 10_000, slots: 10_000, deltas: 500 }
    }
}

/// The batches to propose now.
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Plan {
    /// To be proposed in this order; each succeeds or fails independently.
    pub batches: Vec<Batch>,
    /// Plan again at this time, even without events.
    pub wake_at: Option<Timestamp>,
}

/// Plans the next changes.
///
/// Consumes the work queue. The leader's loop:
///
/// 1. at the start: [`Liveness::since`], [`WorkQueue::everything`];
/// 2. for each entry applied: [`WorkQueue::note`], then `Projector::update`; for each delta sent
///    [`Liveness::sent`], and when all are, [`Liveness::projected`];
/// 3. for each session [`Liveness::began`] and [`WorkQueue::note_host`], for each frame of an agent [`Liveness::heard`], [`Liveness::applied`] of a
///    heartbeat, then [`WorkQueue::note_heartbeat`]; [`Liveness::slept`] first when the loop itself was held up;
/// 4. whenever the work queue is not idle, at `wake_at` at the latest, and only when every batch of the
///    last plan has its answer: plan and propose. When a batch was refused, or its fate is unknown,
///    [`WorkQueue::retry`] first.
pub fn plan(
    state: &State,
    live: &Liveness,
    now: Timestamp,
    work_queue: &mut WorkQueue,
    limits: &PlanLimits,
) -> Plan {
    let mut plan_builder = PlanBuilder::new(state, now, *limits);
    work_queue.planned.clear();
    if state.cluster().is_some() {
        nodes::plan(&mut plan_builder, live, work_queue);
        if !plan_builder.is_empty() {
            // Plan the consequences of a node's status change only after it is committed: assigning
            // a task to a node that the same batch marks down would get the batch rejected,
            // forever.
            return Plan { batches: plan_builder.finish(), wake_at: Some(now) };
        }
        trust::plan(&mut plan_builder, work_queue);
        lease::plan(&mut plan_builder, live, work_queue);
        drain::plan(&mut plan_builder, live, work_queue);
        work_queue.take_due(state, now);
        while let Some(id) = work_queue.pop_service() {
            work_queue.planned.push(id);
            plan_builder.services = std::mem::take(&mut work_queue.services);
            if let Some(service) = state.service(id) {
                let mut cache = work_queue.slots.remove(&id).unwrap_or_default();
                let wake = service::plan(&mut plan_builder, live, service, &mut cache);
                if !std::mem::take(&mut plan_builder.over_budget).is_empty() {
                    work_queue.over_budget.insert(id);
                }
                for node in std::mem::take(&mut plan_builder.unconfirmed) {
                    work_queue.unconfirmed.entry(node).or_default().insert(id);
                }
                if cache.open().is_some() {
                    work_queue.slots.insert(id, cache);
                }
                if let Some(at) = wake {
                    work_queue.timers.set(id, at);
                }
            }
            work_queue.services = std::mem::take(&mut plan_builder.services);
            plan_builder.end_of_key();
            if plan_builder.visited_slots >= limits.slots {
                work_queue.resume_after = Some(id);
                break;
            }
            if plan_builder.is_full() {
                break;
            }
        }
    }
    let wake_at = if work_queue.has_services() { Some(now) } else { work_queue.next() };
    Plan { batches: plan_builder.finish(), wake_at }
}
