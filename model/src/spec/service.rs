//! A service: what to run, how many, how to change it, how to reach it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{
    ContainerSpec, EndpointSpec, Extra, Labels, LogDriver, NetworkAttachmentConfig, Placement,
    ResourceRequirements, nullable,
};
use crate::time::Millis;

/// Docker's `ServiceSpec`.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceSpec {
    /// Unique in the cluster.
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    #[serde(deserialize_with = "nullable")]
    pub task_template: TaskSpec,
    /// Absent means replicated with one replica.
    #[serde(deserialize_with = "nullable")]
    pub mode: ServiceMode,
    pub update_config: Option<UpdateConfig>,
    pub rollback_config: Option<UpdateConfig>,
    /// Older clients' place for networks; counts when the task template names none.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<NetworkAttachmentConfig>,
    pub endpoint_spec: Option<EndpointSpec>,
    /// Ours: what must be true of other services before this one's tasks start.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<Dependency>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Ours: one entry of Compose's `depends_on`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Dependency {
    /// The full name of the other service.
    pub service: String,
    #[serde(default)]
    pub condition: DependencyCondition,
    /// Replace this service's tasks when the other's are replaced.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub restart: bool,
    /// The other service may be missing.
    #[serde(default, skip_serializing_if = "super::is_zero")]
    pub optional: bool,
}

/// What the other service must have reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum DependencyCondition {
    /// Every task has been started.
    #[default]
    #[serde(rename = "service_started")]
    Started,
    /// Every task runs, its health check passed.
    #[serde(rename = "service_healthy")]
    Healthy,
    /// Every task ended with exit code 0.
    #[serde(rename = "service_completed_successfully")]
    CompletedSuccessfully,
}

/// How many tasks and of which kind. Exactly one field is set; none means replicated.
#[apply(_ => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceMode {
    pub replicated: Option<Replicated>,
    pub global: Option<Empty>,
    pub replicated_job: Option<ReplicatedJob>,
    pub global_job: Option<Empty>,
}

/// `{}` in JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct Empty {}

/// A fixed number of equal tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Replicated {
    /// Absent means 1; stored as 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
}

/// Tasks that run to completion.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicatedJob {
    /// How many run at once; absent means 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent: Option<u64>,
    /// How many must complete; absent means `max_concurrent`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_completions: Option<u64>,
}

/// What every task of a service is made of. A change here replaces tasks.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskSpec {
    pub container_spec: Option<ContainerSpec>,
    pub resources: Option<ResourceRequirements>,
    pub restart_policy: Option<RestartPolicy>,
    pub placement: Option<Placement>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<NetworkAttachmentConfig>,
    pub log_driver: Option<LogDriver>,
    /// Counted up by clients to have every task replaced.
    #[serde(deserialize_with = "nullable")]
    pub force_update: u64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub runtime: String,
    #[serde(flatten)]
    pub extra: Extra,
}

/// When a task that ended is replaced.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestartPolicy {
    /// `none`, `on-failure` or `any`; empty means `any`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub condition: String,
    /// Nanoseconds between the end and the next start.
    pub delay: Option<i64>,
    /// 0 or absent: no limit.
    pub max_attempts: Option<u64>,
    /// Nanoseconds in which attempts are counted; 0 or absent: forever.
    pub window: Option<i64>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// How slots are replaced by an update or a rollback.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdateConfig {
    /// How many slots at once; 0 means all.
    #[serde(deserialize_with = "nullable")]
    pub parallelism: u64,
    /// Nanoseconds between two batches.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "super::is_zero")]
    pub delay: i64,
    /// `pause`, `continue` or `rollback`; empty means `pause`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub failure_action: String,
    /// Nanoseconds after a task's start in which its failure counts against the update; absent or
    /// 0 means 5 s.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "super::is_zero")]
    pub monitor: i64,
    /// 0 to 1.
    #[serde(deserialize_with = "nullable")]
    pub max_failure_ratio: f64,
    /// `stop-first` or `start-first`; empty means `stop-first`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub order: String,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Docker's default of `Monitor`.
pub const DEFAULT_MONITOR: Millis = Millis::from_secs(5);

impl UpdateConfig {
    /// What an absent config means: one at a time, pause on failure, stop first.
    #[must_use]
    pub fn absent() -> UpdateConfig {
        UpdateConfig { parallelism: 1, ..UpdateConfig::default() }
    }

    /// How long a fresh task is watched.
    #[must_use]
    pub fn effective_monitor(&self) -> Millis {
        if self.monitor <= 0 { DEFAULT_MONITOR } else { Millis::from_nanos(self.monitor) }
    }

    /// True for `start-first`.
    #[must_use]
    pub fn starts_first(&self) -> bool {
        self.order == "start-first"
    }
}

impl ServiceMode {
    /// Replicated with `replicas` tasks.
    #[must_use]
    pub fn replicated(replicas: u64) -> ServiceMode {
        ServiceMode {
            replicated: Some(Replicated { replicas: Some(replicas) }),
            ..ServiceMode::default()
        }
    }

    /// The mode in one word and its numbers.
    #[must_use]
    pub fn kind(&self) -> ModeKind {
        if self.global.is_some() {
            ModeKind::Global
        } else if self.global_job.is_some() {
            ModeKind::GlobalJob
        } else if let Some(job) = &self.replicated_job {
            let at_once = job.max_concurrent.unwrap_or(1);
            ModeKind::ReplicatedJob { at_once, total: job.total_completions.unwrap_or(at_once) }
        } else {
            let replicas = self.replicated.as_ref().and_then(|r| r.replicas).unwrap_or(1);
            ModeKind::Replicated { replicas }
        }
    }
}

/// [`ServiceMode`] with its defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModeKind {
    Replicated { replicas: u64 },
    Global,
    ReplicatedJob { at_once: u64, total: u64 },
    GlobalJob,
}

impl ServiceSpec {
    /// The stack that the service belongs to, by the label the docker CLI gives it.
    #[must_use]
    pub fn stack(&self) -> Option<&str> {
        self.labels.get(STACK_LABEL).map(String::as_str)
    }

    /// The networks that tasks are on.
    #[must_use]
    pub fn effective_networks(&self) -> &[NetworkAttachmentConfig] {
        let own = &self.task_template.networks;
        if own.is_empty() { &self.networks } else { own }
    }

    /// The update config with the default of an absent one.
    #[must_use]
    pub fn effective_update(&self) -> UpdateConfig {
        self.update_config.clone().unwrap_or_else(UpdateConfig::absent)
    }

    /// Whether a rebalancing starts the new task first. Without an update order it does, unless that
    /// would double a task that is the only one or that writes to a mount.
    #[must_use]
    pub fn moves_start_first(&self) -> bool {
        let config = self.effective_update();
        let mut mounts = self.task_template.container_spec.iter().flat_map(|c| &c.mounts);
        let may_overlap = matches!(self.mode.kind(), ModeKind::Replicated { replicas: 2.. })
            && mounts.all(|mount| mount.read_only || mount.r#type == "tmpfs");
        config.starts_first() || (config.order.is_empty() && may_overlap)
    }

    /// The rollback config with the default of an absent one. Its order defaults to the update's.
    #[must_use]
    pub fn effective_rollback(&self) -> UpdateConfig {
        let mut config = self.rollback_config.clone().unwrap_or_else(UpdateConfig::absent);
        if let Some(update) = self.update_config.as_ref().filter(|_| config.order.is_empty()) {
            config.order.clone_from(&update.order);
        }
        config
    }
}

/// The label by which services, networks, secrets and configs belong to a stack.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";

/// The label of a one-off command's container: the name of its service.
pub const ONE_OFF_LABEL: &str = "swarmctl.one-off";

/// The label of a job that the managers remove some time after its end (`"true"`).
pub const AUTO_REMOVE_LABEL: &str = "swarmctl.auto-remove";

/// The label of a secret or config that holds newer content of another one: the name of that.
pub const VERSION_OF_LABEL: &str = "swarmctl.version-of";

/// The label of a secret or config with newer versions: the name of the one that the stack uses now.
pub const CURRENT_VERSION_LABEL: &str = "swarmctl.current-version";

/// The service label that lets tasks find their own service's others before these are healthy (`"true"`):
/// for clustered programs that are healthy only once they have found each other.
/// The services of one stack that have it find each other too.
pub const NOT_READY_PEERS_LABEL: &str = "swarmctl.not-ready-peers";

/// Begins the service labels that choose its virtual address on a network, whose name follows.
pub const ADDRESS_LABEL_PREFIX: &str = "swarmctl.address.";

impl ServiceSpec {
    /// The virtual address that it asks for on the network of this name.
    #[must_use]
    pub fn static_address(&self, network: &str) -> Option<&str> {
        self.labels.get(&format!("{ADDRESS_LABEL_PREFIX}{network}")).map(String::as_str)
    }

    /// Whether it asks for a virtual address on any network.
    #[must_use]
    pub fn has_static_address(&self) -> bool {
        self.labels.keys().any(|key| key.starts_with(ADDRESS_LABEL_PREFIX))
    }
}

/// On the services that were created from a file for `docker compose`. It lacks the prefix of
/// settings, which managers of 0.2.0 refuse from deployers unless they know them.
pub const DIALECT_LABEL: &str = "org.swarmctl.dialect";

/// Whether `docker compose up` has made a container with these labels for the service `name` of
/// `stack`. Its project may have another name.
#[must_use]
pub fn is_compose_container(labels: &Labels, stack: &str, name: &str) -> bool {
    let label = |key: &str| labels.get(&format!("com.docker.compose.{key}"));
    label("oneoff").is_none_or(|it| it != "True")
        && label("service").is_some_and(|it| format!("{stack}_{}", it.replace('.', "-")) == name)
}

/// The container label with the ports that its engine lists as exposed, such as `80/tcp,53/udp`.
pub const EXPOSE_LABEL: &str = "org.swarmctl.expose";

/// The container label with the name that it gets in place of its task's, in a plain file's service.
pub const CONTAINER_NAME_LABEL: &str = "org.swarmctl.container-name";

/// The container label that tells apart the images which deploys have found under an unpinned tag.
pub const IMAGE_VERSION_LABEL: &str = "org.swarmctl.image-version";

/// The service label that says what becomes of tasks whose local volumes are on a node that cannot run
/// them: `stay` (the default), `move`, `per-node` or `shared`.
pub const LOCAL_VOLUMES_LABEL: &str = "swarmctl.local-volumes";

/// The service label with which clients that have no `--accept-data-loss` name the volumes and
/// directories that an update may leave behind, separated by commas.
pub const ACCEPT_DATA_LOSS_LABEL: &str = "swarmctl.accept-data-loss";

/// The service label that says how long tasks of a lost node wait for it before they start elsewhere: for
/// hosts that reboot. A duration such as `10m`.
pub const NODE_TIMEOUT_LABEL: &str = "swarmctl.node-timeout";
