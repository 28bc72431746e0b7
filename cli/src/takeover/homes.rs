//! Where each replica has to run when it returns to the Swarm, and whether Swarm can put it there. Pure.

use std::collections::BTreeMap;

use model::api::Node;
use model::constraint::{Constraint, Property};
use model::object::Volume;
use model::spec::Availability;
use model::takeover;

use super::journal::{InSwarm, Journal, Member};
use super::snapshot::Snapshot;

/// The Swarm's node with each slot's data, by the new cluster's records. Unlike tasks, these know of
/// data that was moved and then not used.
pub fn of_data(journal: &Journal, member: &Member, volumes: &[Volume]) -> BTreeMap<u64, String> {
    let current = || volumes.iter().filter(|it| !it.forgotten && !it.superseded);
    let claims = || {
        let all = current().flat_map(|volume| volume.claims.iter().map(move |it| (volume, it)));
        all.filter(|(_, claim)| claim.writes && !claim.released)
    };
    let home = |slot: u64| {
        let names = member.written_names(&journal.salt, slot);
        let own = claims().filter(|(_, it)| it.service == member.name() && it.slot == slot);
        let own = own.max_by_key(|(it, claim)| (names.contains(&it.name.0), claim.generation));
        // The service may have left the volumes that it returns to.
        if own.is_none_or(|(it, _)| !names.contains(&it.name.0))
            && let Some(home) = of_left_volumes(journal, (member, slot), &names, volumes)
        {
            return Some((slot, home));
        }
        // A reader follows the writers, unless they have a copy each.
        let mounts = || member.original.task_template.mounts();
        let mut read = claims().filter(|(it, _)| mounts().any(|mount| mount.source == it.name.0));
        let only = read.next().filter(|first| read.all(|other| other.0.node == first.0.node));
        let is_reader = !mounts().any(|it| it.is_writable_data());
        Some((slot, host_of(journal, own.or(only.filter(|_| is_reader))?.0)?.clone()))
    };
    let is_replicated = member.original.mode.replicated.is_some();
    let count = takeover::count(&member.original).filter(|_| is_replicated).unwrap_or(0);
    (1..=count).filter_map(home).collect()
}

fn host_of<'a>(journal: &'a Journal, copy: &Volume) -> Option<&'a String> {
    let node = copy.node.to_string();
    journal.hosts.iter().find(|(_, it)| it.node.as_ref() == Some(&node)).map(|it| it.0)
}

/// The node on which a slot has left one of these, or else the one to which that has moved. The
/// records have no old copies.
fn of_left_volumes(
    journal: &Journal,
    (member, slot): (&Member, u64),
    names: &[String],
    volumes: &[Volume],
) -> Option<String> {
    let is_of_other_slot =
        |it: &Volume| it.writers().any(|it| it.service == member.name() && it.slot != slot);
    let left = volumes.iter().filter(|it| names.contains(&it.name.0) && !is_of_other_slot(it));
    let copy =
        left.max_by_key(|it| (host_of(journal, it) == member.homes.get(&slot), it.last_written))?;
    host_of(journal, copy).cloned()
}

/// A host that has joined the new cluster again has another id there.
pub fn follow_rejoined(journal: &mut Journal, nodes: &[Node]) {
    for host in journal.hosts.values_mut().filter(|it| it.node.is_some()) {
        let mut ready = nodes.iter().filter(|it| it.status.state == "ready");
        if !ready.clone().any(|it| Some(&it.id) == host.node.as_ref())
            && let Some(node) = ready.find(|it| it.description.hostname == host.name)
        {
            host.node = Some(node.id.clone());
        }
    }
}

/// A volume that a slot will write to, and that is only on another node than its home. With that home.
pub fn apart<'a>(
    journal: &Journal,
    member: &Member,
    homes: &'a BTreeMap<u64, String>,
    volumes: &'a [Volume],
) -> Option<(&'a Volume, &'a String)> {
    homes.iter().find_map(|(slot, home)| {
        member.written_names(&journal.salt, *slot).iter().find_map(|name| {
            let copies = || volumes.iter().filter(|it| it.name.0 == *name && !it.forgotten);
            let is_there = copies().any(|it| host_of(journal, it) == Some(home));
            Some((copies().find(|it| !is_there && it.is_spare())?, home))
        })
    })
}

/// What a service that returns without a task has written, or mounts and was moved. Each with the
/// Swarm's node that has it.
pub fn of_idle<'a>(
    journal: &'a Journal,
    member: &'a Member,
    volumes: &'a [Volume],
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let current = volumes.iter().filter(move |copy| {
        let is_mounted = member.original.task_template.mounts().any(|it| it.source == copy.name.0);
        let has_moved = copy.generation.as_ref().is_some_and(|it| !it.ancestors.is_empty());
        (is_mounted && has_moved || copy.writers().any(|it| it.service == member.name()))
            && member.original.mode.global.is_none()
    });
    current.filter_map(|copy| Some((&*copy.name.0, &**host_of(journal, copy)?)))
}

/// A node with the data of more replicas than `max_replicas_per_node` or a port of the host allows.
pub fn crowded<'a>(member: &Member, homes: &'a BTreeMap<u64, String>) -> Option<&'a str> {
    let spec = &member.original;
    let mut ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
    let has_host_port = ports.any(|it| it.publish_mode.is_host() && it.published_port != 0);
    let limit =
        spec.task_template.placement.as_ref().map(|it| it.max_replicas).filter(|it| *it > 0);
    let limit = if has_host_port { 1 } else { limit? };
    let count = |node: &String| homes.values().filter(|it| *it == node).count() as u64;
    homes.values().find(|it| count(it) > limit).map(String::as_str)
}

/// The nodes that have less than the replicas which are `placed` on them reserve.
pub fn overbooked<'a>(swarm: &'a Snapshot, placed: &[(&Member, String)]) -> Vec<&'a str> {
    let is_overbooked = |node: &&Node| {
        let own = placed.iter().filter(|(_, id)| *id == node.id);
        let all = own.filter_map(|(it, _)| {
            it.original.task_template.resources.as_ref()?.reservations.as_ref()
        });
        let has = &node.description.resources;
        all.clone().map(|it| it.memory_bytes).sum::<i64>() > has.memory_bytes
            || all.map(|it| it.nano_cpus).sum::<i64>() > has.nano_cpus
    };
    swarm.nodes.iter().filter(is_overbooked).map(|it| &*it.id).collect()
}

/// Notes where the data of a group is that an earlier run has left down: a user may have moved it.
pub fn refresh(journal: &mut Journal, volumes: &[Volume]) {
    let Some(group) = journal.progress.paused_group() else { return };
    let before = journal.clone();
    for member in &mut journal.groups[group].services {
        if matches!(member.in_swarm, InSwarm::Stopped | InSwarm::Returned) {
            member.homes.extend(of_data(&before, member, volumes));
        }
    }
}

/// Why Swarm would not place a task of the service on the node.
pub fn objection(journal: &Journal, swarm: &Snapshot, member: &Member, id: &str) -> Option<String> {
    let node = swarm.nodes.iter().find(|it| it.id == id)?;
    let is_paused_by_us =
        node.spec.availability == Availability::Pause && journal.paused.contains(id);
    if node.spec.availability != Availability::Active && !is_paused_by_us {
        return Some("takes no tasks".to_owned());
    }
    let mut all = member.original.task_template.placement.iter().flat_map(|it| &it.constraints);
    let unmet = all.find(|text| text.parse().is_ok_and(|it| !meets(node, &it)))?;
    Some(format!("does not meet `{unmet}`"))
}

fn meets(node: &Node, constraint: &Constraint) -> bool {
    if constraint.property == Property::Id {
        return node.id.eq_ignore_ascii_case(&constraint.value) == constraint.equal;
    }
    let mut known = model::object::Node { spec: node.spec.clone(), ..Default::default() };
    let (to, from) = (&mut known.description, &node.description);
    (to.hostname, to.address) = (from.hostname.clone(), node.status.addr.clone());
    (to.platform, to.engine.labels) = (from.platform.clone(), from.engine.labels.clone());
    constraint.met_by(&known)
}
