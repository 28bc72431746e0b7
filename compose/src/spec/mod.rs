//! Converts a validated document to Docker's specs, names scoped to the stack, as
//! `docker stack deploy` sends them.
//!
//! Input: the merged document in canonical form. What the docker CLI ignores and the engine can do
//! goes into the fields that are ours (`ContainerSpec.Engine`, `DependsOn`).

pub(crate) mod bind_sources;
mod container;
mod deployed;
mod engine;
mod extensions;
mod files;
pub(crate) mod lease;
mod mounts;
pub(crate) mod names;
pub(crate) mod network;
mod peers;
pub(crate) mod plain;
mod policy;
mod ports;
pub(crate) mod probes;
mod resources;
mod same_node;
mod schedule;
mod service;
mod set_up;

use std::cell::Cell;

use model::spec::{
    BindSource, ConfigSpec, Labels, NetworkSpec, Project, STACK_LABEL, SecretSpec, ServiceSpec,
};

pub use self::deployed::Alternatives;
pub(crate) use self::deployed::OtherWords;
pub use crate::document::is_external;
use crate::input::FileReader;
use crate::path::KeyPath;
use crate::problem::Problem;
use crate::yaml::{Node, Text};

/// The requests of a stack, and the things that must exist before.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Specs {
    pub networks: Vec<NetworkSpec>,
    pub secrets: Vec<SecretSpec>,
    pub configs: Vec<ConfigSpec>,
    pub services: Vec<ServiceSpec>,
    pub bind_sources: Vec<BindSource>,
    pub project: Option<Box<Project>>,
    /// The services that run once only because their file does not show that they are servers.
    pub assumed_one_shots: Vec<String>,
    pub alternatives: Alternatives,
}

/// The input for building specs.
pub struct SpecSource<'a> {
    pub stack: &'a str,
    /// The document.
    pub file: &'a Node,
    pub reader: &'a dyn FileReader,
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// Bytes of content that secrets, configs and profiles may still have.
    pub room: Cell<usize>,
}

/// Bytes of content of all secrets, configs and profiles of one stack.
pub const MAX_CONTENT: usize = 64 * 1024 * 1024;

impl SpecSource<'_> {
    /// The definition of `key` in a section.
    #[must_use]
    pub fn definition(&self, section: &str, key: &str) -> Option<&Node> {
        self.file.get(section)?.as_map()?.get(key).map(|e| &e.node)
    }

    fn full_name(&self, section: &str, key: &str) -> String {
        full_name(self.stack, key, self.definition(section, key))
    }

    /// The full name of a service.
    fn scoped(&self, key: &str) -> String {
        service_name(self.stack, key)
    }

    fn labels(&self, node: Option<&Node>) -> Labels {
        let mut labels = node.map(|n| text_map(n, "labels")).unwrap_or_default();
        labels.insert(STACK_LABEL.to_owned(), self.stack.to_owned());
        labels
    }
}

/// The full name of `key`: its `name`, else the key scoped to the stack.
pub(crate) fn full_name(stack: &str, key: &str, definition: Option<&Node>) -> String {
    match definition.and_then(|it| it.filled("name")) {
        Some((name, _)) => name.to_owned(),
        None if definition.is_some_and(is_external) => key.to_owned(),
        None => [stack, "_", key].concat(),
    }
}

/// The cluster's name for a service of a file. It is one label of DNS names, and a dot separates it
/// from a task's slot. The key stays an alias.
#[must_use]
pub fn service_name(stack: &str, key: &str) -> String {
    format!("{stack}_{}", key.replace('.', "-"))
}

/// Builds all specs. The only new problems at this stage are unreadable files and wrong labels.
pub fn specs(source: &SpecSource<'_>, problems: &mut Vec<Problem>) -> Specs {
    let mut out = Specs::default();
    network::networks(source, &mut out);
    files::secrets(source, &mut out, problems);
    files::configs(source, &mut out, problems);
    services(source, &mut out, |_| true, problems);
    out.alternatives.readings = plain::readings(source, &out);
    out.alternatives.container_names = plain::container_names(source);
    out.alternatives.is_plain = is_plain(source.file);
    if out.alternatives.is_plain {
        for spec in &mut out.services {
            out.alternatives.readings.get(&spec.name).inspect(|it| it.apply(spec, true));
        }
        plain::open_networks(source, &mut out);
    }
    same_node::apply(source, &mut out.services, problems);
    out
}

fn services(
    source: &SpecSource<'_>,
    out: &mut Specs,
    wanted: fn(&Node) -> bool,
    problems: &mut Vec<Problem>,
) {
    let path = KeyPath::Root.key("services");
    let mut sorted: Vec<(&Text, &Node)> =
        source.file.entries("services").map(|(k, e)| (k, &e.node)).collect();
    sorted.sort_unstable_by_key(|(name, _)| *name);
    out.services.reserve(sorted.len());
    let common = service::Common {
        one_shots: policy::OneShots::of(source.file),
        names: names::ServiceAliases::of(source.file),
    };
    let mut written = Vec::new();
    for (name, node) in sorted {
        if node.as_map().is_some() && wanted(node) {
            let path = path.key(name);
            let mut spec = service::service(source, &common, name, node, &path, problems);
            extensions::apply(&mut spec, node, &path, problems);
            if common.one_shots.assumes(name, node) {
                out.assumed_one_shots.push(spec.name.clone());
            }
            out.services.push(spec);
            written.push((name.as_str(), node));
        }
    }
    set_up::share_volumes(&written, out, problems);
    peers::introduce(&written, &mut out.services, is_plain(source.file));
}

pub(crate) use engine::{is_anothers, seccomp_file};
pub(crate) use mounts::is_implied;
pub(crate) use plain::has_closed_ports;
pub(crate) use policy::is_plain;

/// Builds only the specs with content from files, to check that these are readable.
pub(crate) fn files_only(source: &SpecSource<'_>, problems: &mut Vec<Problem>) -> Specs {
    let mut out = Specs::default();
    files::secrets(source, &mut out, problems);
    files::configs(source, &mut out, problems);
    // These settings are checked in the form that managers get.
    let wanted = |it: &Node| extensions::is_used(it) || !it.list("volumes").is_empty();
    services(source, &mut Specs::default(), wanted, problems);
    out
}

/// The mapping of strings under `key`.
fn text_map(node: &Node, key: &str) -> Labels {
    let text = |node: &Node| node.scalar_text().unwrap_or_default();
    node.entries(key).map(|(key, entry)| (key.to_string(), text(&entry.node))).collect()
}

/// The string under `key`, empty when there is none.
fn string(node: &Node, key: &str) -> String {
    node.str(key).unwrap_or("").to_owned()
}

fn int(node: &Node, key: &str) -> Option<i64> {
    node.get(key)?.as_int()
}

fn count(node: &Node, key: &str) -> Option<u64> {
    int(node, key).and_then(|n| u64::try_from(n).ok())
}

/// Nanoseconds under `key`.
fn nanos(node: &Node, key: &str) -> Option<i64> {
    crate::quantity::duration::parse(node.str(key)?).ok()
}

/// Bytes under `key`.
fn bytes(node: &Node, key: &str) -> Option<i64> {
    let node = node.get(key)?;
    match node.as_str() {
        Some("-1") => Some(-1),
        Some(text) => crate::quantity::size::parse(text).ok(),
        None => node.as_int(),
    }
}
