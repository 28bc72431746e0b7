//! Keeps the rollback of a stack from running a script again, such as a restore.
//!
//! A spec does not say whether it is a script or a server. So a revision records which of its
//! services had ended when it was replaced, and a rollback starts only the others unasked.

use std::collections::{BTreeMap, BTreeSet};

use model::api::StackRequest;
use model::object::{Ending, Service, StackRevision};
use model::spec::{Project, ServiceSpec};
use model::{TaskState, Timestamp};

use super::dry_run::DryRun;
use super::one_shots::runs;
use super::services_of;
use crate::State;
use crate::command::Command;
use crate::dependencies::has_given_up;
use crate::one_shot::{is_one_shot, may_end};
use crate::progress::judge;
use crate::specs::replicas;

type Endings = BTreeMap<String, Ending>;

fn spec_in<'a>(request: &'a StackRequest, name: &str) -> Option<&'a ServiceSpec> {
    request.services.iter().find(|it| it.name == name)
}

fn may_be_script(state: &State, spec: &ServiceSpec) -> bool {
    (may_end(spec) || spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some())
        && spec.endpoint_spec.iter().all(|it| it.ports.is_empty())
        && !state.is_routed(spec)
        && state.service_named(&spec.name).is_none_or(|it| !it.settings.is_scheduled)
}

/// How the services of the stack's newest revision, and of its inactive profiles, have ended by now.
fn endings(state: &State, newest: &StackRevision, now: Timestamp) -> Endings {
    let inactive = newest.terms.inactive.iter().filter_map(|it| state.service_named(it));
    let all = newest.request.services.iter().chain(inactive.map(|it| &*it.spec));
    let found = all.filter(|it| may_be_script(state, it)).filter_map(|spec| {
        let service = state.service_named(&spec.name);
        let has_completed = |it: &Service| {
            let judged = judge(state, it, now);
            judged.completed >= judged.wanted.max(1)
        };
        let was_left = newest.rollback_to.is_some() && newest.terms.ceded.contains(&spec.name);
        let ending = match service {
            Some(it) if has_completed(it) => Ending::Completed,
            _ if was_left && service.is_none_or(|it| !runs(state, it, now)) => Ending::Completed,
            Some(it) if replicas(&it.spec) != Some(0) && !has_given_up(state, it) => return None,
            _ => Ending::Stopped,
        };
        Some((spec.name.clone(), ending))
    });
    found.collect()
}

/// Those of a revision of the stack when it was replaced. Without a record, its old tasks tell.
pub(super) fn of(state: &State, stack: &str, target: &StackRevision, now: Timestamp) -> Endings {
    let mut all = state.stack(stack).into_iter().flat_map(|it| &it.revisions);
    let Some(next) = all.find(|it| it.number > target.number) else {
        return endings(state, target, now);
    };
    target.terms.ended.clone().unwrap_or_else(|| {
        let completed = services_of(state, stack).into_iter().filter(|service| {
            let mut old = state.tasks_of(service.id).filter(|it| it.meta.created_at < next.at);
            may_be_script(state, &service.spec)
                && old.any(|it| it.status.state == TaskState::Complete)
        });
        completed.map(|it| (it.spec.name.clone(), Ending::Completed)).collect()
    })
}

/// `target`'s request, which keeps the services of inactive profiles that ran beside it, each with
/// the spec that it had then.
pub(super) fn rollback_request(state: &State, stack: &str, target: &StackRevision) -> StackRequest {
    let mut request = target.request.clone();
    let all = Vec::from_iter(state.stack(stack).into_iter().flat_map(|it| &it.revisions));
    let (earlier, later) = all.split_at(all.partition_point(|it| it.number <= target.number));
    for name in target.terms.inactive.iter().filter(|it| spec_in(&target.request, it).is_none()) {
        let has_changed = state.service_named(name).is_none()
            || later.iter().any(|it| spec_in(&it.request, name).is_some());
        let former = earlier.iter().rev().find_map(|it| spec_in(&it.request, name));
        request.services.extend(former.filter(|_| has_changed).cloned());
    }
    let inactive_services = target.terms.inactive.clone();
    request.project = Some(Box::new(Project { inactive_services, ..Project::default() }));
    request
}

impl DryRun {
    /// Spares the scripts that no other service of the request needs.
    pub(super) fn spare_ended(&mut self, stack: &str, request: &StackRequest, endings: &Endings) {
        let (state, now) = (&self.state, self.context.now);
        let newest = state.stack(stack).and_then(|it| it.newest());
        let idle = endings.iter().filter(|(name, ending)| {
            (**ending == Ending::Completed
                || newest.is_some_and(|it| it.terms.inactive.contains(*name)))
                && spec_in(request, name).is_some()
                && state.service_named(name).is_none_or(|it| !runs(state, it, now))
        });
        let mut left = BTreeSet::from_iter(idle.map(|it| it.0.clone()));
        // Migrations have their own rules, and no service starts while a dependency is missing.
        while let Some(needed) = (request.services.iter())
            .filter(|it| !left.contains(&it.name))
            .flat_map(|it| it.depends_on.iter().map(|it| &it.service))
            .filter(|it| state.service_named(it).is_none_or(|it| is_one_shot(state, it)))
            .find(|it| left.contains(*it))
        {
            left.remove(needed);
        }
        self.spared.extend(left.iter().cloned());
        self.scripts = left;
    }

    /// Refuses to start the other services that had ended.
    pub(super) fn refuse_reruns(&mut self, before: &State, endings: &Endings) {
        for (name, ending) in endings.iter().filter(|it| !self.spared.contains(it.0)) {
            let (old, new) = (before.service_named(name), self.state.service_named(name));
            // It was stopped for an upgrade, or has been repaired.
            let is_active = |it: &Service| {
                !has_given_up(before, it)
                    && before.wanted_tasks(it.id).any(|it| !it.status.state.is_terminal())
            };
            if *ending == Ending::Stopped && old.is_some_and(|it| is_active(it)) {
                continue;
            }
            let starts = new.is_some_and(|new| {
                replicas(&new.spec) != Some(0)
                    && old.is_none_or(|old| {
                        !new.is_current(old.template) || replicas(&old.spec) == Some(0)
                    })
            });
            self.problems.extend(starts.then(|| {
                format!(
                    "service {name} had ended or was removed, and would run again. If it is a \
                     script, it may overwrite data. Deploy the former files without it, or run it \
                     with --accept-data-loss"
                )
            }));
        }
    }
}

/// Adds what later rollbacks need to know to the command that records a revision.
pub(super) fn add_records(
    state: &State,
    scripts: &BTreeSet<String>,
    inactive: &BTreeSet<String>,
    commands: &mut [Command],
    now: Timestamp,
) {
    for command in commands {
        if let Command::RecordStack { name, terms: Some(terms), .. } = command {
            let replaced = state.stack(name).and_then(|it| it.newest());
            terms.ended = replaced.map(|it| endings(state, it, now));
            (terms.ceded, terms.inactive) = (scripts.clone(), inactive.clone());
        }
    }
}
