//! Refuses a restore that would pass over later data, unless a user has chosen the snapshot.

use model::api::BackupSnapshot;
use model::object::{NodeState, Volume, VolumeContent};
use model::storage::VolumeName;

use crate::refusal::Refusal;
use crate::volumes::backups::{BackupTarget, target_of};
use crate::volumes::operations::is_ready;
use crate::{State, volumes};

/// Keeps a restore of lost data from passing over a copy on another node, as a move leaves one.
///
/// # Errors
/// If that has writes which the snapshot lacks. Neither has all, so a person chooses.
pub(crate) fn check_old_copies(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
) -> Result<(), String> {
    let newer = target.volumes.iter().filter_map(|name| {
        let saved = snapshot.generations.get(&name.0);
        let saved = saved.filter(|_| is_lost(state, target, name, snapshot))?;
        let own = target.node.and_then(|it| state.volume(name, it));
        let last = own.and_then(|it| it.expected()).filter(|it| it.data == saved.data);
        let old = state.volumes_named(name).filter(|copy| {
            let Some(found) = &copy.generation else { return false };
            let is_left = if copy.superseded || copy.is_retired() {
                last.is_none_or(|it| it.passes_through(found.timeline.id))
            } else {
                // Its host has returned after it was given up for an empty start.
                let is_back = copy.forgotten
                    && is_ready(state, copy.node)
                    && own.is_some_and(|it| is_at_hand(state, it));
                (copy.is_spare() || is_back)
                    && copy.claims.is_empty()
                    && found.writer.owner == target.replica
            };
            is_left
                && copy.content == VolumeContent::Data
                && state
                    .node(copy.node)
                    .is_some_and(|it| it.status.state != NodeState::Disconnected)
                && found.includes(saved)
                && !saved.has_writes_of(found)
        });
        old.max_by_key(|it| it.generation.as_ref().map(|it| it.ancestors.len()))
    });
    let newer = Vec::from_iter(newer);
    let Some(first) = newer.first() else { return Ok(()) };
    let commands =
        Vec::from_iter(newer.iter().map(|it| volumes::advice::old_copy_command(state, it)));
    let absence = if is_ready(state, first.node) { "" } else { ", but is not ready" };
    Err(format!(
        "{} still has a copy of {} that is later than the snapshot of {}{absence}. To go back to that copy: {}. For the snapshot: `swarmctl volume restore {} --snapshot {:.8}`",
        first.hostname,
        first.name,
        snapshot.time.for_people(),
        commands.join(", "),
        target.replica,
        snapshot.id
    ))
}

/// Adds a later copy to a refusal that offers only snapshots, because a choice skips that guard.
#[must_use]
pub fn name_later_copy<'a>(
    state: &State,
    target: &BackupTarget<'_>,
    all: impl IntoIterator<Item = &'a BackupSnapshot>,
    refusal: Refusal,
) -> Refusal {
    let subject = target.replica.to_string();
    let good = all.into_iter().filter(|it| it.subject == subject && it.state.is_good());
    let newest = good.max_by_key(|it| it.time.0);
    match (refusal, newest.and_then(|it| check_old_copies(state, target, it).err())) {
        (Refusal::Conflict(why), Some(copy)) if why != copy => {
            Refusal::Conflict(format!("{why}. {copy}"))
        }
        (refusal, _) => refusal,
    }
}

/// Keeps a restore of lost `volumes` from passing over a snapshot that another service has made of
/// one. The cluster may have no record of that, because the service is stopped or gone.
///
/// # Errors
/// If one among `all` is later, and has the same data.
pub fn check_later_snapshots<'a>(
    state: &State,
    target: &BackupTarget<'_>,
    volumes: &[VolumeName],
    snapshot: &BackupSnapshot,
    all: impl IntoIterator<Item = &'a BackupSnapshot>,
) -> Result<(), String> {
    let others = all.into_iter().filter(|it| {
        it.subject != snapshot.subject && it.time.0 > snapshot.time.0 && it.state.is_good()
    });
    let later = others.filter_map(|other| {
        let name = volumes.iter().find(|name| {
            let both = other.generations.get(&name.0).zip(snapshot.generations.get(&name.0));
            is_lost(state, target, name, snapshot)
                && both.is_some_and(|(later, saved)| later.includes(saved))
        })?;
        Some((other, name))
    });
    let Some((other, name)) = later.max_by_key(|it| it.0.time.0) else { return Ok(()) };
    Err(format!(
        "{1} has a later snapshot of {name}, of {2}. First restore all volumes: `swarmctl volume restore {0} --snapshot {3:.8}`. Then, for the later data: `swarmctl volume restore {0} --from {1} --snapshot {4:.8}`",
        target.replica,
        other.subject,
        other.time.for_people(),
        snapshot.id,
        other.id
    ))
}

/// A restore also retires the copies among which a user has yet to choose.
pub(super) fn check_rivals(state: &State, target: &BackupTarget<'_>) -> Result<(), Refusal> {
    let own = target.volumes.iter().filter_map(|it| state.volume(it, target.node?));
    let mut rivals = own
        .filter(|it| is_at_hand(state, it))
        .flat_map(|it| volumes::generations::rivals(state, it));
    rivals.next().map_or(Ok(()), |it| {
        Err(Refusal::Conflict(format!(
            "{} has a different copy of {}, which the restore would give up too. `swarmctl status` compares the copies. To restore all the same, add `--snapshot latest`",
            it.hostname, it.name
        )))
    })
}

/// Keeps a shared volume that is lost, or was just restored, from the older of two services' backups.
pub(super) fn check_other_writers(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
) -> Result<(), Refusal> {
    let own = target.last_success(state);
    let copies = target.volumes.iter().filter_map(|it| state.volume(it, target.node?));
    for (copy, other) in copies.filter_map(|it| Some((it, target_of(state, it)?))) {
        let restored = other.data_record(state).and_then(|it| it.restored.as_ref());
        let is_lost = is_lost(state, target, &copy.name, snapshot);
        let is_at_stake = is_lost || restored.is_some_and(|it| Some(it.at) > own);
        if other.replica.service != target.replica.service
            && other.last_success(state) > own
            && is_at_stake
        {
            let first = if is_lost {
                format!("Restore that first: `swarmctl volume restore {}`", other.replica)
            } else {
                "It has been restored from that".to_owned()
            };
            return Err(Refusal::Conflict(format!(
                "{} has a later backup of {}. {first}. To use that of {} all the same, add `--snapshot latest`",
                other.replica, copy.name, target.replica
            )));
        }
    }
    Ok(())
}

/// Whether the data that the snapshot has of this volume is out of the target's reach. That includes
/// a service which has begun anew, as after `volume forget`. Any other restore is a wish to go back.
pub(super) fn is_lost(
    state: &State,
    target: &BackupTarget<'_>,
    name: &VolumeName,
    snapshot: &BackupSnapshot,
) -> bool {
    let own = target.node.and_then(|it| state.volume(name, it)).filter(|it| is_at_hand(state, it));
    own.is_none_or(|own| {
        let found = own.generation.as_ref().map(|it| it.data);
        // An installed copy has no generation on record until its node has listed it.
        own.content != VolumeContent::Unknown
            && snapshot.generations.get(&name.0).is_some_and(|saved| Some(saved.data) != found)
    })
}

pub(crate) fn is_at_hand(state: &State, copy: &Volume) -> bool {
    is_ready(state, copy.node) && copy.is_intact()
}
