//! Commands about one-off commands: create, start, renew.

use std::sync::Arc;

use model::object::{OneOff, OneOffOrigin, Service};
use model::spec::ServiceSpec;
use model::{Desired, ServiceId, TaskState};

use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, ObjectKind, OneOffChange, Response};

/// What a name of 63 characters has left beside `-run-` and eight of an id.
const MAX_PREFIX: usize = 50;

impl Transaction<'_> {
    pub(super) fn change_one_off(&mut self, change: &OneOffChange) -> CommandResult {
        match change {
            OneOffChange::Create { origin, spec, registry_auth } => {
                self.create_one_off(origin, spec, registry_auth.clone())
            }
            OneOffChange::Start { id } => self.renew_one_off(*id, true),
            OneOffChange::Renew { id } => self.renew_one_off(*id, false),
        }
    }

    fn create_one_off(
        &mut self,
        origin: &OneOffOrigin,
        spec: &ServiceSpec,
        registry_auth: Option<String>,
    ) -> CommandResult {
        let prefix: String = origin.service.chars().take(MAX_PREFIX).collect();
        let name = format!("{prefix}-run-{}", &self.make_id().to_string()[..8]);
        let spec = ServiceSpec { name, ..spec.clone() };
        let created = self.create_service(&spec, registry_auth, false)?;
        if let Some(mut job) = self.state.service_named(&spec.name).map(|it| Service::clone(it)) {
            // On a network of several stacks, a short name means the service of the task's own.
            for template in job.templates.values_mut() {
                Arc::make_mut(template).stack.clone_from(&origin.stack);
            }
            let one_off =
                OneOff { origin: origin.clone(), is_started: false, renewed_at: self.now };
            job.one_off = Some(Box::new(one_off));
            self.put_service(job);
        }
        Ok(created)
    }

    /// Nothing else orders the task of a one-off command to run, and this does so only once.
    fn renew_one_off(&mut self, id: ServiceId, starts: bool) -> CommandResult {
        let missing = || CommandError::not_found(ObjectKind::Service, id);
        let mut job = Service::clone(self.state.existing_service(id)?);
        let one_off = job.one_off.as_mut().ok_or_else(missing)?;
        if starts && !one_off.is_started {
            let ready = self.state.tasks_of(id).find(|task| task.status.state == TaskState::Ready);
            let Some(task) = ready.map(|task| task.id) else {
                let message = "the command's container is not ready to start";
                return Err(CommandError::precondition(message));
            };
            self.set_desired(task, Desired::Running)?;
            one_off.is_started = true;
        }
        one_off.renewed_at = self.now;
        self.put_service(job);
        Ok(Response::Done)
    }
}
