//! Finds running tasks that read another copy than the one that is written to.
//!
//! A reader's next task follows the writers (`location`). One that started before them does not.

use model::object::{Node, Service, Slot, Task, Volume, VolumeContent};
use model::{Desired, TaskState};

use super::{Policy, location, mounts};
use crate::State;
use crate::released::level3;

/// A task on an empty or outdated copy.
pub(crate) struct StrayReader<'a> {
    pub(crate) task: &'a Task,
    own: &'a Volume,
    written: &'a Volume,
    /// Where its replacement would find all of its data.
    pub(crate) destination: Option<&'a Node>,
}

/// Whether the service reads data that others may write to.
pub(crate) fn follows_writers(service: &Service) -> bool {
    service.job.is_none()
        && !Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data)
        && mounts::of_service(service).values().any(|it| !it.writes)
}

/// The first one, or one that can move.
pub(crate) fn find<'a>(state: &'a State, service: &'a Service) -> Option<StrayReader<'a>> {
    if level3::lets_data_go(state) || !follows_writers(service) {
        return None;
    }
    let running = state.tasks_of(service.id).filter(|it| {
        (it.desired, it.status.state) == (Desired::Running, TaskState::Running)
            && matches!(it.slot, Slot::Replica(_))
            && service.is_current(it.template)
    });
    running.filter_map(|it| of_task(state, service, it)).min_by_key(|it| it.destination.is_none())
}

fn of_task<'a>(state: &'a State, service: &Service, task: &'a Task) -> Option<StrayReader<'a>> {
    let node = task.node?;
    let location =
        location::of(state, service, service.templates.get(&service.template)?, task.slot);
    let elsewhere =
        location.required.iter().filter(|it| !it.is_shared && !it.nodes.contains(&node));
    let mut in_use = elsewhere.flat_map(|it| it.copies.iter().copied()).filter(|it| {
        it.node != node && it.content == VolumeContent::Data && it.writers().any(|it| it.in_use)
    });
    let (own, written) = in_use.find_map(|written| {
        let read = mounts::of_task(state, task).into_iter().filter(|it| !it.writes);
        let mut copies = read.filter_map(|it| state.volume(&it.name, node));
        // Unrelated files under the same name may be what it is meant to read.
        let own = copies.find(|it| {
            let both = it.generation.as_ref().zip(written.generation.as_ref());
            written.name.contains(&it.name)
                && (it.content == VolumeContent::Empty
                    || both.is_some_and(|(a, b)| a.data == b.data))
        })?;
        Some((&**own, written))
    })?;
    let requirements = location::requirements_of(state, service)?;
    let mut nodes = location.nodes().filter_map(|it| state.node(it));
    let destination = nodes.find(|it| requirements.unsuited(it).is_none()).map(AsRef::as_ref);
    Some(StrayReader { task, own, written, destination })
}

/// The summary and the remedy, for `status`.
pub(crate) fn problem(state: &State, service: &Service) -> Option<(String, String)> {
    let StrayReader { own, written, destination, .. } = find(state, service)?;
    let (name, host) = (&service.spec.name, &written.hostname);
    let which = if own.content == VolumeContent::Empty { "an empty" } else { "an old" };
    let summary = format!(
        "{name} reads {which} {} on {}, but the data is written on {host}.",
        own.name, own.hostname
    );
    let remedy = match destination {
        Some(_) => format!("To move it there now: `swarmctl restart {name}`."),
        None => format!(
            "Let it run on {host} with its other data. If each node is meant to have its own copy, set `x-local-volumes: per-node`."
        ),
    };
    Some((summary, remedy))
}
