//! Decides which data a recovery restores, and names the data that it does not bring back.
//!
//! Input: the state, the lost cluster's backup, and a repository's snapshots. Each answer comes
//! from the data's own records, so it holds when a recovery is repeated.
//!
//! Deliberately absent: replacing content. That takes a `volume restore`.

pub(crate) mod heirs;
mod missing;
mod present;
pub(crate) mod strays;
pub mod unsaved;

use std::sync::Arc;

use model::NodeId;
use model::api::{Backup, BackupSnapshot, VolumeRestoreRequest};
use model::object::generation::Generation;
use model::object::{
    Node, NodeState, Operation, OperationKind, OperationPhase, OperationSpec, Replica, Volume,
    VolumeContent,
};
use model::storage::VolumeName;

pub use missing::uncovered;
pub(crate) use missing::{
    abandoned, describe_later, later_data, preempted, replaced, unrecorded, written_after,
};

use crate::State;
use crate::refusal::Refusal;
use crate::volumes::backups::{BackupTarget, compare_first, targets};
use crate::volumes::operations::jobs::destinations;
use crate::volumes::restores::{
    check_later_snapshots, check_old_copies, last_snapshot, name_later_copy, newest_snapshot,
    to_restore_among,
};
use crate::volumes::{generations, mounts};

/// What a replica needs.
#[derive(Debug, PartialEq)]
pub enum DataPlan {
    /// Its data has survived or has been restored, another service restores it, or there is no
    /// snapshot that it lacks.
    Nothing,
    /// The restore of this number is under way.
    Follow(u64),
    Restore(Box<OperationSpec>),
}

/// Decides on one replica. `snapshots` are those of its repository.
///
/// # Errors
/// Why its data does not come back, and the way out.
pub fn plan(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    snapshots: &[BackupSnapshot],
) -> Result<DataPlan, String> {
    let replica = &target.replica;
    if let Some((running, _)) = restores(state, replica).find(|it| !it.0.step.phase.is_final()) {
        return Ok(DataPlan::Follow(running.number));
    }
    if target.has_successor(state) {
        return Ok(DataPlan::Nothing);
    }
    let claimed = state.claims_of(&replica.service, replica.slot).into_iter().map(|(it, _)| it);
    let mut claimed = Vec::from_iter(claimed.filter(|it| target.volumes.contains(&it.name)));
    if claimed.iter().all(|it| !is_lost(state, it)) {
        return present::check_restored(state, backup, target, snapshots)
            .map(|()| DataPlan::Nothing);
    }
    claimed.retain(|it| !is_left_to_another(state, backup, target, it, snapshots));
    let Some(&lost) = claimed.iter().find(|it| is_lost(state, it)) else {
        return Ok(DataPlan::Nothing);
    };
    check_gone(state, lost)?;
    if lost.generation.as_ref().is_some_and(|it| it.dropped_at.is_some())
        && let Some((text, remedy)) = generations::mismatch(state, lost)
    {
        return Err(format!("{replica}: {text}. {remedy}"));
    }
    // The data or its service may have been renamed, which `uncovered` says.
    let is_its = |it: &Generation| {
        it.writer.owner == *replica || lost.expected().is_some_and(|own| it.includes(own))
    };
    let mut written = state.volumes().filter(|it| it.generation.as_ref().is_some_and(is_its));
    if written.any(|it| missing::mounted_later(state, backup, it).is_some()) {
        return Ok(DataPlan::Nothing);
    }
    let mut volumes = target.volumes.clone();
    volumes.retain(|name| claimed.iter().any(|it| it.name == *name));
    let node = if volumes == target.volumes { target.node } else { Some(lost.node) };
    let target = &BackupTarget { volumes, node, replica: replica.clone(), ..*target };
    let snapshot = restored_snapshot(backup, snapshots, replica)
        .unwrap_or_else(|| newest_snapshot(snapshots, replica, &backup.cluster_id))
        .map_err(|why| {
            let why = name_later_copy(state, target, snapshots, why);
            let is_saved_empty = |it: &Volume| {
                it.name == lost.name
                    && it.is_owned_by(replica)
                    && it.content == VolumeContent::Empty
            };
            // It may have got its first file since, so only a person can give it up.
            let note = if backup.volumes.iter().any(is_saved_empty) {
                format!(". The cluster's backup knows of no file in {}", lost.name)
            } else {
                String::new()
            };
            let start = start_without(state, lost);
            let old = super::advice::old_copy_advice(state, lost);
            format!("{replica}: {why}{note}.{old} To start {start}: {}", forget_command(lost))
        })?;
    if let Some(own) = own_snapshots(state, snapshots, snapshot, replica, lost.expected()).pop() {
        let ways = offer_both(state, backup, target, own, snapshot);
        return Err(format!("{replica} was not restored. {ways}"));
    }
    // The snapshot's copy has branched off from it, or was restored in its place, after its last write.
    let is_ancestor = |copy: &Volume| {
        let found = copy.generation.as_ref().filter(|it| it.is_retired || !it.is_copied);
        found
            .zip(snapshot.generations.get(&copy.name.0))
            .is_some_and(|(it, saved)| saved.includes(it) && saved.timeline.id != it.timeline.id)
    };
    let is_outdated = |copy: &Volume| copy.is_retired() && is_ancestor(copy);
    let copies = || target.volumes.iter().flat_map(|name| state.volumes_named(name));
    let is_own = |it: &Volume| it.claim(&replica.service, replica.slot).is_some();
    // A host may have taken over the records of only some of the replica's volumes.
    let mut own = copies().filter(|it| it.node == lost.node || is_own(it));
    if let Some((text, remedy)) = own.find_map(|it| {
        generations::mismatch(state, it)
            .filter(|_| it.content == VolumeContent::Data && !is_outdated(it))
    }) {
        return Err(format!("{replica} was not restored: {text}. {remedy}"));
    }
    let beside = node_of_other_part(state, &claimed, lost);
    let mut survivors = copies().filter(|it| has_survived(state, it) && !is_ancestor(it));
    if let Some(kept) = survivors.find(|it| is_own(it) || is_free(it)) {
        let place = node_flag(beside.and_then(|it| state.node(it)));
        let mut ways = [
            format!("To go on with what is there: {}", forget_command(lost)),
            format!("To use the backup: {}", offer(state, backup, target, snapshot, &place)),
        ];
        // The data may have begun anew between the cluster's backup and the snapshot.
        let saved = kept.generation.as_ref().zip(snapshot.generations.get(&kept.name.0));
        let is_other_data = is_same_data(backup, kept) == Some(false)
            && saved.is_none_or(|(found, saved)| found.data != saved.data);
        ways.rotate_left(is_other_data.into());
        return Err(format!(
            "{replica} lacks {} of {}, but {} has {} with {}content, so nothing {}was restored. {}",
            lost.name,
            lost.hostname,
            kept.hostname,
            kept.name,
            if is_other_data { "unrelated " } else { "" },
            if restores(state, replica).next().is_some() { "more " } else { "" },
            ways.join(". ")
        ));
    }
    let is_blank = |node: &Node| {
        beside.is_none_or(|it| it == node.id)
            && copies().all(|it| {
                it.node != node.id || it.content != VolumeContent::Data || is_outdated(it)
            })
    };
    check_old_copies(state, target, snapshot)
        .and_then(|()| check_later_snapshots(state, target, &target.volumes, snapshot, snapshots))
        .map_err(|why| format!("{replica} was not restored: {why}"))?;
    let is_repeated =
        backup.restored.get(&replica.to_string()).is_some_and(|it| it.id == snapshot.id);
    let is_renamed = is_repeated && !target.volumes.iter().any(|it| includes(snapshot, it));
    let from = Some(snapshot.subject.clone()).filter(|it| *it != replica.to_string() || is_renamed);
    let request = VolumeRestoreRequest { from: from.unwrap_or_default(), ..Default::default() };
    to_restore_among(state, target, &target.policy.repository, snapshot, &request, is_blank)
        .map(|it| DataPlan::Restore(it.into()))
        .map_err(|why| {
            // The service may have gone back to volumes that only an earlier snapshot has.
            let fitting = snapshots.iter().filter(|it| {
                (&it.subject, &it.cluster_id) == (&snapshot.subject, &snapshot.cluster_id)
                    && target.is_saved_in(state, it)
                    && target.volumes.iter().all(|name| includes(it, name))
            });
            let has_left = !is_repeated
                && snapshot.time.0 < backup.created_at.0
                && !target.volumes.iter().all(|name| includes(snapshot, name));
            if let Some(own) = fitting.max_by_key(|it| it.time.0).filter(|_| has_left) {
                return format!(
                    "{replica} was not restored: its newest snapshot has other volumes. For that of {}, which has its present ones: {}. For the newest: {}",
                    own.time.for_people(),
                    offer(state, backup, target, own, ""),
                    offer(state, backup, target, snapshot, "")
                );
            }
            let command = offer(state, backup, target, snapshot, "");
            format!("{replica} was not restored: {why}. To restore it yourself: {command}")
        })
}

/// This cluster's snapshots that go on from the data of a former one's, or of a `lost` copy, as
/// after an earlier recovery. The best is last.
fn own_snapshots<'a>(
    state: &State,
    all: &'a [BackupSnapshot],
    former: &BackupSnapshot,
    replica: &Replica,
    lost: Option<&Generation>,
) -> Vec<&'a BackupSnapshot> {
    let (cluster, subject) = (state.cluster().map(|it| it.id.to_string()), replica.to_string());
    let is_same_data = |it: &BackupSnapshot| {
        let mut own = it.generations.values();
        former.generations.is_empty()
            || own
                .any(|new| former.generations.values().chain(lost).any(|old| old.data == new.data))
    };
    let own = all.iter().filter(|it| {
        Some(&it.cluster_id) == cluster.as_ref() && it.cluster_id != former.cluster_id
    });
    let mut found = Vec::from_iter(own.filter(|it| it.subject == subject && is_same_data(it)));
    found.sort_by_key(|it| (it.state.is_good(), it.time.0));
    found
}

fn offer_both(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    own: &BackupSnapshot,
    former: &BackupSnapshot,
) -> String {
    format!(
        "For this cluster's snapshot of {}: {}. For the lost cluster's, of {}: {}",
        own.time.for_people(),
        offer(state, backup, target, own, ""),
        former.time.for_people(),
        offer(state, backup, target, former, "")
    )
}

/// Fails if the data that a restore was planned for, or its host, has turned up since.
pub(crate) fn check_still_lost(state: &State, spec: &OperationSpec) -> Result<(), String> {
    let OperationKind::Restore { replica, .. } = &spec.kind else { return Ok(()) };
    let is_installing = |copy: &Volume| {
        let mut all = state.active_operations().filter(|it| it.may_have_installed);
        all.any(|it| it.spec.node == copy.node && it.spec.volumes.contains(&copy.name))
    };
    // Its host was off when the lost copy took its place. It is not in the way.
    let is_ancestor = |it: &Volume| {
        let lost = state.volume(&it.name, spec.origin()).and_then(|it| it.expected());
        let both = lost.zip(it.generation.as_ref()).filter(|_| it.node != spec.node);
        both.is_some_and(|(lost, it)| lost.includes(it) && lost.timeline.id != it.timeline.id)
    };
    let has_returned = |it: &Volume| {
        let has_content = it.content == VolumeContent::Data && state.node(it.node).is_some();
        let is_unclaimed = it.is_spare() && is_free(it) && !is_ancestor(it);
        has_content && !it.is_retired() && (it.is_owned_by(replica) || is_unclaimed)
    };
    let mut copies =
        destinations(spec).into_iter().flat_map(|(_, name)| state.volumes_named(&name));
    if let Some(it) = copies.find(|it| has_returned(it) && !is_installing(it)) {
        return Err(format!("{} has turned up on {}, and is kept", it.name, it.hostname));
    }
    let mut lost = spec.volumes.iter().filter_map(|name| state.volume(name, spec.origin()));
    if !lost.any(|it| it.claim(&replica.service, replica.slot).is_some()) {
        return Err(format!("the data of {replica} has another place now"));
    }
    Ok(())
}

/// Where another restore puts other data of the copies' writers, or a directory around them.
fn node_of_other_part(state: &State, copies: &[&Volume], lost: &Volume) -> Option<NodeId> {
    let writers = copies.iter().flat_map(|it| it.writers());
    let all = writers.flat_map(|it| state.claims_of(&it.service, it.slot)).map(|it| &it.0.name);
    let others = Vec::from_iter(all.filter(|name| copies.iter().all(|it| it.name != **name)));
    let mut restores =
        state.operations().filter(|it| it.step.phase <= OperationPhase::Done).map(|it| &it.spec);
    let found = restores.find(|it| {
        it.source == Some(lost.node)
            && (others.iter().any(|name| it.volumes.contains(name))
                || copies.iter().any(|copy| surrounds(it, &copy.name)))
    });
    found.map(|it| it.node)
}

/// Whether the operation fills the directory only as a part of another.
fn surrounds(spec: &OperationSpec, name: &VolumeName) -> bool {
    !spec.volumes.contains(name) && spec.volumes.iter().any(|it| it.contains(name))
}

/// The restore that may begin now. That of a directory ends before any inside of it begins, because
/// it needs an empty place.
pub(crate) fn next_restore<'a>(
    state: &State,
    planned: &'a [OperationSpec],
) -> Option<&'a OperationSpec> {
    let precedes = |outer: &OperationSpec, inner: &OperationSpec| {
        outer.kind.relocates()
            && outer.origin() == inner.origin()
            && inner.volumes.iter().any(|it| surrounds(outer, it))
    };
    let free = planned
        .iter()
        .filter(|it| state.active_operations().all(|other| !precedes(&other.spec, it)));
    free.min_by_key(|it| planned.iter().filter(|other| precedes(other, it)).count())
}

/// Whether another service that backs the same copy up has saved or restored it later.
fn is_left_to_another(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    copy: &Volume,
    snapshots: &[BackupSnapshot],
) -> bool {
    let rank = |it: &BackupTarget<'_>| {
        let saved = last_snapshot(snapshots, &it.replica, &backup.cluster_id).map(|it| it.time.0);
        let restored = backup.restored.get(&it.replica.to_string());
        saved.max(restored.filter(|it| it.volumes.contains(&copy.name)).map(|it| it.at))
    };
    let services = copy.writers().filter_map(|it| state.service_named(&it.service));
    services.flat_map(|it| targets(state, it)).any(|other| {
        other.policy.repository == target.policy.repository
            && copy.is_owned_by(&other.replica)
            && other.volumes.contains(&copy.name)
            && !other.has_successor(state)
            && rank(&other) > rank(target)
    })
}

/// The snapshot that [`plan`] restores, or compares the replica's copies with.
pub(crate) fn planned_snapshot<'a>(
    backup: &Backup,
    snapshots: &'a [BackupSnapshot],
    replica: &Replica,
) -> Option<&'a BackupSnapshot> {
    let last = last_snapshot(snapshots, replica, &backup.cluster_id)?;
    // One that another cluster has made since is neither restored nor declined.
    let since = backup.restored.get(&replica.to_string()).is_some_and(|it| it.at < last.time.0);
    let restored = restored_snapshot(backup, snapshots, replica).and_then(Result::ok);
    restored.filter(|_| since).or(Some(last))
}

/// The snapshot that the replica had gone back to, if it has made none since.
fn restored_snapshot<'a>(
    backup: &Backup,
    snapshots: &'a [BackupSnapshot],
    replica: &Replica,
) -> Option<Result<&'a BackupSnapshot, Refusal>> {
    let last = last_snapshot(snapshots, replica, &backup.cluster_id);
    let last = last.filter(|it| it.cluster_id == backup.cluster_id);
    let restored = backup.restored.get(&replica.to_string())?;
    let id = &restored.id;
    last.is_none_or(|it| it.time.0 < restored.at).then(|| {
        snapshots.iter().find(|it| it.id == *id).ok_or_else(|| {
            Refusal::NotFound(format!(
                "it last ran on snapshot {id:.8}, which its repository lacks. For its own newest: `swarmctl volume restore {replica}`"
            ))
        })
    })
}

/// Whether the volume stands for a directory that the backup lists. Any engine can create it again.
pub(crate) fn is_alias(backup: &Backup, name: &VolumeName) -> bool {
    let all = backup.services.iter().flat_map(|it| it.spec.task_template.mounts());
    let own = all.filter(|it| it.is_local_volume() && it.source == name.0);
    own.filter_map(|it| mounts::directory(it.host_path()?))
        .any(|device| backup.volumes.iter().any(|it| it.name == device))
}

/// Lets the backup's records expect what the lost cluster has saved since, so that no service
/// starts on a surviving copy which lacks that.
pub fn expect_snapshots(backup: &mut Backup, snapshots: &[BackupSnapshot]) {
    let later = snapshots
        .iter()
        .filter(|it| it.cluster_id == backup.cluster_id && it.time.0 >= backup.created_at.0);
    let services = &backup.services;
    let is_known = |name: &str| services.iter().any(|it| it.spec.name == name);
    for volume in &mut backup.volumes {
        let all = later.clone().filter_map(|it| Some((it, it.generations.get(&volume.name.0)?)));
        let own = all.filter(|(_, it)| volume.shares_owner(it, is_known));
        if let Some((snapshot, newest)) = own.max_by_key(|it| it.0.time.0)
            && volume.expected().is_none_or(|it| !it.includes(newest))
        {
            // It has got its first files since. A size alone may be that of a placeholder.
            let known = volume.expected().filter(|it| it.timeline.id == newest.timeline.id);
            if volume.content == VolumeContent::Empty
                && newest.timeline.marks > known.map_or(0, |it| it.timeline.marks)
                && snapshot.sizes.get(&volume.name.0).is_some_and(|it| *it > 0)
            {
                (volume.content, volume.modified) = (VolumeContent::Data, Some(snapshot.time.0));
            }
            (volume.generation, volume.lacks) = (Some(newest.clone()), None);
        }
    }
}

fn saved_generations<'a>(
    backup: &'a Backup,
    copy: &'a Volume,
) -> impl Iterator<Item = &'a Generation> {
    backup.volumes.iter().filter(|it| it.name == copy.name).filter_map(Volume::expected)
}

/// Whether the copy is of the data that the backup lists; `None` unless both have generations.
fn is_same_data(backup: &Backup, copy: &Volume) -> Option<bool> {
    let found = copy.generation.as_ref()?;
    saved_generations(backup, copy).map(|it| it.data == found.data).max()
}

/// Those that replace the replica's data, each with its snapshot.
fn restores<'a>(
    state: &'a State,
    of: &'a Replica,
) -> impl Iterator<Item = (&'a Arc<Operation>, &'a str)> {
    state.operations().filter_map(move |it| {
        let OperationKind::Restore { replica, snapshot, rehearsal: None, .. } = &it.spec.kind
        else {
            return None;
        };
        (replica == of).then_some((it, snapshot.as_str()))
    })
}

pub(crate) fn is_lost(state: &State, copy: &Volume) -> bool {
    !copy.is_intact() || state.node(copy.node).is_none()
}

fn has_survived(state: &State, copy: &Volume) -> bool {
    copy.is_spare() && state.node(copy.node).is_some()
}

/// No replica writes to it, so it may be the lost data on a host of another name.
fn is_free(copy: &Volume) -> bool {
    copy.writers().next().is_none()
}

/// Whether a host that has not listed its volumes may have data that seems lost.
pub(crate) fn awaits_host(state: &State) -> bool {
    state
        .volumes()
        .any(|it| it.holds_data() && is_lost(state, it) && check_gone(state, it).is_err())
}

/// Data that a host has not been asked for is not gone.
fn check_gone(state: &State, copy: &Volume) -> Result<(), String> {
    let named = || state.nodes().filter(|it| it.description.hostname == copy.hostname);
    // A node that has left answers nothing, but its host may have joined again.
    let former =
        named().filter(|it| it.status.state != NodeState::Disconnected || named().count() == 1);
    match state.unlisted_nodes().chain(former).find(|it| state.owes_scan(it)) {
        Some(node) => Err(format!(
            "{} has not listed its volumes yet, and may have {}. Make that node ready",
            node.description.hostname, copy.name
        )),
        None => Ok(()),
    }
}

fn includes(snapshot: &BackupSnapshot, name: &VolumeName) -> bool {
    snapshot.volumes.keys().any(|saved| VolumeName(saved.clone()).contains(name))
}

/// How to restore the snapshot into the target's volumes.
fn offer(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
    flags: &str,
) -> String {
    let is_own = snapshot.subject == target.replica.to_string()
        && target.volumes.iter().all(|it| includes(snapshot, it));
    let has_counterpart =
        |point: &String| target.policy.mounts.iter().any(|it| it.target == *point);
    let flags = if is_own || !snapshot.mount_points.values().all(has_counterpart) {
        flags.to_owned()
    } else {
        format!(" --from {}{flags}", snapshot.subject)
    };
    restore_command(state, backup, &target.replica, snapshot, &flags)
}

/// One that replaces content only if that is provably older than the snapshot, or a false start.
fn restore_command(
    state: &State,
    backup: &Backup,
    replica: &Replica,
    snapshot: &BackupSnapshot,
    flags: &str,
) -> String {
    let may_be_newer = |copy: &Volume| {
        let both = copy.generation.as_ref().zip(snapshot.generations.get(&copy.name.0));
        match both.filter(|(found, saved)| found.data == saved.data) {
            // Two clusters count different runs under the same numbers.
            Some((found, saved)) => {
                found.is_copied
                    || found.writer.cluster != saved.writer.cluster
                    || !saved.has_writes_of(found)
                    // A restored copy does not count the run in which its snapshot was made.
                    || found.ancestors.iter().any(|it| !saved.passes_through(it.id))
            }
            None if copy.is_intact() && present::is_from(backup, copy) => true,
            None => is_same_data(backup, copy).unwrap_or_else(|| {
                !copy.is_intact() || copy.claims.iter().all(|it| !it.began_empty)
            }),
        }
    };
    let claims = state.claims_of(&replica.service, replica.slot);
    let mut names = Vec::from_iter(claims.iter().map(|it| &it.0.name));
    // Under other names, any of them may be what the snapshot replaces.
    if snapshot.volumes.keys().all(|saved| names.iter().any(|it| it.0 == *saved)) {
        names.retain(|it| includes(snapshot, it));
    }
    let is_risky = names.into_iter().flat_map(|it| state.volumes_named(it)).any(|it| {
        // Nodes look for content only once a minute.
        let is_written = it.is_intact() && it.writers().any(|claim| claim.in_use);
        let is_own = it.is_owned_by(replica) && (it.content == VolumeContent::Data || is_written);
        (is_own || (it.is_spare() && is_free(it)))
            && state.node(it.node).is_some()
            && may_be_newer(it)
    });
    let command = format!("swarmctl volume restore {replica} --snapshot {:.8}{flags}", snapshot.id);
    if is_risky { compare_first(state, &command, replica) } else { command }
}

/// What its service starts with once the copy is forgotten.
fn start_without(state: &State, lost: &Volume) -> String {
    let other = state.volumes_named(&lost.name).find(|it| {
        it.node != lost.node && it.holds_data() && !it.forgotten && state.node(it.node).is_some()
    });
    other.map_or("empty".to_owned(), |it| {
        format!("without it, perhaps on the copy on {}", it.hostname)
    })
}

fn node_flag(node: Option<&Arc<Node>>) -> String {
    node.map(|it| format!(" --node {}", it.id)).unwrap_or_default()
}

fn forget_command(copy: &Volume) -> String {
    format!("swarmctl volume forget {} --node {}", copy.name.0, copy.node)
}
