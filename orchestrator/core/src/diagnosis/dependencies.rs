//! Words for a rollout that waits for another service, or for lost replicas of its own.

use std::collections::BTreeSet;

use model::Timestamp;
use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::{Service, Task};

use super::status::causes;
use crate::State;
use crate::dependencies::{Blocked, BlockedBy, blocked};
use crate::plan::awaited_members;
use crate::progress::judge;

/// What the service's rollout waits for, and the way out.
pub(super) fn problem(state: &State, service: &Service) -> Option<ClusterProblem> {
    let Some(blocked) = blocked(state, service) else {
        let (why, remedy) = quorum(state, service)?;
        let summary = format!("{} keeps its old tasks: {why}.", service.spec.name);
        let severity = ClusterHealth::Warning;
        return Some(ClusterProblem { severity, summary, remedy, ..ClusterProblem::default() });
    };
    let (name, other) = (&service.spec.name, &blocked.service);
    let remedy = match blocked.cause {
        BlockedBy::Condition(_) => past_lost_node(state, service, &blocked)
            .unwrap_or_else(|| format!("Details: `swarmctl explain {other}`.")),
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
    let failed = state.service_named(other).filter(|_| blocked.has_failed());
    let cause = failed.map(|it| causes::key("service", it.id, causes::TASKS)).unwrap_or_default();
    let topic = if failed.is_some() { ProblemTopic::HaltedUpdate } else { ProblemTopic::Other };
    Some(ClusterProblem { severity, summary, remedy, cause, topic, ..ClusterProblem::default() })
}

/// The way on if the awaited service is down with its node.
pub(super) fn past_lost_node(
    state: &State,
    service: &Service,
    blocked: &Blocked,
) -> Option<String> {
    let (name, other) = (&service.spec.name, &blocked.service);
    let is_lost = state.service_named(other).is_some_and(|it| state.is_lost(it));
    (is_lost && matches!(blocked.cause, BlockedBy::Condition(_))).then(|| {
        // Its update also waits for what its dependencies need, such as a migration.
        let needed = crate::dependencies::transitive(state, service).into_iter();
        let needed = needed.filter_map(|it| state.service_named(&it.service)).map(|it| &*it.spec);
        let holders = [&*service.spec]
            .into_iter()
            .chain(needed)
            .filter(|spec| spec.depends_on.iter().any(|it| it.service == *other && !it.optional));
        let holders = Vec::from_iter(BTreeSet::from_iter(holders.map(|it| it.name.as_str())));
        format!(
            "If {name} works without {other}, give that dependency `required: false` in {}, and \
             deploy again.",
            holders.join(" and ")
        )
    })
}

/// Why the rollout waits for a node that is down, if it does, and the way out.
pub(super) fn quorum(state: &State, service: &Service) -> Option<(&'static str, String)> {
    let (name, limit) = (&service.spec.name, awaited_members(state, service)? + 1);
    let remedy = format!(
        "If another replica may stop: `swarmctl service update --label-add \
         swarmctl.disruption-budget.max_unavailable={limit} {name}`, or \
         `x-disruption-budget: {{max_unavailable: {limit}}}` below `deploy` in its file."
    );
    Some(("a node is down, and the remaining replicas may be needed for a quorum", remedy))
}

/// The failed tasks of the awaited service, newest first.
pub(super) fn failures<'a>(state: &'a State, blocked: &Blocked, now: Timestamp) -> Vec<&'a Task> {
    let other = state.service_named(&blocked.service);
    other.map(|other| judge(state, other, now).failed).unwrap_or_default()
}
