//! Says when the anonymous volumes of an image's `VOLUME` hold data that would be lost.
//!
//! They end with their task, and no backup or move includes them. Only the task's node knows what
//! is in them, so the shell asks it. A path that the spec mounts anonymously is declared disposable.

use model::object::{Slot, Task};

use super::{Policy, mounts};
use crate::State;
use crate::english::few;

/// The container of a task that may have such data, and is not meant to start afresh.
#[must_use]
pub fn container<'a>(state: &State, task: &'a Task) -> Option<&'a str> {
    let service = state.service(task.service)?;
    let is_kept = matches!(task.slot, Slot::Replica(_))
        && service.job.is_none()
        && service.one_off.is_none()
        && !Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data);
    let container = task.status.container.as_ref().filter(|it| it.has_writable_volume)?;
    (is_kept && !task.status.state.is_terminal()).then_some(&container.id)
}

/// Whether files there can be data, unlike those of `/tmp` or `/var/log`.
#[must_use]
pub fn is_for_data(path: &str) -> bool {
    mounts::directory(path).is_some()
}

/// Whether it counts even while it is empty. `process` is the container's command line.
#[must_use]
pub fn is_filled_on_stop(state: &State, task: &Task, process: &[String], path: &str) -> bool {
    let template = state.service(task.service).and_then(|it| it.templates.get(&task.template));
    let container = template.and_then(|it| it.task.container_spec.as_ref());
    container.is_some_and(|it| model::exclusive::saves_on_stop(it, process, path))
}

/// The problem, and the ways out.
#[must_use]
pub fn describe(task_name: &str, paths: &[String]) -> String {
    let paths = few(paths);
    format!(
        "{task_name} has data in {paths}, an anonymous volume of its image that is lost when the \
         task stops. Save the data with the program's own dump (Redis has it only in memory until \
         `redis-cli save`) and copy that out with `swarmctl cp`. Then mount a named volume at \
         exactly that path, and put the data back. If it is disposable, list the bare path under the service's `volumes`"
    )
}
