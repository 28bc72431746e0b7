//! Puts the services of a deploy through the rule of [`data_loss`].

use std::path::Path;

use model::api::StackRequest;
use model::object::Service;
use model::spec::Project;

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
        let open = removed.iter().filter(|it| !it.is_settled || lists(request, &it.spec.name));
        let open = Vec::from_iter(open.map(|it| former::revived(before, it)));
        let known = services_of(before, stack).into_iter().map(|it| &**it).chain(&open);
        let mut left = Vec::new();
        let losses = known.filter_map(|old: &Service| {
            let name = &old.spec.name;
            let kept = self.state.service_named(name);
            if lists(request, name) {
                Some((name.clone(), data_loss::find(before, old, &kept?.spec, &follows)))
            } else if kept.is_none() || has_dropped(before, stack, request, name) {
                if kept.is_none() && !newcomers.is_empty() {
                    left.extend(data_loss::left_behind(&self.state, name));
                }
                data_loss::of_replaced((before, &self.state), old, &newcomers, &follows)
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
