//! A stored service: its spec, task templates, endpoint and rollout state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Answers, AutomationState, AutomationStatus, DeployOutcome, Meta, SpecOutcomes};
use crate::automation::AutomationSettings;
use crate::spec::{
    BindOptions, ContainerSpec, Mount, NetworkAttachmentConfig, PortConfig, ServiceSpec, TaskSpec,
};
use crate::time::Timestamp;
use crate::{NetworkId, NodeId, ServiceId};

/// What a takeover of a Docker Swarm asks of the planner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TakeoverHold {
    /// No task is created before the cluster knows where the data is.
    Stopped,
    /// Tasks go to their nodes in the Swarm, which have the image and whose ports clients know.
    Pinned(BTreeSet<NodeId>),
}

/// A service: its spec, its addresses, how far its change has come.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Service {
    pub id: ServiceId,
    pub meta: Meta,
    /// Stored resolved: networks, secrets and configs by id, mode with its numbers.
    pub spec: Arc<ServiceSpec>,
    /// What `rollback` restores: the spec before the last update. From level 3 on, an update does
    /// not replace one that has served with one that has not.
    pub previous_spec: Option<Arc<ServiceSpec>>,
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub outcomes: SpecOutcomes,
    /// The template that tasks should have.
    pub template: TemplateVersion,
    /// The current template and every other one that a task still has.
    pub templates: BTreeMap<TemplateVersion, Arc<Template>>,
    pub endpoint: ServiceEndpoint,
    /// The running or stopped rollout.
    pub rollout: Option<Rollout>,
    /// For a job: the number of this run.
    pub job: Option<JobStatus>,
    /// Set for the temporary job of `swarmctl run`. From feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_off: Option<Box<super::OneOff>>,
    /// Set while a takeover moves it here, or until a client updates it. From feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takeover: Option<TakeoverHold>,
    /// Registry credentials for its images, as the client's `X-Registry-Auth` had them. Never shown.
    pub registry_auth: Option<String>,
    /// Removal was accepted: hidden from clients, is removed when its last task has gone.
    pub removed: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub automation: AutomationState,
    /// Parsed from the labels when the spec is stored or a snapshot is loaded; empty at level 1.
    #[serde(skip)]
    pub settings: AutomationSettings,
}

impl Service {
    /// The task of its current template. Unlike that of its spec, it has the
    /// [formerly anonymous](crate::anonymous) volumes.
    #[must_use]
    pub fn task(&self) -> &TaskSpec {
        self.templates.get(&self.template).map_or(&self.spec.task_template, |it| &it.task)
    }

    /// Whether tasks of this template are up to date. The restart policy is always read from the
    /// current template, so changing it does not replace running tasks.
    #[must_use]
    pub fn is_current(&self, template: TemplateVersion) -> bool {
        let known = self.templates.get(&template).zip(self.templates.get(&self.template));
        template == self.template || known.is_some_and(|(one, other)| one.makes_the_same(other))
    }
}

/// Numbers the templates of one service: the log position of the write that created it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct TemplateVersion(pub u64);

impl TemplateVersion {
    /// Unspecified.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        *self == TemplateVersion::default()
    }
}

/// Everything whose change replaces tasks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Template {
    pub task: TaskSpec,
    /// Host-mode ports belong to the container, so a change of them replaces tasks.
    pub host_ports: Vec<PortConfig>,
    /// Labels of the service that the container carries (the stack's name).
    pub stack: Option<String>,
    /// The mounts of the spec, if `task` also has [formerly anonymous](crate::anonymous) volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared_mounts: Option<Vec<Mount>>,
    /// The targets of the mounts that `task`, unlike the spec, declares as not exclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sidecar_mounts: Vec<String>,
}

impl Template {
    /// The task template of a spec. A service that publishes an ingress port and is on no network
    /// gets the ingress network, so that its tasks have an address.
    #[must_use]
    pub fn of(spec: &ServiceSpec, ingress: Option<NetworkId>) -> Template {
        let mut task = spec.task_template.clone();
        task.networks = spec.effective_networks().to_vec();
        let ports = spec.endpoint_spec.as_ref().map(|e| e.ports.as_slice()).unwrap_or_default();
        let publishes = ports.iter().any(|p| !p.publish_mode.is_host());
        // Clients see the default for an absent condition and write it back, which is not a change.
        if let Some(policy) = task.restart_policy.as_mut().filter(|p| p.condition.is_empty()) {
            "any".clone_into(&mut policy.condition);
        }
        if publishes
            && task.networks.is_empty()
            && let Some(ingress) = ingress
        {
            let target = ingress.to_string();
            task.networks.push(NetworkAttachmentConfig { target, ..Default::default() });
        }
        Template {
            task,
            host_ports: ports.iter().filter(|p| p.publish_mode.is_host()).cloned().collect(),
            stack: spec.stack().map(str::to_owned),
            declared_mounts: None,
            sidecar_mounts: Vec::new(),
        }
    }

    /// Whether a port of the host limits it to one task on each node, and it has no database, which
    /// must not come to run on an empty volume unasked.
    #[must_use]
    pub fn spreads_by_port(&self) -> bool {
        self.host_ports.iter().any(|it| it.published_port != 0)
            && crate::exclusive::exclusive_mounts(&self.task).next().is_none()
    }

    /// Whether tasks of one template satisfy the other. The restart policy is read when a task
    /// ends. Placement is checked against the task's node, not how it was chosen. Aliases are known
    /// to the cluster's DNS, not to containers.
    #[must_use]
    pub fn makes_the_same(&self, other: &Template) -> bool {
        if let Some(declared) = self.as_declared() {
            return declared.makes_the_same(other);
        }
        if let Some(declared) = other.as_declared() {
            return self.makes_the_same(&declared);
        }
        let TaskSpec {
            container_spec,
            resources,
            restart_policy: _,
            placement: _,
            networks,
            log_driver,
            force_update,
            runtime,
            extra,
        } = &self.task;
        let task = &other.task;
        same_container(container_spec.as_ref(), task.container_spec.as_ref())
            && same_word(runtime, &task.runtime, "container")
            && (resources, log_driver) == (&task.resources, &task.log_driver)
            && same(networks, &task.networks, same_attachment)
            && (force_update, extra) == (&task.force_update, &task.extra)
            && self.stack == other.stack
            && (same(&self.host_ports, &other.host_ports, PartialEq::eq)
                || self.leaves_open(other).next().is_some())
    }

    /// Ports of the host that are open on every address in containers of this template, while the
    /// other one names an address of loopback and nothing else about ports differs. Stack files
    /// named such addresses when they had no effect: a running container is not replaced for one,
    /// and users are warned instead.
    pub fn leaves_open<'a>(&'a self, other: &'a Template) -> impl Iterator<Item = &'a PortConfig> {
        let adds =
            |one: &PortConfig, other: &PortConfig| one.host_ip.is_empty() && other.is_on_loopback();
        let fits = |one: &PortConfig, other: &PortConfig| {
            one == other
                || adds(one, other)
                    && PortConfig { host_ip: other.host_ip.clone(), ..one.clone() } == *other
        };
        let fit = self.stack.is_some() && same(&self.host_ports, &other.host_ports, fits);
        let both = self.host_ports.iter().zip(&other.host_ports).filter(move |_| fit);
        both.filter(move |(one, other)| adds(one, other)).map(|(_, other)| other)
    }
}

fn same_container(one: Option<&ContainerSpec>, other: Option<&ContainerSpec>) -> bool {
    let (Some(spec), Some(wanted)) = (one, other) else { return one == other };
    let as_wanted = || ContainerSpec {
        isolation: wanted.isolation.clone(),
        mounts: wanted.mounts.clone(),
        ..spec.clone()
    };
    spec == wanted
        || same_word(&spec.isolation, &wanted.isolation, "default")
            && same(&spec.mounts, &wanted.mounts, same_mount)
            && as_wanted() == *wanted
}

/// Permission to create a directory matters only before the container exists.
fn same_mount(one: &Mount, other: &Mount) -> bool {
    let settled = |mount: &Mount| {
        let options = mount.bind_options.clone().unwrap_or_default();
        let options = BindOptions { create_mountpoint: false, if_new: false, ..options };
        Mount { bind_options: Some(options), ..mount.clone() }
    };
    one == other || settled(one) == settled(other)
}

fn same_attachment(one: &NetworkAttachmentConfig, other: &NetworkAttachmentConfig) -> bool {
    let NetworkAttachmentConfig { target, aliases: _, driver_opts, extra } = one;
    (target, driver_opts, extra) == (&other.target, &other.driver_opts, &other.extra)
}

/// Whether two lists are the same, item by item.
fn same<T>(one: &[T], other: &[T], is_same: impl Fn(&T, &T) -> bool) -> bool {
    one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
}

/// Some clients leave a default out, others write it.
fn same_word(one: &str, other: &str, default: &str) -> bool {
    let or_default = |word| if str::is_empty(word) { default } else { word };
    or_default(one) == or_default(other)
}

/// How a service is reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceEndpoint {
    /// The spec's ports, each with a published port.
    pub ports: Vec<PortConfig>,
    /// The virtual address on each network; empty for `dnsrr`.
    pub vips: BTreeMap<NetworkId, Ipv4Addr>,
}

/// A change from one template to another, slot by slot.
///
/// Which slots are done is not kept: a slot is done when its task has the current template and has
/// been running for the monitor time. Only state that cannot be derived from the tasks is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    pub kind: RolloutKind,
    pub state: RolloutState,
    pub started_at: Timestamp,
    pub ended_at: Option<Timestamp>,
    pub message: String,
    /// When the last batch was started; the next waits for the delay from the end of that batch.
    pub last_batch_at: Option<Timestamp>,
    /// New tasks that failed within the monitor time, counted once each.
    pub failures: u32,
    /// An update that rolled back automatically. Its spec is not a rollback target.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub undid_itself: bool,
    /// The start of the update that has rolled itself back. From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<Timestamp>,
    /// Set for a rollback.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<RollbackCause>,
    /// The ports on which all tasks listened before the change. From level 3 on.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub open_ports: BTreeSet<u16>,
    /// Those of the update, also in the rollback that they have caused. From level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answers: Option<Box<Answers>>,
}

/// Why a service rolls back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RollbackCause {
    /// A client asked for the previous spec.
    Requested,
    /// The update failed, or its trial was aborted.
    Failure,
    /// Its stack returns to an earlier revision. From level 3 on.
    Stack,
}

/// The status message of a manual rollback in progress.
pub const MANUAL_ROLLBACK: &str = "manually requested rollback";

/// Which of the two configs drives a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RolloutKind {
    Update,
    Rollback,
}

/// How a rollout is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RolloutState {
    Running,
    Paused,
    Completed,
}

impl Rollout {
    /// Forgets its failures as it is resumed. Its answers are in doubt, because with no task left to
    /// replace it would otherwise complete before a request is counted.
    pub fn start_afresh(&mut self) {
        self.failures = 0;
        self.answers = self.answers.take().filter(|_| self.kind == RolloutKind::Update).map(|it| {
            let verdict = super::AnswerVerdict::Doubtful;
            Box::new(if it.are_worse() {
                Answers { verdict, baseline: super::AnswerBaseline::Inherited, ..*it }
            } else {
                Answers { verdict, requests: 0, errors: 0, ..*it }
            })
        });
    }

    /// Docker's `UpdateStatus.State`.
    #[must_use]
    pub fn docker_state(&self) -> &'static str {
        // Clients wait for a stack's rollback as for a deploy, which has failed if it rolls back.
        let is_deploy = self.cause == Some(RollbackCause::Stack);
        let kind = if is_deploy { RolloutKind::Update } else { self.kind };
        match (kind, self.state) {
            (RolloutKind::Update, RolloutState::Running) => "updating",
            (RolloutKind::Update, RolloutState::Paused) => "paused",
            (RolloutKind::Update, RolloutState::Completed) => "completed",
            (RolloutKind::Rollback, RolloutState::Running) => "rollback_started",
            (RolloutKind::Rollback, RolloutState::Paused) => "rollback_paused",
            (RolloutKind::Rollback, RolloutState::Completed) => "rollback_completed",
        }
    }
}

impl Service {
    /// The spec that a rollback would bring back.
    #[must_use]
    pub fn rollback_spec(&self) -> Option<&Arc<ServiceSpec>> {
        let undone = self.rollout.as_ref().is_some_and(|rollout| rollout.undid_itself);
        let is_bad = matches!(
            self.outcomes.previous,
            Some(DeployOutcome::Failed | DeployOutcome::RolledBack)
        );
        self.previous_spec.as_ref().filter(|_| !undone && !is_bad)
    }

    /// The newest spec that is recorded as having served. Without a record it is the previous one,
    /// unless that was undone or never finished its trial.
    #[must_use]
    pub fn last_served_spec(&self) -> Option<&Arc<ServiceSpec>> {
        match self.outcomes.previous {
            _ if self.outcomes.has_served => Some(&self.spec),
            Some(DeployOutcome::Served) => self.previous_spec.as_ref(),
            Some(_) => None,
            None => {
                self.rollback_spec().filter(|_| AutomationStatus::previous(self).trial.is_none())
            }
        }
    }

    /// Whether an update or a rollback is running or paused.
    #[must_use]
    pub fn has_open_rollout(&self) -> bool {
        self.rollout.as_ref().is_some_and(|it| it.state != RolloutState::Completed)
    }

    /// How the new tasks of its last update have answered, unless that was rolled back.
    #[must_use]
    pub fn answers(&self) -> Option<&Answers> {
        self.rollout.as_ref().filter(|it| it.kind == RolloutKind::Update)?.answers.as_deref()
    }

    /// Which run of a job this is; 0 for a service that is not a job.
    #[must_use]
    pub fn iteration(&self) -> u64 {
        self.job.map_or(0, |job| job.iteration)
    }
}

/// Which run of a job this is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobStatus {
    pub iteration: u64,
    pub last_execution: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_name_on_a_network_makes_the_same_containers_and_another_network_does_not() {
        let on = |target: &str, alias: &str| {
            let (target, aliases) = (target.to_owned(), vec![alias.to_owned()]);
            let networks = vec![NetworkAttachmentConfig { target, aliases, ..Default::default() }];
            let task_template = TaskSpec { networks, ..TaskSpec::default() };
            Template::of(&ServiceSpec { task_template, ..ServiceSpec::default() }, None)
        };
        assert!(on("a", "db").makes_the_same(&on("a", "mysql")));
        assert!(!on("a", "db").makes_the_same(&on("b", "db")));
    }
}
