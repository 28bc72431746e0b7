//! The keys of a service that `docker compose` obeys otherwise than Swarm.
//!
//! A service keeps the reading with which it was created, whatever its file gains or loses later.

use std::collections::BTreeMap;

use model::spec::{DIALECT_LABEL, ServiceSpec};

use super::{SpecSource, Specs, network};
use crate::yaml::Node;

/// The two readings of a service for which they differ.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Readings {
    swarm: ServiceSpec,
    compose: ServiceSpec,
}

/// Compose clears the image's entry point, and leaves the ports of internal networks closed.
pub(super) fn readings(source: &SpecSource<'_>, specs: &Specs) -> BTreeMap<String, Readings> {
    let found = source.file.entries("services").filter_map(|(key, entry)| {
        let clears = entry.node.get("entrypoint").is_some_and(Node::is_empty);
        let is_closed = has_closed_ports(source.file, &entry.node);
        let name = (clears || is_closed).then(|| source.scoped(key))?;
        let swarm = specs.services.iter().find(|it| it.name == name)?.clone();
        let mut compose = swarm.clone();
        for container in compose.task_template.container_spec.iter_mut().filter(|_| clears) {
            container.command = vec![String::new()];
        }
        for endpoint in compose.endpoint_spec.iter_mut().filter(|_| is_closed) {
            endpoint.ports.clear();
        }
        Some((name, Readings { swarm, compose }))
    });
    found.collect()
}

impl Readings {
    pub(super) fn apply(&self, spec: &mut ServiceSpec, as_compose: bool) {
        let chosen = if as_compose { &self.compose } else { &self.swarm };
        spec.endpoint_spec.clone_from(&chosen.endpoint_spec);
        if let Some(container) = &mut spec.task_template.container_spec {
            container.command = command(chosen).to_vec();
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
