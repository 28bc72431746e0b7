//! Names the data that a recovery does not bring back, and that no replica's backup accounts for.

use std::sync::Arc;

use model::api::{Backup, VolumeNodeState};
use model::automation::BACKUP;
use model::object::{
    Node, Operation, OperationKind, OperationPhase, Volume, VolumeClaim, VolumeContent,
};
use model::spec::ServiceSpec;
use model::storage::VolumeName;

use super::present::{continues, describe_put_back, is_from, passed_over, was_put_back};
use super::{check_gone, forget_command, has_survived, is_alias, is_free, is_lost};
use crate::State;
use crate::volumes::backups::targets;
use crate::volumes::{catalog, generations, mounts};

/// The problems of data that no `x-backup` of this cluster covers.
#[must_use]
pub fn uncovered(state: &State, backup: &Backup) -> Vec<String> {
    let mut problems = Vec::new();
    for (node, it) in catalog::list(state, "", "").unwrap_or_default() {
        let is_needed = it.claimed && !it.services.is_empty() && it.backed_up_by.is_empty();
        let copy = state.volume(&VolumeName(it.name), node);
        let Some(copy) = copy.filter(|it| is_needed && !is_alias(backup, &it.name)) else {
            continue;
        };
        if let Some((text, remedy)) = generations::doubt(state, copy).filter(|_| !it.vanished) {
            problems.push(format!("{text}. {remedy}"));
            continue;
        }
        if !is_lost(state, copy) {
            if is_from(backup, copy) && was_put_back(state, backup, copy) {
                problems.push(format!("{}, and it has no backup", describe_put_back(copy)));
            } else if !is_from(backup, copy) && backup.volumes.iter().any(|it| it.name == copy.name)
            {
                problems.extend(passed_over(state, copy));
            }
            continue;
        }
        let is_scaled_away = |claim: &&VolumeClaim| {
            let targets = state.service_named(&claim.service).map(|it| targets(state, it));
            targets.is_some_and(|all| {
                !all.is_empty() && all.iter().all(|it| it.replica.slot < claim.slot)
            })
        };
        if let Some(VolumeClaim { service, slot, .. }) = copy.writers().find(is_scaled_away) {
            problems.push(format!(
                "{} belongs to {service}.{slot}, which is scaled away. To restore it, scale {service} to {slot} and recover again. To give it up: {}",
                copy.name,
                forget_command(copy)
            ));
            continue;
        }
        let other =
            state.volumes_named(&copy.name).find(|it| has_survived(state, it) && is_free(it));
        let start =
            other.map_or("an empty one".to_owned(), |it| format!("that on {}", it.hostname));
        let join = (it.node_state == VolumeNodeState::Removed)
            .then(|| format!(" If {} still exists, let it join.", copy.hostname))
            .or_else(|| copy.disk().map(|it| format!(" Check that its disk is mounted at {it}.")));
        problems.push(check_gone(state, copy).err().unwrap_or_else(|| {
            let (name, join, command) =
                (&copy.name.0, join.unwrap_or_default(), forget_command(copy));
            format!("{name} has no backup.{join} To start with {start}: {command}")
        }));
    }
    problems.extend(backup.volumes.iter().filter_map(|it| left_behind(state, backup, it)));
    problems.extend(state.volumes().filter_map(|it| left_out(state, backup, it)));
    problems.extend(state.volumes().filter_map(|it| mounted_later(state, backup, it)));
    let label = BACKUP.label("repository");
    for saved in backup.services.iter().filter(|it| it.spec.labels.contains_key(&label)) {
        let name = &saved.spec.name;
        let written = backup.volumes.iter().filter(|it| it.writers().any(|it| it.service == *name));
        let mut copies = written.flat_map(|it| state.volumes_named(&it.name));
        if state.service_named(name).is_some_and(|it| it.settings.backup.is_none())
            && !copies.any(|it| is_from(backup, it))
        {
            problems.push(format!(
                "{name} was not restored, because it has no x-backup in this cluster. Deploy it with its x-backup, and recover again"
            ));
        }
    }
    problems
}

/// Names surviving data that a former cluster gave to a service only after the backup.
pub(super) fn mounted_later(state: &State, backup: &Backup, copy: &Volume) -> Option<String> {
    let found =
        copy.generation.as_ref().filter(|it| !it.is_retired && has_survived(state, copy))?;
    let service = &found.writer.owner.service;
    let (what, then) = if state.service_named(service).is_some() {
        ("changed", "")
    } else if backup.services.iter().all(|it| it.spec.name != *service) {
        ("deployed or renamed", ", and remove any service that it has replaced")
    } else {
        return None;
    };
    // A restored or copied volume has its source's writer until a task runs on it.
    let is_new = !state.is_written_here(found)
        && found.writer.since > backup.created_at.0
        && found.timeline.runs > 0
        && !found.is_copied
        && found.dropped_at.or(copy.dropped_at).is_none()
        && state.services_mounting(&copy.name).is_empty();
    is_new.then(|| {
        format!(
            "{service} was {what} after the cluster's backup: it wrote to {} on {}, which no service uses now. Deploy a file that mounts it, with --accept-data-loss{then}. To give that data up: {}",
            copy.name,
            copy.hostname,
            forget_command(copy)
        )
    })
}

/// The saved data that services go without because they were deployed, and not recovered.
pub(crate) fn preempted<'a>(state: &State, backup: &'a Backup) -> Vec<&'a Volume> {
    let is_settled_by = |operation: &Operation, saved: &Volume| match &operation.spec.kind {
        OperationKind::Recovery(it) => it.awaited.contains(&saved.name),
        OperationKind::Restore { replica, rehearsal: None, saved_as, .. } => {
            let mut names = operation.spec.volumes.iter().chain(saved_as.values());
            operation.step.phase == OperationPhase::Done
                && saved.writers().any(|it| it.slot == replica.slot)
                && names.any(|it| *it == saved.name)
        }
        _ => false,
    };
    let all = backup.volumes.iter().filter(|saved| {
        saved
            .writers()
            .any(|it| (it.in_use || it.resumes) && state.service_named(&it.service).is_some())
            && !generations::leaves_data(state, saved)
            && !is_alias(backup, &saved.name)
            && !state.volumes_named(&saved.name).any(|it| continues(saved, it))
            && !state.operations().any(|it| is_settled_by(it, saved))
    });
    all.collect()
}

/// The problems of volumes that services only read, and that had content. Ask once those have
/// started, because the engine fills some from their image.
pub(crate) fn unfilled(state: &State, backup: &Backup) -> Vec<String> {
    let is_filled = |name: &VolumeName| {
        let used = state.volumes_named(name).filter(|it| it.claims.iter().any(|it| it.in_use));
        let (filled, empty): (Vec<_>, Vec<_>) =
            used.partition(|it| matches!(it.content, VolumeContent::Data | VolumeContent::Shared));
        if filled.is_empty() && empty.is_empty() {
            // Its readers are stopped, or run on a schedule.
            let is_needed = state.services_mounting(name).into_iter().any(|(service, _)| {
                mounts::of_service(service).get(name).is_some_and(|it| it.device.is_none())
            });
            let is_kept = state
                .volumes_named(name)
                .any(|it| it.holds_data() || it.content == VolumeContent::Shared);
            return is_kept || !is_needed || name.is_directory();
        }
        empty.is_empty()
            || filled.len() >= backup.volumes.iter().filter(|it| it.name == *name).count()
    };
    let read = backup.volumes.iter().filter(|it| {
        it.content == VolumeContent::Data
            && state.services_mounting(&it.name).iter().all(|(_, writes)| !writes)
    });
    let problem = |Volume { name, hostname, .. }: &Volume| {
        format!(
            "{name} had content on {hostname}, and is empty now. Services only read it, so fill it again"
        )
    };
    read.filter(|it| !is_filled(&it.name)).map(problem).collect()
}

/// Lost data that only jobs write to, which the recovery has not created.
fn left_out(state: &State, backup: &Backup, copy: &Volume) -> Option<String> {
    let is_unused = copy.writers().all(|it| state.service_named(&it.service).is_none());
    let job = copy
        .writers()
        .find(|claim| backup.services.iter().any(|it| it.spec.name == claim.service))?;
    (is_unused && is_lost(state, copy)).then(|| {
        format!(
            "{} is not back, because {} was left out. Deploy that, and recover again. To give the data up: {}",
            copy.name, job.service, forget_command(copy)
        )
    })
}

/// A directory on a surviving host, whose service was since deployed from another checkout.
fn left_behind(state: &State, backup: &Backup, saved: &Volume) -> Option<String> {
    let has_engine = |node: &&Arc<Node>| {
        !saved.engine_id.is_empty()
            && node.inventory.as_ref().is_some_and(|it| it.engine_id == saved.engine_id)
    };
    let mounts =
        |spec: &ServiceSpec| spec.task_template.mounts().any(|it| it.source == saved.name.0);
    // The service was recovered with it, so a user has changed that since.
    let mut kinds = state.operations().map(|it| &it.spec.kind);
    if kinds.any(|it| matches!(it, OperationKind::Recovery(it) if it.awaited.contains(&saved.name)))
    {
        return None;
    }
    let host = &state.nodes().find(has_engine)?.description.hostname;
    let service = saved.writers().map(|it| &it.service).find(|name| {
        backup.services.iter().any(|it| it.spec.name == **name && mounts(&it.spec))
            && state.service_named(name).is_some_and(|it| !mounts(&it.spec))
    })?;
    Some(format!(
        "{service} no longer mounts {0}, which may still have its data on {host}. To use that, write {0} as the mount's source, and deploy",
        saved.name.0
    ))
}
