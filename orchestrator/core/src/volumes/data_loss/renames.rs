//! Finds the service that takes the place of one under another name.

use std::collections::BTreeSet;

use model::exclusive::{DatabaseKind, exclusive_mounts, runs_only_tools};
use model::object::Service;
use model::spec::{Mount, ServiceSpec, TaskSpec};
use model::storage::VolumeName;

use super::{Follows, Loss, find};
use crate::State;
use crate::volumes::mounts;

/// Unrelated programs keep their data there.
const COMMON_PATHS: [&str; 2] = ["/config", "/data"];

/// For a service that a deploy goes on without, while it brings `newcomers`. One with the same image,
/// kind of database or distinctive mount point is that service under a new name. Of several, a server
/// counts before a tool, and one that goes on with other existing data counts last. Among equals, it is
/// the one whose mount points differ least.
pub(crate) fn of_replaced(
    (state, after): (&State, &State),
    old: &Service,
    newcomers: &[&ServiceSpec],
    follows: Follows<'_>,
) -> Option<(String, Vec<Loss>)> {
    let paths = |task: &TaskSpec| {
        let data = task.mounts().filter(|it| it.is_writable_data());
        BTreeSet::from_iter(data.filter_map(|it| mounts::directory(&it.target)))
    };
    let is_removed = old.removed.is_some();
    let is_pruned = !is_removed && after.service_named(&old.spec.name).is_none();
    let judged = newcomers.iter().filter_map(|heir| {
        let task = &heir.task_template;
        let shared = &paths(task) & &paths(old.task());
        let is_alike = is_same_program(task, old.task())
            || shared.iter().any(|it| !COMMON_PATHS.contains(&it.0.as_str()));
        let mut losses = is_alike.then(|| find((state, after), old, heir, follows))?;
        let is_tool = is_tool(heir) && !is_tool(&old.spec);
        losses.retain(|it| {
            // Without other data in that place, it may be a tool or a worker of the same image.
            let is_needed = it.is_excluded
                || it.is_database && is_removed
                || model::anonymous::parse(&it.mount.source).is_some();
            is_pruned || !it.instead.0.is_empty() || is_needed && !is_tool
        });
        let has_other_data = losses.iter().any(|it| {
            state.volumes_named(&VolumeName(it.instead.0.clone())).any(|copy| copy.holds_data())
        });
        let distance = (&paths(task) ^ &paths(old.task())).len();
        let rank = (is_tool, has_other_data, distance, losses.len());
        (!losses.is_empty() || !shared.is_empty()).then(|| (rank, (heir.name.clone(), losses)))
    });
    judged.min_by_key(|it| it.0).map(|it| it.1)
}

/// The same if one deploy drops the service and another brings its heir. That is weaker evidence, so
/// a mount point does not suffice, and data that another server goes on with is not left behind.
pub(crate) fn of_replaced_in_steps(
    (state, after): (&State, &State),
    old: &Service,
    mut heirs: Vec<&ServiceSpec>,
    follows: Follows<'_>,
) -> Option<(String, Vec<Loss>)> {
    heirs.retain(|it| is_same_program(&it.task_template, old.task()));
    let (heir, mut losses) = of_replaced((state, after), old, &heirs, follows)?;
    let is_used = |name: &VolumeName| {
        after.services_mounting(name).iter().any(|(it, writes)| {
            *writes && it.spec.name != old.spec.name && it.spec.name != heir && !is_tool(&it.spec)
        })
    };
    losses.retain(|it| !it.copies.keys().all(is_used));
    Some((heir, losses))
}

/// Whether both have the same image in any version, or are the same kind of database. A built image
/// is named after its service, so two of those are compared by a distinctive mount point.
pub(crate) fn is_same_program(one: &TaskSpec, other: &TaskSpec) -> bool {
    let image = |task: &TaskSpec| {
        task.container_spec.as_ref().map(|it| model::exclusive::image_name(it).to_owned())
    };
    let is_built = |task: &TaskSpec| {
        task.container_spec.as_ref().is_some_and(|it| model::built_image::is_built(&it.image))
    };
    let is_shared = |own: &Mount| {
        !COMMON_PATHS.contains(&own.target.trim_end_matches('/'))
            && other.mounts().any(|it| it.is_writable_data() && it.target == own.target)
    };
    image(one) == image(other)
        || is_built(one) && is_built(other) && one.mounts().any(is_shared)
        || database_kinds(one).iter().any(|it| database_kinds(other).contains(it))
}

fn is_tool(spec: &ServiceSpec) -> bool {
    let task = &spec.task_template;
    spec.mode.replicated_job.is_some()
        || runs_only_tools(task, "") && !model::exclusive::is_declared(task)
}

fn database_kinds(task: &TaskSpec) -> Vec<DatabaseKind> {
    let data = task.container_spec.as_ref().zip(exclusive_mounts(task).next());
    data.map(|(container, mount)| DatabaseKind::candidates(container, mount)).unwrap_or_default()
}
