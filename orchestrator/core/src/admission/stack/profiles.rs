//! What the rollback of a stack with profiles does with the services that only some deploys name.
//!
//! Such a service stays deployed while revisions come and go without it. It may be a helper that has
//! run once, such as a restore, which must not run again unasked.

use std::collections::BTreeSet;

use model::TaskState;
use model::api::StackRequest;
use model::object::StackRevision;
use model::spec::{DependencyCondition, Project, ServiceSpec};

use super::dry_run::DryRun;
use super::services_of;
use crate::one_shot::{is_under_way, may_end};

fn spec_in<'a>(request: &'a StackRequest, name: &str) -> Option<&'a ServiceSpec> {
    request.services.iter().find(|it| it.name == name)
}

impl DryRun {
    /// The request that returns to `target` with `Prune::Orphans`.
    pub(super) fn rollback_request(
        &mut self,
        stack: &str,
        target: &StackRevision,
        accepts_data_loss: bool,
    ) -> StackRequest {
        let (state, mut request) = (self.state.clone(), target.request.clone());
        let all = Vec::from_iter(state.stack(stack).into_iter().flat_map(|it| &it.revisions));
        if all.iter().flat_map(|it| &it.request.source).all(|it| it.profiles.is_empty()) {
            return request;
        }
        let (earlier, later) = all.split_at(all.partition_point(|it| it.number <= target.number));
        let mut kept = BTreeSet::new();
        // What ran beside the target stays, with the spec that it had then.
        for service in services_of(&state, stack) {
            let name = &service.spec.name;
            if service.meta.created_at <= target.at && spec_in(&request, name).is_none() {
                let has_changed = later.iter().any(|it| spec_in(&it.request, name).is_some());
                let former = earlier.iter().rev().find_map(|it| spec_in(&it.request, name));
                request.services.extend(former.filter(|_| has_changed).cloned());
                kept.insert(name.clone());
            }
        }

        let last = all.iter().rfind(|it| it.rollback_to.is_none()).map(|it| &it.request);
        let is_finished = |spec: &&ServiceSpec| {
            let Some(service) = state.service_named(&spec.name) else { return false };
            // A server that exited only under a later revision is not a helper.
            let has_completed = state.tasks_of(service.id).any(|task| {
                task.status.state == TaskState::Complete
                    && later.first().is_none_or(|it| task.meta.created_at < it.at)
            });
            may_end(spec)
                && !service.settings.is_scheduled
                && !state.tasks_of(service.id).any(|it| it.has_run() && is_under_way(it))
                && (has_completed || last.is_some_and(|it| spec_in(it, &spec.name).is_none()))
        };
        let finished = request.services.iter().filter(is_finished);
        let mut helpers = BTreeSet::from_iter(finished.map(|it| it.name.clone()));
        // Those that others await are migrations, which have their own rules.
        let others =
            Vec::from_iter(request.services.iter().filter(|it| !helpers.contains(&it.name)));
        for service in others.iter().flat_map(|it| &it.depends_on) {
            if service.condition == DependencyCondition::CompletedSuccessfully {
                helpers.remove(&service.service);
            }
        }
        request.services.retain(|it| !helpers.contains(&it.name));
        self.warnings.extend(helpers.iter().map(|name| {
            format!("service {name} has ended and is left as it is; a deploy can run it again")
        }));

        // Nothing tells whether a service that is gone was a helper or a server.
        let gone = request.services.iter().filter(|it| state.service_named(&it.name).is_none());
        self.problems.extend(gone.filter(|it| may_end(it) && !accepts_data_loss).map(|it| {
            format!(
                "service {} would be created and run again, and may be a helper that overwrites \
                 data. To run it, add --accept-data-loss. Otherwise deploy the former \
                 files without its profile",
                it.name
            )
        }));
        kept.extend(helpers);
        request.project = Some(Box::new(Project { inactive_services: kept, ..Project::default() }));
        request
    }
}
