//! Names the services that a change leaves down or parts from their data.
//!
//! [`assess`] compares the present state with the planner's forecast, so no rule of placement is
//! repeated here. The pause while a task is replaced is not an impact.

mod availability;
mod data;
mod drain;
mod loss;
mod only_copies;

use std::collections::BTreeSet;

use model::api::{Impact, ImpactKind, StackAction, StackChange};
use model::object::{Service, Task};
use model::spec::ModeKind;
use model::storage::VolumeName;
use model::{NodeId, ServiceId, Timestamp};

pub use drain::of_drain;
pub(super) use drain::sentences as drain_sentences;
pub use loss::of_loss;
pub(crate) use only_copies::{describe as only_copies_on, restore_commands};

use crate::plan::forecast;
use crate::state::{State, is_live};
use crate::stateful::holds_data_or_identity;

/// The objects that a change writes.
#[derive(Debug, Default)]
pub struct Scope {
    pub(crate) nodes: BTreeSet<NodeId>,
    pub(crate) services: BTreeSet<ServiceId>,
    /// Directories that the nodes have found at the paths which replace them.
    pub(crate) followed: Vec<VolumeName>,
}

impl Scope {
    /// The services that a deploy creates, updates or removes.
    #[must_use]
    pub fn of_deploy(
        before: &State,
        after: &State,
        changes: &[StackChange],
        followed: Vec<VolumeName>,
    ) -> Scope {
        let changed =
            changes.iter().filter(|it| it.kind == "service" && it.action != StackAction::Keep);
        let services = changed
            .filter_map(|it| before.service_named(&it.name).or(after.service_named(&it.name)));
        Scope { nodes: BTreeSet::new(), services: services.map(|it| it.id).collect(), followed }
    }
}

/// A service as one state has it.
#[derive(Clone, Copy)]
struct ServiceView<'a> {
    state: &'a State,
    service: &'a Service,
}

impl<'a> ServiceView<'a> {
    fn of(state: &'a State, id: ServiceId) -> Option<Self> {
        Some(ServiceView { state, service: state.live_service(id)? })
    }

    /// Its tasks that are meant to run, by slot and then by age.
    fn tasks(self) -> impl Iterator<Item = &'a Task> {
        self.state.tasks_of(self.service.id).map(|task| &**task).filter(|task| is_live(task))
    }

    /// Its tasks are alike, so one stands for all.
    fn is_stateful(self) -> bool {
        let task =
            self.tasks().find(|task| task.status.container.is_some()).or(self.tasks().next());
        task.is_some_and(|task| holds_data_or_identity(self.service, task))
    }

    fn runs_to_completion(self) -> bool {
        self.service.job.is_some() || self.service.settings.is_scheduled
    }

    fn is_scaled_to_zero(self) -> bool {
        matches!(self.service.spec.mode.kind(), ModeKind::Replicated { replicas: 0 })
    }

    fn impact(self, kind: ImpactKind, summary: String, remedy: &str) -> Impact {
        Impact::new(kind, &self.service.spec.name, summary, remedy)
    }
}

fn hostname(state: &State, node: NodeId) -> &str {
    state.node(node).map_or("a removed node", |node| node.description.hostname.as_str())
}

/// What a change costs, worst first. `after` is `before` with the change's commands applied.
#[must_use]
pub fn assess(before: &State, after: State, scope: &Scope, now: Timestamp) -> Vec<Impact> {
    let mut impacts = Vec::new();
    let mut at_risk = BTreeSet::new();
    for node in &scope.nodes {
        impacts.extend(only_copies::impacts(before, &after, *node));
        at_risk.extend(before.tasks_on(*node).map(|task| task.service));
    }
    // Others are planned only if they take or free room.
    let mut planned = BTreeSet::new();
    for id in &scope.services {
        match ServiceView::of(before, *id).zip(ServiceView::of(&after, *id)) {
            Some((old, new)) if is_at_risk(old, new) => at_risk.insert(*id),
            Some((old, new)) if old.service.spec.mode == new.service.spec.mode => continue,
            _ => planned.insert(*id),
        };
    }
    if at_risk.is_empty() {
        return impacts;
    }
    for service in at_risk.iter().filter_map(|id| after.service(*id)) {
        planned.insert(service.id);
        planned.extend(after.budget_group(service).iter().map(|member| member.id));
    }
    let forecast = forecast(after, &planned, now);
    for id in at_risk {
        let both = ServiceView::of(before, id).zip(ServiceView::of(&forecast.state, id));
        let Some((old, new)) = both else { continue };
        let left_behind = data::compare(old, new, &scope.followed);
        if forecast.is_complete {
            impacts.extend(availability::compare(old, new, !left_behind.is_empty()));
            impacts.extend(availability::held(new, &Vec::from_iter(new.tasks())));
        }
        impacts.extend(left_behind);
    }
    for node in scope.nodes.iter().filter_map(|id| forecast.state.node(*id)) {
        impacts.extend(drain::running_jobs(&forecast.state, node));
    }
    if !forecast.is_complete {
        let summary = "the change is too large to tell which services will be down.".to_owned();
        impacts.push(Impact::new(ImpactKind::Unknown, "", summary, "Watch `swarmctl status`."));
    }
    impacts.sort_by(|a, b| (a.kind, &a.service).cmp(&(b.kind, &b.service)));
    impacts
}

/// Spares the forecast for the usual update: interchangeable tasks that fit where the old ones are.
fn is_at_risk(old: ServiceView<'_>, new: ServiceView<'_>) -> bool {
    let (from, to) = (&old.service.spec, &new.service.spec);
    let (was, is) = (&from.task_template, &to.task_template);
    old.is_stateful()
        || new.is_scaled_to_zero()
        || new.state.disruption_budget(new.service).is_some()
        || was.mounts().any(|mount| mount.is_writable_data())
        || !was.mounts().eq(is.mounts())
        || was.placement != is.placement
        || was.resources != is.resources
        || was.log_driver != is.log_driver
        || from.endpoint_spec != to.endpoint_spec
}
