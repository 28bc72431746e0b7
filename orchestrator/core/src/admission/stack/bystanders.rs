//! Keeps the rollback of a plain file's stack away from the services of inactive profiles.
//!
//! Such a service stays deployed while revisions come and go without it. It may be a helper that has
//! run once, such as a restore, which must not run again unasked.

use model::api::StackRequest;
use model::object::StackRevision;
use model::spec::{DIALECT_LABEL, Project, ServiceSpec};

use super::services_of;
use crate::State;
use crate::one_shot::{is_under_way, may_end};

/// The request that returns to `target` with `Prune::Orphans`, and the warnings for what it leaves out.
pub(super) fn request(
    state: &State,
    stack: &str,
    target: &StackRevision,
) -> (StackRequest, Vec<String>) {
    let is_plain = |spec: &ServiceSpec| spec.labels.contains_key(DIALECT_LABEL);
    let mut revisions = state.stack(stack).into_iter().flat_map(|it| it.revisions.iter().rev());
    let last = revisions.find(|it| it.rollback_to.is_none());
    let last = last.map_or(&target.request, |it| &it.request);
    let has_dropped_profile =
        profiles(&target.request).any(|it| profiles(last).all(|own| own != it));
    let is_dormant = |spec: &ServiceSpec| {
        let is_idle = match state.service_named(&spec.name) {
            Some(it) => !state.tasks_of(it.id).any(|it| it.has_run() && is_under_way(it)),
            // Otherwise it was deleted from the file, which the rollback undoes.
            None => has_dropped_profile,
        };
        let mut needs = target.request.services.iter().flat_map(|it| &it.depends_on);
        is_idle
            && is_plain(spec)
            && may_end(spec)
            && last.services.iter().all(|it| it.name != spec.name)
            && !needs.any(|it| it.service == spec.name && !it.optional)
    };
    let mut request = target.request.clone();
    let dormant = Vec::from_iter(request.services.extract_if(.., |it| is_dormant(it)));
    let warnings = dormant.iter().map(|ServiceSpec { name, .. }| {
        format!("service {name} is not started, because the last deploy was without it")
    });
    let older = services_of(state, stack).into_iter();
    let older = older.filter(|it| is_plain(&it.spec) && it.meta.created_at <= target.at);
    let kept = older.map(|it| &*it.spec).chain(&dormant);
    let inactive_services = kept.map(|it| it.name.clone()).collect();
    request.project = Some(Box::new(Project { inactive_services, ..Project::default() }));
    (request, warnings.collect())
}

fn profiles(request: &StackRequest) -> impl Iterator<Item = &String> {
    request.source.iter().flat_map(|it| &it.profiles)
}
