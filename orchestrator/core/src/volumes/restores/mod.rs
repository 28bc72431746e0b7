//! Turns a request for a restore into an operation on a node.

mod contents;
mod guards;
mod sharing;
mod snapshots;

use std::collections::BTreeMap;

use contents::{has_new_names, replaced, saved_volumes};
pub use guards::{check_later_snapshots, name_later_copy};
pub(crate) use guards::{check_old_copies, is_at_hand};
use guards::{check_other_writers, check_rivals, is_lost};
use model::NodeId;
use model::api::{BackupSnapshot, VolumeRestoreRequest};
use model::automation::BackupMode;
use model::object::{Node, OperationKind, OperationSpec, Replica, Slot, Volume};
use model::storage::VolumeName;
pub(crate) use sharing::first_node;
pub use snapshots::{check_newest, check_unreadable, choose_snapshot, is_named, subject_named};
pub(crate) use snapshots::{last_snapshot, newest_snapshot, replica_of};

use crate::State;
use crate::node_filter::TaskRequirements;
use crate::refusal::Refusal;
use crate::released::level3;
use crate::volumes::backups::{BackupTarget, target_of};
use crate::volumes::operations::{hostname, is_ready};
use crate::volumes::requests::{named_node, on_best_node};
use crate::volumes::{location, mounts};

/// A restore from `repository`. Without a target it fills new volumes.
///
/// # Errors
/// If the snapshot is of other volumes, would set back later data, or no node is found.
pub fn to_restore(
    state: &State,
    target: Option<&BackupTarget<'_>>,
    repository: &str,
    snapshot: &BackupSnapshot,
    request: &VolumeRestoreRequest,
) -> Result<OperationSpec, Refusal> {
    let spec = plan(state, target, repository, snapshot, request)?;
    let Some(target) = target.filter(|_| request.rehearsal.is_none()) else { return Ok(spec) };
    sharing::check_single_copy(state, target, &spec)?;
    if !request.force {
        sharing::check_other_stacks(state, target, &spec)?;
    }
    // A dump or a stopped copy of its own is better than another service's later one.
    if request.snapshot.is_empty()
        && (!request.from.is_empty() || target.policy.mode == BackupMode::Live)
    {
        sharing::check_filled(state, target, &spec, snapshot)?;
    }
    Ok(spec)
}

fn plan(
    state: &State,
    target: Option<&BackupTarget<'_>>,
    repository: &str,
    snapshot: &BackupSnapshot,
    request: &VolumeRestoreRequest,
) -> Result<OperationSpec, Refusal> {
    let is_own = request.from.is_empty()
        || target.is_some_and(|it| it.replica.to_string() == snapshot.subject);
    let is_unchosen = request.snapshot.is_empty() && is_own;
    // Whoever has the data at hand may want to go forward again.
    let lacking =
        target.filter(|it| it.volumes.iter().any(|name| is_lost(state, it, name, snapshot)));
    let restored = lacking.and_then(|target| {
        let restored = target.data_record(state)?.restored.as_ref()?;
        // A snapshot without generations has given its data a new id.
        let is_kept = |name| {
            let copy = target.node.and_then(|it| state.volume(name, it));
            let claim = copy
                .filter(|it| is_at_hand(state, it))
                .and_then(|it| it.claim(&target.replica.service, target.replica.slot));
            claim.and_then(|it| it.since).is_some_and(|since| since < restored.at)
        };
        (!target.volumes.iter().all(is_kept)).then_some(restored)
    });
    if let Some(it) = restored.filter(|it| it.id != snapshot.id && snapshot.time.0 < it.at)
        && is_unchosen
    {
        return Err(Refusal::Conflict(format!(
            "it has gone back to snapshot {0:.8} since its last backup, so choose one. For that: `--snapshot {0:.8}`. For its newest: `--snapshot {1:.8}`",
            it.id, snapshot.id
        )));
    }
    let lost = target.filter(|it| it.node.is_none_or(|node| !is_ready(state, node)));
    let (wished, mut request) = (request.node.clone(), request.clone());
    if let Some(target) = lost.filter(|_| request.node.is_empty() && request.rehearsal.is_none()) {
        let node =
            node_of_outer_directory(state, target)?.or_else(|| node_of_partner(state, target));
        request.node.extend(node.map(|it| it.to_string()));
    }
    let request = &request;
    let guarded = target.filter(|_| request.snapshot.is_empty() && request.rehearsal.is_none());
    // Even a chosen snapshot must not make a second copy of what another service has restored.
    let part = target.filter(|_| request.rehearsal.is_none()).and_then(|it| lost_part(state, it));
    let part =
        part.filter(|(rest, beside)| guarded.is_some() && is_own || rest.node != Some(*beside));
    if let Some(target) = guarded {
        let rest = part.as_ref().map_or(target, |it| &it.0);
        check_old_copies(state, rest, snapshot).map_err(Refusal::Conflict)?;
        if is_own {
            check_rivals(state, target)?;
            check_other_writers(state, rest, snapshot)?;
        }
    }
    if let Some((rest, beside)) = part {
        let node = if wished.is_empty() { beside.to_string() } else { wished };
        let request = VolumeRestoreRequest { node, ..request.clone() };
        return to_restore_among(state, &rest, repository, snapshot, &request, |_| true);
    }
    match target {
        Some(target) if request.from.is_empty() && has_new_names(state, target, snapshot) => {
            let request =
                VolumeRestoreRequest { from: snapshot.subject.clone(), ..request.clone() };
            to_restore_among(state, target, repository, snapshot, &request, |_| true)
        }
        Some(target) => to_restore_among(state, target, repository, snapshot, request, |_| true),
        None => to_restore_unowned(state, repository, snapshot, request),
    }
}

/// Where the stack now has a directory around the target's lost ones, which belong inside of it.
///
/// # Errors
/// If that has yet to be restored, which would replace what is inside.
fn node_of_outer_directory(
    state: &State,
    target: &BackupTarget<'_>,
) -> Result<Option<NodeId>, Refusal> {
    let is_neighbour = |service: &str| {
        state.service_named(service).is_some_and(|it| {
            it.id != target.service.id && it.spec.stack() == target.service.spec.stack()
        })
    };
    let around = target.volumes.iter().flat_map(|it| location::written_around(state, it));
    let mut around = Vec::from_iter(around.filter(|it| {
        !target.volumes.contains(&it.name) && it.writers().any(|it| is_neighbour(&it.service))
    }));
    around.sort_by_key(|it| &it.name);
    for outer in around {
        if is_ready(state, outer.node) {
            return Ok(Some(outer.node));
        }
        if let Some(other) = target_of(state, outer).filter(|it| it.last_success(state).is_some()) {
            return Err(Refusal::Conflict(format!(
                "{} has its data inside of {}. Restore that first: `swarmctl volume restore {}`. To put this part on a node of its own instead, add --node",
                target.replica, outer.name, other.replica
            )));
        }
    }
    Ok(None)
}

/// Where a service that must share its node has its data now, or is getting it.
fn node_of_partner(state: &State, target: &BackupTarget<'_>) -> Option<NodeId> {
    let partners = state.services_mounting(&mounts::tie(target.service.task())?);
    partners.into_iter().filter(|it| it.0.id != target.service.id).find_map(|(partner, _)| {
        let restoring = state.active_operations().find(|it| {
            matches!(&it.spec.kind, OperationKind::Restore { replica, rehearsal: None, .. } if replica.service == partner.spec.name)
        });
        let template = partner.templates.get(&partner.template)?;
        let claims = location::data_claims(state, partner, template, Slot::Replica(1)).into_iter();
        let mut written = claims.filter(|it| it.1.writes).map(|it| it.0.node);
        restoring.map(|it| it.spec.node).or_else(|| written.find(|it| is_ready(state, *it)))
    })
}

/// The target's lost volumes, and the node of its others, if other services go on with all of those.
/// One of them has restored these already.
fn lost_part<'a>(state: &State, target: &BackupTarget<'a>) -> Option<(BackupTarget<'a>, NodeId)> {
    let Replica { service, slot } = &target.replica;
    let (template, slot) =
        (target.service.templates.get(&target.service.template)?, Slot::Replica(*slot));
    let own =
        location::own_claims(state, target.service, template, slot).into_iter().map(|it| it.0);
    let (kept, lost): (Vec<&Volume>, Vec<&Volume>) =
        own.filter(|it| target.volumes.contains(&it.name)).partition(|it| is_at_hand(state, it));
    let is_shared = |copy: &&Volume| copy.writers().any(|it| it.service != *service);
    let (beside, node) = (kept.first()?.node, Some(lost.first()?.node));
    let volumes = lost.iter().map(|it| it.name.clone()).collect();
    let rest = BackupTarget { volumes, node, replica: target.replica.clone(), ..*target };
    kept.iter().all(is_shared).then_some((rest, beside))
}

/// That of a service, where only some nodes may stand in for one that is gone.
pub(crate) fn to_restore_among(
    state: &State,
    target: &BackupTarget<'_>,
    repository: &str,
    snapshot: &BackupSnapshot,
    request: &VolumeRestoreRequest,
    is_allowed: impl Fn(&Node) -> bool,
) -> Result<OperationSpec, Refusal> {
    let replica = &target.replica;
    if snapshot.bytes == 0 && target.is_database() {
        return Err(Refusal::Conflict(format!(
            "snapshot {:.8} is empty, so it has no database; choose another with --snapshot (swarmctl volume snapshots {replica})",
            snapshot.id
        )));
    }
    let (mut volumes, saved_as) = match request.rehearsal {
        Some(_) => (saved_volumes(snapshot), BTreeMap::new()),
        None => replaced(state, target, snapshot, request).map_err(Refusal::Conflict)?,
    };
    let node = target.node.filter(|_| request.rehearsal.is_none());
    let inner = node.into_iter().flat_map(|it| super::inner_copies(state, &volumes, it));
    let read = Vec::from_iter(inner.filter(|it| it.writers().next().is_none()));
    volumes.extend(read.iter().map(|it| it.name.clone()));
    let kind = OperationKind::Restore {
        repository: repository.to_owned(),
        replica: replica.clone(),
        snapshot: snapshot.id.clone(),
        rehearsal: request.rehearsal.clone(),
        saved_as,
        made: (!level3::omits_generations(state)).then_some(snapshot.time.0),
    };
    // Without a copy to relocate, no later check asks whether the service can follow.
    let template = target.service.templates.get(&target.service.template);
    let template = template.filter(|_| target.node.is_none() && request.rehearsal.is_none());
    let requirements = template.map(|it| TaskRequirements::of(state, it));
    let is_mounted = |node: &Node| request.rehearsal.is_some() || target.mounts_on(node, &volumes);
    let is_wished =
        |node: &Node| named_node(state, &request.node).ok().is_none_or(|it| it == node.id);
    if !state.nodes().any(|it| (request.node.is_empty() || is_wished(it)) && is_mounted(it)) {
        return Err(Refusal::Conflict(format!(
            "the names of the volumes of {replica} depend on its node, so only a host with the former name can take the data. Otherwise --into NAME restores the snapshot into new volumes"
        )));
    }
    let is_suited = |node: &Node| {
        is_allowed(node)
            && is_mounted(node)
            && requirements.as_ref().is_none_or(|it| it.unsuited(node).is_none())
    };
    if request.rehearsal.is_some() {
        return place(state, &kind, &volumes, target.node, &request.node, is_suited);
    }
    let relatives = || {
        sharing::node_of_relatives(state, target)
            .filter(|it| state.node(*it).is_some_and(|it| is_suited(it)))
    };
    let home = target.node.or_else(|| first_node(state, replica)).or_else(relatives);
    let spec = place(state, &kind, &volumes, home, &request.node, is_suited)?;
    sharing::check_inner(state, &spec).map(|()| spec)
}

/// For a service that is gone, or has no `x-backup` now.
fn to_restore_unowned(
    state: &State,
    repository: &str,
    snapshot: &BackupSnapshot,
    request: &VolumeRestoreRequest,
) -> Result<OperationSpec, Refusal> {
    let (Some(replica), Some(_)) = (replica_of(snapshot), &request.rehearsal) else {
        let name = &request.name;
        if let Some(Replica { service, slot }) = replica_of(snapshot)
            && state
                .service_named(&service)
                .is_some_and(|it| it.settings.backup.is_some() && mounts::replicas(it) < Some(slot))
        {
            return Err(Refusal::Invalid(format!(
                "{service} has no replica {slot} now. Scale it up first, or fill a new volume: `swarmctl volume restore {name} --into VOLUME`"
            )));
        }
        return Err(Refusal::Invalid(format!(
            "{name} has snapshots, but is no service with x-backup now. To fill a new volume: `swarmctl volume restore {name} --into VOLUME`. To fill a service that has x-backup: `swarmctl volume restore SERVICE --from {name}`"
        )));
    };
    let kind = OperationKind::Restore {
        repository: repository.to_owned(),
        replica,
        snapshot: snapshot.id.clone(),
        rehearsal: request.rehearsal.clone(),
        saved_as: BTreeMap::new(),
        made: None,
    };
    place(state, &kind, &saved_volumes(snapshot), None, &request.node, |_| true)
}

/// On the node that was asked for, or that has the data, or else on the best one.
fn place(
    state: &State,
    kind: &OperationKind,
    volumes: &[VolumeName],
    home: Option<NodeId>,
    wished: &str,
    is_allowed: impl Fn(&Node) -> bool,
) -> Result<OperationSpec, Refusal> {
    let spec_for = |node| OperationSpec {
        kind: kind.clone(),
        node,
        source: home.filter(|it| *it != node && kind.relocates()),
        volumes: volumes.to_vec(),
    };
    match home {
        _ if !wished.is_empty() => named_node(state, wished).map(spec_for),
        Some(home) if is_ready(state, home) => Ok(spec_for(home)),
        _ => on_best_node(state, home.map_or("", |it| hostname(state, it)), is_allowed, spec_for),
    }
}
