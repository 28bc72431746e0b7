//! The keys of a service that `docker compose` obeys otherwise than Swarm.
//!
//! A service keeps the reading with which it was created, whatever its file gains or loses later.

use std::collections::{BTreeMap, BTreeSet};

use model::exclusive::image_name;
use model::spec::{
    CONTAINER_NAME_LABEL, ContainerSpec, DIALECT_LABEL, Dependency, DependencyCondition,
    FileTarget, HealthConfig, NetworkAttachmentConfig, ServiceSpec,
};

use super::{SpecSource, Specs, network};
use crate::yaml::Node;

/// These images become healthy only after a set-up through their published port.
const SET_UP_IN_BROWSER: [&str; 2] = ["graylog", "graylog-enterprise"];

/// The two readings of a service for which they differ.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Readings {
    swarm: ServiceSpec,
    compose: ServiceSpec,
}

/// Compose clears the image's entry point, leaves the ports of internal networks closed, and mounts
/// the file of a config or a secret with its own mode.
/// `volumes_from` is a dependency. Names lead to an internal network last, as published ports do.
/// Containers get their `container_name` where a service may look for it, on the Docker socket.
pub(super) fn readings(source: &SpecSource<'_>, specs: &Specs) -> BTreeMap<String, Readings> {
    let scripts = executables(source);
    let services = BTreeMap::from_iter(specs.services.iter().map(|it| (it.name.as_str(), it)));
    let awaited = specs.services.iter().flat_map(|it| &it.depends_on);
    let checked = awaited.filter(|it| it.condition == DependencyCondition::Healthy);
    let checked = BTreeSet::from_iter(checked.map(|it| it.service.as_str()));
    let has_socket = specs
        .services
        .iter()
        .flat_map(|it| it.task_template.mounts())
        .any(|it| it.is_docker_socket());
    let internal = source.file.entries("networks").filter(|it| it.1.node.flag("internal"));
    let internal = internal.map(|(key, it)| network::name_of(source.stack, key, Some(&it.node)));
    let internal = BTreeSet::from_iter(internal);
    let is_internal = |it: &NetworkAttachmentConfig| internal.contains(&it.target);
    let found = source.file.entries("services").filter_map(|(key, entry)| {
        let clears = entry.node.get("entrypoint").is_some_and(Node::is_empty);
        let is_closed = has_closed_ports(source.file, &entry.node);
        let name = source.scoped(key);
        let swarm = services.get(name.as_str())?;
        let skips_check = !checked.contains(name.as_str()) && needs_set_up(swarm);
        let lenders = super::mounts::volumes_from(source.file, &entry.node);
        let own_name = entry.node.filled("container_name").filter(|_| has_socket).map(|it| it.0);
        let swarm = (own_name.is_some()
            || !lenders.is_empty()
            || clears
            || is_closed
            || skips_check
            || !swarm.task_template.networks.is_sorted_by_key(is_internal)
            || !scripts.is_empty())
        .then(|| (*swarm).clone())?;
        let mut compose = swarm.clone();
        compose.task_template.networks.sort_by_key(is_internal);
        if let Some(container) = &mut compose.task_template.container_spec {
            container.labels.extend(own_name.map(|it| (CONTAINER_NAME_LABEL.into(), it.into())));
            if clears {
                container.command = vec![String::new()];
            }
            if skips_check {
                let test = vec!["NONE".to_owned()];
                container.healthcheck = Some(HealthConfig { test, ..HealthConfig::default() });
            }
            let runnable = targets(container).filter(|it| scripts.contains(it.0));
            runnable.filter(|it| it.1.mode == 0o444).for_each(|it| it.1.mode = 0o555);
        }
        for service in lenders.iter().map(|it| source.scoped(it.0)).filter(|it| *it != name) {
            if compose.depends_on.iter().all(|it| it.service != service) {
                compose.depends_on.push(Dependency { service, ..Dependency::default() });
            }
        }
        compose.depends_on.sort_by(|a, b| a.service.cmp(&b.service));
        for endpoint in compose.endpoint_spec.iter_mut().filter(|_| is_closed) {
            endpoint.ports.clear();
        }
        Some((name, Readings { swarm, compose }))
    });
    found.collect()
}

pub(super) fn container_names(source: &SpecSource<'_>) -> BTreeMap<String, String> {
    let named = source.file.entries("services").filter_map(|(key, entry)| {
        Some((source.scoped(key), entry.node.filled("container_name")?.0.to_owned()))
    });
    named.collect()
}

/// Compose opens the ports of an unhealthy container too.
fn needs_set_up(spec: &ServiceSpec) -> bool {
    let mut containers = spec.task_template.container_spec.iter();
    containers.any(|it| it.healthcheck.is_none() && SET_UP_IN_BROWSER.contains(&image_name(it)))
}

/// Any container can join a network of Compose. A service that has the Docker socket may start some
/// there, as Appwrite does for its functions. It knows such a network by its `name`.
pub(super) fn open_networks(source: &SpecSource<'_>, specs: &mut Specs) {
    let starters = specs
        .services
        .iter()
        .filter(|it| it.task_template.mounts().any(|it| !it.read_only && it.is_docker_socket()));
    let joined = BTreeSet::from_iter(
        starters.flat_map(|it| &it.task_template.networks).map(|it| &it.target),
    );
    let named =
        source.file.entries("networks").filter(|(_, it)| it.node.get("attachable").is_none());
    let named = BTreeSet::from_iter(named.filter_map(|(_, it)| it.node.str("name")));
    for network in &mut specs.networks {
        network.attachable |= joined.contains(&network.name) && named.contains(&*network.name);
    }
}

/// The configs and secrets whose files may be run. PostgreSQL sources a script that may not, so `#!`
/// counts only in a checkout without modes.
fn executables(source: &SpecSource<'_>) -> BTreeSet<String> {
    let is_executable = |path: &str| match source.reader.ownership(path) {
        Some((_, mode)) => mode & 0o100 != 0,
        None => source.reader.read(path).is_ok_and(|it| it.starts_with(b"#!")),
    };
    let all = ["configs", "secrets"].into_iter().flat_map(|section| {
        let own = source
            .file
            .entries(section)
            .filter(|it| it.1.node.str("file").is_some_and(is_executable));
        own.map(move |(key, _)| source.full_name(section, key))
    });
    all.collect()
}

/// Its configs and secrets by name, with their files.
pub(crate) fn targets(
    container: &mut ContainerSpec,
) -> impl Iterator<Item = (&String, &mut FileTarget)> {
    let configs = container.configs.iter_mut().map(|it| (&it.config_name, &mut it.file));
    let secrets = container.secrets.iter_mut().map(|it| (&it.secret_name, &mut it.file));
    configs.chain(secrets).filter_map(|(name, file)| Some((name, file.as_mut()?)))
}

fn modes(spec: &ServiceSpec) -> Vec<u32> {
    let mut container = spec.task_template.container_spec.clone().unwrap_or_default();
    targets(&mut container).map(|it| it.1.mode).collect()
}

impl Readings {
    pub(super) fn apply(&self, spec: &mut ServiceSpec, as_compose: bool) {
        let chosen = if as_compose { &self.compose } else { &self.swarm };
        spec.depends_on.clone_from(&chosen.depends_on);
        spec.endpoint_spec.clone_from(&chosen.endpoint_spec);
        spec.task_template.networks.clone_from(&chosen.task_template.networks);
        let containers = spec.task_template.container_spec.iter_mut();
        for (own, chosen) in containers.zip(&chosen.task_template.container_spec) {
            own.labels.remove(CONTAINER_NAME_LABEL);
            let name = chosen.labels.get_key_value(CONTAINER_NAME_LABEL);
            own.labels.extend(name.map(|(key, value)| (key.clone(), value.clone())));
            own.command.clone_from(&chosen.command);
            own.healthcheck.clone_from(&chosen.healthcheck);
            own.configs.clone_from(&chosen.configs);
            own.secrets.clone_from(&chosen.secrets);
        }
    }

    /// What the user should know if the service is not read as the rest of its file is.
    fn notes(&self, as_compose: bool) -> Vec<String> {
        let (ports, entrypoint) = if as_compose {
            (
                "keeps its ports closed, because its networks are internal. Add another to open them",
                "keeps running without an entry point. Remove `entrypoint` for that of its image",
            )
        } else {
            (
                "keeps its ports open, although its networks are internal. Remove `ports` to close them",
                "keeps the entry point of its image. Write `entrypoint: [\"\"]` for none",
            )
        };
        let Readings { swarm, compose } = self;
        let differences = [
            (swarm.endpoint_spec != compose.endpoint_spec).then_some(ports),
            (command(swarm) != command(compose)).then_some(entrypoint),
            (modes(swarm) != modes(compose) && !as_compose)
                .then_some("cannot run its executable configs or secrets. Give them `mode: 0555`"),
        ];
        differences.into_iter().flatten().map(|it| format!("service {} {it}", swarm.name)).collect()
    }
}

fn command(spec: &ServiceSpec) -> &[String] {
    spec.task_template.container_spec.as_ref().map_or(&[], |it| &it.command)
}

/// Gives the service the reading of `old`, or else that of its file, and records it.
pub(super) fn keep_deployed(
    spec: &mut ServiceSpec,
    old: Option<&ServiceSpec>,
    readings: Option<&Readings>,
    is_plain: bool,
) -> Vec<String> {
    let as_compose = old.map_or(is_plain, |it| it.labels.contains_key(DIALECT_LABEL));
    spec.labels.extend(as_compose.then(|| (DIALECT_LABEL.to_owned(), "compose".to_owned())));
    let Some(readings) = readings.filter(|_| as_compose != is_plain) else { return Vec::new() };
    readings.apply(spec, as_compose);
    readings.notes(as_compose)
}

/// An engine publishes no port of a container that has only internal networks.
pub(crate) fn has_closed_ports(file: &Node, service: &Node) -> bool {
    let is_internal = |key: &str| {
        file.get("networks").and_then(|it| it.get(key)).is_some_and(|it| it.flag("internal"))
    };
    let mut networks = network::keys_of(service).peekable();
    !service.list("ports").is_empty() && networks.peek().is_some() && networks.all(is_internal)
}
