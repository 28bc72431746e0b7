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
    absent.chain(lacking_room(after, &Vec::from_iter(new.map(AsRef::as_ref)), now)).collect()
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
