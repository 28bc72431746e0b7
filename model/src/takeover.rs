//! What a takeover of a Docker Swarm writes into specs, so that the stack files still fit them.
//!
//! These are labels because the specs pass through Docker's clients, and through Swarm on the way back.

use std::path::Path;

use crate::spec::{ModeKind, Mount, ServiceSpec, VolumeOptions};

/// The label of a node or cluster: the id that it had in the Swarm.
pub const SWARM_ID_LABEL: &str = "swarmctl.swarm-id";

/// The label of a service whose tasks are still as Swarm described them.
pub const FROM_SWARM_LABEL: &str = "swarmctl.from-swarm";

/// The label of a job that has run in the Swarm and must not run again: its number of tasks.
pub const COMPLETED_LABEL: &str = "swarmctl.completed-in-swarm";

/// The label of a volume with the data of an anonymous one: `image` or `mount`, whichever asked for it.
const ANONYMOUS_LABEL: &str = "swarmctl.was-anonymous";

/// No node meets it. It stops a service in the Swarm, which has no other way to hold one.
pub const NOWHERE: &str = "node.id == stopped-by-swarmctl-takeover";

/// Pins a first start in the Swarm or below level 4, followed by a node's id. In capitals, so that it never equals
/// a constraint of the user.
pub const PIN: &str = "NODE.ID != ";

/// Whether a takeover has written the spec only to hold the service back, or to pin its first start.
#[must_use]
pub fn is_temporary(spec: &ServiceSpec) -> bool {
    let mut constraints = spec.task_template.placement.iter().flat_map(|it| &it.constraints);
    constraints.any(|it| {
        it.starts_with(PIN) || it == NOWHERE && !spec.labels.contains_key(COMPLETED_LABEL)
    })
}

/// The number of tasks; `None` in the global modes.
#[must_use]
pub fn count(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode.kind() {
        ModeKind::Replicated { replicas } => Some(replicas),
        ModeKind::ReplicatedJob { total, .. } => Some(total),
        ModeKind::Global | ModeKind::GlobalJob => None,
    }
}

/// Has no effect in the global modes.
pub fn set_count(spec: &mut ServiceSpec, tasks: u64) {
    if let Some(job) = &mut spec.mode.replicated_job {
        job.total_completions = Some(tasks);
    } else if count(spec).is_some() {
        spec.mode = crate::spec::ServiceMode::replicated(tasks);
    }
}

/// The placement constraints, for editing.
pub fn constraints(spec: &mut ServiceSpec) -> &mut Vec<String> {
    &mut spec.task_template.placement.get_or_insert_default().constraints
}

/// Keeps a job from running.
pub fn mark_completed(spec: &mut ServiceSpec) {
    let tasks = count(spec);
    spec.labels.insert(COMPLETED_LABEL.to_owned(), tasks.unwrap_or(1).to_string());
    match tasks {
        Some(_) => set_count(spec, 0),
        None => constraints(spec).push(NOWHERE.to_owned()),
    }
}

/// Undoes [`mark_completed`]. A number that was set since then stays.
pub fn unmark_completed(spec: &mut ServiceSpec) {
    let Some(tasks) = spec.labels.remove(COMPLETED_LABEL) else { return };
    constraints(spec).retain(|it| it != NOWHERE);
    if count(spec) == Some(0) {
        set_count(spec, tasks.parse().unwrap_or(1));
    }
}

/// Mounts the volume `name` in place of the anonymous one at `target`.
pub fn name_volume(spec: &mut ServiceSpec, target: &str, name: &str) {
    let Some(container) = &mut spec.task_template.container_spec else { return };
    let known = container.mounts.iter().position(|it| Path::new(&it.target) == Path::new(target));
    let index = known.unwrap_or_else(|| {
        let (r#type, target) = ("volume".to_owned(), target.to_owned());
        container.mounts.push(Mount { r#type, target, ..Mount::default() });
        container.mounts.len() - 1
    });
    let mount = &mut container.mounts[index];
    name.clone_into(&mut mount.source);
    let labels = &mut mount.volume_options.get_or_insert_default().labels;
    let origin = if known.is_some() { "mount" } else { "image" };
    labels.insert(ANONYMOUS_LABEL.to_owned(), origin.to_owned());
}

/// Whether [`name_volume`] has made the mount.
#[must_use]
pub fn was_anonymous(mount: &Mount) -> bool {
    mount.volume_options.as_ref().is_some_and(|it| it.labels.contains_key(ANONYMOUS_LABEL))
}

/// Undoes [`name_volume`] for all mounts.
pub fn unname_volumes(spec: &mut ServiceSpec) {
    let Some(container) = &mut spec.task_template.container_spec else { return };
    container.mounts.retain_mut(|mount| {
        let options = mount.volume_options.as_mut();
        let Some(origin) = options.and_then(|it| it.labels.remove(ANONYMOUS_LABEL)) else {
            return true;
        };
        mount.source.clear();
        mount.volume_options.take_if(|it| *it == VolumeOptions::default());
        origin != "image"
    });
}
