//! Stores which specs and revisions have served.

use std::sync::Arc;

use model::ServiceId;
use model::object::{DeployOutcome, Service, Version};
use model::spec::ServiceSpec;

use super::transaction::Transaction;

impl Transaction<'_> {
    /// Notes no change: it concerns no task, node or watcher, and makes no update stale.
    pub(super) fn record_served(&mut self, id: ServiceId, version: Version) {
        let service = self.state.service(id).filter(|service| service.meta.version == version);
        if let Some(service) = service {
            let mut service = Service::clone(service);
            service.outcomes.has_served = true;
            self.state.services.insert(id, Arc::new(service));
        }
    }

    /// Success is final. A failure is stored only for a revision that can no longer recover.
    pub(super) fn record_outcome(&mut self, stack: &str, number: u64, outcome: DeployOutcome) {
        match self.state.stack(stack).and_then(|history| history.revision(number)?.outcome) {
            None | Some(DeployOutcome::Served) => {}
            Some(DeployOutcome::Pending) if outcome == DeployOutcome::Failed => {}
            Some(_) => self.set_outcome(stack, number, outcome),
        }
    }

    /// Ends the pending revision that asked for `old`: what converges from now on is something else.
    /// Scaling and restarting leave it pending.
    pub(super) fn end_revision(
        &mut self,
        old: &ServiceSpec,
        new: &ServiceSpec,
        how: DeployOutcome,
    ) {
        let Some(stack) = old.stack() else { return };
        let Some(revision) = self.state.stack(stack).and_then(|it| it.pending()) else { return };
        let mut unscaled = ServiceSpec { mode: old.mode.clone(), ..new.clone() };
        unscaled.task_template.force_update = old.task_template.force_update;
        if unscaled != *old && revision.request.services.iter().any(|it| it.name == old.name) {
            let number = revision.number;
            self.set_outcome(stack, number, how);
        }
    }

    pub(super) fn set_outcome(&mut self, stack: &str, number: u64, outcome: DeployOutcome) {
        let Some(history) = self.state.stacks.get_mut(stack).map(Arc::make_mut) else { return };
        if let Some(revision) = history.revisions.iter_mut().find(|it| it.number == number) {
            Arc::make_mut(revision).outcome = Some(outcome);
        }
    }
}
