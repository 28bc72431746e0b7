//! Tells when an update's tasks, and the other changes that its answers depend on, took effect.

use model::object::{AnswerBaseline, RolloutState, Service};
use model::reason::Reason;
use model::{TaskState, Timestamp};

use super::recorded;
use crate::State;

/// The last start of a rollout or a version among the partners that change together with the service.
pub(super) fn partner_start(state: &State, service: &Service) -> Option<Timestamp> {
    let began = service.rollout.as_ref()?.started_at;
    let changes = state.partners(service).into_iter().filter_map(|it| {
        let rollout = it.rollout.as_ref().filter(|_| state.measures_answers(it))?;
        let first = starts(state, it).flatten().min().unwrap_or_default();
        (rollout.state == RolloutState::Running || rollout.started_at >= began)
            .then_some(first.max(rollout.started_at))
    });
    changes.max()
}

/// The other services of the stack that have changed with the update, or since.
pub(super) fn other_changes<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a Service> {
    let began = service.rollout.as_ref().map(|it| it.started_at);
    state
        .siblings(service)
        .filter(move |it| !it.settings.is_scheduled && Some(it.meta.updated_at) >= began)
}

fn runs_once(state: &State, service: &Service) -> bool {
    service.job.is_some() || state.is_awaited(service)
}

/// Whether the update has failed by its answers before, and those errors stand.
pub(super) fn is_retried(service: &Service) -> bool {
    service.outcomes.rejected.as_ref().map(|it| it.0)
        == service.rollout.as_ref().map(|it| it.started_at)
        && recorded(service)
            .is_some_and(|it| it.baseline == AnswerBaseline::Inherited && it.requests > 0)
}

/// When a possible fix of a failed update was made, or `now` while it has yet to run.
pub(super) fn fix_time(state: &State, service: &Service, now: Timestamp) -> Option<Timestamp> {
    let times = other_changes(state, service).map(|other| {
        let is_due = state.wanted_tasks(other.id).any(|it| {
            // One that lacks a node or waits for another service may never run.
            it.restarts.in_a_row == 0
                && it.node.is_some()
                && !state.is_out_of_reach(it)
                && !matches!(it.waiting, Some(Reason::Dependency { .. }))
                && !it.status.state.is_terminal()
                && (it.status.state != TaskState::Running || runs_once(state, other))
        });
        if is_due { now } else { other.meta.updated_at }
    });
    if is_retried(service) { times.max() } else { None }
}

/// Since when each new task runs.
pub(super) fn starts(state: &State, service: &Service) -> impl Iterator<Item = Option<Timestamp>> {
    let tasks = state
        .wanted_tasks(service.id)
        .filter(move |it| service.is_current(it.template) && !state.is_out_of_reach(it));
    tasks.map(|it| it.status.running_since)
}
