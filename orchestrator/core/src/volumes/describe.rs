//! Says which data a task waits for or has left behind, and how to go on.

use model::object::{OperationKind, OperationSpec, Service, Slot, Task, Volume, VolumeContent};
use model::reason::{Objection, Reason};
use model::spec::LOCAL_VOLUMES_LABEL;
use model::storage::VolumeName;
use model::{NodeId, Timestamp};

use super::advice::{
    forget_command, inner_copy_advice, move_command, old_copy_advice, partner_advice,
    replaced_copy_advice, reunion_advice,
};
use super::backups::restore_advice;
use super::{Policy, generations, has_vanished, location, mounts};
use crate::State;
use crate::english::few;
use crate::released::{level2, task_volumes};
use crate::stateful::{has_not_ready_peers, has_serving_members};

/// One copy of each name that the task needs: that on `node`, if there is one.
fn needed<'a>(state: &'a State, task: &Task, node: NodeId) -> Vec<&'a Volume> {
    let Some(service) = state.service(task.service) else { return Vec::new() };
    let Some(template) = service.templates.get(&task.template) else { return Vec::new() };
    if let Slot::Node(_) = task.slot {
        let own =
            super::global::copies(state, service, None).into_iter().filter(|it| it.node == node);
        return own.filter_map(|it| state.volume(&it.name, node)).map(|it| &**it).collect();
    }
    let required = location::of(state, service, template, task.slot).required.into_iter();
    required.filter_map(|it| it.copies.into_iter().min_by_key(|copy| copy.node != node)).collect()
}

/// Describes the node that the task waits for, and the data on it.
#[must_use]
pub fn waits_for(state: &State, task: &Task, node: NodeId) -> Option<String> {
    let (host, names) = if level2::has_records(state) {
        let copies = needed(state, task, node);
        let names: Vec<VolumeName> = copies.iter().map(|it| it.name.clone()).collect();
        (copies.first()?.hostname.clone(), names)
    } else {
        (state.node(node)?.description.hostname.clone(), task_volumes::names(state, task))
    };
    Some(format!("waiting for node {host}, which has its {}", list(&names)))
}

/// The text for a reason that has to do with local data.
#[must_use]
pub fn waiting_text(state: &State, task: &Task, reason: &Reason) -> Option<String> {
    if let Reason::VolumeOperation { number } = reason {
        let spec = &state.operation(*number)?.spec;
        let (kind, volumes) = (spec.kind.name(), list(&spec.volumes));
        return Some(format!("waiting for the {kind} of {volumes} (operation {number})"));
    }
    if reason.awaits_inventory() {
        return Some(format!("waiting for the list of volumes on {}", unlisted_hosts(state)?));
    }
    let Reason::NoSuitableNode { objections, volumes_on: Some(node) } = reason else { return None };
    let copies = needed(state, task, *node);
    if let Some(gone) = copies.iter().find(|it| it.content == VolumeContent::Missing) {
        return Some(format!(
            "waiting for {}, which has vanished from {}",
            gone.name, gone.hostname
        ));
    }
    let mut bare = copies.iter().filter(|it| it.lacks.is_some() && it.generation.is_none());
    if let Some((copy, point)) = bare.find_map(|it| Some((it, it.disk()?))) {
        let (name, host) = (&copy.name, &copy.hostname);
        return Some(format!(
            "waiting for {name} on {host}: its disk is not mounted at {point}, or its files were replaced"
        ));
    }
    if let Some((text, _)) = copies.iter().find_map(|it| conflict(state, it)) {
        return Some(format!("{}: {text}", model::reason::AWAITS_CHOICE));
    }
    if copies.iter().any(|it| it.node != *node) {
        let places: Vec<String> =
            copies.iter().map(|it| format!("{} is on {}", it.name, host_of(state, it))).collect();
        return Some(format!("no node has all of its data: {}", places.join(", ")));
    }
    let why = match state.node(*node) {
        Some(_) => objections.keys().map(ToString::to_string).collect::<Vec<_>>().join("; "),
        None => "not in the cluster".to_owned(),
    };
    Some(format!("{} ({why})", waits_for(state, task, *node)?))
}

/// Tells a lost host from the one that has its name now.
fn host_of(state: &State, copy: &Volume) -> String {
    let is_ready = |node| super::operations::is_ready(state, node);
    let is_replaced = !is_ready(copy.node)
        && state.nodes().any(|it| it.description.hostname == copy.hostname && is_ready(it.id));
    format!("{}{}", if is_replaced { "the former " } else { "" }, copy.hostname)
}

/// The hosts whose inventories are awaited.
#[must_use]
pub fn unlisted_hosts(state: &State) -> Option<String> {
    let hosts: Vec<&str> = state.unlisted_nodes().map(|it| &*it.description.hostname).collect();
    (!hosts.is_empty()).then(|| few(&hosts))
}

/// How to go on with a task that waits for its data.
#[must_use]
pub fn remedy(state: &State, task: &Task) -> Option<String> {
    let Some(Reason::NoSuitableNode { objections, volumes_on: Some(node) }) = &task.waiting else {
        return None;
    };
    let owner = state.service(task.service)?;
    let service = &owner.spec.name;
    let label = |policy: &str| {
        format!("`swarmctl service update --label-add {LOCAL_VOLUMES_LABEL}={policy} {service}`")
    };
    let copies = needed(state, task, *node);
    if let Some((_, remedy)) = copies.iter().find_map(|it| conflict(state, it)) {
        return Some(remedy);
    }
    let is_ready = |id| state.node(id).is_some_and(|it| it.status.takes_orders());
    let tie = mounts::tie(owner.task());
    let (ties, data): (Vec<&Volume>, Vec<&Volume>) =
        copies.iter().partition(|it| Some(&it.name) == tie.as_ref());
    let lost_tie = ties.first().filter(|it| !is_ready(it.node));
    if let Some(advice) = lost_tie.and_then(|it| partner_advice(state, service, it, &[]))
        && data.iter().all(|it| is_ready(it.node))
    {
        return Some(advice);
    }
    let apart = ties.first().zip(data.first()).filter(|(tie, own)| tie.node != own.node);
    if let Some((tie, own)) = apart.filter(|(tie, own)| is_ready(tie.node) && is_ready(own.node)) {
        return Some(reunion_advice(state, service, own, tie));
    }
    // A tie has no data to give up.
    let copies = if lost_tie.is_some() && !data.is_empty() { data } else { copies };
    let is_split = copies.iter().any(|it| it.node != *node);
    let worst = copies.iter().max_by_key(|it| {
        (it.content == VolumeContent::Missing, !is_ready(it.node), it.node != *node)
    });
    let first = match worst {
        Some(it) if it.content == VolumeContent::Missing => generations::put_back(it),
        Some(it) if is_split && !is_ready(it.node) => {
            let other = copies.iter().find(|other| other.node != it.node).unwrap_or(it);
            format!(
                "Bring {} back and run {}",
                host_of(state, it),
                move_command(state, it, other.node)
            )
        }
        Some(_) if is_split => "Copy the data to one node and forget the old copy".to_owned(),
        _ if state.node(*node).is_none() => "Let that host join with its data".to_owned(),
        _ if objections.contains_key(&Objection::Constraint) => {
            "Let that node meet the constraints".to_owned()
        }
        _ => "Make that node available".to_owned(),
    };
    // Without another service's data a backup would succeed and contain nothing. But writers that
    // have lost their common data need a way out too.
    let is_own = |it: &&&Volume| {
        let is_lost = !is_ready(it.node) || !it.is_intact();
        it.writers().all(|claim| claim.service == *service)
            || is_lost && it.writers().any(|claim| claim.service == *service)
    };
    // Without records there is no copy to forget, and the label is the only way out.
    let mut text = if copies.is_empty() {
        format!(
            "{first}. If it is only a cache, let it start empty at every outage: {}.",
            label("move")
        )
    } else {
        format!("{first}.")
    };
    match worst.filter(|_| matches!(task.slot, Slot::Replica(_))) {
        Some(it) if is_ready(it.node) && it.content != VolumeContent::Missing => {
            text.extend(copies.iter().filter_map(|it| replaced_copy_advice(state, it)));
            // A name that depends on the node would not follow.
            let template = owner.templates.get(&task.template)?;
            if super::names(owner, template, task.slot, None).contains(&it.name) {
                text =
                    format!("{text} To take the data along: `swarmctl volume move {}`.", it.name.0);
            }
        }
        Some(it) => {
            let unless = if has_serving_members(state, owner, it.node) {
                " Other members still serve. If they replicate this data, restore nothing: theirs is newer, and a new member can copy it."
            } else {
                ""
            };
            text = restore_advice(state, it)
                .map_or(text, |advice| format!("{first}.{unless} {advice}"))
        }
        None => {}
    }
    if let Some(lost) = worst.filter(|it| !is_ready(it.node)) {
        text.extend(inner_copy_advice(state, lost));
        text.push_str(&old_copy_advice(state, lost));
    }
    if let Some(volume) = worst.filter(is_own).or(copies.iter().find(is_own).filter(|_| is_split)) {
        let is_common = volume.writers().any(|it| it.service != *service);
        let scope = if is_common { " for all services that use it" } else { "" };
        text = format!(
            "{text} Only if you can do without that data, give it up{scope}: {}.",
            forget_command(state, volume)
        );
        if has_not_ready_peers(owner)
            || state.disruption_budget(owner).is_some()
            || mounts::replicas(owner) > Some(2)
        {
            text += " A member of a quorum, as in etcd, may not start empty until the other members have removed it and added it again.";
        }
    }
    if copies.iter().any(|it| it.name.is_directory() && has_twin(state, it)) {
        text = format!("{text} If all nodes have the same directory: {}.", label("shared"));
    }
    Some(text)
}

/// Whether another node shows the same data at that path, as with a file server that is not recognised.
fn has_twin(state: &State, own: &Volume) -> bool {
    state.volumes_named(&own.name).filter(|it| it.node != own.node && it.is_spare()).any(|it| {
        match &own.generation {
            Some(known) => it.generation.as_ref().is_some_and(|it| it.continues(known)),
            None => own.digest.is_some() && own.digest == it.digest,
        }
    })
}

/// A summary and a remedy if this copy may not be the newest.
fn conflict(state: &State, own: &Volume) -> Option<(String, String)> {
    if let Some(later) = super::recovery::describe_later(state, own) {
        return Some(later);
    }
    if let Some(doubt) = generations::doubt(state, own).filter(|_| !has_vanished(state, own)) {
        return Some(doubt);
    }
    let other = location::newer_copy(state, own)?;
    Some((
        format!("{} has newer files on {} than on {}", own.name, other.hostname, own.hostname),
        format!(
            "Compare the two. To use the newer one: {}. To ignore it: {}.",
            forget_command(state, own),
            forget_command(state, other)
        ),
    ))
}

/// The same for each copy that the service runs with.
#[must_use]
pub fn conflicts(state: &State, service: &Service) -> Vec<(String, String)> {
    let names = mounts::of_service(service).into_keys();
    let copies = names.flat_map(|name| state.volumes_named(&name));
    let own = copies
        .filter(|it| it.writers().any(|claim| claim.in_use && claim.owner == Some(service.id)));
    let describe = |it: &Volume| {
        let found = conflict(state, it).or_else(|| apart_from_parent(state, service, it));
        let (text, remedy) = found.filter(|_| it.is_intact())?;
        Some((format!("{}: {text}. It runs on {}.", service.spec.name, it.hostname), remedy))
    };
    own.filter_map(|it| describe(it)).collect()
}

/// A directory whose stack writes to one around it only on another node, although it could run there.
fn apart_from_parent(state: &State, service: &Service, own: &Volume) -> Option<(String, String)> {
    let stack =
        service.spec.stack().filter(|_| Policy::of(&service.spec.labels) == Some(Policy::Stay))?;
    let is_of_stack = |it: &&Volume| {
        let mut writers = it.writers().filter_map(|it| state.service_named(&it.service));
        it.name != own.name && writers.any(|it| it.spec.stack() == Some(stack))
    };
    let around = Vec::from_iter(location::written_around(state, &own.name).filter(is_of_stack));
    let outer = around.first().filter(|_| around.iter().all(|it| it.node != own.node))?;
    location::requirements_of(state, service)?.selects(state.node(outer.node)?).then(|| {
        (
            format!("{} is not a part of {}, which is on {}", own.name, outer.name, outer.hostname),
            format!(
                "To bring them together: {}. If they are meant to be apart, give {} a constraint.",
                move_command(state, own, outer.node),
                service.spec.name
            ),
        )
    })
}

/// What a replica will still wait for after a restore, and the ways out.
pub(crate) fn left_waiting(state: &State, spec: &OperationSpec) -> Option<String> {
    let OperationKind::Restore { replica, rehearsal: None, .. } = &spec.kind else { return None };
    let service = state.service_named(&replica.service)?;
    let template = service.templates.get(&service.template)?;
    let location = location::of(state, service, template, Slot::Replica(replica.slot));
    // The data may have moved on since the restore.
    if location.nodes().any(|it| super::operations::is_ready(state, it)) {
        return None;
    }
    let lacking =
        location.required.iter().filter(|it| !it.is_shared && !it.nodes.contains(&spec.node));
    let lacking = lacking.filter_map(|it| it.copies.first());
    let describe = |copy: &&Volume| {
        let keep = if let Some((_, remedy)) = conflict(state, copy) {
            remedy
        } else if copy.content == VolumeContent::Missing {
            "Put that data back.".to_owned()
        } else {
            format!("If {} returns: {}.", copy.hostname, move_command(state, copy, spec.node))
        };
        format!(
            "{replica} also needs {} of {}, which this restore does not bring, and waits for it. {keep} To start with an empty one: {}",
            copy.name,
            copy.hostname,
            forget_command(state, copy)
        )
    };
    let tie = mounts::tie(&template.task);
    let lines = lacking.filter(|it| !spec.volumes.contains(&it.name)).filter_map(|it| {
        if Some(&it.name) != tie.as_ref() {
            Some(describe(it))
        } else if super::operations::is_ready(state, it.node) {
            let own = state.volume(spec.volumes.first()?, spec.node)?;
            Some(reunion_advice(state, &replica.service, own, it))
        } else {
            partner_advice(state, &replica.service, it, &spec.volumes)
        }
    });
    let lines = Vec::from_iter(lines);
    (!lines.is_empty()).then(|| lines.join("\n"))
}

/// A summary and a remedy for each copy of the service's data that has vanished, or been replaced.
#[must_use]
pub fn vanished(state: &State, service: &Service) -> Vec<(String, String)> {
    let problem = |it: &Volume| {
        if has_vanished(state, it) {
            let restore = restore_advice(state, it).map(|it| format!(" {it}")).unwrap_or_default();
            let (forget, old_copy) = (forget_command(state, it), old_copy_advice(state, it));
            return Some((
                format!("{}: {} has vanished from {}.", service.spec.name, it.name, it.hostname),
                format!(
                    "{}.{restore} To give it up: {forget}.{old_copy}",
                    generations::put_back(it)
                ),
            ));
        }
        let (text, remedy) = generations::mismatch(state, it)?;
        Some((format!("{}: {text}.", service.spec.name), remedy))
    };
    state
        .missing_volumes(service.id)
        .filter(|it| it.dropped_at.is_none())
        .filter_map(problem)
        .collect()
}

/// A warning if the task started on other, empty volumes than its predecessor had.
#[must_use]
pub fn moved(state: &State, task: &Task) -> Option<String> {
    let service = state.service(task.service)?;
    let from = task_volumes::moved_from(state, service, task)?;
    let mut names = task_volumes::names(state, task);
    names.retain(|it| Some(it) != super::mounts::tie(service.task()).as_ref());
    if let (true, Slot::Replica(slot), Some(node)) =
        (level2::has_records(state), task.slot, task.node)
    {
        names.retain(|name| {
            let claim = state.volume(name, node).and_then(|it| it.claim(&service.spec.name, slot));
            // A host that has joined again is another node, with the same data.
            let is_new = |since: Option<Timestamp>| {
                state.volume(name, from).is_some()
                    || since.is_none_or(|at| at >= task.meta.created_at)
            };
            claim.is_some_and(|claim| claim.began_empty && is_new(claim.since))
        });
    }
    let host = state.node(from).map_or("a node that was removed", |it| &it.description.hostname);
    (!names.is_empty())
        .then(|| format!("started with new {}; the previous data is on {host}", list(&names)))
}

/// `volumes a, b and directory /c`.
fn list(names: &[VolumeName]) -> String {
    let kinds = [(false, "volume", "volumes"), (true, "directory", "directories")];
    let parts = kinds.into_iter().filter_map(|(is_directory, one, many)| {
        let of_kind = names.iter().filter(|name| name.is_directory() == is_directory);
        let names: Vec<&str> = of_kind.map(|name| name.0.as_str()).collect();
        let kind = if names.len() == 1 { one } else { many };
        (!names.is_empty()).then(|| format!("{kind} {}", names.join(", ")))
    });
    parts.collect::<Vec<_>>().join(" and ")
}
