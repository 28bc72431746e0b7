//! Finds services that are down, lack a majority or are held by a disruption budget.

use std::collections::BTreeSet;

use model::api::{Impact, ImpactKind};
use model::object::{Slot, Task};
use model::reason::Reason;

use super::{ServiceView, hostname};
use crate::diagnosis::{describe, disruption, exclusive};
use crate::english::counted;
use crate::volumes;

/// With fewer members no quorum outlasts a failure, so the service is unlikely to have one.
const MIN_QUORUM_MEMBERS: usize = 3;

/// The slots of a service, counted.
pub(super) struct Replicas<'a> {
    view: ServiceView<'a>,
    pub(super) all: usize,
    pub(super) serving: usize,
    /// Tasks without a node that can run them, in slots that do not serve.
    pub(super) unplaced: Vec<&'a Task>,
}

impl<'a> Replicas<'a> {
    pub(super) fn of(view: ServiceView<'a>) -> Self {
        let all: BTreeSet<Slot> = view.tasks().map(|task| task.slot).collect();
        let serving = view.tasks().filter(|task| view.state.is_available(task));
        let serving: BTreeSet<Slot> = serving.map(|task| task.slot).collect();
        let unplaced = view.tasks().filter(|it| {
            (it.node.is_none() || view.state.lacking_path(it).is_some())
                && !serving.contains(&it.slot)
        });
        Replicas { view, all: all.len(), serving: serving.len(), unplaced: unplaced.collect() }
    }

    pub(super) fn lacks_majority_of(&self, members: usize) -> bool {
        members >= MIN_QUORUM_MEMBERS && self.serving * 2 <= members
    }

    /// The service's name and `what` is the matter with it, followed by the cause.
    pub(super) fn impact(&self, kind: ImpactKind, what: &str) -> Impact {
        let (cause, remedy) = self.cause();
        self.view.impact(kind, format!("{} {what}: {cause}.", self.view.service.spec.name), &remedy)
    }

    fn cause(&self) -> (String, String) {
        let ServiceView { state, service } = self.view;
        let name = &service.spec.name;
        let find_node = "Make a suitable node available, or change its placement or reservations.";
        let mut lacking = self.unplaced.iter().filter_map(|it| it.node.zip(state.lacking_path(it)));
        if let Some((node, path)) = lacking.next() {
            let why = format!("it needs {path}, which {} lacks", hostname(state, node));
            return (why, "Put that path on the other nodes too.".to_owned());
        }
        if let Some(&task) = self.unplaced.first()
            && let Some(reason) = &task.waiting
        {
            let why = describe::why(state, task, reason);
            let why = describe::with_constraints(why, reason, || {
                describe::unmet_constraints(state, task)
            });
            let remedy = exclusive::remedy(state, &[task]).or_else(|| volumes::remedy(state, task));
            return (why, remedy.unwrap_or_else(|| find_node.to_owned()));
        }
        let idle =
            self.view.tasks().filter(|task| !state.is_available(task)).find_map(|it| it.node);
        match (idle, volumes::mounts::replicas(service)) {
            (Some(node), _) => (
                format!("its task on {} is not ready", hostname(state, node)),
                format!("`swarmctl explain service {name}` says why."),
            ),
            (None, Some(replicas)) if replicas == self.all as u64 => {
                (format!("it is scaled to {replicas}"), String::new())
            }
            (None, Some(_)) => {
                ("its tasks have ended".to_owned(), format!("See `swarmctl logs {name}`."))
            }
            (None, None) => ("no suitable node".to_owned(), find_node.to_owned()),
        }
    }
}

/// The worst that becomes of the service. Replicas that are removed with their data, as `loses_data`
/// says, still count as members of a quorum.
pub(super) fn compare(
    old: ServiceView<'_>,
    new: ServiceView<'_>,
    loses_data: bool,
) -> Option<Impact> {
    if new.runs_to_completion() {
        return None;
    }
    let (before, after) = (Replicas::of(old), Replicas::of(new));
    let members = if loses_data { before.all } else { before.all.min(after.all) };
    let has_fewer = after.serving < before.serving;
    let more_wait = after.unplaced.len() > before.unplaced.len();
    if after.serving == 0 && (has_fewer || more_wait) {
        Some(after.impact(ImpactKind::Down, "will be down"))
    } else if has_fewer && old.is_stateful() && after.lacks_majority_of(members) {
        let what = format!("will have no majority, with {} of {members} replicas", after.serving);
        Some(after.impact(ImpactKind::MajorityLost, &what))
    } else if more_wait {
        let what =
            format!("will run {} of {}", after.serving, counted(after.all as u64, "replica"));
        Some(after.impact(ImpactKind::Degraded, &what))
    } else {
        None
    }
}

/// The first of the service's `tasks` that its budget keeps from stopping.
pub(super) fn held(view: ServiceView<'_>, tasks: &[&Task]) -> Option<Impact> {
    tasks.iter().find_map(|&task| {
        let Some(Reason::DisruptionBudget { remaining, required }) = task.waiting else { return None };
        let summary = format!(
            "{} on {} cannot stop: its disruption budget requires {}, and {remaining} would be left.",
            describe::slot_name(view.state, task),
            hostname(view.state, task.node?),
            counted(required, "available member"),
        );
        let remedy = disruption::problem(view.state, &[task])?.remedy;
        Some(view.impact(ImpactKind::HeldByBudget, summary, &remedy))
    })
}
