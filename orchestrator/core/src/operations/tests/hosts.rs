//! Agents that run jobs on volumes with content, and services that check what they find there.

use std::collections::BTreeMap;

use model::api::{Backup, BackupSnapshot};
use model::object::{Operation, OperationKind, OperationOutcome, OperationStep, VolumeContent};
use model::storage::VolumeName;
use model::wire::agent_call::InspectedCopy;
use model::wire::volumes::{CLUSTER_SUBJECT, JobError, JobStatus, SnapshotContent, VolumeJob};
use model::{NodeId, TaskState};

use crate::State;
use crate::operations::{Answer, Query};
use crate::volumes::mounts;
use crate::volumes::operations::jobs::{self, Keys};

const KEYS: Keys = Keys { node_password: str::to_owned, seal: &|_, _| Ok(String::new()) };

/// The number of writes that each volume has.
type Content = BTreeMap<VolumeName, u64>;

#[derive(Default)]
pub(super) struct Hosts {
    disks: BTreeMap<NodeId, Content>,
    /// What the services must find.
    pub(super) acknowledged: Content,
    /// By the operation's token.
    pub(super) staged: BTreeMap<String, Content>,
    /// Each runs when it is first polled, so that writes come in between.
    jobs: BTreeMap<String, (OperationStep, Result<OperationOutcome, VolumeJob>)>,
    /// The repository: one snapshot of the volumes, and one of a cluster.
    pub(super) snapshot: Content,
    pub(super) backup: Backup,
    pub(super) lagging: Vec<NodeId>,
    /// The nodes that have received an image, and one that has no room for any.
    pub(super) images: Vec<NodeId>,
    pub(super) full: Option<NodeId>,
}

impl Hosts {
    /// Each running task checks its volumes, and writes to them.
    pub(super) fn write(&mut self, state: &State) {
        for task in state.tasks().filter(|it| it.status.state == TaskState::Running) {
            let disk = self.disks.entry(task.node.expect("placed")).or_default();
            for mount in mounts::of_task(state, task) {
                let expected = self.acknowledged.entry(mount.name.clone()).or_default();
                let found = disk.entry(mount.name.clone()).or_default();
                assert_eq!(found, expected, "a task runs on a stale {}", mount.name);
                (*found, *expected) = (*found + 1, *expected + 1);
            }
        }
    }

    /// The user has asked for the node's copies.
    pub(super) fn accept(&mut self, node: NodeId) {
        self.acknowledged.clone_from(&self.disks[&node]);
    }

    pub(super) fn answer(&mut self, state: &State, query: &Query) -> Result<Answer, JobError> {
        let saved = |subject: &str| BackupSnapshot {
            id: format!("id-of-{subject}"),
            cluster_id: self.backup.cluster_id.clone(),
            subject: subject.to_owned(),
            volumes: self.snapshot.keys().map(|it| (it.0.clone(), String::new())).collect(),
            ..BackupSnapshot::default()
        };
        Ok(match query {
            Query::Snapshots { .. } => {
                Answer::Snapshots(vec![saved(CLUSTER_SUBJECT), saved("db.1")])
            }
            Query::Backup { .. } => Answer::Backup {
                backup: Box::new(self.backup.clone()),
                images: vec!["app:1".into()],
            },
            Query::Copies(_) => {
                let copy = InspectedCopy {
                    content: VolumeContent::Data,
                    generation: None,
                    created: None,
                    usage: None,
                };
                let names = |node| self.disks.get(&node).into_iter().flat_map(|it| it.keys());
                let copies = |node| names(node).map(|it| (it.clone(), copy.clone())).collect();
                Answer::Copies(state.nodes().map(|it| (it.id, copies(it.id))).collect())
            }
            Query::UnmountedDisks { .. } => Answer::Disks(Vec::new()),
            Query::WrittenMounts(_) => Answer::Mounts(Vec::new()),
            Query::ImageVolumes(_) => Answer::Done,
            Query::LaggingNodes(_) => Answer::Nodes(self.lagging.clone()),
            Query::CopyImage { to, .. } if self.full == Some(*to) => {
                return Err(JobError::transient("no space"));
            }
            Query::CopyImage { to, .. } => {
                self.images.push(*to);
                Answer::Image(model::built_image::ReceivedImage { bytes: 9, layers: 2 })
            }
            Query::StartJob { number, step } => {
                let operation = state.operation(*number).expect("an operation");
                let job = jobs::build(state, operation, KEYS)?;
                self.jobs.insert(operation.token.clone(), (*step, Err(job)));
                Answer::Job(JobStatus::Running(Default::default()))
            }
            Query::PollJob { number, step } => {
                let operation = state.operation(*number).expect("an operation");
                let known = self.jobs.remove(&operation.token).filter(|it| it.0 == *step);
                let Some((_, job)) = known else { return Ok(Answer::Job(JobStatus::Unknown)) };
                let outcome = job.unwrap_or_else(|job| self.run(operation, job));
                self.jobs.insert(operation.token.clone(), (*step, Ok(outcome.clone())));
                Answer::Job(JobStatus::Done(outcome))
            }
        })
    }

    /// As when the agents restart: their jobs run again.
    pub(super) fn forget_jobs(&mut self) {
        self.jobs.clear();
    }

    fn run(&mut self, operation: &Operation, job: VolumeJob) -> OperationOutcome {
        let (spec, token) = (&operation.spec, operation.token.clone());
        match job {
            VolumeJob::Pull(job) => {
                let source = &self.disks[&spec.source.expect("a source")];
                self.staged.insert(
                    token,
                    job.volumes.into_iter().map(|it| (it.clone(), source[&it])).collect(),
                );
            }
            VolumeJob::Fetch(job) => {
                let content = job.volumes.into_iter().map(|(from, to)| (to, self.snapshot[&from]));
                self.staged.insert(token, content.collect());
            }
            VolumeJob::Install { .. } => {
                self.disks.entry(spec.node).or_default().extend(self.staged[&token].clone());
                if matches!(spec.kind, OperationKind::Restore { .. }) && spec.source.is_none() {
                    self.acknowledged.extend(self.staged[&token].clone());
                }
            }
            VolumeJob::Snapshot { content: SnapshotContent::Files { .. }, .. } => {
                self.snapshot.clone_from(&self.disks[&spec.node]);
            }
            VolumeJob::CleanUp { .. } => drop(self.staged.remove(&token)),
            VolumeJob::Snapshot { .. }
            | VolumeJob::Dump { .. }
            | VolumeJob::Verify(_)
            | VolumeJob::Complete { .. }
            | VolumeJob::Probe { .. }
            | VolumeJob::Check { .. } => {}
        }
        OperationOutcome::default()
    }
}
