//! Puts the services of a deploy through the rule of [`data_loss`].

use std::path::Path;

use model::api::StackRequest;
use model::spec::Project;

use super::dry_run::DryRun;
use super::services_of;
use crate::State;
use crate::volumes::data_loss;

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
        let losses = services_of(before, stack).into_iter().filter_map(|old| {
            let name = &old.spec.name;
            if request.services.iter().all(|it| it.name != *name) {
                let is_removed = self.state.service(old.id).is_none_or(|it| it.removed.is_some());
                return data_loss::of_renamed(before, old, &created, is_removed);
            }
            let new = &self.state.service(old.id)?.spec;
            Some((name.clone(), data_loss::find(before, old, new, &follows)))
        });
        let mut problems = data_loss::describe(&Vec::from_iter(losses));
        for spec in created {
            problems.extend(data_loss::of_recreated(before, &self.state, &spec.name, &follows));
        }
        self.problems = problems;
    }
}
