//! A task's order, and the objects that it is built from.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ServiceId;
use model::lifecycle::Desired;
use model::object::{Node, Service, Slot, Task, Template, TemplateVersion};
use model::spec::{DIALECT_LABEL, Labels, Mount, TaskSpec};
use model::wire::orders::{Orders, TaskOrder, VolumeFill};

use super::expand::{expand, task_name};
use super::parts::is_active;
use crate::State;
use crate::placeholders;
use crate::specs::{config_ids, secret_ids};
use crate::state::overlay_networks;
use crate::upgrade::has_templates;

/// The specs without placeholders, which all tasks of a template share. Valid for one state.
pub(super) type SharedSpecs = BTreeMap<(ServiceId, TemplateVersion), Arc<TaskSpec>>;

/// All that an order depends on. The leader keeps this for each task in place of the order, which
/// takes kilobytes.
#[derive(Clone, Debug)]
pub(super) struct TaskSource {
    task: Arc<Task>,
    service: Arc<Service>,
    template: Arc<Template>,
    node: Arc<Node>,
    has_templates: bool,
    fills: Vec<VolumeFill>,
}

impl TaskSource {
    pub(super) fn of(state: &State, task: &Arc<Task>) -> Option<TaskSource> {
        let service = state.service(task.service)?.clone();
        let template = service.templates.get(&task.template)?.clone();
        let node = state.node(task.node?)?.clone();
        // The secrets of a removed service may go before its tasks do.
        let has_templates = service.removed.is_none() && has_templates(state, &template.task);
        let fills = super::fills::of(state, &service, task);
        Some(TaskSource { task: task.clone(), service, template, node, has_templates, fills })
    }

    pub(super) fn order(&self, specs: &mut SharedSpecs) -> TaskOrder {
        let TaskSource { task, service, template, node, has_templates, fills } = self;
        let name = task_name(service, task);
        let mut labels = Labels::from([
            ("com.docker.swarm.node.id".to_owned(), node.id.to_string()),
            ("com.docker.swarm.service.id".to_owned(), service.id.to_string()),
            ("com.docker.swarm.service.name".to_owned(), service.spec.name.clone()),
            ("com.docker.swarm.task".to_owned(), String::new()),
            ("com.docker.swarm.task.id".to_owned(), task.id.to_string()),
            ("com.docker.swarm.task.name".to_owned(), name.clone()),
        ]);
        if let Some(stack) = &template.stack {
            labels.insert(model::spec::STACK_LABEL.to_owned(), stack.clone());
        }
        let keeps_volumes = crate::volumes::keeps_anonymous_volumes(service);
        // The agent reads it from the container, when the order may be gone.
        let dialect = service.spec.labels.get_key_value(DIALECT_LABEL);
        let dialect = dialect.filter(|_| keeps_volumes && service.one_off.is_none());
        labels.extend(dialect.map(|(key, value)| (key.clone(), value.clone())));
        TaskOrder {
            id: task.id,
            service: service.id,
            service_name: service.spec.name.clone(),
            stack: template.stack.clone(),
            template: task.template,
            slot: task.slot,
            spec: self.spec(specs),
            name,
            desired: desired(task),
            // The planner holds a start back by `Ready`; the time is for show.
            not_before: task.not_before.filter(|_| task.desired == Desired::Ready),
            attachments: task.attachments.clone(),
            host_ports: template.host_ports.clone(),
            labels,
            registry_auth: service.registry_auth.clone(),
            keeps_volumes,
            awaits_health: awaits_health(service, template, task),
            fills: fills.clone(),
            service_labels: if *has_templates {
                service.spec.labels.clone()
            } else {
                Labels::new()
            },
        }
    }

    fn spec(&self, specs: &mut SharedSpecs) -> Arc<TaskSpec> {
        let TaskSource { task, service, template, node, .. } = self;
        if let Some(spec) = specs.get(&(service.id, task.template)) {
            return spec.clone();
        }
        let mut spec = template.task.clone();
        if let Some(container) = &mut spec.container_spec {
            expand(&mut container.hostname, service, task, node);
            if container.hostname.is_empty() {
                container.hostname =
                    lasting_hostname(service, template, task.slot).unwrap_or_default();
            }
            placeholders::in_env_and_mounts(container, |text| expand(text, service, task, node));
        }
        let spec = Arc::new(spec);
        if *spec == template.task {
            specs.insert((service.id, task.template), spec.clone());
        }
        spec
    }

    /// The order, unless it equals that of `sent`. Most reports are settled without building one.
    pub(super) fn order_unless(
        &self,
        sent: Option<&TaskSource>,
        specs: &mut SharedSpecs,
    ) -> Option<TaskOrder> {
        let Some(sent) = sent else { return Some(self.order(specs)) };
        let (old, new) = (&sent.task, &self.task);
        let is_same = Arc::ptr_eq(&sent.service, &self.service)
            && Arc::ptr_eq(&sent.node, &self.node)
            && (sent.has_templates, &sent.fills) == (self.has_templates, &self.fills)
            && (desired(old), old.desired, old.not_before)
                == (desired(new), new.desired, new.not_before)
            && old.has_run() == new.has_run()
            && old.attachments == new.attachments;
        (!is_same)
            .then(|| self.order(specs))
            .filter(|new| *new != sent.order(&mut SharedSpecs::new()))
    }

    pub(super) fn is_active(&self) -> bool {
        is_active(&self.task)
    }

    /// Whether the task keeps a network, secret or config on its node.
    pub(super) fn has_needs(&self) -> bool {
        let mut containers = self.template.task.container_spec.iter();
        let has_files = containers.any(|c| !c.secrets.is_empty() || !c.configs.is_empty());
        self.is_active() && (has_files || !self.task.attachments.is_empty())
    }

    /// Whether the task names a network, secret or config that the orders lack.
    pub(super) fn is_lacking_in(&self, orders: &Orders) -> bool {
        self.task.attachments.iter().any(|a| !orders.networks.contains_key(&a.network))
            || secret_ids(&self.template.task).any(|id| !orders.secrets.contains_key(&id))
            || config_ids(&self.template.task).any(|id| !orders.configs.contains_key(&id))
    }
}

/// Under Compose a container keeps its host name through restarts, and RabbitMQ files its data by
/// it. A container with the Docker socket needs the default, by which it looks itself up.
///
/// Whether there is one must not depend on the task, because [`SharedSpecs`] would pass a lack on.
pub(super) fn lasting_hostname(
    service: &Service,
    template: &Template,
    slot: Slot,
) -> Option<String> {
    const MAX_LENGTH: usize = 63;
    let (Slot::Replica(number), container) = (slot, template.task.container_spec.as_ref()?) else {
        return None;
    };
    let is_wanted = service.spec.labels.contains_key(DIALECT_LABEL)
        || model::exclusive::image_name(container) == "rabbitmq";
    let is_attached = !overlay_networks(template).is_empty() || !service.endpoint.vips.is_empty();
    if !is_wanted
        || !is_attached
        || container.engine.as_ref().is_some_and(|it| !it.uts_mode.is_empty())
        || container.mounts.iter().any(Mount::is_docker_socket)
    {
        return None;
    }
    let name = format!("{}-{number}", service.spec.name);
    let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    Some(name[name.len().saturating_sub(MAX_LENGTH)..].trim_start_matches('-').to_owned())
}

/// Compose stops no container for its health check, but a file that asks for rolling updates needs
/// them to fail. A database would take a set-up that was cut short for done.
fn awaits_health(service: &Service, template: &Template, task: &Task) -> bool {
    (service.spec.labels.contains_key(DIALECT_LABEL) && service.spec.update_config.is_none())
        || (!task.has_run() && model::exclusive::exclusive_mounts(&template.task).next().is_some())
}

/// An ended task must never run again; a lost one keeps its container like any other.
fn desired(task: &Task) -> Desired {
    match task.status.state {
        state if state.is_terminal() => task.desired.max(Desired::Shutdown),
        _ => task.desired,
    }
}
