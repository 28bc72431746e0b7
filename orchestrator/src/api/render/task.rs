//! Renders tasks. Shared templates and networks are rendered once per list.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::api::{
    AttachedIpam, AttachedNetwork, AttachedNetworkSpec, ContainerStatus, Index, NetworkAttachment,
    PortStatus, Task, TaskStatus,
};
use model::legacy_status::{encode_warning, not_ready_message};
use model::lifecycle::Desired;
use model::object::{self, Slot, TemplateVersion};
use model::spec::{ContainerSpec, Driver, IpamConfig, Labels, TaskSpec};
use model::{NetworkId, NodeId, ServiceId, TaskState};
use orchestrator_core::diagnosis::describe::{self, unmet_constraints, why, with_constraints};
use orchestrator_core::state::State;
use orchestrator_core::volumes;

use super::{Detail, States, brief};

/// Shows tasks of one state.
pub(in crate::api) struct TaskView<'a> {
    state: &'a State,
    states: States,
    detail: Detail,
    specs: BTreeMap<(ServiceId, TemplateVersion), Arc<TaskSpec>>,
    networks: BTreeMap<NetworkId, (Arc<AttachedNetwork>, u8)>,
    /// A cache of the constraints that no node meets, which many tasks may share.
    unmet: BTreeMap<(ServiceId, TemplateVersion), Option<String>>,
}

impl<'a> TaskView<'a> {
    pub(in crate::api) fn new(state: &'a State, states: States, detail: Detail) -> TaskView<'a> {
        TaskView {
            state,
            states,
            detail,
            specs: BTreeMap::new(),
            networks: BTreeMap::new(),
            unmet: BTreeMap::new(),
        }
    }

    /// The task as clients see it.
    pub(in crate::api) fn show(&mut self, task: &object::Task) -> Task {
        let service = self.state.service(task.service);
        let is_job = service.is_some_and(|s| super::is_job(&s.spec));
        Task {
            id: task.id.to_string(),
            version: task.meta.version.into(),
            created_at: task.meta.created_at.into(),
            updated_at: task.meta.updated_at.into(),
            // Its service may be gone from the overview already.
            name: if self.detail == Detail::Brief && task.desired == Desired::Remove {
                describe::slot_name(self.state, task)
            } else {
                String::new()
            },
            labels: Labels::new(),
            spec: self.spec(task),
            service_id: task.service.to_string(),
            slot: match task.slot {
                Slot::Replica(slot) => slot,
                Slot::Node(_) => 0,
            },
            node_id: node_of(task).map(|n| n.to_string()).unwrap_or_default(),
            status: self.status(task),
            desired_state: desired_name(task.desired, is_job, self.states).to_owned(),
            networks_attachments: match self.detail {
                Detail::Whole => task.attachments.iter().map(|a| self.attachment(*a)).collect(),
                Detail::Brief => Vec::new(),
            },
            job_iteration: is_job.then_some(Index { index: task.job_iteration }),
            waiting: task.waiting.as_ref().map(model::reason::Reason::for_clients),
            failures: task.restarts.in_a_row,
        }
    }

    fn status(&mut self, task: &object::Task) -> TaskStatus {
        let status = &task.status;
        let err = match &task.waiting {
            _ if let Some(why) = describe::unreachable(self.state, task) => why,
            Some(reason) if status.error.is_empty() => {
                let unmet = || {
                    let known = self.unmet.entry((task.service, task.template));
                    known.or_insert_with(|| unmet_constraints(self.state, task)).clone()
                };
                with_constraints(why(self.state, task, reason), reason, unmet)
            }
            None if let Some(why) = status.not_ready() => not_ready_message(why),
            None if status.error.is_empty() => {
                let container = status.container.as_ref();
                let warning = container.map(|c| encode_warning(&c.created_directories, &c.warning));
                let warning = warning.filter(|w| !w.is_empty());
                warning.or_else(|| volumes::moved(self.state, task)).unwrap_or_default()
            }
            _ => status.error.clone(),
        };
        let message = match status.state {
            TaskState::Pending if status.message.is_empty() => "pending task scheduling".to_owned(),
            _ => status.message.clone(),
        };
        // An unassigned task has no container; once it is assigned, some clients require the field.
        let container_status = task.node.map(|_| {
            let container = status.container.clone().unwrap_or_default();
            ContainerStatus {
                container_id: container.id,
                pid: container.pid,
                exit_code: container.exit_code.unwrap_or(0),
                created_directories: container.created_directories,
            }
        });
        TaskStatus {
            timestamp: status.since.into(),
            state: state_name(self.state, task, self.states).to_owned(),
            message,
            err,
            not_ready: status.not_ready.clone(),
            container_status,
            port_status: PortStatus { ports: status.ports.clone() },
        }
    }

    /// The spec that the task was created from. Clients fail on a task without a container spec.
    fn spec(&mut self, task: &object::Task) -> Arc<TaskSpec> {
        let key = (task.service, task.template);
        if let Some(spec) = self.specs.get(&key) {
            return spec.clone();
        }
        let service = self.state.service(task.service);
        let template = service.and_then(|s| s.templates.get(&task.template));
        let mut spec = match (template, self.detail) {
            (None, _) => TaskSpec::default(),
            (Some(template), Detail::Whole) => template.task.clone(),
            (Some(template), Detail::Brief) => brief::task_spec(&template.task),
        };
        spec.container_spec.get_or_insert_with(ContainerSpec::default);
        let spec = Arc::new(spec);
        self.specs.insert(key, spec.clone());
        spec
    }

    fn attachment(&mut self, attachment: object::Attachment) -> NetworkAttachment {
        let state = self.state;
        let (network, prefix) = self.networks.entry(attachment.network).or_insert_with(|| {
            match state.network(attachment.network) {
                Some(network) => (Arc::new(attached(network)), network.subnet.prefix),
                None => {
                    let id = attachment.network.to_string();
                    (Arc::new(AttachedNetwork { id, ..AttachedNetwork::default() }), 32)
                }
            }
        });
        NetworkAttachment {
            network: network.clone(),
            addresses: vec![format!("{}/{prefix}", attachment.address)],
        }
    }
}

/// The task's node. A global service's task has one before it is placed, and clients name the task
/// after it.
pub(in crate::api) fn node_of(task: &object::Task) -> Option<NodeId> {
    match task.slot {
        Slot::Node(node) => Some(node),
        Slot::Replica(_) => task.node,
    }
}

/// The state's name in the requested set. A draining task's container is still running, which a
/// client waiting for it to stop (to copy a volume, for example) must see.
/// Docker's only state for a task on a node that is down is `orphaned`.
fn state_name(state: &State, task: &object::Task, states: States) -> &'static str {
    match (task.status.state, states) {
        (_, States::Docker) if state.is_unreachable(task) => TaskState::Orphaned.name(),
        (TaskState::Draining, States::Docker) => TaskState::Running.name(),
        _ => describe::state_name(state, task),
    }
}

/// The desired state's name in the requested set. For a job's tasks it is `complete`.
fn desired_name(desired: Desired, is_job: bool, states: States) -> &'static str {
    match (desired, states) {
        (Desired::Ready, _) => "ready",
        (Desired::Running, _) if is_job => "complete",
        (Desired::Running, _) => "running",
        (Desired::Draining, States::Exact) => "draining",
        (Desired::Draining, States::Docker) | (Desired::Shutdown, _) => "shutdown",
        (Desired::Remove, _) => "remove",
    }
}

/// A network as embedded in tasks.
fn attached(network: &object::Network) -> AttachedNetwork {
    let spec = &network.spec;
    let requested = spec.ipam.as_ref();
    let mut options = spec.options.clone();
    options.insert(super::network::VXLAN_OPTION.to_owned(), network.vni.to_string());
    AttachedNetwork {
        id: network.id.to_string(),
        version: network.meta.version.into(),
        created_at: network.meta.created_at.into(),
        updated_at: network.meta.updated_at.into(),
        spec: AttachedNetworkSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            driver_configuration: Driver {
                name: spec.driver.clone(),
                options: spec.options.clone(),
            },
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            ipam_options: requested.map(|ipam| AttachedIpam {
                driver: Driver { name: ipam.driver.clone(), options: ipam.options.clone() },
                configs: ipam.config.clone(),
            }),
            scope: "swarm".to_owned(),
        },
        driver_state: Driver { name: "overlay".to_owned(), options },
        ipam_options: AttachedIpam {
            driver: Driver { name: "default".to_owned(), options: Labels::new() },
            configs: vec![IpamConfig {
                subnet: network.subnet.to_string(),
                gateway: super::network::gateway(network),
                ..IpamConfig::default()
            }],
        },
    }
}
