//! Decides what moves, what would be lost, and what prevents a takeover. Pure.

use std::net::Ipv4Addr;

use model::api::{Network, Service, Task};
use model::automation::Schedule;
use model::object::Subnet;
use model::spec::{Availability, Ipam, Mount, NetworkSpec, Protocol, ServiceSpec, TaskSpec};
use model::takeover;

use super::findings::Findings;
use super::journal::{Host, InSwarm, Journal, Member, Ports};
use super::snapshot::{
    Snapshot, container_of, data_nodes, has_ended, is_running, is_started, is_wanted, live, slots,
};
use super::steps::Progress;
use super::{exclusive, groups, specs};

const DEFAULT_POOL: Subnet = Subnet { address: Ipv4Addr::new(10, 0, 0, 0), prefix: 8 };

pub fn plan(swarm: &Snapshot, ports: Ports, salt: String) -> (Journal, Findings) {
    let mut journal =
        Journal { swarm_id: swarm.cluster.id.clone(), ports, salt, ..Journal::default() };
    let mut found = Findings::default();
    nodes(swarm, &mut journal, &mut found);
    networks(swarm, &mut journal, &mut found);
    files(swarm, &mut journal, &mut found);
    for registry in &swarm.closed_registries {
        found.lose("login", registry, "Swarm does not give it out, so nodes could not pull; `docker login` here, and add --with-registry-auth");
    }
    if swarm.cluster.spec.ca_config.extra.get("ExternalCAs").is_some_and(|it| !it.is_null()) {
        let what = "the new cluster has a certificate authority of its own";
        found.lose("setting", "external-ca", what);
    }
    let members = swarm.services.iter().map(|it| member(swarm, it, &mut found)).collect();
    found.obstacles.extend(exclusive::conflicts(swarm));
    journal.known = swarm.objects().map(|(_, id, _)| id.clone()).collect();
    journal.groups = groups::of(swarm, members);
    journal.progress = Progress::new(journal.groups.len());
    (journal, found)
}

fn nodes(swarm: &Snapshot, journal: &mut Journal, found: &mut Findings) {
    for node in &swarm.nodes {
        let name = &node.description.hostname;
        let mut tasks = swarm.tasks.iter().filter(|it| it.node_id == node.id && !has_ended(it));
        if !swarm.is_ready(&node.id) {
            if tasks.any(|it| it.spec.mounts().any(Mount::is_writable_data)) {
                found.obstacles.push(format!(
                    "node {name} is down, and its tasks have data and may still write; bring it back, or power it off and `docker node rm {}`",
                    node.id
                ));
            } else if swarm
                .nodes
                .iter()
                .any(|it| it.description.hostname == *name && swarm.is_ready(&it.id))
            {
                found.lose("node", name, format!("{0} is down and left out, but the ready node of that name moves with its volumes; if the host has joined again, `docker node rm {0}`", node.id));
            } else {
                let what = "it is down, so it is left out with its volumes; it can join later";
                found.lose("node", name, what);
            }
        } else if node.description.platform.os != "linux" {
            found.obstacles.push(format!("node {name} does not run Linux; drain and remove it"));
        } else {
            if node.spec.availability != Availability::Active && tasks.next().is_some() {
                found.obstacles.push(format!(
                    "node {name} has tasks but takes no new ones; `docker node update --availability active {name}`, or drain it"
                ));
            }
            let host = Host { name: name.clone(), spec: node.spec.clone(), ..Host::default() };
            journal.hosts.insert(node.id.clone(), host);
        }
    }
}

fn subnets(network: &Network) -> impl Iterator<Item = Subnet> {
    network.ipam.config.iter().filter_map(|it| it.subnet.parse().ok())
}

/// The largest part of `pool` that overlaps none of `used`.
fn largest_free(pool: Subnet, used: &[Subnet]) -> Option<Subnet> {
    if !used.iter().any(|it| it.overlaps(pool)) {
        return Some(pool);
    }
    let prefix = Some(pool.prefix + 1).filter(|it| *it <= 24)?;
    let halves = [pool.nth(pool.size() / 2)?, pool.address];
    let free =
        halves.into_iter().filter_map(|address| largest_free(Subnet { address, prefix }, used));
    free.min_by_key(|it| it.prefix)
}

fn networks(swarm: &Snapshot, journal: &mut Journal, found: &mut Findings) {
    let mut pools: Vec<Subnet> =
        swarm.cluster.default_addr_pool.iter().filter_map(|it| it.parse().ok()).collect();
    if pools.is_empty() {
        pools.push(DEFAULT_POOL);
    }
    let addresses = swarm.nodes.iter().filter_map(|it| it.status.addr.parse::<Ipv4Addr>().ok());
    let hosts: Vec<Subnet> = addresses
        .map(|it| Subnet { address: (u32::from(it) & !0xff).into(), prefix: 24 })
        .collect();
    for network in &swarm.networks {
        let name = &network.name;
        if network.ingress || network.labels.contains_key("com.docker.swarm.predefined") {
            continue;
        }
        if network.driver != "overlay" {
            found.lose("network", name, format!("the driver {} is not supported", network.driver));
            continue;
        }
        if network.enable_ipv6 {
            found.lose("ipv6", name, "the network will have IPv4 only");
        }
        // Only tasks show whether a subnet was asked for. Others are not kept, because an engine
        // cannot have a subnet twice.
        let tasks = swarm.tasks.iter().chain(&swarm.attachments);
        let seen =
            tasks.flat_map(|it| &it.networks_attachments).find(|it| it.network.id == network.id);
        let is_chosen = match seen {
            Some(it) => {
                it.network.spec.ipam_options.as_ref().is_some_and(|it| !it.configs.is_empty())
            }
            None => subnets(network).any(|own| !pools.iter().any(|it| it.overlaps(own))),
        };
        let mut config = network.ipam.config.clone();
        config.retain(|it| is_chosen && it.subnet.parse::<Subnet>().is_ok());
        if is_chosen && subnets(network).any(|own| hosts.iter().any(|it| it.overlaps(own))) {
            let what = "it overlaps the hosts' addresses, so the network gets another";
            found.lose("subnet", name, what);
            config.clear();
        } else if config.len() > 1 {
            found.lose("subnet", name, "the network keeps only its first subnet");
            config.truncate(1);
        }
        // Swarm adds the default gateway to what the user wrote.
        for it in &mut config {
            let default = it.subnet.parse::<Subnet>().ok().and_then(|it| it.nth(1));
            if default == it.gateway.parse().ok() {
                it.gateway.clear();
            }
        }
        let mut options = network.options.clone().unwrap_or_default();
        options.remove("com.docker.network.driver.overlay.vxlanid_list");
        let spec = NetworkSpec {
            name: name.clone(),
            driver: network.driver.clone(),
            ipam: (!config.is_empty()).then(|| Ipam { config, ..Ipam::default() }),
            internal: network.internal,
            attachable: network.attachable,
            options,
            labels: network.labels.clone(),
            ..NetworkSpec::default()
        };
        journal.networks.insert(network.id.clone(), spec);
    }
    let used: Vec<Subnet> = swarm.networks.iter().flat_map(subnets).chain(hosts).collect();
    let size = Some(swarm.cluster.subnet_size).filter(|it| *it > 0).unwrap_or(24);
    let has_room = |it: &Subnet| {
        1usize << size.saturating_sub(it.prefix.into()) > 2 * journal.networks.len() + 16
    };
    pools.push(DEFAULT_POOL);
    match pools.iter().filter_map(|it| largest_free(*it, &used)).find(has_room) {
        Some(pool) => {
            journal.address_pool = pool.to_string();
            journal.subnet_size = if pool.prefix <= 10 { size.min(20) } else { size };
        }
        None => found.obstacles.push(format!("neither Swarm's address pools nor {DEFAULT_POOL} have room for a second set of networks; remove unused networks")),
    }
}

fn files(swarm: &Snapshot, journal: &mut Journal, found: &mut Findings) {
    for secret in &swarm.secrets {
        if secret.spec.driver.is_some() {
            found.lose("secret", &secret.spec.name, "secret drivers are not supported");
        } else if secret.spec.templating.is_some() {
            let what = "it is a template, and Swarm gives out only what it expands to";
            found.lose("secret", &secret.spec.name, what);
        } else {
            journal.files.insert(secret.id.clone());
        }
    }
    journal.files.extend(swarm.configs.iter().map(|it| it.id.clone()));
}

fn is_one_shot(spec: &ServiceSpec) -> bool {
    spec.mode.replicated_job.is_some() || spec.mode.global_job.is_some()
}

/// Why the service cannot be stopped just now.
pub fn busy(service: &Service, tasks: &[Task]) -> Option<String> {
    let (spec, name) = (&service.spec, &service.spec.name);
    let update = service.update_status.as_ref().map_or("", |it| &it.state);
    let live = || live(tasks, &service.id);
    if matches!(update, "updating" | "rollback_started") {
        Some(format!("service {name} is being updated; wait for that"))
    } else if update.ends_with("paused")
        && live().any(|it| is_outdated(&it.spec, &spec.task_template))
    {
        Some(format!(
            "the update of service {name} is paused, and all tasks would get the spec that it has stopped at; complete it, or `docker service rollback {name}`"
        ))
    } else if (is_one_shot(spec) || specs::is_cron_job(spec)) && live().next().is_some() {
        Some(format!("job {name} has not ended; wait for it, or remove it"))
    } else {
        None
    }
}

/// Swarm names the runtime only in the service.
fn is_outdated(task: &TaskSpec, wanted: &TaskSpec) -> bool {
    let (force_update, runtime) = (task.force_update, task.runtime.clone());
    *task != TaskSpec { force_update, runtime, ..wanted.clone() }
}

/// Whether Swarm will start no further task of it by itself.
pub fn has_completed(service: &Service, tasks: &[Task]) -> bool {
    let own = || tasks.iter().filter(|it| it.service_id == service.id);
    is_one_shot(&service.spec)
        || (Schedule::runs_to_completion(&service.spec)
            && !Schedule::is_set(&service.spec)
            && own().next().is_some()
            && own().all(|it| has_ended(it) && !is_wanted(it)))
}

fn member(swarm: &Snapshot, service: &Service, found: &mut Findings) -> Member {
    let mut spec = ServiceSpec::clone(&service.spec);
    let name = &service.spec.name;
    found.obstacles.extend(busy(service, &swarm.tasks));
    if specs::is_stopped(&spec) {
        found.obstacles.push(format!(
            "service {name} was stopped by another takeover; go on with that one, on its manager"
        ));
    }
    data(swarm, service, found);
    let is_completed = has_completed(service, &swarm.tasks);
    let is_done = |it: &Task| {
        it.service_id == service.id
            && it.status.state == "complete"
            && it.spec.container_spec == spec.task_template.container_spec
            && !has_successor(it, &swarm.tasks)
    };
    if specs::is_cron_job(&spec) {
        if spec.mode.replicated.is_none() {
            found.lose("completion", name, "it may run once outside its schedule");
        }
    } else if !is_completed
        && Schedule::runs_to_completion(&spec)
        && swarm.tasks.iter().any(is_done)
    {
        let what = "some of its tasks have completed, and would run again with the others";
        found.lose("completion", name, what);
    }
    for port in &service.endpoint.ports {
        if port.protocol == Protocol::Sctp && !port.publish_mode.is_host() {
            found.lose("port", name, "SCTP ports are not published");
        }
    }
    spec.task_template.networks = spec.effective_networks().to_vec();
    spec.networks.clear();
    for used in &mut spec.task_template.networks {
        if let Some(network) = swarm.network(&used.target) {
            used.target.clone_from(&network.name);
        }
    }
    specs::drop_file_ids(&mut spec);
    // Swarm adds these defaults, which stack files lack.
    spec.task_template.runtime.clear();
    if let Some(it) =
        spec.task_template.container_spec.as_mut().filter(|it| it.isolation == "default")
    {
        it.isolation.clear();
    }
    let task = &spec.task_template;
    let secrets = task.container_spec.iter().flat_map(|it| &it.secrets);
    let needs = task.networks.iter().map(|it| ("network", &it.target));
    let needs = needs.chain(secrets.map(|it| ("secret", &it.secret_name)));
    let csi =
        task.mounts().filter(|it| it.r#type == "cluster").map(|it| ("CSI volume", &it.source));
    let lacks = needs.filter(|(kind, name)| found.is_lost(kind, name)).chain(csi).next();
    if let Some((kind, other)) = lacks {
        found.lose(
            "service",
            name,
            format!("it needs the {kind} {other}, so it is stopped and not started again"),
        );
    }
    Member {
        id: service.id.clone(),
        original: ServiceSpec::clone(&service.spec),
        ports: service.endpoint.ports.clone(),
        spec: lacks.is_none().then(|| spec.clone()),
        in_swarm: if is_completed { InSwarm::Completed } else { InSwarm::Untouched },
        job_iteration: service.job_status.as_ref().map(|it| it.job_iteration.index),
        planned: data_nodes(&swarm.tasks, &service.id),
        planned_tasks: live(&swarm.tasks, &service.id)
            .filter(|it| {
                service.job_status.is_none() && !specs::is_cron_job(&service.spec) && is_started(it)
            })
            .map(|it| it.id.clone())
            .collect(),
        ..Member::default()
    }
}

fn has_successor(task: &Task, all: &[Task]) -> bool {
    all.iter().any(|it| {
        (&it.service_id, it.slot) == (&task.service_id, task.slot)
            && (it.slot > 0 || it.node_id == task.node_id)
            && it.created_at > task.created_at
    })
}

fn data(swarm: &Snapshot, service: &Service, found: &mut Findings) {
    let (spec, name) = (&service.spec, &service.spec.name);
    let slots = slots(&swarm.tasks, &service.id);
    // The slot may choose the volume, or through a host name or variable the data inside of it.
    let uses_slot = serde_json::json!(spec.task_template.container_spec)
        .to_string()
        .contains(".Task.Slot")
        && spec.task_template.mounts().any(|it| it.is_writable_data() || it.source.contains("{{"));
    if let Some(last) = slots.keys().next_back().filter(|it| uses_slot && **it > slots.len() as u64)
    {
        found.obstacles.push(format!("the slots of service {name} have gaps, so {{{{.Task.Slot}}}} would mean other data; `docker service scale {name}={last}`, and see that each task starts"));
    }
    let container = spec.task_template.container_spec.iter();
    let mut texts = container.flat_map(|it| it.env.iter().chain([&it.hostname]));
    // The slot of a global service's task is its node's id.
    let slot = takeover::count(spec).is_none().then_some(".Task.Slot");
    let has_id = |text: &&String| {
        text.contains("{{")
            && [".Node.ID", ".Service.ID"].into_iter().chain(slot).any(|it| text.contains(it))
    };
    if let Some(text) = texts.find(has_id)
        && spec.task_template.mounts().any(Mount::is_writable_data)
    {
        let variable = text.split_once('=').map(|it| format!("variable {}", it.0));
        let what = format!(
            "its {} has an id that changes, and programs such as RabbitMQ find their data by such a name",
            variable.as_deref().unwrap_or("host name")
        );
        found.lose("volume", name, what);
    }
    for mount in spec.task_template.mounts() {
        if let Some(writer) = distant_writer(swarm, service, mount) {
            found.lose("volume", name, format!("it reads {} on a node where {writer} does not write to it, and will follow that to its copy", mount.source));
        }
        let has = |word: &str| mount.source.contains("{{") && mount.source.contains(word);
        let is_per_slot = has(".Task.Slot");
        if has(".ID") || has(".Task.Name") || (is_per_slot && takeover::count(spec).is_none()) {
            found.lose("volume", name, format!("{} is named after an id that changes, so tasks start without its data, which stays on the hosts", mount.source));
        }
        let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        if mount.source.is_empty() && driver.is_some_and(|it| !matches!(&*it.name, "" | "local")) {
            found.lose(
                "volume",
                name,
                format!(
                    "the anonymous volume at {} belongs to a plugin, and Swarm deletes it",
                    mount.target
                ),
            );
        }
    }
    let is_away = |it: &&Task| container_of(it).is_some() && !swarm.is_ready(&it.node_id);
    if spec.task_template.mounts().any(Mount::is_writable_data) && slots.values().any(is_away) {
        let what =
            "a task last ran on a node that is down, and may start elsewhere without its data";
        found.lose("volume", name, what);
    }
}

/// A service that writes to data which this one reads, but not on all of the reader's nodes.
fn distant_writer<'a>(swarm: &'a Snapshot, reader: &Service, mount: &Mount) -> Option<&'a str> {
    let is_local = mount.is_local_volume() || mount.r#type == "bind";
    let is_read = mount.read_only && is_local && reader.spec.mode.global.is_none();
    let writes = |task: &&Task| {
        let mut mounts = task.spec.mounts();
        is_read
            && is_running(task)
            && mounts.any(|it| it.source == mount.source && it.is_writable_data())
    };
    let writers = Vec::from_iter(swarm.tasks.iter().filter(writes));
    let mut readers = live(&swarm.tasks, &reader.id).filter(|it| is_running(it));
    readers.find(|task| writers.iter().all(|it| it.node_id != task.node_id))?;
    let writer = writers.first()?;
    swarm.services.iter().find(|it| it.id == writer.service_id).map(|it| &*it.spec.name)
}
