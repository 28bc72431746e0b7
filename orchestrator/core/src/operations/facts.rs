//! What step functions ask of the world outside the state, and the answers that they have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::{Backup, BackupSnapshot};
use model::built_image::ReceivedImage;
use model::object::{Operation, OperationOutcome, OperationStep, RepositoryAccess, Revision, Task};
use model::storage::VolumeName;
use model::wire::agent_call::InspectedCopies;
use model::wire::volumes::{JobError, JobStatus, WrittenMount};
use model::{NodeId, TaskId};

use super::{Pending, Step};
use crate::State;
use crate::volumes::image_volumes;
use crate::volumes::operations::{hostname, is_ready};

/// A call to nodes. Each may be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// Waits briefly for the job of an operation's step.
    PollJob {
        number: u64,
        step: OperationStep,
    },
    /// The same, after starting it. Only a confirmed leader may, and only if that is still the step.
    StartJob {
        number: u64,
        step: OperationStep,
    },
    /// Fails if a task has data in [its image's volumes](image_volumes).
    ImageVolumes(Vec<TaskId>),
    Snapshots {
        node: NodeId,
        access: RepositoryAccess,
    },
    /// Reads a cluster's backup, and with `loads_images` gives the node its images.
    Backup {
        node: NodeId,
        access: RepositoryAccess,
        snapshot: String,
        loads_images: bool,
    },
    /// What each ready node has under these names.
    Copies(BTreeSet<VolumeName>),
    /// The mount points at which the node lacks a disk that may have the volumes.
    UnmountedDisks {
        node: NodeId,
        volumes: Vec<VolumeName>,
        recorded: Vec<String>,
    },
    /// The data without a generation that tasks of any cluster have had on the node.
    WrittenMounts(NodeId),
    /// The ready nodes whose routes may be older than this.
    LaggingNodes(Revision),
    CopyImage {
        image: String,
        from: NodeId,
        to: NodeId,
    },
}

/// The result of a [`Query`], or of a proposal.
#[derive(Clone, Debug)]
pub enum Answer {
    Done,
    Image(ReceivedImage),
    Job(JobStatus),
    Nodes(Vec<NodeId>),
    Disks(Vec<String>),
    Mounts(Vec<WrittenMount>),
    Snapshots(Vec<BackupSnapshot>),
    Backup {
        backup: Box<Backup>,
        images: Vec<String>,
    },
    /// Without the nodes that have not answered.
    Copies(BTreeMap<NodeId, InspectedCopies>),
}

/// The answers so far. They last for one attempt of one step, or for one request.
#[derive(Debug, Default)]
pub struct Facts(Vec<(Query, Result<Answer, JobError>)>);

/// An answer, or why the query has failed.
type Asked<T> = Step<Result<T, JobError>>;

impl Facts {
    /// Keeps an answer.
    pub fn learn(&mut self, query: Query, answer: Result<Answer, JobError>) {
        self.0.push((query, answer));
    }

    /// Time passes. What was read from a repository stays, because a snapshot never changes.
    /// So do the disks, or each restore that waits for its turn would ask again and again.
    pub(super) fn expire(&mut self) {
        self.0.retain(|(query, answer)| {
            matches!(query, Query::Snapshots { .. } | Query::Backup { .. })
                || matches!(answer, Ok(Answer::Disks(_)))
        });
    }

    fn ask<'a, T>(&'a self, query: Query, read: impl FnOnce(&'a Answer) -> Option<T>) -> Asked<T> {
        let Some((_, answer)) = self.0.iter().find(|(asked, _)| *asked == query) else {
            return Err(Pending::Ask(query));
        };
        let answer = answer.as_ref().map_err(Clone::clone);
        Ok(answer.and_then(|it| read(it).ok_or_else(|| JobError::permanent("unexpected answer"))))
    }

    /// The outcome of the step's job, which is started if its node does not know it.
    pub(crate) fn job(&self, state: &State, operation: &Operation) -> Step<OperationOutcome> {
        let (number, step) = (operation.number, operation.step);
        let host = hostname(state, operation.spec.node);
        for query in [Query::PollJob { number, step }, Query::StartJob { number, step }] {
            match self.ask(query, |it| if let Answer::Job(it) = it { Some(it) } else { None })?? {
                JobStatus::Done(outcome) => return Ok(outcome.clone()),
                JobStatus::Failed(error) => {
                    let message = format!("{host}: {}", error.message);
                    return Err(JobError { message, ..*error }.into());
                }
                JobStatus::Unknown | JobStatus::Running(_) => {}
            }
        }
        Err(JobError::transient("its node is at a later step").into())
    }

    /// Fails if one of the tasks has data in its image's volumes, with one line for each.
    ///
    /// # Errors
    /// The query, until it is answered.
    pub fn image_volumes<'a>(
        &self,
        state: &State,
        tasks: impl IntoIterator<Item = &'a Arc<Task>>,
    ) -> Asked<()> {
        let asked = tasks.into_iter().filter(|task| {
            task.node.is_some_and(|it| is_ready(state, it))
                && image_volumes::container(state, task).is_some()
        });
        let asked = Vec::from_iter(asked.map(|it| it.id));
        if asked.is_empty() {
            Ok(Ok(()))
        } else {
            self.ask(Query::ImageVolumes(asked), |_| Some(()))
        }
    }

    pub(super) fn snapshots(
        &self,
        node: NodeId,
        access: &RepositoryAccess,
    ) -> Asked<&[BackupSnapshot]> {
        let query = Query::Snapshots { node, access: access.clone() };
        self.ask(query, |it| if let Answer::Snapshots(all) = it { Some(&all[..]) } else { None })
    }

    /// The backup, and the images that the node has loaded.
    pub(super) fn backup(
        &self,
        node: NodeId,
        access: &RepositoryAccess,
        snapshot: &str,
        loads_images: bool,
    ) -> Step<(&Backup, &[String])> {
        let (access, snapshot) = (access.clone(), snapshot.to_owned());
        Ok(self.ask(Query::Backup { node, access, snapshot, loads_images }, |it| match it {
            Answer::Backup { backup, images } => Some((&**backup, &images[..])),
            _ => None,
        })??)
    }

    pub(super) fn unmounted_disks(
        &self,
        node: NodeId,
        volumes: Vec<VolumeName>,
        recorded: Vec<String>,
    ) -> Asked<&Vec<String>> {
        let query = Query::UnmountedDisks { node, volumes, recorded };
        self.ask(query, |it| if let Answer::Disks(all) = it { Some(all) } else { None })
    }

    pub(super) fn written_mounts(&self, node: NodeId) -> Step<&Vec<WrittenMount>> {
        let query = Query::WrittenMounts(node);
        Ok(self.ask(query, |it| if let Answer::Mounts(all) = it { Some(all) } else { None })??)
    }

    pub(super) fn copies(
        &self,
        names: BTreeSet<VolumeName>,
    ) -> Step<&BTreeMap<NodeId, InspectedCopies>> {
        let query = Query::Copies(names);
        Ok(self.ask(query, |it| if let Answer::Copies(all) = it { Some(all) } else { None })??)
    }

    pub(super) fn lagging_nodes(&self, revision: Revision) -> Step<&Vec<NodeId>> {
        let query = Query::LaggingNodes(revision);
        Ok(self.ask(query, |it| if let Answer::Nodes(all) = it { Some(all) } else { None })??)
    }

    pub(super) fn copy_image(&self, image: &str, from: NodeId, to: NodeId) -> Step<ReceivedImage> {
        Ok(self.ask(
            Query::CopyImage { image: image.to_owned(), from, to },
            |answer| match answer {
                Answer::Image(it) => Some(*it),
                _ => Some(ReceivedImage::default()),
            },
        )??)
    }
}
