//! The job that an operation's node gets for the current step.

use std::collections::{BTreeMap, BTreeSet};

use model::automation::{BackupMode, BackupPolicy, Retention};
use model::exclusive::is_compacted;
use model::object::OperationPhase::{
    Checking, Completing, Dumping, Installing, Syncing, Verifying,
};
use model::object::{
    BackupSubject, Operation, OperationKind, OperationOutcome, OperationSpec, Replica,
    RepositoryAccess, Service, Slot, SnapshotState, VolumeContent,
};
use model::storage::VolumeName;
use model::wire::volumes::{
    CLUSTER_SUBJECT, Comparison, ContainerCommand, DatabaseFiles, DumpCommand, DumpLoader,
    FetchJob, FilePass, JobError, NeededImage, PullJob, SnapshotContent, SnapshotSeries, VerifyJob,
    VolumeJob,
};
use model::{Millis, NodeId, TaskState};

use super::{is_ready, obstacles};
use crate::released::level3;
use crate::volumes::{backups, mounts, unclean_stops};
use crate::{State, placeholders};

const CHANGED: &str = "its x-backup was changed meanwhile";
/// In percent.
const MAX_SHRINK: u8 = 50;
const DAY: Millis = Millis::from_secs(86_400);
/// A backup's own limit may be short, to bound its service's pause. A verification reads all data.
const MIN_VERIFY_TIMEOUT: Millis = Millis::from_secs(12 * 3_600);

type Seal<'a> = &'a dyn Fn(&State, &str) -> Result<String, JobError>;

/// The core has no cryptography.
#[derive(Clone, Copy)]
pub struct Keys<'a> {
    /// The password that nodes get instead of the user's, with which the cluster's backup is sealed.
    pub node_password: fn(&str) -> String,
    /// Seals the state's backup with a password, in Base64.
    pub seal: Seal<'a>,
}

/// The operation's volumes without those inside of another, each with the name that its data has
/// and the one that it gets.
#[must_use]
pub fn destinations(spec: &OperationSpec) -> Vec<(VolumeName, VolumeName)> {
    let outermost = spec
        .volumes
        .iter()
        .filter(|name| !spec.volumes.iter().any(|other| other != *name && other.contains(name)));
    let destination = |name: &VolumeName| match &spec.kind {
        OperationKind::Restore { rehearsal: Some(new), .. } if spec.volumes.len() == 1 => {
            VolumeName(new.clone())
        }
        OperationKind::Restore { rehearsal: Some(new), .. } => VolumeName(format!(
            "{new}_{}",
            name.0.replace(|c: char| !c.is_ascii_alphanumeric() && !"_.".contains(c), "-")
        )),
        _ => name.clone(),
    };
    let saved = |name: &VolumeName| match &spec.kind {
        OperationKind::Restore { saved_as, .. } => saved_as.get(name).unwrap_or(name).clone(),
        _ => name.clone(),
    };
    outermost.map(|name| (saved(name), destination(name))).collect()
}

/// Builds the job.
///
/// # Errors
/// If its repository, service or task is gone.
pub fn build(state: &State, operation: &Operation, keys: Keys<'_>) -> Result<VolumeJob, JobError> {
    let (spec, phase, number) = (&operation.spec, operation.step.phase, operation.number);
    let volumes = Vec::from_iter(destinations(spec).into_iter().map(|(_, name)| name));
    let repository = spec.kind.repository().unwrap_or_default();
    let stored = state.repository(repository).map(|it| &it.spec.access);
    let stored =
        stored.ok_or_else(|| JobError::permanent(format!("there is no repository {repository}")));
    let access = || {
        stored.clone().map(|it| RepositoryAccess {
            password: (keys.node_password)(&it.password),
            ..it.clone()
        })
    };
    let series = |subject: String| {
        let target = target(state, &spec.kind);
        let target = target.as_ref();
        let cluster = state.cluster().map(|it| it.id.to_string()).unwrap_or_default();
        access().map(|access| SnapshotSeries {
            access,
            repository: repository.to_owned(),
            cluster,
            subject,
            former_subjects: target.map(|it| it.former_subjects(state)).unwrap_or_default(),
            mount_points: target.map(|it| it.mount_points(state)).unwrap_or_default(),
            subpaths: target.map(|it| it.subpaths()).unwrap_or_default(),
            files_digest: target.map(|it| it.files_digest(state)).unwrap_or_default(),
        })
    };
    let options = spec.kind.backup_options();
    let outcome = operation.outcome.clone();
    let record = spec.kind.subject().and_then(|it| state.repository(repository)?.record(&it));
    Ok(match (&spec.kind, phase) {
        _ if phase.is_final() => VolumeJob::CleanUp { volumes },
        (
            OperationKind::Revert
            | OperationKind::Drain { .. }
            | OperationKind::Recovery(_)
            | OperationKind::ImageCopy { .. }
            | OperationKind::Deploy(_)
            | OperationKind::CaRotation { .. }
            | OperationKind::KeyRotation { .. }
            | OperationKind::Encryption { .. },
            _,
        ) => {
            return Err(JobError::permanent("it has no job"));
        }
        (_, Installing) => {
            let absent = if operation.is_recovery_restore() {
                absent(state, operation, &volumes)
            } else {
                Vec::new()
            };
            VolumeJob::Install { volumes, absent }
        }
        (OperationKind::Move { rate }, _) => VolumeJob::Pull(PullJob {
            operation: number,
            superseded: volumes
                .iter()
                .filter(|it| state.volume(it, spec.node).is_some_and(|it| it.superseded))
                .cloned()
                .collect(),
            inner: spec.volumes.iter().filter(|it| !volumes.contains(it)).cloned().collect(),
            volumes,
            images: images(state, spec),
            rate: rate.filter(|_| phase != Syncing),
            is_final: phase == Syncing,
        }),
        (OperationKind::Check { .. }, _) => VolumeJob::Check {
            access: access()?,
            // It stays the same until a check has passed, so that damage is not forgotten.
            round: Some(record.and_then(|it| it.last_success).map_or(0, |it| it.0 / DAY.0)),
            subjects: saved_subjects(state, repository),
        },
        (_, Checking) => VolumeJob::Probe { access: access()? },
        (OperationKind::Backup { replica, .. }, Dumping) => match content(state, replica, volumes)?
        {
            SnapshotContent::Dump(dump) => {
                VolumeJob::Dump { dump, timeout: policy(state, replica)?.1.timeout }
            }
            _ => return Err(JobError::permanent(CHANGED)),
        },
        (OperationKind::Backup { replica, .. }, Verifying) => {
            let (service, policy) = policy(state, replica)?;
            let check =
                policy.verify.as_ref().and_then(|it| command(state, replica, spec.node, it));
            let directory = service.task().container_spec.iter().map(|it| &*it.dir).collect();
            let is_compared = target(state, &spec.kind).is_some_and(|it| it.is_compared());
            VolumeJob::Verify(VerifyJob {
                original: volumes
                    .into_iter()
                    .next()
                    .zip(is_compared.then_some(operation.created_at)),
                may_omit: target(state, &spec.kind).is_some_and(|it| it.may_omit()),
                omitted: policy.dump_omits.clone(),
                access: access()?,
                outcome,
                loader: loader(state, replica, spec.node),
                check: check.map(|it| ContainerCommand { directory, ..it }),
                database_files: database_files(state, &spec.kind),
                may_skip: options.is_some_and(|it| it.may_skip),
                is_required: record.is_some_and(|it| it.state == SnapshotState::Broken),
                timeout: policy.timeout.max(MIN_VERIFY_TIMEOUT),
            })
        }
        (OperationKind::Backup { replica, stops, .. }, Completing) => {
            let (service, policy) = policy(state, replica)?;
            let is_judged = *stops
                && options.is_some()
                && outcome.state.is_good()
                && !level3::has_loose_backups(state);
            let killed = unclean_stops::last(state, service, Slot::Replica(replica.slot));
            let outcome = if is_judged && killed.is_some() {
                OperationOutcome {
                    state: SnapshotState::Suspect,
                    reason: format!(
                        "the server was killed before it had saved its memory; use `mode: dump`, {}",
                        unclean_stops::REMEDY
                    ),
                    ..outcome
                }
            } else {
                outcome
            };
            VolumeJob::Complete {
                series: series(replica.to_string())?,
                outcome,
                retention: policy.retention,
                is_manual: options.is_some_and(|it| it.is_manual),
                comparison: options.filter(|it| !it.accepts_loss).map(|_| {
                    let record =
                        target(state, &spec.kind).and_then(|it| it.data_record(state)).or(record);
                    let restored = record.and_then(|it| Some(it.restored.as_ref()?.id.clone()));
                    Comparison {
                        max_shrink: policy.max_shrink.unwrap_or(MAX_SHRINK),
                        compacted: compacted(state, &spec.kind).unwrap_or_default(),
                        restored,
                    }
                }),
            }
        }
        (OperationKind::Backup { replica, .. }, _) if options.is_some_and(|it| it.dumps) => {
            VolumeJob::Snapshot {
                content: SnapshotContent::SavedDump,
                series: series(replica.to_string())?,
            }
        }
        (OperationKind::Backup { replica, stops: true, .. }, _) => {
            let pass = if phase == Syncing { FilePass::Stopped } else { FilePass::Preliminary };
            VolumeJob::Snapshot {
                content: SnapshotContent::Files { volumes, pass },
                series: series(replica.to_string())?,
            }
        }
        (OperationKind::Backup { replica, .. }, _) => VolumeJob::Snapshot {
            content: content(state, replica, volumes)?,
            series: series(replica.to_string())?,
        },
        (OperationKind::ClusterBackup { .. }, Completing) => VolumeJob::Complete {
            series: series(CLUSTER_SUBJECT.to_owned())?,
            outcome,
            retention: Retention::default(),
            is_manual: operation.author.is_some(),
            comparison: None,
        },
        (OperationKind::ClusterBackup { .. }, _) => {
            let sealed = (keys.seal)(state, &stored.clone()?.password)?;
            let images = images(state, spec).into_iter().map(|it| it.reference).collect();
            VolumeJob::Snapshot {
                series: series(CLUSTER_SUBJECT.to_owned())?,
                content: SnapshotContent::Cluster { operation: number, sealed, images },
            }
        }
        (OperationKind::Restore { replica, snapshot, rehearsal, .. }, _) => {
            VolumeJob::Fetch(FetchJob {
                operation: number,
                access: access()?,
                snapshot: snapshot.clone(),
                volumes: destinations(spec),
                images: images(state, spec),
                loader: loader(state, replica, spec.node),
                accepts_dump_file: rehearsal.is_some(),
                database_files: database_files(state, &spec.kind),
                absent: absent(state, operation, &volumes),
                left_out: target(state, &spec.kind)
                    .filter(|_| rehearsal.is_none())
                    .map(|it| it.restored_separately(state))
                    .unwrap_or_default(),
            })
        }
    })
}

/// The cluster and its current replicas, if they have made a good backup in the repository.
fn saved_subjects(state: &State, repository: &str) -> Vec<String> {
    let records = state.repository(repository).into_iter().flat_map(|it| &it.records);
    let subjects =
        records.filter(|it| it.last_success.is_some()).filter_map(|it| match &it.subject {
            BackupSubject::Cluster => Some(CLUSTER_SUBJECT.to_owned()),
            BackupSubject::Replica(of) => {
                let own = backups::targets(state, state.service_named(&of.service)?);
                let mut own = own.iter().filter(|it| !it.has_successor(state));
                own.any(|it| it.replica == *of && it.policy.repository == repository)
                    .then(|| of.to_string())
            }
            BackupSubject::Check => None,
        });
    subjects.collect()
}

/// The names under which a restore must find no content. A recovery replaces only old copies.
fn absent(state: &State, operation: &Operation, names: &[VolumeName]) -> Vec<VolumeName> {
    let is_absent = |name: &&VolumeName| {
        state.volume(name, operation.spec.node).is_none_or(|it| {
            it.content == VolumeContent::Missing
                || operation.is_recovery_restore() && !it.is_retired()
        })
    };
    names.iter().filter(is_absent).cloned().collect()
}

fn policy<'a>(
    state: &'a State,
    replica: &Replica,
) -> Result<(&'a Service, &'a BackupPolicy), JobError> {
    let found = state
        .service_named(&replica.service)
        .and_then(|it| Some((&**it, it.settings.backup.as_deref()?)));
    found.ok_or_else(|| JobError::permanent(format!("{} no longer has x-backup", replica.service)))
}

fn content(
    state: &State,
    replica: &Replica,
    volumes: Vec<VolumeName>,
) -> Result<SnapshotContent, JobError> {
    let (service, policy) = policy(state, replica)?;
    match (&policy.mode, &volumes[..]) {
        (BackupMode::Live, ..) => Ok(SnapshotContent::Files { volumes, pass: FilePass::Live }),
        (BackupMode::Dump { dump, restore }, [volume]) => {
            let tasks = state.tasks_in(service.id, Slot::Replica(replica.slot));
            let running = tasks
                .filter(|it| it.status.state == TaskState::Running)
                .last()
                .and_then(|it| it.status.container.as_ref());
            let running = running.ok_or_else(|| {
                JobError::transient(format!("{replica} has no running task to dump"))
            })?;
            Ok(SnapshotContent::Dump(DumpCommand {
                volume: volume.clone(),
                container: running.id.clone(),
                command: dump.clone(),
                restore_digest: backups::restore_digest(restore),
            }))
        }
        _ => Err(JobError::permanent(CHANGED)),
    }
}

fn loader(state: &State, replica: &Replica, node: NodeId) -> Option<DumpLoader> {
    let (_, policy) = policy(state, replica).ok()?;
    let BackupMode::Dump { restore, .. } = &policy.mode else { return None };
    let mount_point = policy.mounts.first()?.target.clone();
    Some(DumpLoader { run: command(state, replica, node, restore)?, mount_point })
}

/// With the variables that the replica's task would have on the node.
fn command(
    state: &State,
    replica: &Replica,
    node: NodeId,
    command: &str,
) -> Option<ContainerCommand> {
    let (service, node) =
        (state.service_named(&replica.service)?, state.node(node).map(AsRef::as_ref));
    let container = service.spec.task_template.container_spec.as_ref()?;
    let value = |word: &str| placeholders::value(word, service, Slot::Replica(replica.slot), node);
    let expanded = |it: &String| mounts::expand(it, value).unwrap_or_else(|| it.clone());
    Some(ContainerCommand {
        image: container.image.clone(),
        command: command.to_owned(),
        user: container.user.clone(),
        env: container.env.iter().map(expanded).collect(),
        directory: String::new(),
    })
}

fn target<'a>(state: &'a State, kind: &OperationKind) -> Option<backups::BackupTarget<'a>> {
    let (OperationKind::Backup { replica, .. } | OperationKind::Restore { replica, .. }) = kind
    else {
        return None;
    };
    let targets = backups::targets(state, state.service_named(&replica.service)?);
    targets.into_iter().find(|it| it.replica == *replica)
}

/// The saved volumes that shrink by themselves, unless the user has set a limit for them.
fn compacted(state: &State, kind: &OperationKind) -> Option<Vec<VolumeName>> {
    let target = target(state, kind).filter(|it| !it.dumps() && it.policy.max_shrink.is_none())?;
    let mut all = target.mount_points(state);
    all.retain(|_, point| is_compacted(target.service.task(), point));
    Some(all.into_keys().collect())
}

fn database_files(state: &State, kind: &OperationKind) -> DatabaseFiles {
    target(state, kind).map(|it| it.database_files(state)).unwrap_or_default()
}

/// The images that the operation's node may ask for. A cluster's backup takes those that no registry
/// is known to have: they have no digest.
#[must_use]
pub fn images(state: &State, spec: &OperationSpec) -> Vec<NeededImage> {
    let mut services = Vec::from_iter(obstacles::slots(state, spec).into_values());
    match &spec.kind {
        OperationKind::Restore { replica, .. } => {
            services.extend(state.service_named(&replica.service).map(AsRef::as_ref))
        }
        OperationKind::ClusterBackup { .. } => {
            let live = state.live_services().map(AsRef::as_ref);
            services.extend(live.filter(|it| image_of(it).is_some_and(|it| !it.contains('@'))))
        }
        _ => {}
    }
    let needed = services.into_iter().filter_map(|service| {
        let container = service.spec.task_template.container_spec.as_ref()?;
        let platform = container.engine.as_ref().map(|it| it.platform.clone()).unwrap_or_default();
        let (reference, auth) = (container.image.clone(), service.registry_auth.clone());
        Some((&container.image, NeededImage { reference, platform, auth }))
    });
    BTreeMap::from_iter(needed).into_values().collect()
}

fn image_of(service: &Service) -> Option<&str> {
    service.spec.task_template.container_spec.as_ref().map(|it| it.image.as_str())
}

/// The ready nodes, those first that have had a task with the image.
#[must_use]
pub fn likely_holders(state: &State, image: &str) -> Vec<NodeId> {
    let services = state.services().filter(|it| image_of(it) == Some(image));
    let users: BTreeSet<NodeId> =
        services.flat_map(|it| state.tasks_of(it.id)).filter_map(|it| it.node).collect();
    let mut nodes = Vec::from_iter(state.nodes().map(|it| it.id).filter(|it| is_ready(state, *it)));
    nodes.sort_by_key(|it| !users.contains(it));
    nodes
}
