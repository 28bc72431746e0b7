//! Keeps the services of a plain file on one node where they count on a single host.
//!
//! They get an empty volume in common, so placement, moves and drains treat them as they do any
//! services that share data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::spec::{
    ContainerSpec, DIALECT_LABEL, EXPOSE_LABEL, LOCAL_VOLUMES_LABEL, Mount, ServiceSpec,
    VolumeOptions,
};
use model::storage::{SAME_NODE_TARGET, directory};

use super::{SpecSource, full_name, is_plain};
use crate::document::is_kept;
use crate::problem::{Problem, Report};
use crate::yaml::Node;

/// Where programs leave sockets and logs for each other. These bind no task to a node.
const SHARED_TREES: [&str; 5] = ["/run", "/var/run", "/tmp", "/var/tmp", "/var/log"];
/// Through these a monitor or a log collector finds the host's containers, as through the socket.
const ENGINE_TREES: [&str; 4] =
    ["/run", "/var/run", "/var/lib/docker", "/var/lib/docker/containers"];
/// Backup tools mount it to read all volumes of the host.
const VOLUMES: &str = "/var/lib/docker/volumes";

/// A file for Swarm places its services itself, so it only gets a warning.
pub(super) fn apply(
    source: &SpecSource<'_>,
    services: &mut [ServiceSpec],
    problems: &mut Vec<Problem>,
) {
    let written = || source.file.entries("services");
    let nodes = BTreeMap::from_iter(written().map(|(key, it)| (source.scoped(key), &it.node)));
    for spec in services.iter_mut() {
        nodes.get(&spec.name).inspect(|node| expose(spec, node));
    }
    if is_plain(source.file) || written().all(|(_, it)| !is_kept(&it.node, "deploy")) {
        let names = members(&Vec::from_iter(&*services), is_plain(source.file));
        return keep_together(&mount(source), services, &names);
    }
    let is_free = |it: &&ServiceSpec| {
        it.task_template.placement.as_ref().is_none_or(|it| it.constraints.is_empty())
    };
    let names = members(&Vec::from_iter(services.iter().filter(is_free)), false);
    if let Some((key, entry)) = written().find(|it| names.contains(&source.scoped(it.0))) {
        let names = Vec::from_iter(names).join(", ");
        let message = format!("{names} seem to count on one host, and may run on different nodes");
        problems
            .warn(entry.key, format!("services.{key}"), message)
            .help("if so, give them the same placement constraint");
    }
}

/// A proxy takes the port of a container that it has discovered from those that are exposed.
fn expose(spec: &mut ServiceSpec, service: &Node) {
    let container = spec.task_template.container_spec.as_mut();
    let Some(container) = container.filter(|it| is_discovered(it)) else { return };
    let listed = service.list("expose").iter().filter_map(Node::scalar_text);
    let published = service.mappings("ports").filter_map(|it| {
        Some(format!("{}/{}", it.get("target")?.as_int()?, it.str("protocol").unwrap_or("tcp")))
    });
    let ports = listed.chain(published).filter_map(|text| {
        let (number, protocol) = text.split_once('/').unwrap_or((&text, "tcp"));
        Some(format!("{}/{protocol}", number.parse::<u16>().ok()?))
    });
    let ports = Vec::from_iter(BTreeSet::from_iter(ports)).join(",");
    container.labels.extend((!ports.is_empty()).then(|| (EXPOSE_LABEL.to_owned(), ports)));
}

fn mount(source: &SpecSource<'_>) -> Mount {
    let options =
        VolumeOptions { no_copy: true, labels: source.labels(None), ..VolumeOptions::default() };
    Mount {
        r#type: "volume".to_owned(),
        source: full_name(source.stack, "same-node", None),
        target: SAME_NODE_TARGET.to_owned(),
        volume_options: Some(options),
        ..Mount::default()
    }
}

fn keep_together(mount: &Mount, services: &mut [ServiceSpec], names: &BTreeSet<String>) {
    for spec in services.iter_mut().filter(|it| names.contains(&it.name) && tie(it).is_none()) {
        spec.task_template.container_spec.iter_mut().for_each(|it| it.mounts.push(mount.clone()));
    }
}

fn tie(spec: &ServiceSpec) -> Option<&Mount> {
    spec.task_template.mounts().find(|it| it.target == SAME_NODE_TARGET)
}

fn untie(spec: &mut ServiceSpec) {
    if let Some(container) = &mut spec.task_template.container_spec {
        container.mounts.retain(|it| it.target != SAME_NODE_TARGET);
    }
}

/// Services that have the volume keep it, also in a file that is no longer plain, or without the service
/// that they were tied to: that may run on in another profile. If all of them run without it, they stay
/// as they are, and the result says so.
pub(super) fn keep_deployed<'a>(
    services: &mut [ServiceSpec],
    deployed: &impl Fn(&str) -> Option<&'a ServiceSpec>,
) -> Option<String> {
    for spec in services.iter_mut() {
        // The label alone is not worth replacing a task that runs without it.
        let old = deployed(&spec.name).and_then(|it| it.task_template.container_spec.as_ref());
        if let Some((new, old)) = spec.task_template.container_spec.as_mut().zip(old) {
            let is_only_news = !old.labels.contains_key(EXPOSE_LABEL)
                && is_discovered(old)
                && !deployed(&spec.name).is_some_and(|it| it.labels.contains_key(DIALECT_LABEL));
            new.labels.retain(|key, _| !is_only_news || key != EXPOSE_LABEL);
        }
    }
    // Some have kept a reading by which they count on no host.
    let mut names = members(&Vec::from_iter(&*services), false);
    services.iter_mut().filter(|it| !names.contains(&it.name)).for_each(untie);
    if let Some(mount) = services.iter().find_map(|it| tie(deployed(&it.name)?)) {
        let tied = services.iter().filter(|it| deployed(&it.name).and_then(tie).is_some());
        names.extend(tied.map(|it| it.name.clone()));
        keep_together(mount, services, &names);
        return None;
    }
    let old = services.iter().filter(|it| tie(it).is_some()).map(|it| deployed(&it.name));
    let old: Vec<&ServiceSpec> = old.collect::<Option<_>>()?;
    let names = members(&old, false);
    if old.is_empty() || names.len() < old.len() {
        return None;
    }
    services.iter_mut().for_each(untie);
    Some(format!(
        "{} count on one host, and may still run on different nodes; to keep them together, \
         bring their data to one node with `swarmctl volume move`, and give them a constraint for it",
        Vec::from_iter(names).join(", ")
    ))
}

/// The services that would not find each other from different nodes. `is_plain` stands in for the
/// label that they get only once the deployed ones are known.
fn members(services: &[&ServiceSpec], is_plain: bool) -> BTreeSet<String> {
    let having = |test: &dyn Fn(&ContainerSpec) -> bool| {
        let replicated = services.iter().filter(|it| it.mode.replicated.is_some());
        let found = replicated.filter(|it| it.task_template.container_spec.iter().any(test));
        BTreeSet::from_iter(found.map(|it| it.name.clone()))
    };
    let mut all = BTreeSet::new();
    let mut join = |one: BTreeSet<String>, other: BTreeSet<String>| {
        if !one.is_empty() && !other.is_empty() && one.union(&other).count() > 1 {
            all.extend(one.into_iter().chain(other));
        }
    };
    join(having(&is_on_host), having(&|it| is_on_host(it) || calls_host(it)));
    join(having(&|it| it.mounts.iter().any(Mount::is_docker_socket)), having(&is_discovered));
    // Under Compose the engine has all of them, and a log collector needs no label to pick them.
    let plain = services.iter().filter(|it| is_plain || it.labels.contains_key(DIALECT_LABEL));
    let watchers = plain.filter(|it| {
        it.mode.replicated.is_some() && it.task_template.mounts().any(shows_containers)
    });
    join(watchers.map(|it| it.name.clone()).collect(), having(&|_| true));
    join(
        having(&|it| it.mounts.iter().any(|it| Path::new(&it.source) == Path::new(VOLUMES))),
        having(&|it| it.mounts.iter().any(is_stored_there)),
    );
    for helper in services.iter().filter(|it| prepares_host(it)) {
        let needs = |it: &&&ServiceSpec| it.depends_on.iter().any(|it| it.service == helper.name);
        let dependents = services.iter().filter(needs).map(|it| it.name.clone()).collect();
        join([helper.name.clone()].into(), &dependents & &having(&|_| true));
    }
    let mounts = services.iter().flat_map(|it| it.task_template.mounts());
    let written = mounts.filter(|it| !it.read_only && is_local_to_node(it));
    for path in BTreeSet::from_iter(written.map(|it| Path::new(&it.source))) {
        let users = having(&|container| {
            let mut own = container.mounts.iter().filter(|it| is_local_to_node(it));
            own.any(|it| Path::new(&it.source).starts_with(path) || path.starts_with(&it.source))
        });
        join(users.clone(), users);
    }
    // Placement follows a directory's data, but not that of another inside or around it.
    let local = services.iter().filter(|it| !it.labels.contains_key(LOCAL_VOLUMES_LABEL));
    let binds = local.filter(|it| it.mode.replicated.is_some()).flat_map(|spec| {
        let own = spec.task_template.mounts().filter(|it| it.r#type == "bind");
        own.filter_map(|it| Some((&spec.name, directory(&it.source)?, it.read_only)))
    });
    let binds = Vec::from_iter(binds);
    for (writer, own, _) in binds.iter().filter(|(_, _, is_read_only)| !is_read_only) {
        let nested =
            binds.iter().filter(|(_, it, _)| it != own && (it.contains(own) || own.contains(it)));
        join([(*writer).clone()].into(), nested.map(|it| it.0.clone()).collect());
    }
    all
}

/// Whether it runs once with privileges, as one does that sets `vm.max_map_count`.
fn prepares_host(spec: &ServiceSpec) -> bool {
    let mut options = spec.task_template.container_spec.iter().flat_map(|it| &it.engine);
    super::set_up::is_script(spec) && options.any(|it| it.privileged)
}

fn shows_containers(mount: &Mount) -> bool {
    mount.is_docker_socket()
        || ENGINE_TREES.iter().any(|it| Path::new(it) == Path::new(&mount.source))
}

fn is_on_host(container: &ContainerSpec) -> bool {
    container.engine.as_ref().is_some_and(|it| it.network_mode == "host")
}

fn calls_host(container: &ContainerSpec) -> bool {
    let mut texts = container.hosts.iter().chain(&container.env).chain(&container.args);
    // The address of an engine's default bridge is the older way to say that.
    texts.any(|it| it.starts_with("host-gateway ") || it.contains("172.17.0.1"))
}

/// Whether its data is below [`VOLUMES`].
fn is_stored_there(mount: &Mount) -> bool {
    mount.is_local_volume() && mount.host_path().is_none() && mount.target != SAME_NODE_TARGET
}

/// Whether it is marked for a proxy or a tool that lists the containers of its own node.
fn is_discovered(container: &ContainerSpec) -> bool {
    let is_ours = |key: &str| key.starts_with("com.docker.") || key.contains("swarmctl.");
    container.labels.iter().any(|(key, value)| !is_ours(key) && value != "false")
        || container.env.iter().any(|it| it.starts_with("VIRTUAL_HOST="))
}

/// Whether each node has its own, although it holds no data that placement would follow.
fn is_local_to_node(mount: &Mount) -> bool {
    let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
    let is_tmpfs = driver.and_then(|it| it.options.get("type")).is_some_and(|it| it == "tmpfs");
    let is_shared_path = SHARED_TREES.iter().any(|it| Path::new(&mount.source).starts_with(it));
    is_tmpfs || is_shared_path && directory(&mount.source).is_none() && !mount.is_docker_socket()
}
