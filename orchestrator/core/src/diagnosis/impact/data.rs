//! Finds the data that a service has before a change and goes on without.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::NodeId;
use model::api::{Impact, ImpactKind};
use model::object::{Slot, Task, Template};
use model::spec::{IMAGE_VERSION_LABEL, TaskSpec};
use model::storage::VolumeName;

use super::{ServiceView, hostname, is_live};
use crate::english::few;
use crate::released::level3;
use crate::volumes::exclusive::is_exclusive;
use crate::volumes::{self, Policy, image_volumes};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The volume was renamed, or dropped from the spec.
    Unmounted,
    /// It is mounted at another path of the container.
    Retargeted,
    SlotRemoved,
    Moved,
    /// The volume belongs to a container that ends.
    Anonymous,
}

/// One impact for each cause. The data in the directories `followed` is at its new path.
pub(super) fn compare(
    old: ServiceView<'_>,
    new: ServiceView<'_>,
    followed: &[VolumeName],
) -> Vec<Impact> {
    let mut left: BTreeMap<Cause, BTreeSet<String>> = BTreeMap::new();
    let mut slots: Vec<_> = old.tasks().map(|task| (task.slot, Some(task))).collect();
    if slots.is_empty() {
        // A stopped service still has its data.
        slots.push((Slot::Replica(u64::from(old.service.job.is_none())), None));
    }
    for (slot, task) in slots {
        let version = task.map_or(old.service.template, |task| task.template);
        let Some(template) = old.service.templates.get(&version) else { continue };
        for (name, node) in volumes::written_by(old.state, old.service, template, slot) {
            if followed.iter().any(|top| top.contains(&name)) {
                continue;
            }
            if let Some(cause) = cause(old, new, slot, task, &name, node) {
                let host = hostname(old.state, node);
                left.entry(cause).or_default().insert(format!("{name} on {host}"));
            }
        }
        if let Some(volume) = task.and_then(|task| anonymous(old, new, template, task)) {
            left.entry(Cause::Anonymous).or_default().insert(volume);
        }
    }
    for mount in old.service.spec.task_template.mounts().filter(|it| it.is_writable_data()) {
        let same = new.service.spec.task_template.mounts().filter(|it| it.source == mount.source);
        let targets: Vec<&Path> = same.map(|it| Path::new(&it.target)).collect();
        if !mount.source.is_empty()
            && !targets.is_empty()
            && !targets.contains(&Path::new(&mount.target))
        {
            left.entry(Cause::Retargeted)
                .or_default()
                .insert(format!("{} at {}", mount.source, mount.target));
        }
    }
    left.into_iter()
        .map(|(cause, data)| describe(new, cause, &few(&Vec::from_iter(data))))
        .collect()
}

/// Why the slot, which has `task` now, will be without the copy of `name` on `node`.
fn cause(
    old: ServiceView<'_>,
    new: ServiceView<'_>,
    slot: Slot,
    task: Option<&Task>,
    name: &VolumeName,
    node: NodeId,
) -> Option<Cause> {
    let template = new.service.templates.get(&new.service.template)?;
    let host = old.state.node(node).map(|host| &**host);
    let policy = Policy::of(&new.service.spec.labels).unwrap_or_default();
    if !volumes::names(new.service, template, slot, host).contains(name) {
        // A directory that is newly declared shared is still mounted.
        let is_shared = policy == Policy::Shared
            && volumes::names(old.service, template, slot, host).contains(name);
        return (!is_shared).then_some(Cause::Unmounted);
    }
    let stays_in_use = new.state.tasks_on(node).any(|other| {
        other.service == new.service.id
            && is_live(other)
            && volumes::names(new.service, template, other.slot, host).contains(name)
    });
    // `only_copies` reports that.
    let is_given_up = new.state.node(node).is_none() && policy != Policy::Move;
    if stays_in_use || is_given_up || policy == Policy::PerNode || matches!(slot, Slot::Node(_)) {
        return None;
    }
    match new.state.tasks_in(new.service.id, slot).filter(|next| is_live(next)).last() {
        Some(next) => (next.node? != node).then_some(Cause::Moved),
        None => (task.is_some() && !new.runs_to_completion()).then_some(Cause::SlotRemoved),
    }
}

/// The task's anonymous volumes, if the change ends it and its successor does not get them.
fn anonymous(
    old: ServiceView<'_>,
    new: ServiceView<'_>,
    template: &Template,
    task: &Task,
) -> Option<String> {
    let stays = new.state.task(task.id).is_some_and(|it| is_live(it))
        && new.service.is_current(task.template);
    let is_disposable = new.runs_to_completion()
        || matches!(Policy::of(&new.service.spec.labels), Some(Policy::Move | Policy::PerNode));
    if stays || is_disposable || task.status.running_since.is_none() {
        return None;
    }
    let node = old.state.node(task.node?)?;
    let image = |it: &Template| {
        let container = it.task.container_spec.as_ref()?;
        Some((container.image.clone(), container.labels.get(IMAGE_VERSION_LABEL).cloned()))
    };
    let next = new.state.tasks_in(new.service.id, task.slot).filter(|it| is_live(it)).last();
    let is_passed_on = next.is_some_and(|it| it.node == task.node)
        && new.service.templates.get(&new.service.template).is_some_and(|it| {
            image(it) == image(template)
                && (!new.service.spec.effective_update().starts_first()
                    && new.service.settings.canary.is_none()
                    || is_exclusive(new.service, new.service.template))
        })
        && !level3::drops_anonymous_volumes(&node.description);
    let mut paths = image_volumes::paths(old.service, task);
    // The successor must have an anonymous volume there, which a dropped mount may not leave it.
    let at = |task: &TaskSpec, path: &str| {
        let mount = task.mounts().find(|it| Path::new(&it.target) == Path::new(path));
        mount.map(|it| it.r#type == "volume" && it.source.is_empty())
    };
    paths.retain(|path| {
        let (was, is) = (at(&template.task, path), at(new.service.task(), path));
        !is_passed_on || is == Some(false) || (was.is_some() && is.is_none())
    });
    (!paths.is_empty()).then(|| format!("{} on {}", paths.join(" and "), node.description.hostname))
}

fn describe(view: ServiceView<'_>, cause: Cause, data: &str) -> Impact {
    let name = &view.service.spec.name;
    let (summary, remedy) = match cause {
        Cause::Unmounted => (
            format!("{name} will no longer mount {data}."),
            "The data stays there. To go on with it, keep the old name or copy it first."
                .to_owned(),
        ),
        Cause::Retargeted => (
            format!("{name} will no longer find {data}."),
            "It starts empty unless its program looks at the new path.".to_owned(),
        ),
        Cause::SlotRemoved => (
            format!("{name} will have no replica for {data}."),
            "The data stays there, and is used again when you scale back up.".to_owned(),
        ),
        Cause::Moved => (
            format!("{name} will move to another node and leave behind {data}."),
            "Unless you have copied the data or can do without it, keep the service on that node."
                .to_owned(),
        ),
        Cause::Anonymous => (
            format!("{name} will lose the data in its anonymous volumes: {data}."),
            "It starts empty, or with the older data that the same image has left on its node. \
             Save the data with `swarmctl cp`, and mount a named volume there. If it is disposable, \
             mount a tmpfs there."
                .to_owned(),
        ),
    };
    view.impact(ImpactKind::DataLeftBehind, summary, &remedy)
}
