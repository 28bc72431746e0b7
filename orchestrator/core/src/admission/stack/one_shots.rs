//! What the rollback of a stack does with its one-shots, such as migrations.
//!
//! An old migration may fail on a newer schema, or drop what it does not know, so no version runs
//! again after a later one has completed. One-shots are not among the plan's changes, and so no
//! client waits for them.

use std::collections::BTreeSet;

use model::Timestamp;
use model::api::StackRequest;
use model::object::{DeployOutcome, Service};

use super::dry_run::DryRun;
use super::services_of;
use crate::command::{Command, ServiceChange};
use crate::one_shot::{is_one_shot, is_under_way};
use crate::{State, outcomes};

/// The services that a rollback to `target` neither deploys nor removes.
pub(super) fn spared(
    state: &State,
    stack: &str,
    target: &StackRequest,
    now: Timestamp,
) -> BTreeSet<String> {
    // A rollback that is repeated still waits for what it has created.
    let newest = state.stack(stack).and_then(|it| it.newest());
    let begun = newest.filter(|it| outcomes::is_unfinished_rollback(it, target));
    let services = services_of(state, stack).into_iter();
    services
        .filter(|it| begun.is_none_or(|rollback| outcomes::is_spared(state, rollback, it)))
        .filter(|it| is_one_shot(state, it) && !it.settings.is_scheduled)
        .filter(|it| runs(state, it, now) || target.services.iter().any(|s| s.name == it.spec.name))
        .map(|it| it.spec.name.clone())
        .collect()
}

/// Not if it only tries again after a failure.
fn runs(state: &State, service: &Service, now: Timestamp) -> bool {
    state.tasks_of(service.id).any(|task| is_under_way(task))
        && outcomes::of_service(state, service, now) != DeployOutcome::Failed
}

impl DryRun {
    /// Withdraws the versions that have failed or not begun: they would run beside the old services.
    pub(super) fn withdraw_one_shots(&mut self, now: Timestamp) {
        for name in self.spared.clone() {
            let Some(service) = self.state.service_named(&name).cloned() else { continue };
            let is_unwanted = !runs(&self.state, &service, now)
                && outcomes::of_service(&self.state, &service, now) != DeployOutcome::Served;
            let (id, version) = (service.id, service.meta.version);
            if is_unwanted && service.last_served_spec().is_some() {
                self.try_silently(Command::update_service(&service, ServiceChange::Rollback));
            }
            let what = if self.state.service(id).is_some_and(|it| it.meta.version != version) {
                "returns to the version that last completed; the rollback does not wait for it"
            } else {
                "is left as it is; a rollback does not undo what it did"
            };
            self.warnings.push(format!("service {name} runs once and {what}"));
        }
    }
}
