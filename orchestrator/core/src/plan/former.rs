//! Decides whether the next task of a slot has to return to its predecessor's node: because its
//! local volumes are there, or because its service waits for lost nodes.

use model::object::{Service, Slot, Task, Template};
use model::reason::Reason;
use model::spec::{DIALECT_LABEL, NODE_TIMEOUT_LABEL};
use model::{Millis, NodeId, TaskState};

use super::builder::PlanBuilder;
use super::restart::never_started;
use super::scheduler::Scheduler;
use super::slots::is_lost;
use crate::volumes::image_volumes;
use crate::volumes::placement::{DataPlacement, Room};

/// The search for a node for the next task of one slot.
pub(super) struct SlotPlacement<'p, 'a> {
    pub(super) plan_builder: &'p mut PlanBuilder<'a>,
    pub(super) service: &'a Service,
    pub(super) template: &'a Template,
    pub(super) slot: Slot,
}

impl Room for SlotPlacement<'_, '_> {
    fn on(&mut self, node: NodeId) -> Result<NodeId, Reason> {
        Scheduler::only(self.plan_builder, self.service, self.template, node)
    }

    fn load(&self, node: NodeId) -> (u32, u32) {
        (self.plan_builder.staying(self.service.id, node), self.plan_builder.used(node).tasks)
    }

    fn refusals(&self) -> Vec<NodeId> {
        let tasks = self.plan_builder.state.tasks_in(self.service.id, self.slot);
        tasks.filter(|task| never_started(task)).filter_map(|task| task.node).collect()
    }
}

impl SlotPlacement<'_, '_> {
    /// See [`DataPlacement::find`].
    pub(super) fn with_volumes(&mut self) -> Option<Result<NodeId, Reason>> {
        let SlotPlacement { service, template, slot, .. } = *self;
        let state = self.plan_builder.state;
        let mut planned = std::mem::take(&mut self.plan_builder.volumes);
        let place =
            DataPlacement { state, service, template, slot, room: &mut *self }.find(&mut planned);
        self.plan_builder.volumes = planned;
        place
    }

    /// That node, whose room is then taken, or why the task has to wait for it. `None`: any node.
    pub(super) fn former_node(&mut self) -> Option<Result<NodeId, Reason>> {
        let required = self.lost().or_else(|| self.with_volumes());
        required.or_else(|| self.preferred().map(Ok))
    }

    /// Only the predecessor's node can pass its anonymous volumes on, and has the address at which
    /// clients know a plain file's service on the host's network. No task waits for that.
    fn preferred(&mut self) -> Option<NodeId> {
        let (state, service, slot) = (self.plan_builder.state, self.service, self.slot);
        let before = state.tasks_in(service.id, slot).filter(|it| it.node.is_some()).last()?;
        let is_on_host = service.spec.labels.contains_key(DIALECT_LABEL)
            && self.template.task.has_host_network();
        let stays = is_on_host || !image_volumes::paths(service, before).is_empty();
        let node = before.node.filter(|_| stays && service.job.is_none() && !before.leaves)?;
        self.on(node).ok()
    }

    /// The service wants a lost node to be waited for, and its time is not over.
    fn lost(&mut self) -> Option<Result<NodeId, Reason>> {
        let (state, service, slot) = (self.plan_builder.state, self.service, self.slot);
        let timeout = service.spec.labels.get(NODE_TIMEOUT_LABEL)?;
        let timeout = model::duration::parse(timeout).map(Millis::from_nanos).ok()?;
        let before =
            state.tasks_in(service.id, slot).filter(|t| t.node.is_some() && !t.is_standby).last();
        // A host that shuts down stops its containers first. A task stopped by the planner drains.
        let stopped = |t: &Task| {
            t.status.state == TaskState::Shutdown
                && t.status.running_since.is_some()
                && t.drain.is_none()
        };
        let before = before.filter(|task| is_lost(task) || stopped(task))?;
        let node = before.node.filter(|node| state.node(*node).is_some())?;
        let until = before.status.since + timeout;
        let waits = until > self.plan_builder.now
            && crate::volumes::may_run_on(state, service, self.template, slot, node);
        waits.then(|| self.on(node).map_err(|_| Reason::NodeSilent { node, until }))
    }
}
