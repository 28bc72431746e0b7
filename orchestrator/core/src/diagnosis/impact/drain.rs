//! Says what a drain in progress waits for, and which services it has left down.

use std::collections::BTreeSet;

use model::api::{Impact, ImpactKind};
use model::object::{Node, Task};
use model::reason::{Objection, Reason};
use model::spec::Availability;
use model::{ServiceId, TaskState};

use super::availability::{Replicas, held};
use super::{ServiceView, is_live};
use crate::State;

/// The present cost of the node's drain; none if it is not drained.
#[must_use]
pub fn of_drain(state: &State, node: &Node) -> Vec<Impact> {
    if node.spec.availability != Availability::Drain {
        return Vec::new();
    }
    let mut impacts = running_jobs(state, node);
    for task in state.tasks_on(node.id).filter(|task| is_live(task)) {
        impacts
            .extend(ServiceView::of(state, task.service).and_then(|view| held(view, &[&**task])));
    }
    let displaced = displaced(state, node).into_iter().filter_map(|id| ServiceView::of(state, id));
    impacts.extend(displaced.filter_map(outage));
    impacts.sort_by(|a, b| (a.kind, &a.service).cmp(&(b.kind, &b.service)));
    impacts
}

/// For `explain`, which words disruption budgets itself.
pub(in crate::diagnosis) fn sentences(state: &State, node: &Node) -> Vec<String> {
    let impacts =
        of_drain(state, node).into_iter().filter(|it| it.kind != ImpactKind::HeldByBudget);
    impacts.flat_map(|it| [it.summary, it.remedy]).filter(|text| !text.is_empty()).collect()
}

/// The jobs that go on although the node is drained.
pub(super) fn running_jobs(state: &State, node: &Node) -> Vec<Impact> {
    let is_drained = node.spec.availability == Availability::Drain;
    let tasks = state.tasks_on(node.id).filter(|task| is_drained && is_live(task));
    let services: BTreeSet<ServiceId> = tasks.map(|task| task.service).collect();
    let views = services.into_iter().filter_map(|id| ServiceView::of(state, id));
    let impact = |view: ServiceView<'_>| {
        let (name, host) = (&view.service.spec.name, &node.description.hostname);
        let summary = format!("{name} is a job and keeps running on {host} until it ends.");
        let remedy = format!("Wait for it, or remove it: `swarmctl job rm {name}`.");
        view.impact(ImpactKind::RunningJob, summary, &remedy)
    };
    views.filter(|view| view.service.spec.mode.replicated_job.is_some()).map(impact).collect()
}

/// The services with a task that was stopped on the node, or that may be waiting for it.
fn displaced(state: &State, node: &Node) -> BTreeSet<ServiceId> {
    let waits = |task: &Task| match &task.waiting {
        Some(Reason::NoSuitableNode { volumes_on: Some(home), .. }) => *home == node.id,
        Some(Reason::NoSuitableNode { objections, .. }) => {
            // Without a task history it is unknown where the slot ran.
            let last = state.tasks_in(task.service, task.slot).filter_map(|it| it.node).last();
            objections.contains_key(&Objection::NotActive)
                && last.map_or(task.has_run(), |last| last == node.id)
        }
        _ => false,
    };
    let waiting =
        state.services_waiting_for_room().filter(|id| state.unplaced(*id).any(|task| waits(task)));
    let stopped = state.tasks_on(node.id).filter(|task| task.drain.is_some());
    stopped.map(|task| task.service).chain(waiting).collect()
}

fn outage(view: ServiceView<'_>) -> Option<Impact> {
    // A drain is polled, so the tasks of services that mostly serve are not visited.
    let counts = view.state.task_counts(view.service);
    let is_fine = (counts.serving + counts.wanted_completed) * 2 > counts.wanted
        && view.state.unplaced(view.service.id).next().is_none();
    if is_fine || view.runs_to_completion() || view.is_scaled_to_zero() {
        return None;
    }
    let replicas = Replicas::of(view);
    let is_starting =
        view.tasks().any(|it| it.node.is_some() && it.status.state < TaskState::Running);
    if replicas.serving == 0 {
        let kind = if is_starting { ImpactKind::Starting } else { ImpactKind::Down };
        return Some(replicas.impact(kind, "is down"));
    }
    let has_no_majority = view.is_stateful() && replicas.lacks_majority_of(replicas.all);
    let kind = if has_no_majority { ImpactKind::MajorityLost } else { ImpactKind::Degraded };
    let what = format!("runs {} of {} replicas", replicas.serving, replicas.all);
    (!replicas.unplaced.is_empty()).then(|| replicas.impact(kind, &what))
}
