//! Maps log entries to the parts of each node's orders that they may change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::object::Service;
use model::spec::DIALECT_LABEL;
use model::wire::orders::ServiceOrder;
use model::{ConfigId, FeatureLevel, NetworkId, NodeId, SecretId, ServiceId, TaskId};

use super::backends::SentService;
use super::{parts, table};
use crate::State;
use crate::command::{AppliedEntry, ChangeKind, ObjectRef};
use crate::kinds::ObjectKey;
use crate::one_shot::awaits_setup;

/// The parts of orders that some entries touch.
#[derive(Default)]
pub(super) struct TouchedParts {
    pub(super) cluster: bool,
    /// Own description changed; also sent to the nodes whose orders name it.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The nodes on which the record of a volume has changed.
    pub(super) copies: BTreeSet<NodeId>,
    /// On the node that has the task.
    pub(super) tasks: BTreeMap<NodeId, BTreeSet<TaskId>>,
    pub(super) services: BTreeSet<ServiceId>,
    /// Tasks whose entries differ from those sent, of services that can be patched.
    pub(super) backends: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    pub(super) networks: BTreeMap<NetworkId, table::TouchedMembers>,
    /// Updated or removed ones. A new one reaches a node with the first task that needs it.
    pub(super) secrets: BTreeSet<SecretId>,
    /// A certificate, or which version of one is in use, may have changed.
    pub(super) ingress_secrets: bool,
    pub(super) configs: BTreeSet<ConfigId>,
}

/// Every service that has changed, as it was then: most changes do not affect its tasks' orders.
#[derive(Clone, Debug, Default)]
pub(super) struct SeenServices {
    services: BTreeMap<ServiceId, Arc<Service>>,
    /// The ACME challenges at the last change of the cluster.
    challenges: Option<Vec<SecretId>>,
    /// The feature level then.
    level: Option<FeatureLevel>,
}

impl TouchedParts {
    /// `sent` holds the services as last sent to nodes.
    pub(super) fn by<'a>(
        applied: impl IntoIterator<Item = &'a AppliedEntry>,
        state: &State,
        seen: &mut SeenServices,
        sent: &BTreeMap<ServiceId, SentService>,
    ) -> TouchedParts {
        let mut touched = TouchedParts::default();
        let applied: Vec<&AppliedEntry> = applied.into_iter().collect();
        touched.cluster |= applied.iter().any(|entry| entry.volumes_changed);
        for change in applied.iter().flat_map(|entry| &entry.keyed) {
            if let ObjectKey::Volume((_, node)) = change.key {
                touched.copies.insert(node);
            }
        }
        let mut stacks = BTreeSet::new();
        for change in applied.into_iter().flat_map(|a| &a.changes) {
            if let ObjectRef::Service(id) = change.object {
                let known = state.service(id).into_iter().chain(seen.services.get(&id));
                stacks.extend(known.filter_map(|it| it.spec.stack().map(str::to_owned)));
                // A new leader does not know the stack of a service that is gone.
                if state.service(id).is_none() && !seen.services.contains_key(&id) {
                    let awaiting = sent.values().filter(|it| it.order.awaits_setup);
                    stacks.extend(awaiting.filter_map(|it| it.order.stack.clone()));
                }
            }
            match change.object {
                ObjectRef::Cluster => {
                    touched.cluster = true;
                    // Its settings decide whether Traefik's labels count.
                    touched.services.extend(state.routable());
                    // Ports are checked from a feature level on.
                    if seen.level.replace(state.level()) != Some(state.level()) {
                        touched.services.extend(state.services().map(|service| service.id));
                        touched.copies.extend(state.nodes().map(|node| node.id));
                    }
                    // And whether old nodes may serve routes.
                    touched.nodes.extend(state.old_nodes().map(|node| node.id));
                    touched.ingress_secrets |= seen.challenges_changed(state);
                }
                ObjectRef::Node(id) => {
                    touched.nodes.insert(id);
                    // Manager addresses are sent to all nodes.
                    touched.cluster = true;
                    let own = touched.tasks.entry(id).or_default();
                    own.extend(state.tasks_on(id).map(|t| t.id));
                }
                ObjectRef::Service(id) if change.is_scaling => {
                    // Whether an unreachable task is a backend depends on the number of replicas.
                    touched.services.extend(state.unreachable_tasks(id).next().map(|_| id));
                }
                ObjectRef::Service(id) => {
                    touched.services.insert(id);
                    if seen.is_unchanged(state, id) {
                        continue;
                    }
                    // Its name, labels and registry credentials are in its tasks' orders.
                    for task in state.tasks_of(id) {
                        if let Some(node) = task.node {
                            touched.tasks.entry(node).or_default().insert(task.id);
                        }
                    }
                }
                ObjectRef::Task(id) => {
                    let Some(place) = &change.task else { continue };
                    match sent.get(&place.service).map(|sent| &sent.order) {
                        Some(order) if serves_as_sent(state, order, id) => {}
                        Some(order) if order.canary.is_none() => {
                            touched.backends.entry(place.service).or_default().insert(id);
                        }
                        Some(_) | None => {
                            touched.services.insert(place.service);
                        }
                    }
                    for network in &place.networks {
                        let on = touched.networks.entry(*network).or_default();
                        on.tasks.insert(id);
                        on.nodes.extend(place.node);
                    }
                    if let Some(node) = place.node {
                        touched.tasks.entry(node).or_default().insert(id);
                    }
                }
                ObjectRef::Network(id) => {
                    touched.networks.entry(id).or_default().itself = true;
                }
                ObjectRef::Secret(id) => {
                    touched.secrets.extend((change.kind != ChangeKind::Created).then_some(id));
                    touched.ingress_secrets |= state.has_ingress_secrets();
                }
                ObjectRef::Config(id) if change.kind != ChangeKind::Created => {
                    touched.configs.insert(id);
                }
                _ => {}
            }
        }
        // Whether a service awaits its set-up depends on the others of its stack.
        let others = stacks.iter().flat_map(|it| state.stack_services(it)).filter(|it| {
            sent.get(&it.id).is_some_and(|sent| sent.order.awaits_setup != awaits_setup(state, it))
        });
        touched.services.extend(others.map(|it| it.id));
        // So do the images that fill its volumes.
        let plain = stacks.iter().flat_map(|it| state.stack_services(it));
        let plain = plain.filter(|it| it.spec.labels.contains_key(DIALECT_LABEL));
        for task in plain.flat_map(|it| state.tasks_of(it.id)).filter(|it| !it.has_run()) {
            if let Some(node) = task.node {
                touched.tasks.entry(node).or_default().insert(task.id);
            }
        }
        touched.backends.retain(|service, _| !touched.services.contains(service));
        touched
    }
}

impl SeenServices {
    fn challenges_changed(&mut self, state: &State) -> bool {
        let now = Some(state.acme_challenges().collect());
        std::mem::replace(&mut self.challenges, now) != self.challenges
    }

    /// Whether the service's last change leaves the orders of its existing tasks as they are.
    fn is_unchanged(&mut self, state: &State, id: ServiceId) -> bool {
        let Some(now) = state.service(id) else {
            self.services.remove(&id);
            return false;
        };
        let Some(before) = self.services.insert(id, now.clone()) else { return false };
        before.spec.name == now.spec.name
            && before.spec.labels == now.spec.labels
            && before.spec.update_config.is_none() == now.spec.update_config.is_none()
            && before.removed == now.removed
            && before.registry_auth == now.registry_auth
            && before.templates.iter().all(|(version, was)| {
                now.templates.get(version).is_none_or(|it| it.sidecar_mounts == was.sidecar_mounts)
            })
    }
}

/// Whether the task's backend entry, or its absence, matches what was sent. Most task reports do
/// not change it.
fn serves_as_sent(state: &State, sent: &ServiceOrder, task: TaskId) -> bool {
    let now = state.task(task);
    // Only a change of the service moves a task from one list to the other.
    let backend = sent.backends.get(&task).or_else(|| sent.canary.as_ref()?.backends.get(&task));
    backend == now.and_then(|task| parts::backend(state, task)).as_ref()
        && sent.not_ready.get(&task) == now.and_then(|task| parts::not_ready(state, task)).as_ref()
}
