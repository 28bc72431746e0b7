//! The last step of a service's plan: nodes for the tasks that have none, and the new tasks.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::Desired;
use model::object::{Slot, Task, Template, TemplateVersion};
use model::reason::{Objection, Reason};
use model::{NodeId, TaskId, Timestamp};

use super::{ServicePlan, Staging, TaskStart, UnplacedTask};
use crate::command::{Command, CreateTask};
use crate::plan::failover;
use crate::plan::former::SlotPlacement;
use crate::plan::restart::{self, Prepare};
use crate::plan::scheduler::Scheduler;
use crate::released::level2;
use crate::volumes::placement::Room;

impl<'a> ServicePlan<'_, 'a> {
    /// Places all pending tasks and adds their commands. Returns the next wake-up time.
    pub(in crate::plan) fn finish(mut self) -> Option<Timestamp> {
        if self.is_over {
            return self.wake;
        }
        // A slot that gave its place up gets one before a slot that never had any: an update waits
        // for it, and would forever.
        let (back, mut first): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.unplaced).into_iter().partition(|it| it.had_place);
        let (anew, mut fresh): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.starts).into_iter().partition(|start| start.had_place);
        // A slot that can go anywhere must not take the only place of one that has data.
        first.sort_by_cached_key(|it| !self.has_volume(it.task.slot, it.task.template));
        fresh.sort_by_cached_key(|it| !self.has_volume(it.slot, it.template));
        self.assign(back);
        self.create_all(anew);
        self.assign(first);
        self.create_all(fresh);
        self.wake
    }

    /// Whether some node has a volume that the slot mounts.
    fn has_volume(&self, slot: Slot, version: TemplateVersion) -> bool {
        let Some(template) = self.service.templates.get(&version) else { return false };
        let names = crate::volumes::names(self.service, template, slot, None);
        names.iter().any(|name| self.state.volumes_named(name).any(|it| !it.forgotten))
    }

    /// Places now those tasks that `finish` would place first, as far as they have room already.
    /// Returns their slots.
    pub(in crate::plan) fn assign_early(&mut self) -> BTreeSet<Slot> {
        let mut placed = BTreeSet::new();
        for it in std::mem::take(&mut self.unplaced) {
            if it.had_place && matches!(self.try_assign(it.task), Some(Ok(()))) {
                placed.insert(it.task.slot);
                self.plan_builder.may_cut();
            } else {
                self.unplaced.push(it);
            }
        }
        // They forget full nodes, on which the rest of the plan may make room.
        self.schedulers.clear();
        placed
    }

    fn try_assign(&mut self, task: &Task) -> Option<Result<(), Reason>> {
        let shared = task.is_staged.then(|| self.predecessors(task.slot, Some(task.id)));
        let place = self.place(task.slot, task.template, &shared.unwrap_or_default())?;
        Some(place.map(|node| {
            self.plan_builder.volumes.claim(
                self.state,
                self.service,
                task.template,
                task.slot,
                node,
            );
            self.plan_builder.push(Command::Assign { task: task.id, node });
        }))
    }

    fn assign(&mut self, unplaced: Vec<UnplacedTask<'a>>) {
        for UnplacedTask { task, old, .. } in unplaced {
            if let Some(Err(reason)) = self.try_assign(task) {
                if let Some(old) = old.filter(|old| self.gives_way(old, &reason)) {
                    self.stop_within_budget(old);
                }
                self.wait(task, reason);
            }
            self.plan_builder.may_cut();
        }
    }

    fn create_all(&mut self, starts: Vec<TaskStart<'a>>) {
        for mut start in starts {
            if self.plan_builder.is_full() {
                self.plan_builder.services.insert(self.service.id);
                break;
            }
            let back_off = self.back_off(start.not_before, start.restarts);
            let place = match (start.prepare, back_off) {
                (Prepare::InTime, Some(reason)) => Some(Err(reason)),
                (_, back_off) => self
                    .place_new(&mut start)
                    .map(|place| place.map_err(|reason| back_off.unwrap_or(reason))),
            };
            if let Some(place) = place {
                self.create(&start, place);
            }
            self.plan_builder.may_cut();
        }
    }

    /// The tasks whose room a staged task may share.
    fn predecessors(&self, slot: Slot, task: Option<TaskId>) -> Vec<&'a Task> {
        self.state.predecessors(self.service.id, slot, task).map(|task| &**task).collect()
    }

    /// Places a new task, and settles whether it is staged.
    fn place_new(&mut self, start: &mut TaskStart<'a>) -> Option<Result<NodeId, Reason>> {
        if start.staging != Staging::Always {
            let place = self.place(start.slot, start.template, &[])?;
            if start.staging == Staging::Never || !place.as_ref().is_err_and(would_make_room) {
                return Some(place);
            }
        }
        let shared = self.predecessors(start.slot, None);
        let place = self.place(start.slot, start.template, &shared)?;
        if place.is_ok() {
            start.staging = Staging::Always;
        }
        Some(place)
    }

    /// A node for a task that may have the room of the `shared` ones.
    fn place(
        &mut self,
        slot: Slot,
        version: TemplateVersion,
        shared: &[&Task],
    ) -> Option<Result<NodeId, Reason>> {
        let service = self.service;
        let template: &'a Template = service.templates.get(&version)?;
        let state = self.state;
        let hold = state.slot_hold(service, template, slot);
        if let Some(reason) = hold.or_else(|| self.gate.delays_creation(version, slot)) {
            return Some(Err(reason));
        }
        let mut refused = self.refusals(slot, version);
        for name in crate::volumes::names(service, template, slot, None) {
            refused.extend(
                state.volumes_named(&name).filter(|it| it.superseded).map(|it| (it.node, u32::MAX)),
            );
        }
        let place = self.plan_builder.without(shared, |plan_builder| {
            let mut placement = SlotPlacement { plan_builder, service, template, slot };
            if let Slot::Node(node) = slot {
                return placement.on(node);
            }
            if let Some(place) = placement.former_node() {
                return place;
            }
            let open = || Scheduler::open(plan_builder, service, template);
            let scheduler = self.schedulers.entry(version).or_insert_with(open);
            let place = scheduler.next(plan_builder, &refused);
            match (place, shared.iter().find_map(|task| task.node)) {
                // The scheduler forgets a node that had no room for an earlier task.
                (Err(reason), Some(node)) => {
                    Scheduler::only(plan_builder, service, template, node).map_err(|_| reason)
                }
                (place, _) => place,
            }
        });
        if let Err(Reason::NodeSilent { until, .. }) = &place {
            self.wake_at(*until);
        }
        Some(place.and_then(|node| {
            state.volume_obstacle(service, template, slot, node).map_or(Ok(node), Err)
        }))
    }

    /// How often each node could not prepare a task of this slot and template, as far as is on record.
    fn refusals(&self, slot: Slot, version: TemplateVersion) -> BTreeMap<NodeId, u32> {
        let tasks = self.state.tasks_in(self.service.id, slot);
        let refused = tasks.filter(|t| t.template == version && restart::never_started(t));
        let mut nodes = BTreeMap::new();
        for node in refused.filter_map(|t| t.node) {
            *nodes.entry(node).or_default() += 1;
        }
        nodes
    }

    fn create(&mut self, start: &TaskStart<'a>, place: Result<NodeId, Reason>) {
        if let Some(ended) = start.follows {
            self.raise(ended, Desired::Shutdown);
        }
        let (mut beside, mut old_stopping) = (start.beside, start.old_stopping);
        let is_standby = start.is_standby && !level2::omits_standbys(self.state);
        if let Some(old) = beside.take_if(|_| start.is_standby && !is_standby) {
            if place.is_err() {
                return;
            }
            failover::give_up(self, old);
        }
        if let (Some(old), Err(reason)) = (beside, &place)
            && !is_standby
            && self.gives_way(old, reason)
            && self.stop_within_budget(old)
        {
            // Both do not fit at once: this slot is replaced stop-first after all.
            (beside, old_stopping) = (None, true);
        }
        let is_staged = start.staging == Staging::Always && beside.is_some();
        let must_wait = old_stopping || is_staged;
        let held_back =
            self.gate.closed(start.template, start.not_before, start.restarts, must_wait);
        let desired =
            if held_back.is_some() || is_standby { Desired::Ready } else { Desired::Running };
        let (node, waiting) = match place {
            Ok(node) => (Some(node), held_back),
            Err(reason) => (None, Some(reason)),
        };
        if let Some(node) = node {
            self.plan_builder.volumes.claim(
                self.state,
                self.service,
                start.template,
                start.slot,
                node,
            );
        }
        self.plan_builder.push(Command::CreateTask(Box::new(CreateTask {
            template: start.template,
            node,
            is_standby,
            is_staged,
            not_before: start.not_before,
            restarts: start.restarts,
            waiting,
            beside: beside.map(|task| task.id).or(self.companions.get(&start.slot).copied()),
            ..CreateTask::new(self.service, start.slot, desired)
        })));
    }

    /// Whether the old task of a start-first or staged replacement ends although the new one has no place.
    fn gives_way(&self, old: &Task, reason: &Reason) -> bool {
        // A new task that is not due yet may still find a place beside the old one.
        let in_time = !matches!(reason, Reason::BackOff { .. });
        in_time && (would_make_room(reason) || self.must_leave(old))
    }
}

/// Whether the old task's end could change the answer.
fn would_make_room(reason: &Reason) -> bool {
    match reason {
        Reason::NoSuitableNode { objections, .. } => objections.keys().any(|objection| {
            matches!(objection, Objection::Resources | Objection::HostPort | Objection::MaxReplicas)
        }),
        Reason::NoAddress { .. } => true,
        _ => false,
    }
}
