//! Keeps tasks away from the volumes that an operation holds, and from superseded copies.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::NodeId;
use model::object::{
    Operation, OperationKind, OperationPhase, OperationSpec, Service, Slot, Task, Template,
    TemplateVersion, Volume, VolumeContent,
};
use model::reason::Reason;
use model::storage::VolumeName;

use crate::State;
use crate::node_filter::TaskRequirements;
use crate::released::level3;
use crate::volumes::mounts::{self, DataMount};
use crate::volumes::{self, location};

impl State {
    fn holds(&self) -> impl Iterator<Item = &Arc<Operation>> {
        self.operations().filter(|it| it.holds_volumes())
    }

    /// The tasks on the operation's nodes that mount one of its volumes and have not ended.
    pub(crate) fn volume_users(&self, spec: &OperationSpec) -> Vec<&Arc<Task>> {
        let tasks = spec.nodes().flat_map(|node| self.tasks_on(node));
        tasks.filter(|task| self.is_user(task, spec)).collect()
    }

    fn is_user(&self, task: &Task, spec: &OperationSpec) -> bool {
        !task.status.state.is_terminal()
            && task.node.is_some_and(|node| {
                spec.nodes().any(|it| it == node)
                    && mounts::of_task(self, task).iter().any(|it| self.covers(spec, node, it))
            })
    }

    /// Whether the operation holds what is mounted on one of its nodes.
    fn covers(&self, spec: &OperationSpec, node: NodeId, mount: &DataMount) -> bool {
        spec.volumes.contains(&mount.name)
            || node == spec.node
                && (self.held_directories(spec).any(|it| mount.writes && mount.name.contains(it))
                    || self.replaced_directories(spec).any(|it| it.contains(&mount.name)))
    }

    /// Those that a restore swaps, after which a mount of a path inside would show the old files.
    fn replaced_directories<'a>(
        &self,
        spec: &'a OperationSpec,
    ) -> impl Iterator<Item = &'a VolumeName> {
        self.held_directories(spec).filter(|_| spec.kind.relocates())
    }

    /// Those that a restore replaces or a backup reads, which the writers around them could change.
    fn held_directories<'a>(
        &self,
        spec: &'a OperationSpec,
    ) -> impl Iterator<Item = &'a VolumeName> {
        let holds = matches!(
            spec.kind,
            OperationKind::Restore { rehearsal: None, .. }
                | OperationKind::Backup { stops: true, .. }
        ) && !level3::omits_generations(self);
        spec.volumes.iter().filter(move |it| holds && it.is_directory())
    }

    /// The operation's volumes, and the paths around and inside of them whose users it stops too.
    pub(crate) fn held_names<'a>(
        &'a self,
        spec: &'a OperationSpec,
    ) -> impl Iterator<Item = &'a VolumeName> {
        let around = self.held_directories(spec).flat_map(|it| location::written_around(self, it));
        let around = around.filter(|it| it.node == spec.node).map(|it| &it.name);
        let inside = self.replaced_directories(spec).flat_map(|it| self.mounted_inside(it));
        spec.volumes.iter().chain(around).chain(inside)
    }

    /// A task that may still write to the data. Those of a lost source do not count if nothing is
    /// read from there.
    pub(crate) fn blocking_user(&self, spec: &OperationSpec) -> Option<&Arc<Task>> {
        let reads_source = spec.kind.phases().contains(&OperationPhase::Syncing);
        self.volume_users(spec)
            .into_iter()
            .find(|task| reads_source || task.node != spec.source || !self.is_unreachable(task))
    }

    /// A user that its disruption budget does not let stop, beside those of other operations.
    pub(crate) fn user_over_budget(&self, spec: &OperationSpec) -> Option<&Arc<Task>> {
        let mut stopped = BTreeSet::from_iter(
            self.holds().flat_map(|it| self.volume_users(&it.spec)).map(|it| it.id),
        );
        self.volume_users(spec).into_iter().find(|task| {
            let objection = self.budget_objection(task, &stopped);
            stopped.insert(task.id);
            objection.is_some()
        })
    }

    /// Whether a move or a restore has put data there.
    pub(super) fn is_installed(&self, copy: &Volume) -> bool {
        self.last_install(copy).is_some_and(|it| it.step.phase == OperationPhase::Done)
    }

    fn last_install(&self, copy: &Volume) -> Option<&Arc<Operation>> {
        let there = self.operations().filter(|it| it.spec.node == copy.node);
        there.filter(|it| it.may_have_installed && it.spec.volumes.contains(&copy.name)).last()
    }

    /// The operation that the task has to stop for.
    pub(crate) fn task_hold(&self, task: &Task) -> Option<&Arc<Operation>> {
        self.holds().find(|it| self.is_user(task, &it.spec))
    }

    /// Whether an operation holds a volume that the service mounts.
    pub(crate) fn is_service_held(&self, service: &Service) -> bool {
        service.task().mounts().next().is_some()
            && self
                .holds()
                .flat_map(|it| self.held_names(&it.spec))
                .any(|name| self.services_mounting(name).iter().any(|it| it.0.id == service.id))
    }

    /// The operation that the slot's next task waits for, wherever it is to run.
    pub(crate) fn slot_hold(
        &self,
        service: &Service,
        template: &Template,
        slot: Slot,
    ) -> Option<Reason> {
        template.task.mounts().next()?;
        let Slot::Replica(number) = slot else { return None };
        let hold = self.holds().find(|it| {
            let claims = self.claims_of(&service.spec.name, number);
            let mut names = volumes::names(service, template, slot, None);
            names.retain(|name| claims.iter().all(|(copy, _)| copy.name != *name));
            let own =
                claims.iter().filter(|(copy, _)| it.spec.nodes().any(|node| node == copy.node));
            names
                .iter()
                .chain(own.map(|(copy, _)| &copy.name))
                .any(|name| it.spec.volumes.contains(name))
                || claims.iter().any(|(copy, claim)| {
                    claim.writes
                        && copy.node == it.spec.node
                        && self.held_directories(&it.spec).any(|it| copy.name.contains(it))
                })
        });
        hold.map(|it| Reason::VolumeOperation { number: it.number })
    }

    /// Why the slot's next task must not go to this node.
    pub(crate) fn volume_obstacle(
        &self,
        service: &Service,
        template: &Template,
        slot: Slot,
        node: NodeId,
    ) -> Option<Reason> {
        template.task.mounts().next()?;
        let all = mounts::of(service, template, slot, self.node(node).map(AsRef::as_ref));
        let own = all.into_iter().find_map(|mount| {
            let mut holds = self.holds().filter(|it| it.spec.nodes().any(|held| held == node));
            if let Some(hold) = holds.find(|it| self.covers(&it.spec, node, &mount)) {
                return Some(Reason::VolumeOperation { number: hold.number });
            }
            let name = mount.name;
            self.volume(&name, node)?.superseded.then_some(Reason::SupersededVolume { name })
        });
        own.or_else(|| super::global::obstacle(self, service, node))
    }

    /// Whether an operation that was given up may have put this data there.
    pub(super) fn is_abandoned_copy(&self, copy: &Volume) -> bool {
        copy.content == VolumeContent::Data
            && copy.claims.is_empty()
            && self
                .last_install(copy)
                .is_some_and(|it| it.step.phase > OperationPhase::Done && it.spec.source.is_some())
    }
}

/// Whether an operation may be waiting for tasks of the service to stop.
pub(crate) fn may_stop(state: &State, service: &Service) -> bool {
    service.templates.values().any(|it| it.task.mounts().next().is_some())
        && service.removed.is_none()
        && state.holds().next().is_some()
        && volumes::operations::is_interruptible(state, service)
}

/// The task's own, so that no held update gets ahead. But it may have a constraint on its node that the
/// service has dropped since.
pub(crate) fn successor_template(
    state: &State,
    service: &Service,
    old: &Task,
) -> Option<TemplateVersion> {
    let (template, node) =
        (service.templates.get(&old.template)?, state.node(state.task_hold(old)?.spec.node)?);
    let can_return =
        state.has_files_of(template) && TaskRequirements::of(state, template).selects(node);
    (can_return && !service.is_current(old.template)).then_some(old.template)
}
