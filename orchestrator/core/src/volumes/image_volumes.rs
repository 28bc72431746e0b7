//! Says when [anonymous volumes](model::anonymous) hold data that no backup or move includes.
//!
//! Only the task's node knows what is in them, so the shell asks it.

use model::NodeId;
use model::anonymous::{AnonymousVolume, is_database};
use model::object::{Service, Slot, Task, Template};
use model::spec::{DIALECT_LABEL, ServiceSpec};

use super::{Policy, mounts};
use crate::State;
use crate::english::few;

/// Stands for the paths that an older agent or cluster does not tell.
pub(super) const UNKNOWN_PATH: &str = "the image's VOLUME";

/// Where the task has anonymous volumes that neither its spec nor the managers have named.
pub(crate) fn paths<'a>(service: &'a Service, task: &'a Task) -> Vec<&'a str> {
    let both = service.templates.get(&task.template).zip(task.status.container.as_ref());
    let Some((template, container)) = both else { return Vec::new() };
    let in_spec = || template.task.mounts().filter(|it| it.r#type == "volume" && !it.read_only);
    let mut paths = Vec::from_iter(container.anonymous_volumes.iter().map(String::as_str));
    if paths.is_empty() {
        paths.extend(in_spec().filter(|it| it.source.is_empty()).map(|it| it.target.as_str()));
    }
    if paths.is_empty() && container.has_writable_volume && in_spec().next().is_none() {
        return vec![UNKNOWN_PATH];
    }
    paths.retain(|path| is_for_data(path) && !is_named(template, path));
    paths
}

fn is_named(template: &Template, path: &str) -> bool {
    template
        .task
        .mounts()
        .any(|it| !it.source.is_empty() && it.target.trim_end_matches('/') == path)
}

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
fn is_for_data(path: &str) -> bool {
    mounts::directory(path).is_some()
}

/// What an operation has to make of one anonymous volume.
#[derive(Debug, PartialEq, Eq)]
pub enum Coverage {
    /// It is a named volume by now, or holds no data.
    Complete,
    /// It stands in the way if something has been written to it.
    IfUnwritten,
    /// It stands in the way even while it is empty, because a server may write when it stops.
    Database(String),
}

/// Judges a volume of the task's container. `task_name` is for the refusal.
#[must_use]
pub fn coverage(state: &State, task: &Task, task_name: &str, volume: &AnonymousVolume) -> Coverage {
    let Some((service, template)) = state.service(task.service).zip(state.template_of(task)) else {
        return Coverage::IfUnwritten;
    };
    let path = &volume.path;
    let is_mounted = is_named(template, path);
    if is_mounted && volume.is_named() || !is_for_data(path) {
        return Coverage::Complete;
    }
    if !is_mounted && !is_database(&template.task, path) {
        return Coverage::IfUnwritten;
    }
    let is_reported =
        task.status.container.as_ref().is_some_and(|it| it.anonymous_volumes.contains(path));
    let remedy = if is_reported {
        format!("`swarmctl restart {}` keeps the data, in a named volume", service.spec.name)
    } else {
        "Upgrade its node, and run `swarmctl cluster finalize`".to_owned()
    };
    Coverage::Database(format!(
        "{task_name} has data in {path}, an anonymous volume that backups and moves do not include yet. {remedy}"
    ))
}

/// The problem with volumes that have been written to, and the ways out.
#[must_use]
pub fn describe(task_name: &str, paths: &[String]) -> String {
    let paths = few(paths);
    format!(
        "{task_name} has data in {paths}, an anonymous volume that backups and moves do not include. \
         Copy the data out with `swarmctl cp`, mount a named volume at exactly that path, and put \
         the data back. If it is disposable, mount a tmpfs there"
    )
}

/// The refusal, if `new` scales a plain file's service to 0 and so parts it from its anonymous volumes.
/// People do that for `docker compose stop`, which keeps them.
pub(crate) fn lost_by_stop(state: &State, old: &Service, new: &ServiceSpec) -> Option<String> {
    let source = old.spec.stack().and_then(|it| state.stack(it)?.newest()?.request.source.as_ref());
    let is_plain =
        old.spec.labels.contains_key(DIALECT_LABEL) || source.is_some_and(|it| it.is_plain);
    if !is_plain || crate::specs::replicas(new) != Some(0) {
        return None;
    }
    let (name, paths) = (&old.spec.name, kept_paths(state, old)?);
    Some(format!(
        "scaling {name} to 0 would make it start again with an empty anonymous volume at {paths}. Copy the data out with \
         `swarmctl cp`, mount a named volume there, and put the data back. If it is disposable: \
         `swarmctl service update --replicas 0 --accept-data-loss {name}`"
    ))
}

/// The warning, if removing a plain file's service parts it from its anonymous volumes, as
/// `docker compose down` does.
pub(crate) fn left_by_removal(state: &State, service: &Service) -> Option<String> {
    let is_plain = service.spec.labels.contains_key(DIALECT_LABEL);
    let (name, paths) = (&service.spec.name, kept_paths(state, service).filter(|_| is_plain)?);
    Some(format!(
        "a new deploy starts {name} with an empty anonymous volume at {paths}. What it has written \
         there stays on its node, in a volume {name}.SLOT.TASK-left-PATH; see `swarmctl volume ls`"
    ))
}

fn kept_paths(state: &State, service: &Service) -> Option<String> {
    let kept = state.wanted_tasks(service.id).filter(|it| container(state, it).is_some());
    Some(kept.map(|it| paths(service, it)).find(|it| !it.is_empty())?.join(" and "))
}

/// The task's volumes that stand for a directory, each with that directory. An engine ignores it
/// for a volume that exists, whose data is then not where backups and moves look.
#[must_use]
pub fn devices(state: &State, task: &Task) -> Vec<(String, String)> {
    let all = mounts::of_task(state, task).into_iter().filter(|it| it.writes);
    all.filter_map(|it| Some((it.name.0, it.device?.0))).collect()
}

/// The node of a running task of the service that has anonymous volumes.
pub(crate) fn node(state: &State, service: &Service) -> Option<NodeId> {
    let mut running = state.wanted_tasks(service.id).filter(|it| state.serves(it));
    running.find(|it| !paths(service, it).is_empty())?.node
}

/// The tasks of a plain file that have begun empty in place of one whose node was lost, each with that
/// one. Compose would have waited for the host.
pub(crate) fn failed_over<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = (&'a Task, &'a Task)> {
    let is_plain = service.spec.labels.contains_key(DIALECT_LABEL);
    let kept =
        state.wanted_tasks(service.id).filter(move |it| is_plain && container(state, it).is_some());
    kept.filter_map(move |task| {
        let ran =
            state.tasks_in(service.id, task.slot).filter(|it| it.id != task.id && it.has_run());
        let before = ran.last().filter(|it| it.node != task.node && it.drain.is_none())?;
        (!paths(service, before).is_empty()).then_some((task, &**before))
    })
}
