//! Turns a spec into what is stored: references become ids, and Docker's stored defaults are filled in.
//!
//! These are the checks whose answer can change between admission and the log: uniqueness and
//! references. `apply` repeats them at every level, so a change here needs a new level.

use std::collections::BTreeSet;

use model::object::{Service, Subnet};
use model::spec::{
    ContainerSpec, FileTarget, ModeKind, NetworkSpec, Replicated, ReplicatedJob, ServiceMode,
    ServiceSpec,
};

use super::{Findings, PREDEFINED_NETWORKS};
use crate::State;
use crate::command::{CommandError, ObjectKind};

pub(crate) fn unique<T>(
    holder: Option<T>,
    kind: ObjectKind,
    name: &str,
) -> Result<(), CommandError> {
    holder.map_or(Ok(()), |_| Err(CommandError::NameTaken { kind, name: name.to_owned() }))
}

pub(super) fn network(
    state: &State,
    found: &mut Findings,
    spec: &NetworkSpec,
) -> Result<NetworkSpec, CommandError> {
    unique(state.network_named(&spec.name), ObjectKind::Network, &spec.name)?;
    if let Some(other) = state.ingress_network().filter(|_| spec.ingress) {
        let message = format!("ingress network ({}) is already present", other.id);
        return Err(CommandError::Exists { message });
    }
    let config = spec.ipam.as_ref().and_then(|ipam| ipam.config.first());
    if let Some(subnet) = config.and_then(|config| config.subnet.parse::<Subnet>().ok()) {
        for other in state.live_networks().filter(|n| n.subnet.overlaps(subnet)) {
            found.problem(format!(
                "subnet {subnet} overlaps with {} of network {}; choose another, such as one in 172.28.0.0/16",
                other.subnet, other.spec.name
            ));
        }
    }
    Ok(NetworkSpec { driver: "overlay".to_owned(), scope: "swarm".to_owned(), ..spec.clone() })
}

/// Resolves a new service, or the new spec of `old`.
pub(super) fn service(
    state: &State,
    found: &mut Findings,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<ServiceSpec, CommandError> {
    let unsupported =
        |message: &str| Err(CommandError::NotImplemented { message: message.to_owned() });
    let mode_of = |spec: &ServiceSpec| std::mem::discriminant(&spec.mode.kind());
    match old {
        Some(old) if old.spec.name != spec.name => {
            return unsupported("renaming services is not supported");
        }
        Some(old) if mode_of(&old.spec) != mode_of(spec) => {
            return unsupported("service mode change is not allowed");
        }
        Some(_) => {}
        None => unique(state.service_named(&spec.name), ObjectKind::Service, &spec.name)?,
    }
    let mut spec = spec.clone();
    fill_in_mode(&mut spec.mode);
    networks(state, found, &mut spec);
    ports(state, found, &spec, old);
    if let Some(container) = &mut spec.task_template.container_spec {
        secrets(state, found, container);
        configs(state, found, container);
    }
    dependencies(state, found, &spec);
    Ok(spec)
}

/// Fills in the numbers that clients rely on.
pub(crate) fn fill_in_mode(mode: &mut ServiceMode) {
    match mode.kind() {
        ModeKind::Replicated { replicas } => {
            mode.replicated = Some(Replicated { replicas: Some(replicas) });
        }
        ModeKind::ReplicatedJob { at_once, total } => {
            mode.replicated_job = Some(ReplicatedJob {
                max_concurrent: Some(at_once),
                total_completions: Some(total),
            });
        }
        ModeKind::Global | ModeKind::GlobalJob => {}
    }
}

/// Networks by name become networks by id, where the client has put them.
fn networks(state: &State, found: &mut Findings, spec: &mut ServiceSpec) {
    let networks = &mut spec.task_template.networks;
    let networks = if networks.is_empty() { &mut spec.networks } else { networks };
    let mut seen = BTreeSet::new();
    for attached in networks {
        if PREDEFINED_NETWORKS.contains(&attached.target.as_str()) {
            continue;
        }
        match state.find_network(&attached.target).one() {
            Some(network) if network.spec.ingress => {
                found.problem("Service cannot be explicitly attached to the ingress network");
            }
            Some(network) => {
                attached.target = network.id.to_string();
                if !seen.insert(network.id) {
                    found.problem(format!("network {} is named twice", network.spec.name));
                }
            }
            None => found.problem(format!(
                "network {0} not found in the cluster; a host's bridge network does not count. \
                 Create it: `swarmctl network create {0}`",
                attached.target
            )),
        }
    }
}

/// Ingress ports need a network, and are not another service's.
fn ports(state: &State, found: &mut Findings, spec: &ServiceSpec, old: Option<&Service>) {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let mut ports = ports.filter(|port| !port.publish_mode.is_host()).peekable();
    let has_network = !spec.effective_networks().is_empty() || state.ingress_network().is_some();
    if ports.peek().is_some() && !has_network {
        found.problem("service needs ingress network, but no ingress network is present");
    }
    for port in ports.filter(|port| port.published_port != 0) {
        let user = state.port_user((port.protocol.effective(), port.published_port));
        if let Some(user) = user.filter(|id| old.is_none_or(|old| old.id != *id)) {
            let name = state.service(user).map_or("", |s| &s.spec.name);
            found.problem(format!(
                "port '{}' is already in use by service '{name}' ({user}) as an ingress port",
                port.published_port
            ));
        }
    }
}

fn secrets(state: &State, found: &mut Findings, spec: &mut ContainerSpec) {
    let mut absent = Vec::new();
    for reference in &mut spec.secrets {
        let by_id = state.find_secret(&reference.secret_id).one();
        if let Some(secret) = by_id.or_else(|| state.secret_named(&reference.secret_name)) {
            reference.secret_id = secret.id.to_string();
            reference.secret_name.clone_from(&secret.spec.name);
        } else {
            absent.push(shown(&reference.secret_name, &reference.secret_id));
        }
        reference.file.get_or_insert_with(|| default_file(reference.secret_name.clone()));
    }
    missing(found, "secret", &absent);
}

fn configs(state: &State, found: &mut Findings, spec: &mut ContainerSpec) {
    let mut absent = Vec::new();
    for reference in &mut spec.configs {
        let by_id = state.find_config(&reference.config_id).one();
        if let Some(config) = by_id.or_else(|| state.config_named(&reference.config_name)) {
            reference.config_id = config.id.to_string();
            reference.config_name.clone_from(&config.spec.name);
        } else {
            absent.push(shown(&reference.config_name, &reference.config_id));
        }
        if reference.file.is_none() && reference.runtime.is_none() {
            let name = format!("/{}", reference.config_name);
            reference.file = Some(default_file(name));
        }
    }
    missing(found, "config", &absent);
}

fn shown(name: &str, id: &str) -> String {
    if name.is_empty() { id.to_owned() } else { name.to_owned() }
}

/// Docker's default: owned by root, readable by all (0444).
pub(crate) fn default_file(name: String) -> FileTarget {
    FileTarget { name, uid: "0".to_owned(), gid: "0".to_owned(), mode: 0o444 }
}

/// Reports all missing objects of a kind in one sentence, as Docker does.
fn missing(found: &mut Findings, kind: &str, names: &[String]) {
    let s = if names.len() == 1 { "" } else { "s" };
    if !names.is_empty() {
        found.problem(format!("{kind}{s} not found: {}", names.join(", ")));
    }
}

/// Dependencies must be unique and acyclic. One that does not exist yet is waited for.
fn dependencies(state: &State, found: &mut Findings, spec: &ServiceSpec) {
    let mut seen = BTreeSet::new();
    for dependency in &spec.depends_on {
        if !seen.insert(&dependency.service) {
            found.problem(format!("dependency on {} is given twice", dependency.service));
        }
    }
    let mut todo: Vec<String> = spec.depends_on.iter().map(|d| d.service.clone()).collect();
    let mut reached = BTreeSet::new();
    while let Some(name) = todo.pop() {
        if name == spec.name && !name.is_empty() {
            found.problem(format!("service {name} depends on itself"));
            return;
        }
        if let Some(other) = state.service_named(&name).filter(|_| reached.insert(name)) {
            todo.extend(other.spec.depends_on.iter().map(|d| d.service.clone()));
        }
    }
}
