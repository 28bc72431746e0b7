//! The commands that get a task back to its data, and the sentences that offer them.

use model::NodeId;
use model::object::{Slot, Task, Volume, VolumeContent};
use model::storage::VolumeName;

use super::backups::restore_advice;
use super::{generations, location};
use crate::State;

pub(super) fn reunion_advice(state: &State, service: &str, own: &Volume, tie: &Volume) -> String {
    let (host, command) = (&tie.hostname, move_command(state, own, tie.node));
    format!("{service} runs on one node with services that are on {host}. To join them: {command}.")
}

/// Which service holds the [tie](super::mounts::tie) on a lost node with data other than the `restored`,
/// and the ways out.
pub(super) fn partner_advice(
    state: &State,
    service: &str,
    tie: &Volume,
    restored: &[VolumeName],
) -> Option<String> {
    state.services_mounting(&tie.name).into_iter().find_map(|(partner, _)| {
        let (name, template) = (&partner.spec.name, partner.templates.get(&partner.template)?);
        let claims = location::data_claims(state, partner, template, Slot::Replica(1));
        let (lost, _) = claims.into_iter().find(|(it, claim)| {
            name != service && claim.writes && it.node == tie.node && !restored.contains(&it.name)
        })?;
        let restore = restore_advice(state, lost).map(|it| format!(" {it}")).unwrap_or_default();
        Some(format!(
            "{service} runs on one node with {name}, whose {} is on {}. Make that node available.{restore}{} Only if you can do without that data, give it up: {}.",
            lost.name,
            lost.hostname,
            inner_copy_advice(state, lost).unwrap_or_default(),
            forget_command(state, lost)
        ))
    })
}

/// A sentence to append if a lost directory has come back as a part of the one around it.
pub(super) fn inner_copy_advice(state: &State, lost: &Volume) -> Option<String> {
    location::written_around(state, &lost.name).find_map(|outer| {
        let copy = state.volume(&lost.name, outer.node).filter(|it| it.is_spare())?;
        (outer.name != lost.name && state.is_installed(outer) && copy.claims.is_empty()).then(
            || {
                format!(
                    " {} has an earlier copy of it, which came with {}. To go on with that: {}.",
                    outer.hostname,
                    outer.name,
                    generations::use_command(state, copy)
                )
            },
        )
    })
}

/// The way back to the copy that a restore has replaced, while nothing has run on the restored one.
pub(super) fn replaced_copy_advice(state: &State, own: &Volume) -> Option<String> {
    own.generation.as_ref().filter(|it| it.timeline.runs == 0)?;
    let old = state.volumes_named(&own.name).find(|it| {
        let timeline = it.generation.as_ref().map(|it| it.timeline.id);
        it.superseded
            && it.content == VolumeContent::Data
            && own.replaces.last().is_some_and(|it| Some(it.id) == timeline)
    })?;
    Some(format!(
        " {} on {} is from a backup, and {} still has the copy that was last in use. To go on with that: {}.",
        own.name,
        own.hostname,
        old.hostname,
        old_copy_command(state, old)
    ))
}

/// A sentence to append, or nothing.
pub(super) fn old_copy_advice(state: &State, lost: &Volume) -> String {
    let old = state.volumes_named(&lost.name).filter(|it| it.superseded);
    let old = old.filter(|it| it.content != VolumeContent::Empty).max_by_key(|it| it.last_written);
    String::from_iter(old.map(|it| {
        // A recovery dates the copies that the lost cluster was using with its own time.
        let is_dated = it.generation.as_ref().is_none_or(|it| state.is_written_here(it));
        let until = it
            .last_written
            .filter(|_| is_dated)
            .map(|at| format!(" of {}", model::api::Moment(at).for_people()));
        format!(
            " To go back to its old copy{}: {}.",
            until.unwrap_or_default(),
            old_copy_command(state, it)
        )
    }))
}

pub(super) fn old_copy_command(state: &State, copy: &Volume) -> String {
    // That move needs a record of where the data is now.
    if !copy.superseded || is_last_copy(state, copy) {
        return generations::use_command(state, copy);
    }
    let node = node_argument(state, copy.node, &copy.hostname);
    format!("`swarmctl volume move {} {node} --use-old-copy`", copy.name.0)
}

/// Whether it is an old copy, and the data that has replaced it was given up.
pub(super) fn is_last_copy(state: &State, copy: &Volume) -> bool {
    copy.superseded
        && copy.content == VolumeContent::Data
        && state.volumes_named(&copy.name).all(|it| it.superseded || !it.holds_data())
}

/// For a task that an old copy keeps off the only nodes that suit it.
pub(crate) fn old_copy_remedy(state: &State, task: &Task, name: &VolumeName) -> String {
    let last = state.volumes_named(name).filter(|it| is_last_copy(state, it));
    let Some(copy) = last.max_by_key(|it| it.last_written) else {
        let mut old = state.volumes_named(name).filter(|it| it.superseded && !name.is_directory());
        if let Some(it) = old.find(|it| it.content == VolumeContent::Empty) {
            let node = node_argument(state, it.node, &it.hostname);
            return format!(
                "It is empty, so remove it: `swarmctl volume rm --node {node} {}`.",
                name.0
            );
        }
        return "Remove the old copy, or add a node. `swarmctl volume ls` shows where it is."
            .to_owned();
    };
    let service = state.service(task.service).filter(|it| it.settings.backup.is_some());
    let restore = service
        .map(|it| format!("If a backup is later: `swarmctl volume restore {}`. ", it.spec.name));
    format!(
        "That old copy is all that the nodes have left. {}To go on with it: {}.",
        restore.unwrap_or_default(),
        old_copy_command(state, copy)
    )
}

pub(super) fn move_command(state: &State, volume: &Volume, to: NodeId) -> String {
    let to = node_argument(state, to, super::operations::hostname(state, to));
    format!("`swarmctl volume move {} {to}`", volume.name.0)
}

pub(super) fn forget_command(state: &State, volume: &Volume) -> String {
    let node = node_argument(state, volume.node, &volume.hostname);
    format!("`swarmctl volume forget {} --node {node}`", volume.name.0)
}

/// What names the node in a command. A reinstalled host is a second node of its name.
pub(crate) fn node_argument(state: &State, node: NodeId, hostname: &str) -> String {
    let is_ambiguous = state.nodes().any(|it| it.id != node && it.description.hostname == hostname)
        || state.volumes_of_host(hostname).iter().any(|it| it.node != node);
    if is_ambiguous { node.to_string() } else { hostname.to_owned() }
}
