//! Checks whether a node may run a task, and if not, returns the first objection.
//!
//! [`TaskRequirements::unsuited`] checks a node's properties, [`TaskRequirements::no_room`] its
//! free capacity. The planner calls both; `apply` repeats the second, because capacity may change
//! before a plan is committed.

pub mod devices;

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::object::{Node, Service, TakeoverHold, Template};
use model::reason::Objection;
use model::spec::{Availability, DeviceRequest, Platform, PortConfig};
use model::wire::mesh::Generation;
use model::{FeatureLevel, NodeId};

use crate::State;
use crate::state::{Claim, NodeUse, generic, overlay_networks};
use model::constraint::{Constraint, architecture};

/// A task's requirements for its node.
#[derive(Clone, Debug)]
pub struct TaskRequirements {
    pub claim: Claim,
    constraints: Vec<Constraint>,
    /// The only nodes for a new task.
    pinned: Option<BTreeSet<NodeId>>,
    platforms: Vec<Platform>,
    /// The engine binds its host ports to these.
    addresses: Vec<IpAddr>,
    /// Per node; 0 means no limit.
    max_replicas: u64,
    volume_drivers: Vec<String>,
    device_requests: Vec<DeviceRequest>,
    agent_level: FeatureLevel,
    /// Its traffic is encrypted, with keys of this generation.
    key: Option<Generation>,
    expects_keys: bool,
    /// A host port of it is published on every node by a service.
    port_published: bool,
}

impl TaskRequirements {
    /// The requirements of this template's tasks.
    #[must_use]
    pub fn of(state: &State, template: &Template) -> TaskRequirements {
        let claim = Claim::of(template);
        let placement = template.task.placement.as_ref();
        let driver = |m: &model::spec::Mount| {
            let name = m.volume_options.as_ref()?.driver_config.as_ref()?.name.clone();
            (!name.is_empty() && name != "local").then_some(name)
        };
        let mesh = state.mesh().filter(|it| it.order.encrypted.covers(overlay_networks(template)));
        TaskRequirements {
            port_published: claim.host_ports.iter().any(|port| state.port_user(*port).is_some()),
            claim,
            pinned: None,
            constraints: placement
                .map(|p| p.constraints.iter().filter_map(|text| text.parse().ok()).collect())
                .unwrap_or_default(),
            platforms: placement.map(|p| p.platforms.clone()).unwrap_or_default(),
            addresses: template.host_ports.iter().flat_map(PortConfig::host_addresses).collect(),
            max_replicas: placement.map_or(0, |p| p.max_replicas),
            volume_drivers: template.task.mounts().filter_map(driver).collect(),
            device_requests: devices::requests(template).to_vec(),
            agent_level: crate::upgrade::agent_level(state, &template.task, &template.host_ports),
            key: mesh.map(|mesh| mesh.order.generation),
            expects_keys: mesh.is_some() && state.expects_keys(),
        }
    }

    /// Narrows them to the nodes that a takeover has chosen for the service.
    #[must_use]
    pub fn pinned_for(mut self, service: &Service) -> TaskRequirements {
        if let Some(TakeoverHold::Pinned(nodes)) = &service.takeover {
            self.pinned = Some(nodes.clone());
        }
        self
    }

    /// Whether the node may keep a running task: the conditions that are rechecked after placement.
    #[must_use]
    pub fn still_suits(&self, node: &Node) -> bool {
        node.spec.availability != Availability::Drain
            && (self.key.is_none() || node.description.supports_mesh())
            && self.constraints.iter().all(|c| c.met_by(node))
    }

    /// Whether the spec allows the node, whatever its state and load.
    #[must_use]
    pub fn selects(&self, node: &Node) -> bool {
        self.constraints.iter().all(|c| c.met_by(node)) && self.runs_on(node)
    }

    /// Whether the image exists for the node's platform.
    #[must_use]
    pub fn runs_on(&self, node: &Node) -> bool {
        self.platforms.is_empty() || self.platforms.iter().any(|p| runs(node, p))
    }

    /// Whether a task can bind its host ports there. A running one stays while an address is gone.
    #[must_use]
    pub fn can_bind_on(&self, node: &Node) -> bool {
        !self.addresses.iter().any(|address| node.description.lacks(*address))
    }

    /// Why the node is unsuitable, regardless of its load.
    #[must_use]
    pub fn unsuited(&self, node: &Node) -> Option<Objection> {
        if let Some(objection) = closed(node) {
            return Some(objection);
        }
        if !self.constraints.iter().all(|c| c.met_by(node))
            || self.pinned.as_ref().is_some_and(|it| !it.contains(&node.id))
            || !self.can_bind_on(node)
        {
            return Some(Objection::Constraint);
        }
        if !self.runs_on(node) {
            return Some(Objection::Platform);
        }
        // Not in `closed`, which `apply` repeats.
        if node.description.conditions.engine_down || node.description.conditions.disk_full {
            return Some(Objection::NotReady);
        }
        let plugins = || node.description.engine.plugins.get("Volume").into_iter().flatten();
        // `name:tag` and `name` are the same plugin.
        let has = |name: &String| plugins().any(|p| p == name || p.split(':').next() == Some(name));
        if !self.volume_drivers.iter().all(has) {
            return Some(Objection::Plugin);
        }
        let mesh = node.description.mesh.as_ref().filter(|report| report.error.is_none());
        if self.expects_keys
            || self.key.is_some_and(|key| mesh.is_none_or(|report| !report.keys.contains_key(&key)))
        {
            return Some(Objection::NoEncryption);
        }
        if node.description.supported_level() < self.agent_level {
            // Released clients cannot read a new objection. With this one a task waits for the node
            // that has its volumes, and `upgrade::excluded_nodes` says why.
            return Some(Objection::NotActive);
        }
        // Here and not in `no_room`: what `apply` decides must stay the same for every manager's version.
        let gives = |request| devices::can_give(&node.description, request);
        (!self.device_requests.iter().all(gives)).then_some(Objection::Resources)
    }

    /// Why one more task does not fit, given the node's `used` resources and the service's `live`
    /// tasks on it.
    #[must_use]
    pub fn no_room(&self, node: &Node, used: &NodeUse, live: u32) -> Option<Objection> {
        if let Some(objection) = closed(node) {
            return Some(objection);
        }
        let has = &node.description.resources;
        let fits =
            |requested: i64, taken: i64, total: i64| requested == 0 || requested + taken <= total;
        let generic_fits = self.claim.generic.iter().all(|(kind, requested)| {
            let taken = used.generic.get(kind).copied().unwrap_or(0);
            let offered = has.generic_resources.iter().filter_map(generic);
            let total = offered.filter(|it| it.0 == *kind).map(|(_, number)| number).sum();
            fits(*requested, taken, total)
        });
        if !fits(self.claim.nano_cpus, used.nano_cpus, has.nano_cpus)
            || !fits(self.claim.memory_bytes, used.memory_bytes, has.memory_bytes)
            || !generic_fits
        {
            return Some(Objection::Resources);
        }
        let taken = |port| used.host_ports.contains_key(port);
        if self.port_published || self.claim.host_ports.iter().any(taken) {
            return Some(Objection::HostPort);
        }
        if self.max_replicas != 0 && u64::from(live) >= self.max_replicas {
            return Some(Objection::MaxReplicas);
        }
        None
    }
}

/// Whether the node takes no new task at all.
fn closed(node: &Node) -> Option<Objection> {
    if !node.status.takes_orders() {
        return Some(Objection::NotReady);
    }
    (node.spec.availability != Availability::Active).then_some(Objection::NotActive)
}

/// Whether the node runs images of the platform. A field that either side omits matches anything.
fn runs(node: &Node, platform: &Platform) -> bool {
    let own = &node.description.platform;
    let same = |a: &str, b: &str| a.is_empty() || b.is_empty() || a == b;
    same(&platform.os, &own.os)
        && same(architecture(&platform.architecture), architecture(&own.architecture))
}
