//! Finds what has to move together: the two clusters share no network, port or volume. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use model::api::Backup;
use model::spec::{Mount, PortConfig};
use model::storage::data_path;

use super::journal::{Group, Journal, Member};
use super::snapshot::{Snapshot, attached_container};

/// Where a mount has its data, up to the first placeholder.
struct Storage {
    prefix: String,
    writes: bool,
}

fn storage(mount: &Mount) -> Vec<Storage> {
    let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
    let device = driver.and_then(|it| it.options.get("device")).and_then(|it| data_path(it));
    let own = match &*mount.r#type {
        _ if mount.source.is_empty() => None,
        "bind" => data_path(&mount.source),
        _ => Some(PathBuf::from("/var/lib/docker/volumes").join(&mount.source)),
    };
    let paths = own.into_iter().chain(device).map(|path| {
        let path = path.join("").to_string_lossy().into_owned();
        let prefix = path.split("{{").next().unwrap_or_default().to_owned();
        Storage { prefix, writes: !mount.read_only }
    });
    paths.collect()
}

/// A monitor that reads the whole host does not tie all services together.
fn conflict(a: &Storage, b: &Storage) -> bool {
    let is_nested = a.prefix.starts_with(&b.prefix) || b.prefix.starts_with(&a.prefix);
    (a.writes && b.writes && is_nested) || ((a.writes || b.writes) && a.prefix == b.prefix)
}

#[derive(Default)]
struct Part {
    group: Group,
    stacks: BTreeSet<String>,
    ports: BTreeSet<u16>,
    storage: Vec<Storage>,
}

impl Part {
    fn touches(&self, other: &Part) -> bool {
        !self.group.networks.is_disjoint(&other.group.networks)
            || !self.stacks.is_disjoint(&other.stacks)
            || !self.ports.is_disjoint(&other.ports)
            || self.storage.iter().any(|a| other.storage.iter().any(|b| conflict(a, b)))
    }
}

/// The smallest come first, so that a problem shows while little is at stake.
pub fn of(snapshot: &Snapshot, members: Vec<Member>) -> Vec<Group> {
    let is_overlay = |id: &String| snapshot.network(id).is_some_and(|it| it.driver == "overlay");
    let services = members.into_iter().map(|member| {
        let spec = &member.original;
        let networks = spec.effective_networks().iter().map(|it| it.target.clone());
        Part {
            stacks: spec.stack().map(str::to_owned).into_iter().collect(),
            ports: member.ports.iter().map(|it| it.published_port).filter(|it| *it > 0).collect(),
            storage: spec.task_template.mounts().flat_map(storage).collect(),
            group: Group {
                networks: networks.filter(is_overlay).collect(),
                services: vec![member],
                containers: Vec::new(),
            },
        }
    });
    let mut containers: BTreeMap<&str, Part> = BTreeMap::new();
    for task in &snapshot.attachments {
        let networks = task.networks_attachments.iter().map(|it| it.network.id.clone());
        containers.entry(attached_container(task)).or_default().group.networks.extend(networks);
    }
    // Swarm does not know of stopped containers, which any of these may have.
    for network in snapshot.networks.iter().filter(|it| it.attachable) {
        containers.entry(&network.id).or_default().group.networks.insert(network.id.clone());
    }
    let mut parts: Vec<Part> = Vec::new();
    for mut part in services.chain(containers.into_values()) {
        for other in parts.extract_if(.., |it| it.touches(&part)).collect::<Vec<_>>() {
            part.group.services.extend(other.group.services);
            part.group.networks.extend(other.group.networks);
            part.stacks.extend(other.stacks);
            part.ports.extend(other.ports);
            part.storage.extend(other.storage);
        }
        parts.push(part);
    }
    let mut groups: Vec<Group> = parts.into_iter().map(|it| it.group).collect();
    for group in &mut groups {
        group.services.sort_by(|a, b| a.original.name.cmp(&b.original.name));
    }
    groups.sort_by_key(|it| it.services.len());
    groups
}

/// Services that have since got a network, port or data of a group that returns to the Swarm before them.
/// That group could not start there, or would write beside them.
pub fn crossings(journal: &Journal, cluster: &Backup) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for spec in cluster.services.iter().map(|it| &it.spec) {
        let (name, mut groups) = (&spec.name, journal.groups.iter());
        groups.find(|it| it.services.iter().any(|member| member.name() == name));
        for group in groups {
            let networks = group.networks.iter().filter_map(|id| journal.networks.get(id));
            let joined = networks.map(|it| &it.name).filter(|network| {
                spec.effective_networks().iter().any(|it| it.target == **network)
            });
            found.extend(joined.map(|network| {
                format!("service {name} has joined the network {network}, which returns before it; `swarmctl service update --network-rm {network} {name}`")
            }));
            let held = || group.services.iter().flat_map(|it| &it.ports);
            let taken = spec.endpoint_spec.iter().flat_map(|it| &it.ports).filter(|port| {
                port.published_port > 0 && held().any(|it| it.published_port == port.published_port)
            });
            found.extend(taken.map(|PortConfig { published_port, target_port, .. }| {
                format!("service {name} has taken the port {published_port}, whose service returns before it; `swarmctl service update --publish-rm {target_port} {name}`")
            }));
            let mounts = group.services.iter().flat_map(|it| it.original.task_template.mounts());
            let theirs = Vec::from_iter(mounts.flat_map(storage));
            let shared = spec.task_template.mounts().filter(|mount| {
                storage(mount).iter().any(|a| a.writes && theirs.iter().any(|b| conflict(a, b)))
            });
            found.extend(shared.map(|Mount { source, target, .. }| {
                format!("service {name} now writes to {source}, whose services return before it; `swarmctl service update --accept-data-loss --mount-rm {target} {name}`, which deletes no file")
            }));
        }
    }
    found
}
