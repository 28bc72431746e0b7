//! Commands about tasks, checked against the life cycle's transition table.

use std::sync::Arc;

use model::lifecycle::{Desired, Owner};
use model::object::{Attachment, Drain, Slot, Task, TaskStatus, Template};
use model::reason::Reason;
use model::wire::session::TaskReport;
use model::{NodeId, TaskId, TaskState, legacy_status};

use super::node_filter::TaskRequirements;
use super::service::overlay_networks;
use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, CreateTask, Response};
use crate::released::{level1, level2};

fn outdated<T>(what: String) -> Result<T, CommandError> {
    Err(CommandError::Outdated { what })
}

/// The task is not told to stop, and has not ended.
pub(crate) fn is_live(task: &Task) -> bool {
    task.desired <= Desired::Running && !task.status.state.is_terminal()
}

impl Transaction<'_> {
    pub(super) fn create_task(&mut self, new: &CreateTask) -> CommandResult {
        let Some(service) = self.state.live_service(new.service).cloned() else {
            return outdated(format!("service {}", new.service));
        };
        let Some(template) = service.templates.get(&new.template).cloned() else {
            return outdated(format!("the template of service {}", new.service));
        };
        if service.iteration() != new.job_iteration {
            return outdated(format!("the run of job {}", new.service));
        }
        let is_in_the_way = |it: &Arc<Task>| is_live(it) && Some(it.id) != new.beside;
        if self.state.tasks_in(new.service, new.slot).any(is_in_the_way) {
            return outdated(format!("slot {:?} of service {}", new.slot, new.service));
        }
        let id = TaskId(self.make_id());
        let mut task = Task {
            id,
            meta: self.fresh(),
            service: new.service,
            slot: new.slot,
            template: new.template,
            job_iteration: new.job_iteration,
            node: None,
            desired: new.desired,
            status: TaskStatus {
                state: TaskState::Pending,
                since: self.now,
                message: "pending task scheduling".to_owned(),
                ..TaskStatus::default()
            },
            attachments: Vec::new(),
            not_before: new.not_before,
            restarts: new.restarts,
            waiting: new.waiting.clone(),
            drain: None,
            leaves: false,
            is_standby: new.is_standby,
            is_staged: new.is_staged,
        };
        if let Some(node) = new.node {
            self.give_node(&mut task, node, &template)?;
        }
        self.put_task(task);
        Ok(Response::Created { id: id.0, warnings: Vec::new() })
    }

    pub(super) fn assign(&mut self, id: TaskId, node: NodeId) -> CommandResult {
        let task = self.state.task(id).filter(|it| it.node.is_none() && is_live(it));
        let Some(task) = task else { return outdated(format!("task {id}")) };
        let Some(template) = self.state.template_of(task).cloned() else {
            return outdated(format!("service {}", task.service));
        };
        let mut task = Task::clone(task);
        self.give_node(&mut task, node, &template)?;
        self.put_task(task);
        Ok(Response::Done)
    }

    /// Assigns a task to its node if it fits, and allocates an address on each network.
    fn give_node(
        &mut self,
        task: &mut Task,
        id: NodeId,
        template: &Template,
    ) -> Result<(), CommandError> {
        let Some(mut node) = self.state.node(id).cloned() else {
            return outdated(format!("node {id}"));
        };
        level1::forget_absence(self, &mut node);
        if matches!(task.slot, Slot::Node(own) if own != id) {
            return outdated(format!("task {} belongs to another node", task.id));
        }
        if template.task.mounts().next().is_some()
            && let Some(service) = self.state.service(task.service)
            && let Some(reason) = self.state.volume_obstacle(service, template, task.slot, id)
        {
            return outdated(format!("task {}: {reason}", task.id));
        }
        let requirements = TaskRequirements::of(self.state, template);
        let (used, live) = self.state.usage_against(task, id);
        if let Some(objection) = requirements.no_room(&node, &used, live) {
            return outdated(format!("node {id}: {objection}"));
        }
        for network in overlay_networks(template) {
            let gateway = self.ensure_gateway(network, id);
            let Some(address) = gateway.and_then(|()| self.take_address(network, Some(id))) else {
                return outdated(format!("network {network} has no free address"));
            };
            task.attachments.push(Attachment { network, address });
        }
        task.node = Some(id);
        task.status.state = TaskState::Assigned;
        task.status.since = self.now;
        "scheduler assigned task to node".clone_into(&mut task.status.message);
        if task.is_standby || task.desired == Desired::Running {
            task.waiting = None;
        } else if task.is_staged {
            task.waiting = Some(Reason::OldTaskStopping);
        }
        Ok(())
    }

    pub(super) fn set_desired(&mut self, id: TaskId, desired: Desired) -> CommandResult {
        let Some(task) = self.state.task(id) else { return outdated(format!("task {id}")) };
        if desired <= task.desired {
            return Ok(Response::Done);
        }
        let mut task = Task::clone(task);
        task.desired = desired;
        match desired {
            Desired::Ready | Desired::Running => {
                if task.status.state.is_terminal() {
                    return outdated(format!("task {id} has ended"));
                }
                task.is_standby = false;
                task.is_staged = false;
                if task.node.is_some() {
                    task.waiting = None;
                }
            }
            Desired::Draining => {
                task.drain = Some(Drain { revision: self.revision, since: self.now });
                task.waiting = None;
            }
            Desired::Shutdown | Desired::Remove => task.waiting = None,
        }
        if desired >= Desired::Draining
            && task.status.state.may_become(TaskState::Shutdown, Owner::Planner)
        {
            task.status.state = TaskState::Shutdown;
            task.status.since = self.now;
        }
        let forget = desired == Desired::Remove && self.state.node_of(&task).is_none();
        self.put_task(task);
        if forget {
            self.drop_task(id);
        }
        Ok(Response::Done)
    }

    pub(super) fn set_waiting(&mut self, id: TaskId, waiting: Option<&Reason>) -> CommandResult {
        let Some(task) = self.state.task(id) else { return outdated(format!("task {id}")) };
        if task.waiting.as_ref() != waiting {
            let mut task = (**task).clone();
            task.waiting = waiting.cloned();
            self.put_task(task);
        }
        Ok(Response::Done)
    }

    pub(super) fn orphan(&mut self, id: TaskId) -> CommandResult {
        let Some(task) = self.state.task(id) else { return outdated(format!("task {id}")) };
        let down = self.state.is_out_of_reach(task);
        if !down || !task.status.state.may_become(TaskState::Orphaned, Owner::Planner) {
            return outdated(format!("task {id} is not lost"));
        }
        let mut task = Task::clone(task);
        task.status.orphan(self.now, "its node is lost");
        self.put_task(task);
        Ok(Response::Done)
    }

    /// Marks those that run; others have moved, or will be placed again anyway.
    pub(super) fn move_tasks(&mut self, tasks: &[TaskId]) -> CommandResult {
        for id in tasks {
            let Some(task) = self.state.task(*id) else { continue };
            let runs = task.status.state == TaskState::Running && task.desired == Desired::Running;
            if runs && !task.leaves && matches!(task.slot, Slot::Replica(_)) {
                let mut task = (**task).clone();
                task.leaves = true;
                self.put_task(task);
            }
        }
        Ok(Response::Done)
    }

    pub(super) fn delete_task(&mut self, id: TaskId) -> CommandResult {
        let Some(task) = self.state.task(id) else { return Ok(Response::Done) };
        if !self.state.is_out_of_reach(task) || !task.status.state.is_terminal() {
            return outdated(format!("task {id} may still hold a container"));
        }
        self.drop_task(id);
        Ok(Response::Done)
    }

    pub(super) fn report(&mut self, node: NodeId, statuses: &[TaskReport]) -> CommandResult {
        for status in statuses {
            let task = self.state.task(status.task).filter(|t| t.node == Some(node)).cloned();
            if let Some(task) = task {
                let freed = self.lease_freed_by(&task, status);
                self.take_report(&task, status);
                if let Some(service) = freed {
                    self.release_lease(&service, task.id)?;
                }
            }
        }
        Ok(Response::Done)
    }

    /// A lost task's node is back and has stopped it. It stays in the history, without addresses.
    fn end_orphan(&mut self, task: &Task, report: &TaskReport) {
        let mut ended = task.clone();
        if report.container.is_some() {
            ended.status.container.clone_from(&report.container);
        }
        for attachment in std::mem::take(&mut ended.attachments) {
            self.give_back(attachment.network, attachment.address);
        }
        if ended != *task {
            self.put_task(ended);
        }
    }

    fn take_report(&mut self, task: &Task, report: &TaskReport) {
        let (from, to) = (task.status.state, report.state);
        if to == TaskState::Remove {
            if task.desired == Desired::Remove || from == TaskState::Orphaned {
                self.drop_task(task.id);
            }
            return;
        }
        if from == TaskState::Orphaned && to.is_terminal() && !level2::ignores_orphan_ends(self) {
            self.end_orphan(task, report);
            return;
        }
        let moved = from.may_become(to, Owner::Agent);
        if !moved && from != to {
            return;
        }
        let report = legacy_status::stored_report(report, self.level);
        self.name_reported_volumes(task, &report);
        let mut new = task.clone();
        let status = &mut new.status;
        status.state = to;
        if moved {
            status.since = report.at;
            if to == TaskState::Running {
                // By the log's time, not the node's: monitor and back-off are counted with the
                // leader's clock.
                status.running_since = Some(self.now);
            }
        }
        status.message = report.message;
        status.not_ready = report.not_ready;
        status.error = report.error;
        if report.container.is_some() {
            status.container = report.container;
        }
        status.ports = report.ports;
        if to >= TaskState::Starting {
            new.waiting = None;
        }
        if new != *task {
            self.put_task(new);
        }
    }
}
