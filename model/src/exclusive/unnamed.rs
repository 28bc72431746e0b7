//! Tells from a spec which of its anonymous volumes would hold a database.

use std::path::{Path, PathBuf};

use super::{databases, exclusive_mounts, keeps_data_in, runs_only_tools};
use crate::spec::{Mount, STACK_LABEL, TaskSpec};

/// Whether an anonymous volume at `path` gets a name.
#[must_use]
pub fn is_database(task: &TaskSpec, path: &str) -> bool {
    with_volume(task, path, "name", None).is_some() && !runs_only_tools(task, path)
}

/// The task with the volume `name` in place of the anonymous one at `path`. `None` if something
/// else is mounted there, or no database would keep its data there.
#[must_use]
pub fn with_volume(
    task: &TaskSpec,
    path: &str,
    name: &str,
    stack: Option<&str>,
) -> Option<TaskSpec> {
    let mut task = task.clone();
    let container = task.container_spec.as_mut()?;
    let is_there = |target: &String| Path::new(target) == Path::new(path);
    let engine = container.engine.as_ref();
    if engine.is_some_and(|it| it.tmpfs.keys().any(is_there) || !it.volumes_from.is_empty()) {
        return None;
    }
    let known = container.mounts.iter().position(|it| is_there(&it.target));
    let index = known.unwrap_or_else(|| {
        let (r#type, target) = ("volume".to_owned(), path.to_owned());
        container.mounts.push(Mount { r#type, target, ..Mount::default() });
        container.mounts.len() - 1
    });
    let mount = &mut container.mounts[index];
    if !std::mem::replace(&mut mount.source, name.to_owned()).is_empty() {
        return None;
    }
    if let Some(stack) = stack {
        let labels = &mut mount.volume_options.get_or_insert_default().labels;
        labels.insert(STACK_LABEL.to_owned(), stack.to_owned());
    }
    keeps_data_in(container, &container.mounts[index]).then_some(task)
}

/// Whether the task runs a database for whose data it has no mount, which its image may make up for.
#[must_use]
pub fn lacks_database_mount(task: &TaskSpec) -> bool {
    let configured = task.container_spec.iter().flat_map(databases::configured_directories);
    let bare = task.mounts().map(|it| PathBuf::from(&it.target));
    // `/data` counts for every known server.
    let mut paths = configured.chain(bare).chain(["/data".into()]);
    exclusive_mounts(task).next().is_none()
        && paths.any(|it| is_database(task, &it.to_string_lossy()))
}
