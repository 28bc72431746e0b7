//! Names the data that a recovery does not bring back, and that no replica's backup accounts for.

use std::sync::Arc;

use model::Timestamp;
use model::api::{Backup, VolumeNodeState};
use model::automation::BACKUP;
use model::object::generation::Generation;
use model::object::{
    Node, Operation, OperationKind, OperationPhase, Service, Slot, Volume, VolumeClaim,
    VolumeContent,
};
use model::spec::ServiceSpec;
use model::storage::VolumeName;

use super::present::{continues, describe_put_back, is_from, passed_over, was_put_back};
use super::{check_gone, forget_command, has_survived, is_alias, is_free, is_lost, start_without};
use crate::State;
use crate::specs::is_job;
use crate::volumes::backups::{target_of, targets};
use crate::volumes::{Policy, catalog, generations};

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
        let start = other.map_or_else(
            || start_without(state, copy),
            |it| format!("with that on {}", it.hostname),
        );
        let join = (it.node_state == VolumeNodeState::Removed)
            .then(|| {
                format!(" If the former {} still exists with its disk, let it join.", copy.hostname)
            })
            .or_else(|| copy.disk().map(|it| format!(" Check that its disk is mounted at {it}.")));
        problems.push(check_gone(state, copy).err().unwrap_or_else(|| {
            let (name, join, command) =
                (&copy.name.0, join.unwrap_or_default(), forget_command(copy));
            format!("{name} has no backup.{join} If it was saved earlier, `swarmctl volume snapshots {name}` lists that. To start {start}: {command}")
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

/// The generation of surviving data that a former cluster gave to a service only after `saved_at`.
pub(crate) fn written_after<'a>(
    state: &State,
    saved_at: Timestamp,
    copy: &'a Volume,
) -> Option<&'a Generation> {
    // A restored or copied volume has its source's writer until a task runs on it.
    copy.generation.as_ref().filter(|found| {
        !found.is_retired
            && has_survived(state, copy)
            && !state.is_written_here(found)
            && found.writer.since > saved_at
            && found.timeline.runs > 0
            && !found.is_copied
            && found.dropped_at.or(copy.dropped_at).is_none()
            && state.services_mounting(&copy.name).is_empty()
    })
}

/// Names such data.
pub(super) fn mounted_later(state: &State, backup: &Backup, copy: &Volume) -> Option<String> {
    let service = &written_after(state, backup.created_at.0, copy)?.writer.owner.service;
    let is_left_out = state.service_named(service).is_none()
        && backup.services.iter().any(|it| it.spec.name == *service && is_job(&it.spec));
    let (text, remedy) = later_problem(state, service, copy);
    (!is_left_out).then(|| format!("{text}. {remedy}"))
}

fn later_problem(state: &State, service: &str, copy: &Volume) -> (String, String) {
    let (what, then) = match state.service_named(service) {
        Some(_) => ("changed", ""),
        None => ("deployed or renamed", ", and remove any service that it has replaced"),
    };
    let (Volume { name, hostname, .. }, forget) = (copy, forget_command(copy));
    (
        format!(
            "{service} was {what} after the cluster's backup: it wrote to {name} on {hostname}, which no service uses now"
        ),
        format!(
            "Deploy a file that mounts it, with --accept-data-loss{then}. To give that data up: {forget}"
        ),
    )
}

/// The time of the newest backup that this cluster was recovered from.
fn recovered_from(state: &State) -> Option<Timestamp> {
    let times = state.operations().filter_map(|it| match &it.spec.kind {
        OperationKind::Recovery(spec) => spec.saved_at,
        _ => None,
    });
    times.max()
}

/// Such data of a slot that has yet to start. It waits, because its saved mounts are out of date.
pub(crate) fn later_data<'a>(state: &'a State, service: &Service, slot: u64) -> Option<&'a Volume> {
    if Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data)
        || state.tasks_in(service.id, Slot::Replica(slot)).any(|it| it.node.is_some())
    {
        return None;
    }
    let saved_at = recovered_from(state)?;
    state.volumes().map(|it| &**it).find(|copy| {
        let owner = written_after(state, saved_at, copy).map(|it| &it.writer.owner);
        copy.claims.is_empty()
            && owner.is_some_and(|it| it.service == service.spec.name && it.slot == slot)
    })
}

/// A summary and a remedy if a slot waits because of this copy.
pub(crate) fn describe_later(state: &State, copy: &Volume) -> Option<(String, String)> {
    let copy = Some(copy).filter(|it| it.claims.is_empty())?;
    let found = written_after(state, recovered_from(state)?, copy)?;
    Some(later_problem(state, &found.writer.owner.service, copy))
}

/// A summary and a remedy for each copy that this cluster has written to without a record of it.
/// That takes managers whose state has been set back, as by the restore of a disk.
pub(crate) fn unrecorded(state: &State) -> impl Iterator<Item = (String, String)> {
    state.volumes().filter_map(|copy| {
        let found = copy.generation.as_ref().filter(|found| {
            // A host that has joined again brings copies whose records went with its former node.
            state.is_written_here(found)
                && found.writer.node == copy.node
                && found.timeline.runs > 0
                && !(found.is_retired || found.is_copied)
                && found.dropped_at.is_none()
                && has_survived(state, copy)
                && copy.claims.is_empty()
                && copy.last_used.is_none()
                && state.services_mounting(&copy.name).is_empty()
        })?;
        Some((
            format!(
                "{} has written to {} on {}, which no service uses now: the managers' state is from before that.",
                found.writer.owner.service, copy.name, copy.hostname
            ),
            format!(
                "Deploy its current file. If that replaces other data, it needs --accept-data-loss. Only if you can do without that data: {}.",
                crate::volumes::advice::forget_command(state, copy)
            ),
        ))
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

/// Names the saved data that is nowhere, and whose service was removed since the recovery began.
pub(crate) fn abandoned(state: &State, backup: &Backup) -> Vec<String> {
    let problem = |saved: &Volume| {
        let service = &saved.writers().find(|it| was_removed(state, backup, &it.service))?.service;
        let is_same = |it: &Volume| {
            it.name == saved.name
                || it.expected().zip(saved.expected()).is_some_and(|(a, b)| a.data == b.data)
        };
        state.volumes().all(|it| !is_same(it)).then(|| {
            format!(
                "{} is not back, because {service} was removed. Deploy that, and recover again",
                saved.name
            )
        })
    };
    backup.volumes.iter().filter_map(problem).collect()
}

/// Names the saved data that was emptied or replaced in its place, where its service does not wait
/// for it. `created` tells when a copy's directory was made, which has to do without a generation.
///
/// # Errors
/// Those of `created`.
pub(crate) fn replaced<E>(
    state: &State,
    backup: &Backup,
    created: impl Fn(&Volume) -> Result<Option<Timestamp>, E>,
) -> Result<Vec<String>, E> {
    let mut problems = Vec::new();
    for saved in backup.volumes.iter().filter(|it| it.content == VolumeContent::Data) {
        let was_filled = state.operations().any(|it| {
            it.step.phase == OperationPhase::Done
                && it.spec.kind.relocates()
                && it.spec.volumes.iter().any(|outer| outer.contains(&saved.name))
        });
        if was_filled || is_alias(backup, &saved.name) || !state.is_mounted_writable(&saved.name) {
            continue;
        }
        let copy = state.volumes_named(&saved.name).find(|it| {
            saved
                .writers()
                .any(|old| it.claim(&old.service, old.slot).is_some_and(|it| it.since == old.since))
        });
        let copy = copy.filter(|it| !is_lost(state, it) && !generations::leaves_data(state, it));
        let Some(copy) = copy else { continue };
        let is_replaced = match (copy.content, saved.expected()) {
            (VolumeContent::Data, None) => created(copy)? > Some(backup.created_at.0),
            // It is compared with its snapshots, which may be later.
            _ if target_of(state, copy).is_some() => false,
            (VolumeContent::Data, Some(old)) => {
                copy.expected().is_none_or(|it| it.data != old.data)
            }
            (content, _) => content == VolumeContent::Empty,
        };
        problems.extend(is_replaced.then(|| {
            format!(
                "{} on {} was emptied or replaced after the cluster's backup. If files are missing, scale its services to 0 and put them back",
                copy.name, copy.hostname
            )
        }));
    }
    Ok(problems)
}

/// Jobs may only have been left out.
pub(super) fn was_removed(state: &State, backup: &Backup, service: &str) -> bool {
    state.service_named(service).is_none()
        && backup.services.iter().any(|it| it.spec.name == service && !is_job(&it.spec))
}

/// Lost data that only absent services write to, such as jobs that the recovery has not created.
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
