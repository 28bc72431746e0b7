//! Takes the places of volumes from a backup or a Swarm, so that services return to their data.

use std::collections::{BTreeMap, BTreeSet};

use model::api::Backup;
use model::object::{Service, Slot, Template, Volume, VolumeClaim};
use model::{NodeId, Timestamp};

use crate::State;
use crate::command::{Command, ObjectKind};
use crate::english::few;
use crate::refusal::{Refusal, found};
use crate::upgrade::Feature;
use crate::volumes::location::has_shared_device;
use crate::volumes::recovery::is_alias;
use crate::volumes::{blank_volume, mounts};

/// Records in one command.
const CHUNK_SIZE: usize = 100;

/// The commands that restore the places. Names that this cluster has used keep theirs, which are newer.
pub(crate) fn from_backup(
    state: &State,
    backup: &Backup,
    warnings: &mut Vec<String>,
) -> Vec<Command> {
    let is_known =
        |saved: &Volume| state.volumes_named(&saved.name).any(|it| it.last_written.is_some());
    let mut volumes = backup.volumes.clone();
    volumes.retain(|it| it.last_written.is_some() && !is_known(it) && !is_alias(backup, &it.name));
    if !volumes.is_empty()
        && let Some(steps) = state.steps_to(Feature::VolumeRecords)
    {
        warnings.push(format!(
            "the places of volumes are left out, so services may start with empty ones; to keep them, first {steps}"
        ));
        return Vec::new();
    }
    let present: BTreeSet<&str> = state.nodes().map(|it| &*it.description.hostname).collect();
    let used = volumes.iter().filter(|it| it.writers().next().is_some());
    let hosts: BTreeSet<&str> = used.map(|it| &*it.hostname).collect();
    let absent: Vec<&str> = hosts.difference(&present).copied().collect();
    if !absent.is_empty() {
        warnings.push(format!(
            "services with data on {} wait until their host has joined; swarmctl volume forget gives the data up. swarmctl recover instead gives those with x-backup their newest snapshot, so let hosts that still exist join before it",
            few(&absent)
        ));
    }
    volumes.chunks(CHUNK_SIZE).map(|it| Command::RestoreVolumes { volumes: it.to_vec() }).collect()
}

/// Records on which nodes a service's slots wrote their data before this cluster ran them. Swarm
/// leaves a copy wherever a task has been, so the names alone do not tell. Slots that have a place keep it.
///
/// # Errors
/// When a node is unknown, or the cluster keeps no places yet.
pub fn from_swarm(
    state: &State,
    service: &Service,
    slots: &BTreeMap<u64, NodeId>,
    now: Timestamp,
) -> Result<Command, Refusal> {
    state.require(Feature::VolumeClaims)?;
    let (name, template) = (&service.spec.name, Template::of(&service.spec, None));
    let mut volumes = Vec::new();
    for (&slot, &id) in slots.iter().filter(|(slot, _)| state.claims_of(name, **slot).is_empty()) {
        let node = found(ObjectKind::Node, id, state.node(id))?;
        let all = mounts::of(service, &template, Slot::Replica(slot), Some(node));
        for mount in all.into_iter().filter(|it| it.writes && !has_shared_device(state, it)) {
            volumes.push(Volume {
                engine_id: String::new(),
                last_used: Some(now),
                last_written: Some(now),
                claims: vec![VolumeClaim {
                    service: name.clone(),
                    slot,
                    generation: 1,
                    writes: true,
                    since: Some(now),
                    ..VolumeClaim::default()
                }],
                ..blank_volume(&mount.name, node)
            });
        }
    }
    // Swarm has used the other copies too. With that on record, none is taken for a newer one.
    let names = BTreeSet::from_iter(volumes.iter().map(|it| &it.name));
    let others = names.into_iter().flat_map(|name| state.volumes_named(name));
    let others = others.filter(|it| it.claims.is_empty() && it.modified > it.last_used);
    let others =
        Vec::from_iter(others.map(|it| Volume { last_used: it.modified, ..(**it).clone() }));
    Ok(Command::RestoreVolumes { volumes: [others, volumes].concat() })
}
