//! The specs that a service has on either side. Pure.

use std::collections::BTreeSet;

use model::NodeId;
use model::automation::Schedule;
use model::spec::{Mount, ServiceSpec};
use model::takeover::{self, FROM_SWARM_LABEL, NOWHERE};
use sha2::{Digest as _, Sha256};

use super::journal::{InSwarm, Journal, Member};

const SLOT: &str = "{{.Task.Slot}}";

/// Whether swarm-cronjob scales it up for each run.
pub fn is_cron_job(spec: &ServiceSpec) -> bool {
    Schedule::is_set(spec) && Schedule::runs_to_completion(spec)
}

/// A spec that runs nothing and holds no port, even if a tool scales it.
pub fn stopped(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    takeover::set_count(&mut spec, 0);
    takeover::constraints(&mut spec).push(NOWHERE.to_owned());
    spec.endpoint_spec.iter_mut().for_each(|it| it.ports.clear());
    spec.labels.retain(|key, _| key != FROM_SWARM_LABEL && key != "swarm.cronjob.enable");
    spec
}

pub fn is_stopped(spec: &ServiceSpec) -> bool {
    spec.task_template.placement.iter().flat_map(|it| &it.constraints).any(|it| it == NOWHERE)
}

/// Constraints that keep a first start on `nodes`, for a service that was created [`stopped`].
pub fn pins(journal: &Journal, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let all = journal.hosts.values().filter_map(|it| it.node.as_deref());
    let others = all.filter(|id| !nodes.is_empty() && nodes.iter().all(|it| it.to_string() != *id));
    // There is always one to remove, so that the stopped spec is not the one to roll back to.
    others.chain(["none"]).map(|id| format!("{}{id}", takeover::PIN)).collect()
}

/// Without what a scheduled run changes.
pub fn between_runs(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    if is_cron_job(&spec) && spec.mode.replicated.is_some() {
        takeover::set_count(&mut spec, 0);
    }
    spec
}

/// Whether a user has changed it. Restarts do not count.
pub fn differs(one: &ServiceSpec, other: &ServiceSpec) -> bool {
    let [mut one, other] = [one, other].map(between_runs);
    one.task_template.force_update = other.task_template.force_update;
    one != other
}

/// Leaves only the names in references to secrets and configs.
pub fn drop_file_ids(spec: &mut ServiceSpec) {
    if let Some(container) = &mut spec.task_template.container_spec {
        container.secrets.iter_mut().for_each(|it| it.secret_id.clear());
        container.configs.iter_mut().for_each(|it| it.config_id.clear());
    }
}

/// A mount's source with that slot filled in. Other placeholders stay.
pub fn for_slot(source: &str, slot: u64) -> String {
    source.replace("{{.Task.Slot}}", &slot.to_string())
}

impl Member {
    pub fn name(&self) -> &str {
        &self.original.name
    }

    /// The named local volumes that its replicas write to.
    pub fn written_volumes(&self) -> impl Iterator<Item = &String> {
        let all = self
            .original
            .task_template
            .mounts()
            .filter(|_| self.original.mode.replicated.is_some());
        all.filter(|it| it.is_local_volume() && !it.read_only && !it.source.is_empty())
            .map(|it| &it.source)
    }

    /// The volume for the data of the anonymous one at `target`; without a slot, a template.
    pub fn volume_name(&self, salt: &str, target: &str, slot: Option<u64>) -> String {
        let hash = data_encoding::HEXLOWER.encode(&Sha256::digest(format!("{salt} {target}"))[..4]);
        let name = format!("{}_anonymous-{hash}", self.name());
        match (takeover::count(&self.original), slot) {
            (None, _) => name,
            (Some(_), Some(slot)) => format!("{name}-{slot}"),
            (Some(_), None) => format!("{name}-{SLOT}"),
        }
    }

    fn with_ports_and_volumes(&self, spec: &ServiceSpec, salt: &str) -> ServiceSpec {
        let mut spec = between_runs(spec);
        let given = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
        let mut chosen = self.ports.clone();
        chosen.retain(|it| !given.clone().any(|port| port.is_same_port(it)));
        let ports = spec.endpoint_spec.iter_mut().flat_map(|it| &mut it.ports);
        for port in ports.filter(|it| it.published_port == 0 && !it.publish_mode.is_host()) {
            let key = (port.target_port, port.protocol);
            if let Some(index) = chosen.iter().position(|it| (it.target_port, it.protocol) == key) {
                port.published_port = chosen.remove(index).published_port;
            }
        }
        for target in BTreeSet::from_iter(self.anonymous.iter().map(|it| &it.target)) {
            takeover::name_volume(&mut spec, target, &self.volume_name(salt, target, None));
        }
        spec
    }

    /// What it runs with in the new cluster.
    pub fn moved(&self, salt: &str) -> Option<ServiceSpec> {
        let mut spec = self.with_ports_and_volumes(self.spec.as_ref()?, salt);
        spec.labels.insert(FROM_SWARM_LABEL.to_owned(), "true".to_owned());
        if self.in_swarm == InSwarm::Completed && !Schedule::is_set(&spec) {
            takeover::mark_completed(&mut spec);
        }
        Some(spec)
    }

    /// What it runs with when it is back in the Swarm.
    pub fn returned(&self, salt: &str) -> ServiceSpec {
        self.with_ports_and_volumes(&self.original, salt)
    }

    /// The same, kept to the nodes of its data while its group comes up. Swarm would put a task that
    /// fails at first, as for want of a dependency, on any node.
    pub fn pinned(&self, journal: &Journal) -> ServiceSpec {
        let mut spec = self.returned(&journal.salt);
        let count = takeover::count(&spec).unwrap_or(0);
        let has_homes = count > 0 && (1..=count).all(|slot| self.homes.contains_key(&slot));
        if has_homes && self.is_tied_to_nodes() {
            let others = journal.hosts.keys().filter(|id| self.homes.values().all(|it| it != *id));
            let pins = others.map(|id| format!("{}{id}", takeover::PIN));
            takeover::constraints(&mut spec).extend(pins);
        }
        spec
    }

    /// Whether it matters on which node each slot runs.
    pub fn is_tied_to_nodes(&self) -> bool {
        !self.anonymous.is_empty()
            || self.original.task_template.mounts().any(|it| it.r#type != "tmpfs")
            || self.ports.iter().any(|it| it.publish_mode.is_host())
    }

    /// The nodes for its first start; none if any will do.
    pub fn first_nodes(&self, journal: &Journal) -> BTreeSet<NodeId> {
        // A reader follows the writers of its volume, wherever they are.
        let follows = |mount: &Mount| {
            let mut all = journal.members().flat_map(|it| it.original.task_template.mounts());
            mount.read_only && all.any(|it| it.source == mount.source && it.is_writable_data())
        };
        let is_placed = takeover::count(&self.original) == Some(self.homes.len() as u64);
        let is_pinned = is_placed && !self.original.task_template.mounts().any(follows);
        let homes = self.homes.values().filter(|_| is_pinned && self.running > 0);
        homes.filter_map(|it| journal.hosts.get(it)?.node.as_ref()?.parse().ok()).collect()
    }

    /// The volumes and directories that a slot writes to after its return.
    pub fn written_names(&self, salt: &str, slot: u64) -> Vec<String> {
        let spec = self.returned(salt);
        let written = spec.task_template.mounts().filter(|it| it.is_writable_data());
        let names = written.map(|it| {
            let source = for_slot(it.host_path().unwrap_or(&it.source), slot);
            let source = source.replace("{{.Service.Name}}", self.name());
            model::storage::directory(&source).map_or(source, |it| it.0)
        });
        names.collect()
    }

    /// Makes it what a new plan would find, after it has returned to the Swarm.
    pub fn settle(&mut self, salt: &str) {
        if self.in_swarm == InSwarm::Returned {
            self.spec = self.spec.as_ref().map(|it| self.with_ports_and_volumes(it, salt));
            self.original = self.returned(salt);
            self.in_swarm = InSwarm::Untouched;
            self.planned.clear();
            self.planned_tasks.clear();
            if self.original.task_template.mounts().any(Mount::is_writable_data) {
                self.claimed = self.homes.clone();
            }
        }
        self.anonymous.clear();
    }
}
