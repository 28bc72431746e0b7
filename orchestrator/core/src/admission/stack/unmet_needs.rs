//! Refuses a service of a plain file that comes to need what the cluster lacks. Swarm would wait for
//! the resources, and make the volume; Compose does neither.

use std::collections::BTreeSet;

use model::Timestamp;
use model::api::StackRequest;
use model::object::Service;
use model::reason::{Objection, Reason};
use model::spec::{DIALECT_LABEL, DeviceRequest, Mount, Resources, ServiceSpec};
use model::storage::VolumeName;

use crate::State;
use crate::node_filter::devices;
use crate::plan::forecast;
use crate::released::level3;

/// Asks a backup tool with the Docker socket to stop the container while it copies.
const STOP_LABEL: &str = "docker-volume-backup.stop-during-backup";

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
    let lacking = lacking_room(after, &Vec::from_iter(new.map(AsRef::as_ref)), now);
    let others = [taken_ports(before, request), cold_backups(before, request)].concat();
    absent.chain(lacking).chain(others).collect()
}

/// A container that another stops is replaced, so that one would copy the files of a running database.
fn cold_backups(state: &State, request: &StackRequest) -> Vec<String> {
    let is_marked = |spec: &ServiceSpec| {
        spec.task_template.container_spec.iter().any(|it| it.labels.contains_key(STOP_LABEL))
    };
    let new = plain_services(state, request).filter(|spec| {
        is_marked(spec) && state.service_named(&spec.name).is_none_or(|it| !is_marked(&it.spec))
    });
    Vec::from_iter(new.map(|it| {
        format!(
            "service {}: it would not stay stopped during the backup, because a stopped container \
             is replaced. Use `x-backup: {{mode: stop}}` under `deploy` instead of the label {STOP_LABEL}",
            it.name
        )
    }))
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

/// None while a node is away, which may have what they need.
fn plain_services<'a>(
    state: &State,
    request: &'a StackRequest,
) -> impl Iterator<Item = &'a ServiceSpec> {
    request.services.iter().filter(move |it| {
        it.labels.contains_key(DIALECT_LABEL)
            && !level3::lets_data_go(state)
            && state.nodes().all(|it| it.status.takes_orders() && it.inventory.is_some())
    })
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
