//! The plan as users read it. Pure.

use std::collections::BTreeSet;

use model::spec::Availability;

use super::findings::Findings;
use super::journal::{Group, InSwarm, Journal, Member, Ports};
use super::snapshot::{Snapshot, attached_container, container_of, is_started, slots};

fn list<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    let items: BTreeSet<String> = items.into_iter().map(|it| it.as_ref().to_owned()).collect();
    if items.is_empty() { "none".to_owned() } else { Vec::from_iter(items).join(", ") }
}

/// Its stacks and lone services, or else its networks.
pub fn title(journal: &Journal, group: &Group) -> String {
    if group.services.is_empty() {
        let networks = group.networks.iter().filter_map(|it| journal.networks.get(it));
        return format!("containers on {}", list(networks.map(|it| &it.name)));
    }
    list(group.services.iter().map(|it| it.original.stack().unwrap_or(it.name())))
}

pub fn plan(journal: &Journal, swarm: &Snapshot) -> String {
    let Ports { manager, data, helper } = journal.ports;
    let mut text = String::from("A cluster is formed beside the Swarm:\n");
    for (id, host) in swarm.nodes.iter().filter_map(|it| journal.hosts.get_key_value(&it.id)) {
        let note = if *id == swarm.local {
            ", this host"
        } else if host.spec.availability != Availability::Active {
            "; it takes no tasks, so you will be asked to run a command there"
        } else if swarm.tasks.iter().all(|it| it.node_id != *id) {
            "; it has no tasks, so you may be asked to run a command there"
        } else {
            ""
        };
        text += &format!("  {}: {}{note}\n", host.name, host.spec.role.name());
    }
    let secrets = swarm.secrets.iter().filter(|it| journal.files.contains(&it.id));
    let encrypts = journal.networks.values().any(|it| it.requests_encryption());
    let networks = journal.networks.values().map(|it| {
        match it.ipam.as_ref().and_then(|it| it.config.first()) {
            Some(config) => format!("{} ({})", it.name, config.subnet),
            None => it.name.clone(),
        }
    });
    text += &format!(
        "  ports between hosts: {manager}/tcp, {data}/tcp, {data}/udp{}; to this host during the takeover: {helper}/tcp\n\n\
         Copied while everything runs:\n  networks: {}; new subnets are from {}\n  secrets: {}\n  configs: {}\n",
        if encrypts { format!(", {}-{}/udp", data - 2, data - 1) } else { String::new() },
        list(networks),
        journal.address_pool,
        list(secrets.map(|it| &it.spec.name)),
        list(swarm.configs.iter().map(|it| &it.spec.name)),
    );
    let width = journal.members().map(|it| it.name().len()).max().unwrap_or(0);
    for (index, group) in journal.groups.iter().enumerate() {
        let (number, title) = (index + 1, title(journal, group));
        text += &format!("\nGroup {number} ({title}) pauses while its tasks stop and start:\n");
        for member in &group.services {
            text += &format!("  {:width$}  {}\n", member.name(), service(journal, swarm, member));
        }
        for task in &swarm.attachments {
            let networks = task.networks_attachments.iter().map(|it| &it.network);
            for network in networks.filter(|it| group.networks.contains(&it.id)) {
                text += &format!(
                    "  container {:.12} on {} keeps running, and is connected to the new {}\n",
                    attached_container(task),
                    journal.host_name(&task.node_id),
                    network.spec.name
                );
            }
        }
    }
    text + "\nAnonymous volumes, also those of images, stay with their tasks. Containers are replaced, so their\n\
            logs and their files outside volumes end. With ufw or firewalld, open the published ports first.\n"
}

fn service(journal: &Journal, swarm: &Snapshot, member: &Member) -> String {
    if member.spec.is_none() {
        return "stops and does not move".to_owned();
    }
    if member.in_swarm == InSwarm::Completed {
        return "has ended, and does not run again".to_owned();
    }
    let tasks = swarm.tasks.iter().filter(|it| it.service_id == member.id && is_started(it));
    let nodes: Vec<&str> = tasks.map(|it| journal.host_name(&it.node_id)).collect();
    let mut parts = vec![match nodes.len() {
        0 => "no running task".to_owned(),
        count => format!("{count} on {}", list(nodes)),
    }];
    let ports = member.ports.iter().filter(|it| it.published_port > 0);
    parts.extend(ports.map(|it| format!("port {}/{}", it.published_port, it.protocol.name())));
    let mounts = member.original.task_template.mounts().filter(|it| it.is_writable_data());
    parts.extend(mounts.map(|it| match &*it.source {
        "" => format!("anonymous volume at {}", it.target),
        source => format!("data in {source}"),
    }));
    let has_run = slots(&swarm.tasks, &member.id).values().any(|it| container_of(it).is_some());
    if !has_run && member.written_volumes().next().is_some() {
        parts.push("Swarm no longer knows where it ran, so if several hosts have a copy, the takeover names them for you to choose".to_owned());
    }
    parts.join("; ")
}

pub fn losses(found: &Findings, accepted: &[String]) -> String {
    let mut text = String::from(if found.losses.is_empty() { "" } else { "\nWould be lost:\n" });
    for (name, what) in &found.losses {
        let note = if accepted.contains(name) { " (accepted)" } else { "" };
        text += &format!("  {name}{note}: {what}\n");
    }
    text
}
