//! Decides which copy `volume rm`, `forget` and `use` mean, and whether it may be deleted.

use model::NodeId;
use model::api::{VolumeCopy, VolumeNodeState, VolumeUser};
use model::storage::VolumeName;
use serde::Deserialize;

use super::demand::Demand;
use super::{describe, list, node_state, user};
use crate::english::few;
use crate::refusal::Refusal;
use crate::volumes::advice::{is_last_copy, old_copy_command};
use crate::{SHORT_ID, State};

/// A container that mounts the volume, as its engine lists it.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HoldingContainer {
    pub id: String,
    state: String,
}

/// The copy to give up. `node` may be empty.
///
/// # Errors
/// Unless exactly one copy is meant, or while a task is known to use it.
pub fn copy_to_forget(
    state: &State,
    name: &VolumeName,
    node: &str,
) -> Result<(NodeId, VolumeCopy), Refusal> {
    let (id, copy) = one_copy(state, name, node)?;
    check_idle(state, name, id)?;
    if copy.node_state == VolumeNodeState::Ready && !copy.vanished {
        check_unused(name, &copy)?;
    }
    Ok((id, copy))
}

/// The copy that a user names. `node` may be empty.
///
/// # Errors
/// If no copy matches, or several do.
pub fn one_copy(
    state: &State,
    name: &VolumeName,
    node: &str,
) -> Result<(NodeId, VolumeCopy), Refusal> {
    // Forgotten copies count too, so that repeating a command never means the next one.
    at_most_one(name, list(state, &name.0, node)?)?.ok_or_else(|| {
        let place = if node.is_empty() { "any node" } else { node };
        Refusal::NotFound(format!("the cluster knows no {name} on {place} (swarmctl volume ls)"))
    })
}

/// The node whose engine is to delete the volume, which the cluster need not track.
///
/// # Errors
/// For a host directory, a node that cannot be reached, and a volume that is needed.
pub fn node_to_remove_from(
    state: &State,
    name: &VolumeName,
    node: &str,
) -> Result<NodeId, Refusal> {
    if name.0.contains('/') {
        return Err(Refusal::Invalid(format!(
            "{0} is a path, and swarmctl never deletes a host directory; to let tasks start without it: swarmctl volume forget {0}",
            name.0
        )));
    }
    let tracked = at_most_one(name, list(state, &name.0, node)?)?.map(|(id, _)| id);
    let Some(id) = tracked.or_else(|| state.find_node(node).one().map(|node| node.id)) else {
        return Err(Refusal::NotFound(format!("the cluster knows no {name} on {node}")));
    };
    // An untracked volume may not exist, which its engine has to say first.
    if tracked.is_some() || node_state(state, id) != VolumeNodeState::Ready {
        check_removal(state, name, id)?;
    }
    Ok(id)
}

/// Allows deleting the containers that hold the volume, and then the volume.
///
/// # Errors
/// Unless all are stopped containers of ended tasks, and the volume is still not needed.
pub fn check_holders(
    state: &State,
    name: &VolumeName,
    node: NodeId,
    holders: &[HoldingContainer],
) -> Result<(), Refusal> {
    check_removal(state, name, node)?;
    let is_history = |holder: &HoldingContainer| {
        let mut tasks = state.tasks_with_container(&holder.id);
        matches!(holder.state.as_str(), "created" | "exited" | "dead")
            && tasks.any(|task| task.node == Some(node) && task.status.state.is_terminal())
    };
    let others = holders.iter().filter(|holder| !is_history(holder));
    let others: Vec<&str> =
        others.map(|holder| holder.id.get(..SHORT_ID).unwrap_or(&holder.id)).collect();
    if others.is_empty() {
        return Ok(());
    }
    let (ids, volume) = (few(&others), &name.0);
    let how =
        format!("container {ids} mounts it; see `docker ps -a -f volume={volume}` on its host");
    Err(in_use(name, &how))
}

fn check_removal(state: &State, name: &VolumeName, node: NodeId) -> Result<(), Refusal> {
    check_idle(state, name, node)?;
    let demand = Demand::of(state);
    let record = state.volume(name, node);
    let copy = match record {
        Some(volume) => describe(state, &demand, volume),
        None => VolumeCopy {
            node: state
                .node(node)
                .map(|node| node.description.hostname.clone())
                .unwrap_or_default(),
            node_state: node_state(state, node),
            services: demand.on(name, node).into_iter().map(user).collect(),
            ..VolumeCopy::default()
        },
    };
    let host = &copy.node;
    let or_forget = match record {
        Some(_) => {
            format!(", or give the data up: swarmctl volume forget --node {host} {}", name.0)
        }
        None => String::new(),
    };
    let problem = match copy.node_state {
        VolumeNodeState::Down => format!("node {host} is down; wait for it"),
        VolumeNodeState::Removed => format!("node {host} was removed; let it join again"),
        VolumeNodeState::Ready => {
            check_unused(name, &copy)?;
            let last =
                record.filter(|it| is_last_copy(state, it) && state.is_mounted_writable(name));
            if let Some(last) = last {
                return Err(Refusal::Conflict(format!(
                    "cannot remove {name}: this old copy is the last that any node has. To go on with it: {}. To delete it, first remove the service or its mount",
                    old_copy_command(state, last)
                )));
            }
            if copy.services.is_empty() {
                return Ok(());
            }
            format!(
                "service {} would mount it on {host}; first remove the service or its mount",
                named(&copy.services)
            )
        }
    };
    Err(Refusal::Conflict(format!("cannot remove {name}: {problem}{or_forget}")))
}

fn check_idle(state: &State, name: &VolumeName, node: NodeId) -> Result<(), Refusal> {
    let mut all = state.active_operations().filter(|it| it.spec.nodes().any(|it| it == node));
    let Some(operation) = all.find(|it| it.spec.volumes.contains(name)) else { return Ok(()) };
    let (kind, number) = (operation.spec.kind.name(), operation.number);
    Err(in_use(name, &format!("wait for its {kind}, or run `swarmctl volume cancel {number}`")))
}

fn check_unused(name: &VolumeName, copy: &VolumeCopy) -> Result<(), Refusal> {
    if copy.tasks.is_empty() {
        return Ok(());
    }
    let (tasks, host) = (named(&copy.tasks), &copy.node);
    Err(in_use(
        name,
        &format!("task {tasks} mounts it on {host}; remove its service or scale it to 0"),
    ))
}

/// Scripts retry on the engine's words, "volume is in use".
fn in_use(name: &VolumeName, how: &str) -> Refusal {
    Refusal::Conflict(format!("{}: volume is in use: {how}", name.0))
}

fn named(users: &[VolumeUser]) -> String {
    few(&users.iter().map(|user| user.name.as_str()).collect::<Vec<_>>())
}

fn at_most_one(
    name: &VolumeName,
    mut copies: Vec<(NodeId, VolumeCopy)>,
) -> Result<Option<(NodeId, VolumeCopy)>, Refusal> {
    if copies.len() <= 1 {
        return Ok(copies.pop());
    }
    let nodes: Vec<String> =
        copies.iter().map(|(id, copy)| format!("{} ({id})", copy.node)).collect();
    Err(Refusal::Invalid(format!(
        "{name} is on {}; choose one with --node, by name or id",
        few(&nodes)
    )))
}
