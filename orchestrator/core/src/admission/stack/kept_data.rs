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
            before
                .service_named(&new.name)
                .is_none_or(|it| data_loss::has_never_started(before, it))
                && removed.iter().all(|it| it.is_settled || it.spec.name != new.name)
        }));
        let revived = Vec::from_iter(removed.iter().map(|it| former::revived(before, it)));
        let known = services_of(before, stack).into_iter().map(|it| &**it).chain(&revived);
        let revisions = before.stack(stack).into_iter().flat_map(|it| &it.revisions);
        let history = Vec::from_iter(revisions.map(|it| &it.request));
        let mut left = Vec::new();
        let losses = known.filter_map(|old: &Service| {
            let name = &old.spec.name;
            let kept = self.state.service_named(name);
            let is_settled = removed.iter().any(|it| it.is_settled && it.spec.name == *name);
            let states = (before, &self.state);
            if lists(request, name) {
                Some((name.clone(), data_loss::find(states, old, &kept?.spec, &follows)))
            } else if !is_settled && (kept.is_none() || has_dropped(before, stack, request, name)) {
                if kept.is_none() && (old.removed.is_none() || !newcomers.is_empty()) {
                    left.extend(data_loss::left_behind(&self.state, name));
                }
                data_loss::of_replaced(states, old, &newcomers, &follows)
            } else if is_settled || former::was_dropped(before, old) {
                let heirs = late_heirs(&history, &newcomers, old);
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

/// The newcomers that may take the place of a service which the last revision has dropped, unless that
/// has brought its successor. Two services that one file has listed are different ones.
fn late_heirs<'a>(
    history: &[&StackRequest],
    newcomers: &[&'a ServiceSpec],
    old: &Service,
) -> Vec<&'a ServiceSpec> {
    let [.., earlier, last] = history else { return Vec::new() };
    let is_replaced = last.services.iter().any(|it| {
        !lists(earlier, &it.name)
            && data_loss::is_same_program(&it.task_template, old.task())
            && (it.task_template.mounts().any(Mount::is_writable_data)
                || old
                    .spec
                    .task_template
                    .mounts()
                    .all(|it| model::anonymous::parse(&it.source).is_some()))
    });
    let is_open = lists(earlier, &old.spec.name) && !is_replaced;
    newcomers.iter().copied().filter(|it| is_open && !lists(earlier, &it.name)).collect()
}
