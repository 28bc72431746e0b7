//! Puts the services of a deploy through the rule of [`data_loss`].

use std::path::Path;

use model::api::StackRequest;
use model::object::Service;
use model::spec::{Mount, Project, ServiceSpec};

use super::dry_run::DryRun;
use super::services_of;
use crate::State;
use crate::volumes::data_loss;
use crate::volumes::former::{self, is_version_of, lists};

impl DryRun {
    /// Refuses what the deploy so far would leave behind. `before` is the state without it.
    pub(super) fn keep_data(
        &mut self,
        before: &State,
        stack: &str,
        request: &StackRequest,
        project: &Project,
    ) {
        // A service that was refused would count as dropped.
        if !self.problems.is_empty() {
            return;
        }
        let follows = |old: &Path, new: &Path| {
            let mut moves = self.followed.iter();
            project.relocated.iter().any(|it| new.starts_with(project.absolute(it)))
                || moves.any(|(from, to)| {
                    old.strip_prefix(from).is_ok_and(|rest| new == Path::new(to).join(rest))
                })
        };
        let removed = former::of_stack(before, stack);
        let newcomers = Vec::from_iter(request.services.iter().filter(|new| {
            before.service_named(&new.name).is_none()
                && removed.iter().all(|it| it.is_settled || it.spec.name != new.name)
        }));
        let revived = Vec::from_iter(removed.iter().map(|it| former::revived(before, it)));
        let known: Vec<&Service> =
            services_of(before, stack).into_iter().map(|it| &**it).chain(&revived).collect();
        let revisions = before.stack(stack).into_iter().flat_map(|it| &it.revisions);
        let history = Vec::from_iter(revisions.map(|it| &it.request));
        let mut left = Vec::new();
        let losses = known.iter().copied().filter_map(|old: &Service| {
            let name = &old.spec.name;
            let kept = self.state.service_named(name);
            let is_settled = removed.iter().any(|it| it.is_settled && it.spec.name == *name);
            let states = (before, &self.state);
            if lists(request, name) {
                Some((name.clone(), data_loss::find(before, old, &kept?.spec, &follows)))
            } else if !is_settled && (kept.is_none() || has_dropped(before, stack, request, name)) {
                if kept.is_none() && (old.removed.is_none() || !newcomers.is_empty()) {
                    left.extend(data_loss::left_behind(&self.state, name));
                }
                data_loss::of_replaced(states, old, &newcomers, &follows).or_else(|| {
                    let heirs = early_heirs(before, stack, &history, request, name);
                    data_loss::of_replaced_in_steps(states, old, heirs, &follows)
                })
            } else if is_settled || former::was_dropped(before, old) {
                let heirs = late_heirs(&history, &known, &newcomers, old);
                data_loss::of_replaced_in_steps(states, old, heirs, &follows)
            } else {
                None
            }
        });
        self.problems = data_loss::describe(&Vec::from_iter(losses));
        self.warnings.extend(left);
    }
}

/// Whether the request's previous version had the service.
fn has_dropped(state: &State, stack: &str, request: &StackRequest, service: &str) -> bool {
    let Some(history) = state.stack(stack) else {
        return request.services.iter().any(|it| state.service_named(&it.name).is_some());
    };
    let mut all = history.revisions.iter().map(|it| &it.request);
    let previous = all.rfind(|old| is_version_of(request, old));
    previous.is_some_and(|it| lists(it, service))
}

/// The services with data that were added beside `old`, and have taken over its route or a client.
/// Without that, the file only removes one of two.
fn early_heirs<'a>(
    state: &State,
    stack: &str,
    history: &[&StackRequest],
    request: &'a StackRequest,
    old: &str,
) -> Vec<&'a ServiceSpec> {
    let prefix = format!("{stack}_");
    let names =
        |word: &str, service: &str| word == service || service.strip_prefix(&prefix) == Some(word);
    let route = |spec: &ServiceSpec| {
        let mut own = spec.labels.clone();
        own.retain(|key, _| key.starts_with("swarmctl.route."));
        own
    };
    let has_taken_over = |was: &ServiceSpec, new: &ServiceSpec| {
        if was.name == old {
            return !route(was).is_empty() && route(was) == route(new);
        }
        let client = request.services.iter().filter(|it| it.name == was.name);
        client
            .flat_map(variable_words)
            .filter(|it| names(it.1, &new.name))
            .any(|(variable, _)| variable_words(was).any(|it| it.0 == variable && names(it.1, old)))
    };
    let previous = history.iter().rfind(|it| is_version_of(request, it));
    let added = request.services.iter().filter(|new| {
        let earlier = history.iter().rfind(|it| lists(it, old) && !lists(it, &new.name));
        previous.is_some_and(|it| lists(it, old) && lists(it, &new.name))
            && earlier.is_some_and(|it| it.services.iter().any(|was| has_taken_over(was, new)))
            && state.service_named(&new.name).is_some_and(|it| writes_data(it))
    });
    added.collect()
}

/// Each variable's name, with each word of its value that may be a host name.
fn variable_words(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let lines = spec.task_template.container_spec.iter().flat_map(|it| &it.env);
    lines.filter_map(|it| it.split_once('=')).flat_map(|(name, value)| {
        let value = value.split_once("://").map_or(value, |it| it.1);
        value.split([':', '/', '@', ',', ';', '=', ' ']).map(move |word| (name, word))
    })
}

/// The newcomers that may take the place of a service which an earlier deploy has dropped. There are
/// none once another has taken it. Two services that one file has listed are different ones.
fn late_heirs<'a>(
    history: &[&StackRequest],
    known: &[&Service],
    newcomers: &[&'a ServiceSpec],
    old: &Service,
) -> Vec<&'a ServiceSpec> {
    let name = &old.spec.name;
    let last_listed = |service: &str| history.iter().rposition(|it| lists(it, service));
    let is_sibling = |other: &str| history.iter().any(|it| lists(it, name) && lists(it, other));
    let is_replaced = known.iter().any(|it| {
        it.spec.name != *name
            && writes_data(it)
            && data_loss::is_same_program(it.task(), old.task())
            && !is_sibling(&it.spec.name)
            && last_listed(&it.spec.name) >= last_listed(name)
    });
    newcomers.iter().copied().filter(|it| !is_replaced && !is_sibling(&it.name)).collect()
}

fn writes_data(service: &Service) -> bool {
    service.task().mounts().any(Mount::is_writable_data)
}
