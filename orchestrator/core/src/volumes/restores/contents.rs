//! Matches the volumes of a snapshot with those of a service.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use model::api::{BackupSnapshot, VolumeRestoreRequest};
use model::automation::BackupMode;
use model::object::Service;
use model::storage::VolumeName;

use crate::State;
use crate::english::few;
use crate::volumes::backups::{BackupTarget, restore_digest, targets};
use crate::volumes::operations::is_ready;

/// Whether the target's volumes descend from the snapshot's under other names, as in a project that
/// was moved with its data.
pub(super) fn has_new_names(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
) -> bool {
    let mut renamed = counterparts(state, target, snapshot);
    renamed.retain(|own, saved| own != saved);
    !renamed.is_empty()
        && renamed.iter().all(|(own, saved)| {
            let own = target.node.and_then(|it| state.volume(own, it)?.expected());
            own.zip(snapshot.generations.get(&saved.0)).is_some_and(|(own, it)| own.includes(it))
        })
}

pub(super) fn saved_volumes(snapshot: &BackupSnapshot) -> Vec<VolumeName> {
    snapshot.volumes.keys().cloned().map(VolumeName).collect()
}

/// The target's volumes that the snapshot replaces, and the names in it of those that had others.
/// Only the service's spec says what may be overwritten: any of the nodes can write a snapshot.
pub(super) fn replaced(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
    request: &VolumeRestoreRequest,
) -> Result<(Vec<VolumeName>, BTreeMap<VolumeName, VolumeName>), String> {
    const INTO: &str = "--into NAME restores the snapshot into new volumes";
    let (replica, saved) = (&target.replica, saved_volumes(snapshot));
    if snapshot.dump_owner.is_some() && !target.dumps() {
        return Err(format!(
            "snapshot {:.8} is a dump; to restore it, give {replica} `mode: dump` with its `dump` and `restore` commands for that time",
            snapshot.id
        ));
    }
    if !request.force {
        check_read_alike(state, target, snapshot)?;
        check_subpaths(target, snapshot)?;
    }
    let mut saved_as = counterparts(state, target, snapshot);
    let by_name = |own: &&VolumeName| saved.iter().any(|it| it.contains(own));
    let mut volumes = Vec::from_iter(target.volumes.iter().filter(by_name).cloned());
    if request.from.is_empty() {
        saved_as.retain(|own, _| !volumes.contains(own));
        if let Some((own, saved)) = saved_as.first_key_value() {
            return Err(format!(
                "the snapshot has {saved} where {replica} now has {own}. If another service has backed that up, name it with --from (`swarmctl repository snapshots` lists all). To put the data of {saved} there, add --from {replica}"
            ));
        }
    } else {
        // The target may be only the lost part of the replica's data.
        let whole = targets(state, target.service).into_iter().find(|it| it.replica == *replica);
        let covered = counterparts(state, whole.as_ref().unwrap_or(target), snapshot);
        let mut points = snapshot.mount_points.iter();
        if let Some((name, point)) = points.find(|it| covered.values().all(|to| to.0 != *it.0)) {
            return Err(format!(
                "{replica} backs nothing up at {point}, where the snapshot has {name}; {INTO}"
            ));
        }
        // A directory inside of another is restored as a part of that.
        let below = |outer: &VolumeName, inner: &VolumeName| {
            Path::new(&inner.0).strip_prefix(&outer.0).map(Path::to_owned).ok()
        };
        let is_alike = |(own, saved): (&VolumeName, &VolumeName)| {
            target.volumes.iter().all(|it| below(own, it).is_none() || saved_as.contains_key(it))
                && saved_as.iter().all(|it| below(own, it.0) == below(saved, it.1))
        };
        if !saved_as.iter().all(is_alike) {
            return Err(format!(
                "the directories of {replica} are nested otherwise than the snapshot's; {INTO}"
            ));
        }
        volumes = Vec::from_iter(saved_as.keys().cloned());
        saved_as.retain(|own, saved| own != saved);
    }
    let is_named = |it: &VolumeName| it.0 == request.name && replica.service != request.name;
    let others = Vec::from_iter(volumes.iter().filter(|it| !is_named(it)).map(|it| &it.0));
    if volumes.is_empty() {
        Err(format!("{replica} mounts none of the snapshot's volumes; {INTO}"))
    } else if target.volumes.iter().any(is_named) && !others.is_empty() {
        Err(format!(
            "that would also replace {}; to restore them together, name {replica}. Otherwise {INTO}",
            few(&others)
        ))
    } else if let Some((name, other)) = volumes
        .iter()
        .filter(|it| !is_named(it))
        .find_map(|it| Some((it, neighbour(state, target, it)?)))
    {
        Err(format!(
            "that would also replace what {other} keeps in its own part of {name}; to restore all of it, name {} with --from {replica}. Otherwise {INTO}",
            name.0
        ))
    } else {
        Ok((volumes, saved_as))
    }
}

/// Commands such as `cat` and `psql` accept a dump of another format, and leave no database. And a
/// volume may have stale files beside the current ones, as `dump.rdb` is beside Redis's append-only files.
fn check_read_alike(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
) -> Result<(), String> {
    let replica = &target.replica;
    let (digest, problem) = match &target.policy.mode {
        BackupMode::Dump { restore, .. } if snapshot.dump_owner.is_some() => (
            restore_digest(restore),
            format!(
                "is a dump for another `restore` command than {replica} has now. Deploy the x-backup that it was saved with, and restore it then. If the present command loads it too"
            ),
        ),
        _ => (
            target.files_digest(state),
            format!(
                "was saved while the database used other files than {replica} would read, so those may be stale or missing. Give the service the version, data directory and options that it had then, by a deploy that may need --accept-data-loss, and restore it. If those files are current too"
            ),
        ),
    };
    if digest.is_empty() || ["", &digest].contains(&snapshot.restore_digest.as_str()) {
        return Ok(());
    }
    Err(format!(
        "snapshot {:.8} {problem}, as --into NAME lets you check, add --force",
        snapshot.id
    ))
}

/// With another `subpath` the service would find nothing in the snapshot, or stale files.
fn check_subpaths(target: &BackupTarget<'_>, snapshot: &BackupSnapshot) -> Result<(), String> {
    let saved = |point: &String| {
        let whole = snapshot.mount_points.values().any(|it| it == point).then_some("");
        snapshot.subpaths.get(point).map(String::as_str).or(whole)
    };
    let mut mounts = target.policy.mounts.iter();
    let changed =
        mounts.find_map(|it| Some((it, saved(&it.target).filter(|old| *old != it.subpath())?)));
    let Some((mount, old)) = changed else { return Ok(()) };
    let old = if old.is_empty() { "no subpath".to_owned() } else { format!("the subpath {old}") };
    Err(format!(
        "snapshot {:.8} was saved with {old} at {}, so {} would read other files of it. Give the mount {old} again, and restore it. If those files are current too, as --into NAME lets you check, add --force",
        snapshot.id, mount.target, target.replica
    ))
}

/// Another service with data in the volume that the target does not mount, as with `subpath`.
fn neighbour<'a>(
    state: &'a State,
    target: &BackupTarget<'_>,
    name: &VolumeName,
) -> Option<&'a str> {
    let copy =
        state.volume(name, target.node?).filter(|it| it.is_intact() && is_ready(state, it.node))?;
    let parts = |service: &Service| {
        let mounts = service.task().mounts().filter(|it| it.source == name.0);
        Vec::from_iter(mounts.map(|it| PathBuf::from(it.subpath())))
    };
    let own = parts(target.service);
    let mut others = copy.writers().filter_map(|it| state.service_named(&it.service));
    let is_apart = |part: &PathBuf| !own.is_empty() && own.iter().all(|it| !part.starts_with(it));
    others.find(|it| parts(it).iter().any(is_apart)).map(|it| &*it.spec.name)
}

/// For the target's volumes, those of the snapshot that were at the same mount point. Snapshots of
/// 0.2.0 do not say, which matters only if there are several.
fn counterparts(
    state: &State,
    target: &BackupTarget<'_>,
    snapshot: &BackupSnapshot,
) -> BTreeMap<VolumeName, VolumeName> {
    if let ([own], [saved]) = (&target.volumes[..], &saved_volumes(snapshot)[..])
        && snapshot.mount_points.is_empty()
    {
        return BTreeMap::from([(own.clone(), saved.clone())]);
    }
    let pairs = target.mount_points(state).into_iter().filter_map(|(own, point)| {
        let (saved, _) = snapshot.mount_points.iter().find(|it| *it.1 == point)?;
        Some((own, VolumeName(saved.clone())))
    });
    pairs.collect()
}
