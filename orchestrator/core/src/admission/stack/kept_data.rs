//! Puts the services of a deploy through the rule of [`data_loss`].

use std::path::Path;

use model::api::StackRequest;
use model::spec::Project;

use super::dry_run::DryRun;
use super::services_of;
use crate::State;
use crate::volumes::{data_loss, former};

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
        let created = Vec::from_iter(
            request.services.iter().filter(|it| before.service_named(&it.name).is_none()),
        );
        let removed = if created.is_empty() { Vec::new() } else { former::of_stack(before, stack) };
        let known =
            Vec::from_iter(services_of(before, stack).into_iter().map(|it| &**it).chain(&removed));
        let losses = known.iter().copied().filter_map(|old| {
            let name = &old.spec.name;
            if request.services.iter().all(|it| it.name != *name) {
                let is_pruned = old.removed.is_none() && self.state.service_named(name).is_none();
                return data_loss::of_renamed(
                    before,
                    (old, is_pruned),
                    (&known[..], &created[..]),
                    &follows,
                );
            }
            let new = &self.state.service_named(name)?.spec;
            Some((name.clone(), data_loss::find(before, old, new, &follows)))
        });
        self.problems = data_loss::describe(&Vec::from_iter(losses));
    }
}
