//! Changes to the cluster's state: commands, the entries that carry them, and their results.
//!
//! An [`Entry`] is the payload of one Raft entry. A client's or an agent's batch is applied command
//! by command, each succeeding or failing independently. A planner's batch (it has a `base`) is
//! applied atomically or rejected as [`CommandError::Outdated`]: every planner command names what
//! it relied on (the template, the run of a job, the task it runs beside, a node with capacity),
//! and `apply` checks it again. Nothing here is random and no time is read: both come in with the
//! command.

mod access;
mod automation;
mod cluster;
mod one_off;
mod pools;
mod volumes;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use model::access::AuditRecord;
use model::api::StackRequest;
use model::level::supported;
use model::lifecycle::Desired;
use model::object::{
    Answers, AutomationStatus, DeployOutcome, DeployTerms, NodeDescription, NodeState, NodeTrust,
    Restarts, Revision, RollbackCause, Rollout, Service, Slot, StackData, Task, TemplateVersion,
    Version, Volume,
};
use model::reason::Reason;
use model::spec::{ClusterSpec, ConfigSpec, NetworkSpec, NodeSpec, SecretSpec, ServiceSpec};
use model::storage::VolumeName;
use model::wire::attachments::{AttachmentReport, Reserved};
use model::wire::inventory::Inventory;
use model::wire::session::TaskReport;
use model::{
    ConfigId, FeatureLevel, Id, Millis, NetworkId, NodeId, SecretId, ServiceId, TaskId, Timestamp,
};

pub use crate::kinds::{KeyedKind, ObjectKey, ObjectKind, ObjectRef};
pub use access::AccessChange;
pub use automation::{AcmeChange, NotificationChange, ServiceStep, StepAction};
pub use one_off::OneOffChange;
pub use pools::{clear_pools, keep_clear};
pub use volumes::{StepResult, VolumeChange};

pub use cluster::{
    Bootstrap, DEFAULT_POOLS, DEFAULT_SUBNET_SIZE, JoinNode, NewUnlockKey, RootChange, first_node,
};

/// The payload of one Raft entry; made by [`crate::State::entry`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    /// The leader's clock when it proposed. `apply` never lets time run backwards.
    pub at: Timestamp,
    /// The API client that requested it, for the history and as the author of a stack's revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The level whose rules apply. Programs of levels 1 and 2 do not write it; their entries are of
    /// the state's level.
    #[serde(default, deserialize_with = "supported", skip_serializing_if = "Option::is_none")]
    pub level: Option<FeatureLevel>,
    pub batch: Batch,
}

/// Commands that are proposed together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    pub commands: Vec<Command>,
    /// Set by the planner: the revision it planned against. Such a batch is atomic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Revision>,
}

/// One change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    // ---- from the cluster
    /// The first command of a cluster, once.
    Bootstrap(Box<Bootstrap>),
    /// A host joins; returns [`Response::Joined`].
    JoinNode(Box<JoinNode>),
    /// An agent's description of its host.
    DescribeNode {
        node: NodeId,
        description: Box<NodeDescription>,
    },
    /// A node's state as determined by the leader, or `Disconnected` when its agent leaves.
    NodeStatus {
        node: NodeId,
        state: NodeState,
        message: String,
        /// Its agent has stopped gracefully, and will be back within this time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        back_within: Option<Millis>,
    },

    /// Starts a new history from one manager's state (a forced start).
    BeginHistory {
        /// Random, not 0.
        incarnation: u64,
        manager: NodeId,
    },

    /// Which certificate the process of a node's manager uses.
    ManagerTrust {
        node: NodeId,
        trust: Box<NodeTrust>,
    },

    // ---- from clients
    /// Finalizes an upgrade, and migrates the state. It is alone in its entry.
    RaiseLevel {
        #[serde(deserialize_with = "supported")]
        to: FeatureLevel,
    },
    CreateService {
        spec: Box<ServiceSpec>,
        registry_auth: Option<String>,
        /// It gets no task until [`Command::ReleaseService`]. From level 4 on.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_held: bool,
    },
    /// Lets a held service run on these nodes; without any, ends its hold. From level 4 on.
    ReleaseService {
        id: ServiceId,
        nodes: BTreeSet<NodeId>,
    },
    UpdateService {
        id: ServiceId,
        version: Version,
        change: ServiceChange,
        registry_auth: RegistryAuth,
    },
    RemoveService {
        id: ServiceId,
    },
    OneOff(OneOffChange),
    CreateNetwork {
        spec: Box<NetworkSpec>,
    },
    RemoveNetwork {
        id: NetworkId,
    },
    /// An agent needs an address for a standalone container. From level 3 on.
    ReserveAddress {
        node: NodeId,
        network: NetworkId,
        address: Option<Ipv4Addr>,
        mac: Option<[u8; 6]>,
    },
    /// An agent says what uses its reserved addresses. From level 3 on.
    ReportAttachments {
        node: NodeId,
        reports: Vec<AttachmentReport>,
    },
    CreateSecret {
        spec: Box<SecretSpec>,
    },
    UpdateSecret {
        id: SecretId,
        version: Version,
        spec: Box<SecretSpec>,
    },
    RemoveSecret {
        id: SecretId,
    },
    CreateConfig {
        spec: Box<ConfigSpec>,
    },
    UpdateConfig {
        id: ConfigId,
        version: Version,
        spec: Box<ConfigSpec>,
    },
    RemoveConfig {
        id: ConfigId,
    },
    UpdateNode {
        id: NodeId,
        version: Version,
        spec: Box<NodeSpec>,
    },
    RemoveNode {
        id: NodeId,
        force: Force,
    },
    UpdateCluster {
        version: Version,
        spec: Box<ClusterSpec>,
        /// The new secret part (25 base-36 digits) when the token is rotated.
        rotate_worker_token: Option<String>,
        rotate_manager_token: Option<String>,
        /// Generated whenever the spec enables autolock.
        #[serde(default)]
        unlock_key: Option<NewUnlockKey>,
        /// The change to the certificate authority, generated whenever the spec requests a new one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        root: Option<Box<RootChange>>,
    },
    /// Replaces those of the tasks that are running with newly scheduled ones.
    MoveTasks {
        tasks: Vec<TaskId>,
    },
    /// Stores a deploy request as the stack's revision `number`, which must be the next one unless
    /// no revision is stored.
    RecordStack {
        name: String,
        number: u64,
        /// When it was deployed, if that is not now.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<Timestamp>,
        rollback_to: Option<u64>,
        /// Of a revision from a backup, which has `at`. From level 3 on.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        author: Option<String>,
        /// As `author`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        outcome: Option<DeployOutcome>,
        /// Values of secrets are dropped if there are any.
        request: Box<StackRequest>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        terms: Option<Box<DeployTerms>>,
    },
    /// Replaces the record of a stack's data.
    RecordStackData {
        data: Box<StackData>,
        /// Paths that other stacks lose to it.
        taken: Vec<String>,
    },
    /// Deletes the revisions of a stack.
    ForgetStack {
        name: String,
    },
    /// Gives a copy up, so that no task waits for it. No file is deleted.
    ForgetVolume {
        name: VolumeName,
        node: NodeId,
    },
    /// Makes a copy the valid one, as it is. From level 4 on.
    UseVolume {
        name: VolumeName,
        node: NodeId,
    },
    /// From level 3 on.
    Volumes(Box<VolumeChange>),
    /// Stores the places of volumes from a backup.
    RestoreVolumes {
        volumes: Vec<Volume>,
    },
    /// Stores what a backup knows of objects beyond their specs. From level 4 on.
    RestoreRecords {
        records: Vec<model::api::BackupRecord>,
    },
    /// From level 3 on.
    Access(Box<AccessChange>),
    /// Appends to the audit log, unless the first command of its entry has failed. From level 3 on.
    Audit(Box<AuditRecord>),

    // ---- from the controllers
    /// Scales a service, starts a run of it, or moves its trial on.
    StepService(Box<ServiceStep>),
    /// Replaces the record of a service's runs, unless the service was written after `version`.
    RecordRuns {
        service: ServiceId,
        version: Version,
        runs: Option<Box<model::object::RunRecord>>,
    },
    /// Stores how the update that began then has answered, if it is still running. From level 4 on.
    RecordAnswers {
        service: ServiceId,
        started_at: Timestamp,
        answers: Answers,
    },
    /// Stores how the routes of a revision answer, unless it has served. From level 4 on.
    RecordRoutes {
        stack: String,
        number: u64,
        routes: std::collections::BTreeMap<String, model::object::RouteAnswers>,
    },
    /// Opens or updates an incident, or ends it. From level 4 on.
    RecordIncident {
        key: model::object::IncidentKey,
        incident: Option<Box<model::object::Incident>>,
    },
    Acme(Box<AcmeChange>),
    /// From level 3 on.
    Notifications(Box<NotificationChange>),
    /// Records that the spec of this version has served, if it is still the service's. From level 3 on.
    RecordServed {
        service: ServiceId,
        version: Version,
    },
    /// Records what became of a stack's revision, if it is still kept. From level 3 on.
    RecordOutcome {
        stack: String,
        number: u64,
        outcome: DeployOutcome,
    },

    // ---- from agents
    /// The latest status of each task; illegal transitions are stale and ignored.
    Report {
        node: NodeId,
        statuses: Vec<TaskReport>,
    },
    /// Where a node's inventory differs from the state. What has gone is listed as missing.
    ReportVolumes {
        node: NodeId,
        changes: Box<Inventory>,
        /// False if further changes follow.
        is_complete: bool,
    },

    // ---- from the planner
    /// Ends the CA rotation; rejected while any node has not rotated.
    FinishRotation {
        /// The target of the rotation.
        wanted: Box<NodeTrust>,
    },
    /// A new task for a slot, placed at once when `node` is given.
    CreateTask(Box<CreateTask>),
    /// Gives a waiting task its node and addresses.
    Assign {
        task: TaskId,
        node: NodeId,
    },
    /// Advances a task's desired state. An unassigned task ends immediately.
    SetDesired {
        task: TaskId,
        desired: Desired,
    },
    /// Why a task is not running yet.
    SetWaiting {
        task: TaskId,
        waiting: Option<Reason>,
    },
    /// Changes nothing, but fails its batch if stopping the task would break its disruption budget.
    /// From feature level 3.
    CheckDisruptionBudget {
        task: TaskId,
    },
    /// Orphans a task on a node that is down.
    Orphan {
        task: TaskId,
    },
    /// Deletes an ended task whose container is gone or permanently unreachable.
    DeleteTask {
        task: TaskId,
    },
    /// Frees the lease of the service with this name, which has expired. From level 3 on.
    ReleaseLease {
        service: String,
        holder: TaskId,
    },
    /// Records a rollout's progress; `template` must still be the service's template.
    StepRollout {
        service: ServiceId,
        template: TemplateVersion,
        rollout: Rollout,
    },
    /// Rolls back to the previous spec because the update failed.
    RollBack {
        service: ServiceId,
        template: TemplateVersion,
        message: String,
    },
}

impl Command {
    /// Changes the service as it is now, and keeps its registry login.
    pub(crate) fn update_service(service: &Service, change: ServiceChange) -> Command {
        let (id, version) = (service.id, service.meta.version);
        Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep }
    }
}

/// The change that a service update requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServiceChange {
    Spec(Box<ServiceSpec>),
    /// Also replaces the status, so that a trial begins in the same write as its update.
    SpecAndStatus {
        spec: Box<ServiceSpec>,
        status: Option<Box<AutomationStatus>>,
    },
    /// Back to the previous spec (`rollback=previous`).
    Rollback,
    /// What admission makes of the others from level 3 on.
    Judged {
        spec: Box<ServiceSpec>,
        status: Option<Box<AutomationStatus>>,
        /// The outcome of the spec that it replaces.
        replaced: DeployOutcome,
        rollback: Option<RollbackCause>,
    },
}

impl ServiceChange {
    /// The new spec; `None` if it is the previous one.
    pub fn spec_mut(&mut self) -> Option<&mut ServiceSpec> {
        match self {
            ServiceChange::Spec(spec)
            | ServiceChange::SpecAndStatus { spec, .. }
            | ServiceChange::Judged { spec, .. } => Some(spec),
            ServiceChange::Rollback => None,
        }
    }
}

/// How an update changes the registry credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RegistryAuth {
    Keep,
    Set(String),
}

impl std::fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            RegistryAuth::Keep => "Keep",
            RegistryAuth::Set(_) => "Set(…)",
        })
    }
}

/// Whether a node that may still run is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Force {
    No,
    Yes,
}

/// A new task.
///
/// Preconditions: the service has `template`, is at run `job_iteration` and is not removed; no
/// other task of the slot is wanted but `beside`; the node, if given, has capacity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CreateTask {
    pub service: ServiceId,
    pub slot: Slot,
    pub template: TemplateVersion,
    #[serde(default)]
    pub job_iteration: u64,
    pub node: Option<NodeId>,
    /// `Ready` or `Running`.
    pub desired: Desired,
    pub not_before: Option<Timestamp>,
    #[serde(default)]
    pub restarts: Restarts,
    pub waiting: Option<Reason>,
    /// The slot's old task, which keeps running until this one runs (start-first).
    pub beside: Option<TaskId>,
    /// The old task is unreachable, and this one starts only when that is given up. From level 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standby: bool,
    /// The old task stops when this one is prepared, and may share its room. From level 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_staged: bool,
}

impl CreateTask {
    /// A task of the service's current template and run, without a node or a predecessor.
    pub(crate) fn new(service: &Service, slot: Slot, desired: Desired) -> CreateTask {
        CreateTask {
            service: service.id,
            slot,
            template: service.template,
            job_iteration: service.iteration(),
            node: None,
            desired,
            not_before: None,
            restarts: Restarts::default(),
            waiting: None,
            beside: None,
            is_standby: false,
            is_staged: false,
        }
    }
}

/// What a command did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    Created { id: Id, warnings: Vec<String> },
    Updated { warnings: Vec<String> },
    Joined { node: NodeId },
    Reserved(Reserved),
    Done,
}

/// The prefix of Docker's message for a service name conflict.
const CONFLICT: &str = "name conflicts with an existing object: ";

/// Why a command did nothing. The comment on each variant is Docker's HTTP code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CommandError {
    /// 404.
    #[error("{kind} {name} not found")]
    NotFound { kind: ObjectKind, name: String },
    /// 409.
    #[error("{}{kind} {name} already exists", if *kind == ObjectKind::Service { CONFLICT } else { "" })]
    NameTaken { kind: ObjectKind, name: String },
    /// 409.
    #[error("{message}")]
    Exists { message: String },
    /// 409 (Docker 20.10: 500). Read the object again, then decide afresh.
    #[error("update out of sequence")]
    Stale { kind: ObjectKind, expected: Version, found: Version },
    /// 400. Lists every problem.
    #[error("{}", problems.join("; "))]
    Invalid { problems: Vec<String> },
    /// 400.
    #[error("{message}")]
    InUse { message: String },
    /// 400: valid, but not in the current state.
    #[error("{message}")]
    Precondition { message: String },
    /// 501.
    #[error("{message}")]
    NotImplemented { message: String },
    /// 503: the cluster has not been bootstrapped, or already has.
    #[error("{message}")]
    Unavailable { message: String },
    /// Planner only: what the batch relied on has changed; the whole batch did nothing.
    #[error("planned on outdated state: {what}")]
    Outdated { what: String },
}

impl CommandError {
    pub(crate) fn not_found(kind: ObjectKind, name: impl ToString) -> CommandError {
        CommandError::NotFound { kind, name: name.to_string() }
    }

    pub(crate) fn invalid(problem: impl ToString) -> CommandError {
        CommandError::Invalid { problems: vec![problem.to_string()] }
    }

    pub(crate) fn precondition(message: impl Into<String>) -> CommandError {
        CommandError::Precondition { message: message.into() }
    }

    pub(crate) fn outdated(what: impl Into<String>) -> CommandError {
        CommandError::Outdated { what: what.into() }
    }
}

/// What became of one command.
pub type CommandResult = Result<Response, CommandError>;

/// What one entry did to the state.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct AppliedEntry {
    pub revision: Revision,
    /// The state's clock at this entry.
    pub at: Timestamp,
    /// The API client that requested it.
    pub by: Option<String>,
    /// One for each command, in order.
    pub responses: Vec<Result<Response, CommandError>>,
    /// One for each object touched, in order of the first touch.
    pub changes: Vec<ObjectChange>,
    /// The changes of keyed kinds. They are apart, because only watches and the history read them.
    pub keyed: Vec<KeyedChange>,
    /// What is known of volumes, or what nodes are asked about them, may have changed.
    pub volumes_changed: bool,
}

/// A change to an object. Carries the details that may be gone from the state by then.
#[derive(Clone, Debug, PartialEq)]
pub struct ObjectChange {
    pub object: ObjectRef,
    pub kind: ChangeKind,
    /// The name of a removed object. A task's service id and node are in `task`.
    pub name: String,
    /// Present if the object is a task.
    pub task: Option<TaskChange>,
    /// Of a service, only the number of replicas has changed, which concerns no existing task.
    pub is_scaling: bool,
}

/// A change to an object of a keyed kind.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyedChange {
    pub key: ObjectKey,
    pub kind: ChangeKind,
}

/// Where a changed task belongs, even after its removal, and what it was and became.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskChange {
    /// The task before the entry; `None` if the entry created it.
    pub before: Option<Arc<Task>>,
    /// The task after the entry; `None` if it was removed. Cheaper than a lookup among all tasks.
    pub after: Option<Arc<Task>>,
    pub service: ServiceId,
    pub slot: Slot,
    pub node: Option<NodeId>,
    /// The affected networks: the task has or had an address there, or has ended.
    pub networks: Vec<NetworkId>,
}

/// What happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Created,
    Updated,
    Removed,
}
