//! Refuses mounts that would make a service wait forever, because their data is on different nodes.

use model::api::StackRequest;
use model::object::Slot;

use crate::State;
use crate::released::level3;
use crate::volumes::{Policy, location, mounts, node_argument};

/// `after` is `before` with the request's services.
pub(super) fn problems(before: &State, after: &State, request: &StackRequest) -> Vec<String> {
    let problem = |name: &String| {
        let new = after.service_named(name).filter(|it| mounts::replicas(it) > Some(0))?;
        let is_unchanged =
            before.service_named(name).is_some_and(|it| it.task().mounts().eq(new.task().mounts()));
        if is_unchanged || Policy::of(&new.spec.labels).is_some_and(Policy::leaves_data) {
            return None;
        }
        let slot = Slot::Replica(u64::from(new.job.is_none()));
        let found = location::of(after, new, new.templates.get(&new.template)?, slot);
        // Data that is gone or in doubt has its own ways out, which need the service.
        if found.nodes().next().is_some() || found.required.iter().any(|it| it.nodes.is_empty()) {
            return None;
        }
        let copies = found.required.iter().filter_map(|it| it.copies.first());
        let first = copies.clone().next()?;
        let other = copies.clone().find(|it| it.node != first.node)?;
        let places = Vec::from_iter(copies.map(|it| format!("{} is on {}", it.name, it.hostname)));
        Some(format!(
            "service {name}: no node has all of its data: {}. Bring it together first, as with \
             `swarmctl volume move {} {}`",
            places.join(", "),
            other.name.0,
            node_argument(after, first.node, &first.hostname)
        ))
    };
    let services = request.services.iter().filter(|_| !level3::lets_data_go(before));
    services.filter_map(|it| problem(&it.name)).collect()
}
