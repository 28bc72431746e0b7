//! Operations and backups as users see them.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::api::{Moment, OperationStatus, RepositoryStatus, VolumeUser};
use model::object::{
    BackupRecord, BackupSubject, Operation, OperationKind, OperationPhase, OperationSpec, Replica,
    Repository, Service, SnapshotState,
};
use model::{Millis, NodeId, Timestamp};

use super::{hostname, jobs, schedule};
use crate::State;
use crate::english::{duration, few};
use crate::volumes::backups::{self, BackupTarget};

/// How long after its time a backup that has not ended is late.
const LATE_AFTER: Millis = Millis::from_secs(3_600);

/// An operation that has not begun.
#[must_use]
pub fn planned(state: &State, spec: &OperationSpec) -> OperationStatus {
    let volumes = Vec::from_iter(jobs::destinations(spec).into_iter().map(|(_, it)| it.0));
    let (node, source) =
        (hostname(state, spec.node), spec.source.map_or("", |it| hostname(state, it)));
    let description = match &spec.kind {
        OperationKind::Move { .. } => format!("move of {} from {source} to {node}", few(&volumes)),
        OperationKind::Revert => format!("return to the old copy of {} on {node}", few(&volumes)),
        OperationKind::Backup { repository, replica, .. } => {
            format!("backup of {replica} to {repository}")
        }
        OperationKind::Restore { snapshot, .. } => {
            format!("restore of snapshot {snapshot:.8} into {} on {node}", few(&volumes))
        }
        OperationKind::ClusterBackup { repository } => {
            format!("backup of the cluster to {repository}")
        }
        OperationKind::Check { repository } => format!("check of repository {repository}"),
        OperationKind::Drain { nodes } => {
            let hosts = Vec::from_iter(nodes.iter().map(|it| hostname(state, *it)));
            format!("drain of {}", few(&hosts))
        }
        OperationKind::Recovery(it) => format!("recovery from snapshot {:.8}", it.snapshot),
        OperationKind::ImageCopy { image, to } => {
            let hosts = Vec::from_iter(to.iter().map(|it| hostname(state, *it)));
            format!("copy of image {image} from {node} to {}", hosts.join(" or "))
        }
        OperationKind::Deploy(it) => format!("deploy of {}, revision {}", it.stack, it.revision),
        OperationKind::CaRotation { .. } => "rotation of the certificate authority".to_owned(),
        OperationKind::KeyRotation { .. } => "rotation of the encryption keys".to_owned(),
        OperationKind::Encryption { .. } => "change of the encryption between nodes".to_owned(),
    };
    let is_cut_off =
        spec.source.is_some_and(|it| state.node(it).is_some() && !super::is_ready(state, it));
    let warning = match spec.kind {
        OperationKind::Revert => {
            format!("what was written since the move stays behind on {source}")
        }
        OperationKind::Restore { .. } if is_cut_off => format!(
            "if {source} is only cut off, its task still serves the clients that reach it, and their writes stay behind; power it off to be sure"
        ),
        _ => unowned_data(state, spec).unwrap_or_default(),
    };
    let lacking = crate::volumes::left_waiting(state, spec);
    let leaves_service_waiting = lacking.is_some();
    let warnings = [warning].into_iter().filter(|it| !it.is_empty()).chain(lacking);
    let warning = Vec::from_iter(warnings).join("\n");
    let is_kept = spec.source.is_some_and(|it| state.node(it).is_some());
    let source = if is_kept { source.to_owned() } else { String::new() };
    let user = |it: &Arc<Service>| VolumeUser { name: it.spec.name.clone(), id: it.id.to_string() };
    let services = stopped_services(state, spec).into_iter().map(user).collect();
    OperationStatus {
        kind: spec.kind.name().to_owned(),
        services,
        warning,
        leaves_service_waiting,
        description,
        volumes,
        stack: match &spec.kind {
            OperationKind::Deploy(it) => it.stack.clone(),
            _ => String::new(),
        },
        node: if spec.node == NodeId::default() { "" } else { node }.to_owned(),
        source,
        ..OperationStatus::default()
    }
}

/// What a drain leaves behind, because no service would follow it.
fn unowned_data(state: &State, spec: &OperationSpec) -> Option<String> {
    let copies = spec.drained().iter().flat_map(|it| state.volumes_on(*it));
    let unowned = copies.filter(|copy| {
        let exists = |name| state.service_named(name).is_some_and(|it| it.removed.is_none());
        copy.holds_data()
            && copy.last_written.is_some()
            && !copy.writers().any(|it| exists(&it.service))
    });
    let names = Vec::from_iter(unowned.map(|it| format!("{} on {}", it.name.0, it.hostname)));
    (!names.is_empty()).then(|| {
        format!(
            "data that no service uses stays: {}; `swarmctl volume move` takes it along",
            few(&names)
        )
    })
}

/// The services that it stops and starts again, by name.
pub(crate) fn stopped_services<'a>(
    state: &'a State,
    spec: &OperationSpec,
) -> Vec<&'a Arc<Service>> {
    if !spec.kind.phases().contains(&OperationPhase::Stopping) {
        return Vec::new();
    }
    let stopped = state.held_names(spec);
    let copies = stopped.flat_map(|name| spec.nodes().filter_map(|node| state.volume(name, node)));
    let claims = copies.flat_map(|copy| {
        copy.claims.iter().filter(|it| it.writes || spec.volumes.contains(&copy.name))
    });
    // A path that services only read has no claims.
    let running = state.volume_users(spec).into_iter().filter_map(|it| state.service(it.service));
    let names =
        BTreeSet::from_iter(claims.map(|it| &it.service).chain(running.map(|it| &it.spec.name)));
    let users = names.into_iter().filter_map(|it| state.service_named(it));
    // One that shares a restored volume, and has lost another too, needs a restore of its own.
    let lacks_more = |it: &Service| {
        let OperationKind::Restore { replica, .. } = &spec.kind else { return false };
        let claims = state.claims_of(&it.spec.name, 1).into_iter();
        let mut own = claims.filter(|(copy, claim)| {
            claim.writes && it.task().mounts().any(|it| it.source == copy.name.0)
        });
        replica.service != it.spec.name
            && own.any(|(copy, _)| {
                !spec.volumes.contains(&copy.name)
                    && (!super::is_ready(state, copy.node) || !copy.is_intact())
            })
    };
    users.filter(|it| super::is_interruptible(state, it) && !lacks_more(it)).collect()
}

/// Without its progress and children.
#[must_use]
pub fn operation(state: &State, operation: &Operation) -> OperationStatus {
    OperationStatus {
        id: operation.number,
        author: operation.author.clone().unwrap_or_default(),
        parent: operation.parent,
        // Clients of 0.2.0 cannot parse the others.
        phase: match operation.step.phase {
            OperationPhase::Dumping => OperationPhase::Checking,
            OperationPhase::Verifying => OperationPhase::Completing,
            phase => phase,
        },
        step: operation.step.phase,
        created_at: Moment(operation.created_at),
        error: error_text(state, operation).unwrap_or_default(),
        outcome: operation.outcome.clone(),
        ..planned(state, &operation.spec)
    }
}

/// Why it has failed, or waits.
fn error_text(state: &State, operation: &Operation) -> Option<String> {
    let Some(error) = &operation.error else {
        let first = super::blockers::queued_behind(state, operation, state.clock())?;
        return Some(format!("operation {first} goes first (swarmctl volume operations)"));
    };
    if let OperationKind::Backup { replica, .. } = &operation.spec.kind
        && operation.step.phase == OperationPhase::Failed
        && let Some(remedy) = rejection_remedy(replica, operation.outcome.state)
    {
        return Some(format!("{error}. {remedy}"));
    }
    Some(error.clone())
}

/// Without its credentials.
#[must_use]
pub fn repository(repository: &Repository) -> RepositoryStatus {
    let records = [BackupSubject::Cluster, BackupSubject::Check].map(|it| repository.record(&it));
    let [last_cluster_backup, last_check] = records.map(|it| it?.last_success.map(Moment));
    RepositoryStatus {
        name: repository.spec.name.clone(),
        url: repository.spec.access.url.clone(),
        schedule: repository.spec.schedule.clone(),
        last_cluster_backup,
        last_check,
        error: records.iter().flatten().find_map(|it| it.error.clone()).unwrap_or_default(),
    }
}

/// A sentence on the age of each replica's backup.
pub(crate) fn ages(state: &State, service: &Service, now: Timestamp) -> Vec<String> {
    let age = |it: &BackupTarget<'_>| match it.last_success(state) {
        Some(at) => {
            let verified = match it.last_verified(state) {
                Some(verified) if verified == at => "It was verified".to_owned(),
                Some(at) => format!("One was verified {} ago", duration(now.since(at))),
                None => "None has been verified".to_owned(),
            };
            let (replica, age) = (&it.replica, duration(now.since(at)));
            format!("The last good backup of {replica} is {age} old. {verified}.")
        }
        None => format!("This cluster has made no backup of {} yet.", it.replica),
    };
    let problems = Vec::from_iter(
        service_problems(state, service, now).into_iter().map(|(summary, _)| summary),
    );
    if problems.is_empty() {
        backups::targets(state, service).iter().map(age).collect()
    } else {
        problems
    }
}

fn trouble(
    what: &str,
    record: Option<&BackupRecord>,
    due: Option<Timestamp>,
    now: Timestamp,
) -> Option<String> {
    let state = match record.and_then(|it| it.error.as_ref()) {
        Some(error) => format!("failed: {}", error.trim_end_matches('.')),
        None => format!(
            "is {} late",
            duration(due.map(|at| now.since(at)).filter(|it| *it > LATE_AFTER)?)
        ),
    };
    Some(match record.and_then(|it| it.last_success.or(it.inherited)) {
        Some(at) => {
            format!("The {what} {state}. The last good one was {} ago.", duration(now.since(at)))
        }
        None => format!("The {what} {state}. None has succeeded yet."),
    })
}

/// What to do about a snapshot that was kept, but does not count as good.
fn rejection_remedy(replica: &Replica, state: SnapshotState) -> Option<String> {
    match state {
        SnapshotState::Uploaded | SnapshotState::Verified => None,
        SnapshotState::Suspect => Some(format!(
            "If data was lost, `swarmctl volume snapshots {replica}` lists what can be restored. If the backup is incomplete, correct x-backup. If the data has shrunk or started afresh on purpose: `swarmctl volume backup {replica} --accept-data-loss`."
        )),
        SnapshotState::Broken => Some(format!(
            "Check the data, and the commands under x-backup. Then: `swarmctl volume backup {replica}`."
        )),
    }
}

fn try_again(command: &str) -> String {
    format!("See `swarmctl volume operations`. To try now: `swarmctl {command}`.")
}

/// A summary and a remedy for each backup of the service that has failed, is late or lacks data.
pub(crate) fn service_problems(
    state: &State,
    service: &Service,
    now: Timestamp,
) -> Vec<(String, String)> {
    let describe = |target: BackupTarget<'_>| {
        let (replica, repository) = (&target.replica, &target.policy.repository);
        if state.repository(repository).is_none() {
            return Some((
                format!("{replica} is not backed up: there is no repository {repository}."),
                format!("Add it: `swarmctl repository add {repository} URL`."),
            ));
        }
        let record = target.record(state);
        let what = format!("backup of {replica}");
        let Some(summary) = trouble(&what, record, target.due_at(state), now) else {
            if target.may_be_torn(state) {
                return Some((
                    format!(
                        "The {what} may not restore, or lack writes: it reads the files of a running database."
                    ),
                    "Use `mode: dump` or `mode: stop` in x-backup.".to_owned(),
                ));
            }
            // Desktops mount disks there, among the paths that count as the host's own.
            let mut sources = target.policy.mounts.iter().map(|it| &it.source);
            if let Some(path) = sources.find(|it| it.starts_with("/run/media/")) {
                let remedy = "Mount that disk elsewhere, such as below /mnt, or name only the other mounts in `paths` of x-backup.";
                return Some((
                    format!("The {what} leaves out {path}, because it is below /run."),
                    remedy.to_owned(),
                ));
            }
            return target.unsaved_file(state).map(|file| {
                let remedy = "If it is data, mount its directory instead. Otherwise name only the other mounts in `paths` of x-backup.";
                (format!("The {what} leaves out {}, because it is a single file.", file.0), remedy.to_owned())
            });
        };
        let remedy = record.and_then(|it| rejection_remedy(replica, it.state));
        Some((summary, remedy.unwrap_or_else(|| try_again(&format!("volume backup {replica}")))))
    };
    backups::targets(state, service).into_iter().filter_map(describe).collect()
}

/// The same for the cluster's own backups, for checks, and for operations that keep services stopped.
pub(crate) fn cluster_problems(state: &State, now: Timestamp) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for it in state.repositories() {
        let name = &it.spec.name;
        let (record, due) =
            (it.record(&BackupSubject::Cluster), schedule::cluster_due_at(state, it));
        let own = trouble(&format!("backup of the cluster to {name}"), record, due, now);
        found.extend(own.map(|summary| (summary, try_again(&format!("repository backup {name}")))));
        let (record, due) = (it.record(&BackupSubject::Check), schedule::check_due_at(it));
        let check = trouble(&format!("check of repository {name}"), record, due, now);
        found
            .extend(check.map(|summary| (summary, format!("If the repository is damaged, `restic check` says how to repair it. Then: `swarmctl repository check {name}`."))));
    }
    let active = state.active_operations();
    for it in active.filter(|it| it.spec.kind.relocates() || it.spec.kind.is_composite()) {
        let Some(why) = &it.error else { continue };
        let why = why.trim_end_matches('.').replace('\n', "; ");
        let number = it.parent.unwrap_or(it.number);
        found.push((
            format!("The {} is waiting: {why}.", planned(state, &it.spec).description),
            format!("It goes on by itself. To give it up: `swarmctl volume cancel {number}`."),
        ));
    }
    found
}
