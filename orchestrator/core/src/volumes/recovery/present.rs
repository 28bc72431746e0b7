//! Checks that the data which a replica has is the data that a recovery should bring back.

use std::sync::Arc;

use model::api::{Backup, BackupSnapshot};
use model::exclusive::saves_on_exit;
use model::object::{
    Node, Operation, OperationKind, OperationPhase, Volume, VolumeClaim, VolumeContent,
};
use model::storage::VolumeName;

use super::{
    forget_command, has_survived, includes, is_free, node_flag, offer, offer_both, own_snapshots,
    restored_snapshot, restores, saved_generations, surrounds,
};
use crate::State;
use crate::volumes::backups::BackupTarget;
use crate::volumes::operations::is_ready;
use crate::volumes::operations::jobs::destinations;
use crate::volumes::restores::{last_snapshot, newest_snapshot};
use crate::volumes::{generations, location};

/// A replica that was deployed before the recovery has data of its own, and not that of the backup.
pub(super) fn check_restored(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    snapshots: &[BackupSnapshot],
) -> Result<(), String> {
    let (replica, own) = (&target.replica, state.cluster().map(|it| it.id.to_string()));
    let mut copies = target.volumes.iter().filter_map(|it| state.volume(it, target.node?));
    if let Some((text, remedy)) = copies.find_map(|it| generations::doubt(state, it)) {
        return Err(format!("{replica}: {text}. {remedy}"));
    }
    let former = snapshots.iter().filter(|it| Some(&it.cluster_id) != own.as_ref());
    let former = Vec::from_iter(former.cloned());
    let restored = restored_snapshot(backup, &former, replica).and_then(Result::ok);
    let Some(snapshot) = restored.or_else(|| last_snapshot(&former, replica, &backup.cluster_id))
    else {
        let all =
            snapshots.iter().filter(|it| it.subject == replica.to_string() && it.state.is_good());
        return check_current(state, backup, target, snapshots, all.max_by_key(|it| it.time.0));
    };
    if has_switched(state, target, snapshot) {
        return Ok(());
    }
    let is_mounted = |saved: &&String| target.volumes.iter().any(|it| it.0 == **saved);
    if restored.is_none()
        && snapshot.cluster_id == backup.cluster_id
        && snapshot.time.0 > backup.created_at.0
        && let Some(name) = snapshot.volumes.keys().find(|it| !is_mounted(it))
    {
        return Err(format!(
            "{replica} was changed after the cluster's backup: its snapshot of {} has {name}, which it does not mount now. Deploy its current file with --accept-data-loss, and recover again",
            snapshot.time.for_people()
        ));
    }
    let later = own_snapshots(state, snapshots, snapshot, replica, None);
    // A newer one may have come from another repository.
    let has_its_writes = target.volumes.iter().all(|name| {
        let found = target.node.and_then(|it| state.volume(name, it)?.generation.as_ref());
        let saved = snapshot.generations.get(&name.0).filter(|_| snapshot.state.is_good());
        found.zip(saved).is_some_and(|(it, saved)| it.includes(saved))
    });
    let is_overwritten = |name: &VolumeName| {
        outer_snapshot(state, target, name)
            .is_some_and(|id| snapshots.iter().all(|it| it.id != id || it.time.0 < snapshot.time.0))
    };
    let was_restored = restores(state, replica).any(|(operation, id)| {
        let was_preferred =
            !operation.is_recovery_restore() && operation.created_at > snapshot.time.0;
        operation.step.phase == OperationPhase::Done
            && (id == snapshot.id || was_preferred)
            && (has_its_writes
                || former
                    .iter()
                    .chain(later.iter().copied())
                    .any(|it| it.id == id && is_still_there(state, target, operation, Some(it))))
    });
    let was_restored = was_restored && !target.volumes.iter().any(is_overwritten);
    // A suspect snapshot may be of the very data that has started afresh.
    let good = Vec::from_iter(former.iter().filter(|it| it.state.is_good()).cloned());
    let good = restored.or_else(|| last_snapshot(&good, replica, &backup.cluster_id));
    let doubt = |name: &VolumeName| {
        let mut copies = state.volumes_named(name);
        let copy =
            copies.find(|it| target.node.is_none_or(|node| node == it.node) && is_from(backup, it));
        match copy {
            _ if is_overwritten(name) => Some(format!(
                "{name} is from the snapshot of a directory around it, which may be older than its own"
            )),
            None if target.node.is_none() => Some(format!(
                "no node of this cluster has {name}; if its host still exists, let that join"
            )),
            None => Some(format!("{name} has started afresh in this cluster")),
            Some(copy) if restored.is_none() && good.is_some_and(|it| is_other_data(copy, it)) => {
                Some(format!("{name} on {} has other data than its snapshot", copy.hostname))
            }
            Some(copy)
                if good.into_iter().chain([snapshot]).any(|it| is_behind(backup, copy, it)) =>
            {
                Some(format!("{name} on {} lacks writes that its snapshot has", copy.hostname))
            }
            Some(copy) if good.is_some_and(|it| may_lack_unsaved_writes(target, copy, it)) => {
                Some(format!(
                    "the server last saved {name} on {} before its dump, and may have been killed with later writes in memory",
                    copy.hostname
                ))
            }
            Some(copy) => was_put_back(state, backup, copy).then(|| describe_put_back(copy)),
        }
    };
    let mut names = Vec::from_iter(target.volumes.iter().filter(|it| includes(snapshot, it)));
    if names.is_empty() {
        names.extend(&target.volumes);
    }
    let doubts = Vec::from_iter(names.into_iter().filter_map(doubt));
    let mut own = target.volumes.iter().filter_map(|it| state.volume(it, target.node?));
    if (was_restored || !doubts.is_empty())
        && let Some(problem) = own.find_map(|it| passed_over(state, it))
    {
        return Err(format!("{replica}: {problem}"));
    }
    if was_restored || doubts.is_empty() {
        return check_current(state, backup, target, snapshots, later.last().copied());
    }
    let way_back =
        match restored.map_or_else(|| newest_snapshot(&former, replica, &backup.cluster_id), Ok) {
            Ok(it) if let Some(own) = later.last() => offer_both(state, backup, target, own, it),
            Ok(it) => {
                let place = node_flag(first_home(state, backup, target));
                let command = offer(state, backup, target, it, &place);
                format!("To go back to its snapshot of {}: {command}", it.time.for_people())
            }
            Err(choice) => format!("Otherwise: {choice}"),
        };
    Err(format!(
        "{replica} was not restored: {}. If it has the data that you want, leave it. {way_back}",
        doubts.join("; ")
    ))
}

/// Whether the replica has left all volumes of the snapshot for others, which had content.
fn has_switched(state: &State, target: &BackupTarget<'_>, snapshot: &BackupSnapshot) -> bool {
    let claims = state.claims_of(&target.replica.service, target.replica.slot);
    let find = |name: &str| claims.iter().find(|(copy, _)| copy.name.0 == name);
    snapshot.volumes.keys().all(|it| find(it).is_some_and(|(copy, _)| copy.dropped_at.is_some()))
        && target.volumes.iter().all(|name| {
            find(&name.0).is_some_and(|(copy, claim)| copy.is_spare() && !claim.began_empty)
        })
}

/// The snapshot that has last filled the directory, if it is that of one around it.
fn outer_snapshot<'a>(
    state: &'a State,
    target: &BackupTarget<'_>,
    name: &VolumeName,
) -> Option<&'a str> {
    let fills = state.operations().filter(|it| {
        it.step.phase == OperationPhase::Done
            && it.spec.kind.relocates()
            && Some(it.spec.node) == target.node
            && it.spec.volumes.iter().any(|outer| outer.contains(name))
    });
    let last = &fills.max_by_key(|it| it.since)?.spec;
    let OperationKind::Restore { snapshot, .. } = &last.kind else { return None };
    surrounds(last, name).then_some(snapshot.as_str())
}

/// A node for a replica that has never started, as for want of its directory. No claim ties its
/// restore to one on which it can run. Its former host comes first, unless that has content.
fn first_home<'a>(
    state: &'a State,
    backup: &Backup,
    target: &BackupTarget<'_>,
) -> Option<&'a Arc<Node>> {
    let wanted =
        location::requirements_of(state, target.service).filter(|_| target.node.is_none())?;
    let nodes = state.nodes().filter(|it| is_ready(state, it.id) && wanted.unsuited(it).is_none());
    nodes.min_by_key(|node| {
        let mut copies = target.volumes.iter().filter_map(|it| state.volume(it, node.id));
        let mut saved = backup.volumes.iter().filter(|it| it.is_owned_by(&target.replica));
        (copies.any(|it| it.holds_data()), saved.all(|it| it.hostname != node.description.hostname))
    })
}

/// Fails if the replica lacks writes of this cluster's `newest` snapshot, unless it has gone back
/// to another since.
fn check_current(
    state: &State,
    backup: &Backup,
    target: &BackupTarget<'_>,
    all: &[BackupSnapshot],
    newest: Option<&BackupSnapshot>,
) -> Result<(), String> {
    let Some(newest) = newest else { return Ok(()) };
    let went_back = restores(state, &target.replica).any(|(operation, id)| {
        // A user may have taken it from another repository.
        let listed = all.iter().find(|it| it.id == id);
        operation.step.phase == OperationPhase::Done
            && operation.since > newest.time.0
            && (listed.is_some() || !operation.is_recovery_restore())
            && is_still_there(state, target, operation, listed)
    });
    let is_older = |name: &&VolumeName| {
        let found = target.node.and_then(|it| state.volume(name, it)?.generation.as_ref());
        let saved =
            newest.generations.get(&name.0).filter(|_| newest.sizes.get(&name.0) != Some(&0));
        saved.is_some_and(|saved| found.is_none_or(|it| !it.includes(saved)))
            || !target.volumes.iter().any(|it| includes(newest, it))
    };
    target.volumes.iter().find(is_older).filter(|_| !went_back).map_or(Ok(()), |name| {
        let (replica, time) = (&target.replica, newest.time.for_people());
        Err(format!(
            "{replica}: {name} lacks writes that its snapshot of {time} has. If it has the data that you want, back it up with --accept-data-loss. To go back to that snapshot: {}",
            offer(state, backup, target, newest, "")
        ))
    })
}

/// Whether the replica still has what a restore has given it.
fn is_still_there(
    state: &State,
    target: &BackupTarget<'_>,
    restore: &Operation,
    snapshot: Option<&BackupSnapshot>,
) -> bool {
    destinations(&restore.spec).iter().all(|(saved, name)| {
        state.volume(name, target.node.unwrap_or(restore.spec.node)).is_some_and(|copy| match copy
            .generation
            .as_ref()
            .zip(snapshot.and_then(|it| it.generations.get(&saved.0)))
        {
            Some((found, saved)) => found.data == saved.data,
            None => copy.claims.iter().all(|it| {
                (!it.began_empty && copy.node == restore.spec.node)
                    || !it.writes
                    || it.since.is_some_and(|at| at <= restore.since)
            }),
        })
    })
}

/// Whether the copy descends from nothing in the snapshot, under whatever name.
fn is_other_data(copy: &Volume, snapshot: &BackupSnapshot) -> bool {
    let is_comparable = snapshot.generations.len() >= snapshot.volumes.len()
        && snapshot.sizes.get(&copy.name.0) != Some(&0)
        && snapshot
            .volumes
            .keys()
            .all(|it| *it == copy.name.0 || !VolumeName(it.clone()).contains(&copy.name));
    let found = copy.generation.as_ref().filter(|_| is_comparable);
    found.is_some_and(|found| snapshot.generations.values().all(|it| it.data != found.data))
}

/// Whether the snapshot has writes that the copy lacks. The lost cluster may have given up one of
/// its own before its backup, by going back to an older state of the same data.
pub(super) fn is_behind(backup: &Backup, copy: &Volume, snapshot: &BackupSnapshot) -> bool {
    let known = copy.generation.as_ref().zip(snapshot.generations.get(&copy.name.0));
    known.is_some_and(|(found, newest)| {
        let is_as_saved = snapshot.time.0 < backup.created_at.0
            && snapshot.cluster_id == backup.cluster_id
            && found.data == newest.data
            && saved_generations(backup, copy).any(|it| found.includes(it));
        !found.includes(newest) && !is_as_saved && snapshot.sizes.get(&copy.name.0) != Some(&0)
    })
}

/// A dump has what a server keeps in memory, which changes no file and so no generation.
fn may_lack_unsaved_writes(
    target: &BackupTarget<'_>,
    copy: &Volume,
    dump: &BackupSnapshot,
) -> bool {
    dump.dump_owner.is_some()
        && saves_on_exit(target.service.task())
        && copy.modified.is_some_and(|it| it < dump.time.0)
}

/// Names a copy that has survived beside one that has started afresh or was restored.
pub(super) fn passed_over(state: &State, used: &Volume) -> Option<String> {
    let mut others = state.volumes_named(&used.name).filter(|it| it.node != used.node);
    let is_older = |it: &Volume| {
        used.generation
            .as_ref()
            .zip(it.generation.as_ref())
            .is_some_and(|(a, b)| a.has_writes_of(b))
    };
    let kept = others.find(|it| has_survived(state, it) && is_free(it) && !is_older(it))?;
    Some(format!(
        "{} on {} is in use, but {} has a copy that may have newer data. To use that copy, scale its services to 0, run `{}`, and scale them up again. To give it up: {}",
        used.name,
        used.hostname,
        kept.hostname,
        forget_command(used),
        forget_command(kept)
    ))
}

pub(super) fn describe_put_back(copy: &Volume) -> String {
    let Volume { hostname, name, .. } = copy;
    format!(
        "{hostname} has a new Docker Engine, and {name} has files there that may not be its data"
    )
}

/// If the backup has no generation, as those of 0.2.0, a reinstalled host takes a volume over as soon
/// as it has any file there, such as a checkout's README.
pub(super) fn was_put_back(state: &State, backup: &Backup, copy: &Volume) -> bool {
    let mut saved = backup.volumes.iter().filter(|it| it.name == copy.name);
    let was_moved_here = state.operations().any(|it| {
        it.spec.source.is_some()
            && it.spec.node == copy.node
            && it.spec.volumes.contains(&copy.name)
    });
    copy.content != VolumeContent::Shared
        && !was_moved_here
        && saved_generations(backup, copy).next().is_none()
        && saved.all(|it| !it.engine_id.is_empty() && it.engine_id != copy.engine_id)
}

/// Whether the copy goes on from any data that the backup lists.
pub(super) fn is_from(backup: &Backup, copy: &Volume) -> bool {
    copy.content == VolumeContent::Shared
        || backup.volumes.iter().any(|it| it.name == copy.name && continues(it, copy))
}

/// A claim keeps its time through restores and moves; a deploy onto a surviving engine finds the
/// content there.
pub(super) fn continues(saved: &Volume, copy: &Volume) -> bool {
    let is_on_same_engine = !saved.engine_id.is_empty() && saved.engine_id == copy.engine_id;
    let generations = saved.expected().zip(copy.generation.as_ref());
    let has_survived = generations.map_or(is_on_same_engine, |(old, new)| old.data == new.data)
        && copy.content == VolumeContent::Data
        && copy.claims.iter().all(|it| !it.began_empty);
    let has_claim = |old: &VolumeClaim| {
        copy.claim(&old.service, old.slot).is_some_and(|it| it.since == old.since)
    };
    copy.content == VolumeContent::Shared
        || saved.writers().any(|old| has_survived || has_claim(old))
}
