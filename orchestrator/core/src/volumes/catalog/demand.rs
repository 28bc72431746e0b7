//! Finds the services whose next task would mount a copy of a volume.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::Desired;
use model::object::{Service, Slot, Template};
use model::spec::ModeKind;
use model::storage::VolumeName;
use model::{NodeId, ServiceId};

use crate::volumes::location;
use crate::{State, volumes};

/// Built once for a request, so that a list does not visit every slot for every volume.
pub(super) struct Demand<'a> {
    state: &'a State,
    /// By name and node. A slot that is bound to no node claims every copy.
    replicated: BTreeMap<(VolumeName, Option<NodeId>), BTreeSet<ServiceId>>,
    /// Services that use whatever a node has.
    per_node: Vec<(&'a Service, &'a Template)>,
}

impl<'a> Demand<'a> {
    pub(super) fn of(state: &'a State) -> Demand<'a> {
        let mut demand = Demand { state, replicated: BTreeMap::new(), per_node: Vec::new() };
        for service in state.live_services() {
            let Some(template) = service.templates.get(&service.template) else { continue };
            if template.task.mounts().next().is_none() {
                continue;
            }
            if volumes::Policy::of(&service.spec.labels) == Some(volumes::Policy::PerNode) {
                demand.per_node.push((service.as_ref(), template.as_ref()));
            }
            match service.spec.mode.kind() {
                ModeKind::Replicated { .. } => demand.add(service, template, Slot::Replica(1)),
                ModeKind::ReplicatedJob { .. } => demand.add(service, template, Slot::Replica(0)),
                ModeKind::Global | ModeKind::GlobalJob => {
                    demand.per_node.push((service.as_ref(), template.as_ref()))
                }
            }
        }
        demand
    }

    /// A service without tasks, scaled to 0 or before its first run, claims for its `first` slot.
    fn add(&mut self, service: &Service, template: &Template, first: Slot) {
        let state = self.state;
        let tasks = state.tasks_of(service.id).filter(|task| task.desired != Desired::Remove);
        let mut slots: BTreeSet<Slot> = tasks.map(|task| task.slot).collect();
        if slots.is_empty() {
            slots.insert(first);
        }
        for slot in slots {
            let required = location::of(state, service, template, slot).required;
            let mut unbound = volumes::names(service, template, slot, None);
            for copy in required.into_iter().flat_map(|requirement| requirement.copies) {
                unbound.retain(|name| *name != copy.name);
                let key = (copy.name.clone(), Some(copy.node));
                self.replicated.entry(key).or_default().insert(service.id);
            }
            for name in unbound {
                self.replicated.entry((name, None)).or_default().insert(service.id);
            }
        }
    }

    pub(super) fn on(&self, name: &VolumeName, id: NodeId) -> Vec<&'a Service> {
        let state = self.state;
        let mut services: BTreeSet<ServiceId> = BTreeSet::new();
        for node in [None, Some(id)] {
            services.extend(self.replicated.get(&(name.clone(), node)).into_iter().flatten());
        }
        // A slot that was scaled away returns to its copy.
        for claim in state.volume(name, id).into_iter().flat_map(|volume| &volume.claims) {
            let Some(service) = state.service_named(&claim.service) else { continue };
            let Some(template) = service.templates.get(&service.template) else { continue };
            let own = location::own_claims(state, service, template, Slot::Replica(claim.slot));
            if own.iter().any(|(volume, _)| volume.node == id && volume.name == *name) {
                services.insert(service.id);
            }
        }
        if let Some(node) = state.node(id) {
            for (service, template) in &self.per_node {
                if volumes::names(service, template, Slot::Node(id), Some(node.as_ref()))
                    .contains(name)
                {
                    services.insert(service.id);
                }
            }
        }
        services.into_iter().filter_map(|id| state.service(id)).map(AsRef::as_ref).collect()
    }
}
