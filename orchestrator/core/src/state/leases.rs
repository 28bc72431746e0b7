//! Which task holds the lease of each service that runs at most one.
//!
//! A task takes the lease when it is ordered to run. It keeps it, whatever becomes of its service
//! or its node, until its agent reports its end or the planner has waited for the lease to expire.

use model::lease::Lease;
use model::object::Task;
use model::wire::session::TaskReport;
use model::{Desired, Millis, TaskId, TaskState};

use super::State;
use super::transaction::Transaction;
use crate::command::{CommandResult, Response};
use crate::released::level2;

impl State {
    /// The lease of the service with this name, or of a removed one that had the name.
    #[must_use]
    pub fn lease(&self, service: &str) -> Option<Lease> {
        self.leases.get(service).copied()
    }

    /// All leases, each with its service's name.
    pub fn leases(&self) -> impl Iterator<Item = (&str, Lease)> {
        self.leases.iter().map(|(name, lease)| (name.as_str(), *lease))
    }

    pub(crate) fn lease_count(&self) -> usize {
        self.leases.len()
    }

    pub(crate) fn lease_held_by(&self, task: &Task) -> Option<Lease> {
        if self.leases.is_empty() {
            return None;
        }
        self.lease(&self.service(task.service)?.spec.name).filter(|lease| lease.holder == task.id)
    }

    /// Without its service's record the name is unknown, so any lease may be the task's.
    pub(crate) fn may_hold_lease(&self, task: &Task) -> bool {
        self.lease_held_by(task).is_some() || self.service(task.service).is_none()
    }

    /// The task, unless it has ended or was given up. Only then can its lease be renewed.
    pub(crate) fn unfinished_task(&self, id: TaskId) -> Option<&Task> {
        self.task(id).map(|task| &**task).filter(|task| !task.status.state.is_terminal())
    }
}

impl Transaction<'_> {
    /// A task that finds the lease taken gets no renewal, so its program does not start.
    pub(super) fn acquire_lease(&mut self, task: &Task, duration: Millis) {
        let may_run = task.desired == Desired::Running && task.status.state.may_hold_container();
        if level2::ignores_safeguards(self) || !may_run {
            return;
        }
        let name = self.state.service(task.service).map(|service| service.spec.name.clone());
        if let Some(name) = name.filter(|name| self.state.lease(name).is_none()) {
            self.state.leases.insert(name, Lease { holder: task.id, duration });
        }
    }

    /// The name of the task's service, if the report proves that the holder of its lease has stopped.
    pub(super) fn lease_freed_by(&self, task: &Task, report: &TaskReport) -> Option<String> {
        let has_stopped = match report.state {
            // A start that failed halfway may have left the container running.
            TaskState::Failed => report.container.as_ref().is_some_and(|c| c.exit_code.is_some()),
            state => state.is_terminal(),
        };
        self.state.lease_held_by(task).filter(|_| has_stopped)?;
        Some(self.state.service(task.service)?.spec.name.clone())
    }

    /// Does nothing if the lease has another holder, or can still be renewed.
    pub(super) fn release_lease(&mut self, name: &str, holder: TaskId) -> CommandResult {
        let is_holder = self.state.lease(name).is_some_and(|lease| lease.holder == holder);
        if is_holder && self.state.unfinished_task(holder).is_none() {
            self.state.leases.remove(name);
            // Wakes the planner for the tasks that wait, which may be of a new service of that name.
            if let Some(service) = self.state.service_named(name).cloned() {
                self.put_service((*service).clone());
            }
        }
        Ok(Response::Done)
    }
}
