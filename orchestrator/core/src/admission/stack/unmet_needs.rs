//! Refuses a service of a plain file that comes to need what the cluster lacks. Swarm would wait for
//! the resources, and make the volume; Compose does neither.

use std::collections::BTreeSet;

use model::api::StackRequest;
use model::exclusive::{WriteClaim, claims, exclusive_mounts, image_name};
use model::object::Service;
use model::reason::{Objection, Reason};
use model::spec::{
    DIALECT_LABEL, DeviceRequest, LOCAL_VOLUMES_LABEL, Mount, Resources, ServiceSpec,
};
use model::storage::VolumeName;
use model::{TaskState, Timestamp};

use crate::State;
use crate::node_filter::devices;
use crate::one_shot::{awaiting, stays_complete};
use crate::plan::forecast;
use crate::released::level3;
use crate::specs::replicas;

/// `after` is `before` with the request's services.
pub(super) fn problems(
    before: &State,
    after: &State,
    request: &StackRequest,
    now: Timestamp,
) -> Vec<String> {
    let absent = absent_volumes(before, request).into_iter().map(|name| {
        format!(
            "{name} is external, and no node has it. Correct its name, or make an empty one \
             with `swarmctl volume create`"
        )
    });
    let new = plain_services(before, request).filter_map(|it| after.service_named(&it.name));
    let new = new.filter(|it| before.service(it.id).is_none_or(|old| needs(old) != needs(it)));
    let new = new.filter(|_| knows_all_nodes(before));
    let lacking = lacking_room(after, &Vec::from_iter(new.map(AsRef::as_ref)), now);
    let others = [taken_ports(before, request), container_tools(before, request)].concat();
    let waiting = [second_writers(before, after, request), blocked_scripts(before, after, request)];
    absent.chain(lacking).chain(others).chain(waiting.concat()).collect()
}

/// One-shots that are to run again on the exclusive data of a running server, which awaits them.
/// Compose would stop that server first.
fn blocked_scripts(before: &State, after: &State, request: &StackRequest) -> Vec<String> {
    let services = plain_services(before, request).filter_map(|it| after.service_named(&it.name));
    let changed = services.filter(|it| {
        replicas(&it.spec) > Some(0)
            && before.service(it.id).is_none_or(|old| old.template != it.template)
    });
    let found = changed.filter_map(|script| {
        let server = awaiting(after, script).find(|it| {
            let old = before.service(it.id).filter(|it| !stays_complete(it));
            replicas(&it.spec) > Some(0)
                && before.wanted_tasks(it.id).any(|it| it.status.state == TaskState::Running)
                && old.is_some_and(|old| contested(script, old).is_some() || upgrades(script, old))
        })?;
        Some(format!(
            "service {}: it cannot run on the data of {1} while that does, and {1} waits for it. \
             Run `swarmctl scale {1}=0` first",
            script.spec.name, server.spec.name
        ))
    });
    found.collect()
}

/// Whether it rewrites the server's files. By its own image it would pass for a backup tool.
fn upgrades(script: &Service, server: &Service) -> bool {
    let is_its_data =
        |own: &Mount| exclusive_mounts(server.task()).any(|it| it.source == own.source);
    script.task().container_spec.iter().any(|it| image_name(it) == "pgautoupgrade")
        && exclusive_mounts(script.task()).any(is_its_data)
}

/// The source of a mount of `one` that `other` must not write to at the same time.
fn contested<'a>(one: &'a Service, other: &Service) -> Option<&'a str> {
    let conflicts = |own: &WriteClaim| claims(other.task()).any(|it| own.conflicts_with(&it.1));
    let (mount, _) = claims(one.task()).find(|it| conflicts(&it.1))?;
    Some(mount.source.as_str()).filter(|it| !it.contains("{{"))
}

/// Servers that come to claim the same exclusive data. One of them would wait forever.
fn second_writers(before: &State, after: &State, request: &StackRequest) -> Vec<String> {
    let servers = plain_services(before, request).filter_map(|it| after.service_named(&it.name));
    let servers = Vec::from_iter(servers.filter(|it| {
        replicas(&it.spec) > Some(0)
            && !stays_complete(it)
            && !it.spec.labels.contains_key(LOCAL_VOLUMES_LABEL)
            && exclusive_mounts(it.task()).next().is_some()
    }));
    let found = servers.iter().enumerate().filter_map(|(index, one)| {
        servers[..index].iter().find_map(|other| {
            let source = contested(one, other)?;
            let old = before.service(one.id).zip(before.service(other.id));
            old.and_then(|(one, other)| contested(one, other)).is_none().then(|| format!(
                "service {}: it would wait while {} runs, because both seem to keep a database in {source}. \
                 If they can share that, give the mount `x-exclusive: false`",
                one.spec.name, other.spec.name
            ))
        })
    });
    found.collect()
}

/// Services that come to count on a tool that stops or replaces containers. The cluster would start
/// a stopped one again at once, and with its former image.
fn container_tools(state: &State, request: &StackRequest) -> Vec<String> {
    let new = plain_services(state, request).filter_map(|spec| {
        let old = state.service_named(&spec.name).and_then(|it| tool_problem(&it.spec));
        let problem = tool_problem(spec).filter(|_| old.is_none())?;
        Some(format!("service {}: {problem}", spec.name))
    });
    new.collect()
}

fn tool_problem(spec: &ServiceSpec) -> Option<&'static str> {
    let container = spec.task_template.container_spec.as_ref()?;
    let only_reports =
        container.command.iter().chain(&container.args).chain(&container.env).any(|it| {
            matches!(
                it.to_lowercase().as_str(),
                "--monitor-only" | "watchtower_monitor_only=true" | "watchtower_monitor_only=1"
            )
        });
    if container.labels.contains_key("docker-volume-backup.stop-during-backup") {
        Some(
            "it would not stay stopped during the backup, because a stopped container is replaced. \
             Use `x-backup: {mode: stop}` under `deploy` instead of the label \
             docker-volume-backup.stop-during-backup",
        )
    } else if image_name(container) == "watchtower" && !only_reports {
        Some(
            "Watchtower would restart services without updating them, because each keeps the image \
             of its deploy. Remove it or set WATCHTOWER_MONITOR_ONLY=true, and repeat `swarmctl deploy` \
             to follow tags that have moved",
        )
    } else {
        None
    }
}

/// Ports that a service comes to publish, and that the cluster needs for itself.
fn taken_ports(state: &State, request: &StackRequest) -> Vec<String> {
    let published = |spec: &ServiceSpec| {
        let ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
        BTreeSet::from_iter(ports.map(|it| it.published_port))
    };
    let found = plain_services(state, request).flat_map(|spec| {
        let old = state.service_named(&spec.name).map(|it| published(&it.spec));
        let new = (&published(spec) - &old.unwrap_or_default()).into_iter();
        new.filter(|it| state.connects_nodes(*it)).map(|port| {
            format!("service {}: the cluster itself uses port {port}. Publish another", spec.name)
        })
    });
    found.collect()
}

fn plain_services<'a>(
    state: &State,
    request: &'a StackRequest,
) -> impl Iterator<Item = &'a ServiceSpec> {
    let all = request.services.iter();
    all.filter(move |it| it.labels.contains_key(DIALECT_LABEL) && !level3::lets_data_go(state))
}

/// A node that is away may have the volume or the room that the others lack.
fn knows_all_nodes(state: &State) -> bool {
    state.nodes().all(|it| it.status.takes_orders() && it.inventory.is_some())
}

/// The external volumes that a deploy needs, and that no node has listed.
#[must_use]
pub fn absent_volumes(state: &State, request: &StackRequest) -> BTreeSet<VolumeName> {
    // The stack's own have its label.
    let is_external = |it: &&Mount| {
        it.is_local_volume()
            && !it.source.contains("{{")
            && it.volume_options.as_ref().is_none_or(|it| it.labels.is_empty())
    };
    let mounts = plain_services(state, request).flat_map(|it| it.task_template.mounts());
    let names = mounts.filter(is_external).map(|it| VolumeName(it.source.clone()));
    let names = names.filter(|_| knows_all_nodes(state));
    let is_new = |it: &VolumeName| state.services_mounting(it).is_empty();
    names.filter(|it| is_new(it) && state.volumes_named(it).next().is_none()).collect()
}

/// What it reserves, and its GPUs.
fn needs(service: &Service) -> (Option<&Resources>, &[DeviceRequest]) {
    let reserved = service.task().resources.as_ref().and_then(|it| it.reservations.as_ref());
    let gpus = service.templates.get(&service.template).map_or(&[][..], |it| devices::requests(it));
    (reserved.filter(|it| **it != Resources::default()), gpus)
}

fn lacking_room(state: &State, services: &[&Service], now: Timestamp) -> Vec<String> {
    if services.iter().all(|it| needs(it) == (None, &[])) {
        return Vec::new();
    }
    let found = forecast(state.clone(), &services.iter().map(|it| it.id).collect(), now).state;
    let waiting = services.iter().filter(|service| {
        found.wanted_tasks(service.id).any(|task| {
            matches!(&task.waiting, Some(Reason::NoSuitableNode { objections, .. })
                if objections.contains_key(&Objection::Resources))
        })
    });
    Vec::from_iter(waiting.map(|it| {
        format!(
            "service {}: no node that it can run on has room for what it reserves, or the GPU that \
             it asks for. Lower or remove its `mem_reservation`, `reservations` or `gpus`",
            it.spec.name
        )
    }))
}
