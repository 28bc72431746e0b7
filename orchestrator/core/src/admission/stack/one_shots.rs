//! What the rollback of a stack does with its one-shots, such as migrations.
//!
//! An old migration may fail on a newer schema, or drop what it does not know, so no version runs
//! again after a later one has completed. One-shots are not among the plan's changes, and so no
//! client waits for them. A one-shot may thus keep a build that the rollback has withdrawn, which
//! later deploys must not run again: its work may have been undone by hand.

use std::collections::BTreeSet;

use model::Timestamp;
use model::api::StackRequest;
use model::object::{DeployOutcome, Service};
use model::spec::ServiceSpec;

use super::dry_run::DryRun;
use super::services_of;
use crate::command::{Command, ServiceChange};
use crate::one_shot::{awaiting, is_one_shot, is_under_way};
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
pub(super) fn runs(state: &State, service: &Service, now: Timestamp) -> bool {
    state.tasks_of(service.id).any(|task| is_under_way(task))
        && outcomes::of_service(state, service, now) != DeployOutcome::Failed
}

/// The image, if it is from no registry. Files do not name a build, so a deploy keeps the stored one.
fn build_of(spec: &ServiceSpec) -> Option<&str> {
    let container = spec.task_template.container_spec.as_ref()?;
    (container.engine.as_ref()?.pull_policy == "never").then_some(container.image.as_str())
}

fn build_in<'a>(request: &'a StackRequest, service: &str) -> Option<&'a str> {
    build_of(request.services.iter().find(|it| it.name == service)?)
}

/// Whether `new` gives a server another build. That asks for the builds of its one-shots too.
fn is_release(state: &State, old: &StackRequest, new: &StackRequest) -> bool {
    new.services.iter().any(|spec| {
        build_of(spec).zip(build_in(old, &spec.name)).is_some_and(|(new, old)| new != old)
            && state.service_named(&spec.name).is_some_and(|it| !is_one_shot(state, it))
    })
}

/// Whether a rollback has left the build of this spec of the service, and no release has had it since.
fn is_withdrawn(state: &State, service: &Service, spec: &ServiceSpec) -> bool {
    let history = spec.stack().and_then(|it| state.stack(it));
    let Some((history, build)) = history.zip(build_of(spec)) else { return false };
    let (mut was_deployed, mut withdrawn) = (false, false);
    // The last revision before `new` that was not undone.
    let mut base = None;
    // A deploy that only overlapped with one that was rolled back has not asked for its builds again.
    let mut revisions = history.revisions.clone();
    revisions.dedup_by(|new, old| {
        old.outcome == Some(DeployOutcome::RolledBack)
            && new.outcome == Some(DeployOutcome::Superseded)
            && new.rollback_to.is_none()
            && !is_release(state, &old.request, &new.request)
    });
    for (old, new) in revisions.iter().zip(revisions.iter().skip(1)) {
        was_deployed |= build_in(&old.request, &spec.name) == Some(build);
        let has_build = build_in(&new.request, &spec.name) == Some(build);
        let [was_undone, is_undone] =
            [old, new].map(|it| it.outcome == Some(DeployOutcome::RolledBack));
        base = if was_undone { base } else { Some(&old.request) };
        let in_base = |name: &str| build_in(base?, name);
        if new.rollback_to.is_some() {
            withdrawn = was_deployed && !has_build && service.meta.created_at <= new.at;
        } else if is_undone {
            withdrawn |= has_build && in_base(&spec.name) != Some(build);
        } else if was_undone {
            // A server that keeps the build to which it has returned makes no release.
            let stays_back = new.request.services.iter().any(|it| {
                build_of(it) == in_base(&it.name)
                    && build_of(it) != build_in(&old.request, &it.name)
            });
            let has_new_build = base.is_none_or(|it| is_release(state, it, &new.request));
            withdrawn &= !has_build || stays_back || !has_new_build;
        } else if has_build && is_release(state, &old.request, &new.request) {
            withdrawn = false;
        }
    }
    withdrawn
}

/// Whether the request tries a release again that was rolled back, but has left this migration
/// completed. Its work may have been undone since, as by the restore of a dump.
pub(super) fn is_second_try(
    state: &State,
    migration: &Service,
    specs: &[&ServiceSpec],
    is_replaced: impl Fn(&String) -> bool,
) -> bool {
    let history = migration.spec.stack().and_then(|it| state.stack(it));
    let all = || history.iter().flat_map(|it| &it.revisions);
    let is_undone =
        all().rfind(|it| it.terms.changed.contains(&migration.spec.name)).is_some_and(|own| {
            own.outcome == Some(DeployOutcome::RolledBack)
                || all().any(|it| {
                    it.number > own.number && it.rollback_to.is_some_and(|to| to < own.number)
                })
        });
    let image =
        |spec: &ServiceSpec| Some(spec.task_template.container_spec.as_ref()?.image.clone());
    // Files do not name a build, so one that was withdrawn is asked for only with another of the app.
    let needs_release = || is_withdrawn(state, migration, &migration.spec);
    is_undone
        && !state.tasks_of(migration.id).any(|it| is_under_way(it))
        && awaiting(state, migration).any(|app| {
            let name = &app.spec.name;
            specs.iter().any(|it| it.name == *name && image(it) != image(&app.spec))
                || !needs_release() && is_replaced(name)
        })
}

/// `None` for a global one-shot, which cannot be scaled.
fn without_tasks(spec: &ServiceSpec) -> Option<ServiceChange> {
    let mut spec = Box::new(spec.clone());
    match &mut spec.mode.replicated_job {
        Some(job) => job.total_completions = Some(0),
        None => spec.mode.replicated.as_mut()?.replicas = Some(0),
    }
    Some(ServiceChange::Spec(spec))
}

impl DryRun {
    /// Refuses a deploy that would run a withdrawn build again, as after the change of a secret.
    pub(super) fn refuse_withdrawn(&mut self, before: &State, stack: &str, request: &StackRequest) {
        // Not by the newest revision: an automatic rollback records none.
        let services = services_of(before, stack).iter().map(|it| (*it.spec).clone()).collect();
        if is_release(before, &StackRequest { services, ..StackRequest::default() }, request) {
            return;
        }
        for ServiceSpec { name, .. } in &request.services {
            if let Some((old, new)) = before.service_named(name).zip(self.state.service_named(name))
                && (old.spec.mode != new.spec.mode
                    || old.iteration() != new.iteration()
                    || !new.is_current(old.template))
                && is_one_shot(before, old)
                && !old.settings.is_scheduled
                && build_of(&old.spec) == build_of(&new.spec)
                && is_withdrawn(before, old, &old.spec)
            {
                self.problems.push(format!(
                    "service {name} would run again with a build that was rolled back; deploy the \
                     code that you want with --build. If that gives the same builds, remove the \
                     service first"
                ));
            }
        }
    }

    /// Withdraws the versions that have failed or not begun: they would run beside the old services.
    pub(super) fn withdraw_one_shots(&mut self, now: Timestamp) {
        for name in self.spared.clone() {
            let Some(service) = self.state.service_named(&name).cloned() else {
                self.warnings.push(format!("service {name} runs once and is not created again"));
                continue;
            };
            let is_unwanted = !runs(&self.state, &service, now)
                && outcomes::of_service(&self.state, &service, now) != DeployOutcome::Served;
            let (id, version) = (service.id, service.meta.version);
            let back = service.last_served_spec().filter(|_| is_unwanted);
            let is_script = is_unwanted && self.scripts.contains(&name);
            let stops =
                is_script || back.is_some_and(|spec| is_withdrawn(&self.state, &service, spec));
            let change = if stops {
                without_tasks(&service.spec)
            } else {
                back.map(|_| ServiceChange::Rollback)
            };
            if let Some(change) = change {
                self.try_silently(Command::update_service(&service, change));
            }
            let has_changed = self.state.service(id).is_some_and(|it| it.meta.version != version);
            let what = if has_changed && is_script {
                "is scaled to 0, because it has not completed; the next deploy runs it"
            } else if has_changed && stops {
                "is scaled to 0, because the build that last completed was rolled back too"
            } else if has_changed {
                "returns to the version that last completed; the rollback does not wait for it"
            } else {
                "is left as it is; a rollback does not undo what it did"
            };
            self.warnings.push(format!("service {name} runs once and {what}"));
        }
    }
}
