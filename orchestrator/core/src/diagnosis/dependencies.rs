//! Words for a rollout that waits for another service.

use model::Timestamp;
use model::api::{ClusterHealth, ClusterProblem};
use model::object::{Service, Task};

use crate::State;
use crate::dependencies::{Blocked, BlockedBy, blocked};
use crate::progress::judge;

/// What the service's rollout waits for, and the way out.
pub(super) fn problem(state: &State, service: &Service) -> Option<ClusterProblem> {
    let blocked = blocked(state, service)?;
    let (name, other) = (&service.spec.name, &blocked.service);
    let remedy = match blocked.cause {
        BlockedBy::Condition(_) => format!("Details: `swarmctl explain {other}`."),
        BlockedBy::Migration => {
            format!("If it hangs: `swarmctl service rm {other}`, then deploy again.")
        }
        BlockedBy::Failure | BlockedBy::Rollback => {
            format!("Read its log: `swarmctl logs {other}`. Then deploy again.")
        }
        BlockedBy::Removal => "Deploy the stack again.".to_owned(),
    };
    let severity =
        if blocked.has_failed() { ClusterHealth::Warning } else { ClusterHealth::Changing };
    let summary = format!("{name} keeps its old tasks: {blocked}.");
    Some(ClusterProblem { severity, summary, remedy, ..ClusterProblem::default() })
}

/// The failed tasks of the awaited service, newest first.
pub(super) fn failures<'a>(state: &'a State, blocked: &Blocked, now: Timestamp) -> Vec<&'a Task> {
    let other = state.service_named(&blocked.service);
    other.map(|other| judge(state, other, now).failed).unwrap_or_default()
}
