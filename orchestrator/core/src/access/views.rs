//! Reduces reports about the cluster to the stacks that a caller sees.

use std::collections::BTreeSet;

use model::NodeId;
use model::access::{AccessRole, Permissions};
use model::api::{ClusterHealth, ClusterStatus, IngressStatus, Share, VolumeCopy, VolumeUser};
use model::routing::host_matches;

use super::ownership::{self, is_visible};
use crate::State;
use crate::command::ObjectRef;
use crate::diagnosis::describe;
use crate::diagnosis::status::causes::affected_nodes;

fn sees_service(state: &State, permissions: &Permissions, id: &str) -> bool {
    id.parse().is_ok_and(|id| is_visible(state, permissions, ObjectRef::Service(id)))
}

/// The health of the caller's services, with the outages of nodes that run or route them.
#[must_use]
pub fn status(
    state: &State,
    permissions: &Permissions,
    mut status: ClusterStatus,
) -> ClusterStatus {
    if permissions.views_all() {
        return status;
    }
    let used = used_nodes(state, permissions);
    let own = status.problems.iter().filter(|it| sees_service(state, permissions, &it.id));
    let causes = BTreeSet::from_iter(own.map(|it| it.cause.clone()).filter(|it| !it.is_empty()));
    status.problems.retain_mut(|it| {
        let Some(node) = it.id.parse().ok().and_then(|id| state.node(id)) else {
            return sees_service(state, permissions, &it.id);
        };
        // The remedy is an admin's, and may name the services of others.
        "Tell an admin of the cluster.".clone_into(&mut it.remedy);
        if names_hidden_service(state, permissions, &it.summary) {
            it.summary = format!("{} has a problem.", it.name);
        }
        let is_harmful = it.severity == ClusterHealth::Critical || it.since.is_some();
        causes.contains(&it.key) || (is_harmful && !used.is_disjoint(&affected_nodes(state, node)))
    });
    status.health = status.problems.first().map_or(ClusterHealth::Healthy, |worst| worst.severity);
    (status.services, status.tasks) = (Share::default(), Share::default());
    let troubled = BTreeSet::from_iter(status.problems.iter().map(|it| it.id.clone()));
    let services = state.live_services().filter(|it| it.one_off.is_none());
    for service in services.filter(|it| is_visible(state, permissions, ObjectRef::Service(it.id))) {
        let (is_good, tasks) =
            (!troubled.contains(&service.id.to_string()), describe::service_status(state, service));
        let desired = if is_good { tasks.running_tasks } else { tasks.desired_tasks };
        status.tasks.good += tasks.running_tasks.min(desired);
        status.tasks.all += desired;
        status.services.count(is_good);
    }
    status
}

/// An agent's alert may name containers, as `service.slot.id`.
fn names_hidden_service(state: &State, permissions: &Permissions, text: &str) -> bool {
    let names =
        text.split([' ', '/']).filter_map(|word| word.trim_end_matches('.').split_once('.'));
    let mut services = names.filter_map(|(name, _)| state.service_named(name));
    services.any(|it| !is_visible(state, permissions, ObjectRef::Service(it.id)))
}

/// The nodes that have the caller's tasks, or accept clients for them.
fn used_nodes(state: &State, permissions: &Permissions) -> BTreeSet<NodeId> {
    let (mut used, mut has_routes, mut has_ports) = (BTreeSet::new(), false, false);
    let services = state.live_services();
    for service in services.filter(|it| is_visible(state, permissions, ObjectRef::Service(it.id))) {
        used.extend(state.wanted_tasks(service.id).filter_map(|it| it.node));
        has_routes |= state.is_routed(&service.spec);
        has_ports |= service.endpoint.ports.iter().any(|it| !it.publish_mode.is_host());
    }
    let entries = state.nodes().filter(|it| has_ports || (has_routes && state.serves_routes(it)));
    used.extend(entries.map(|it| it.id));
    used
}

/// The caller's routes, and the certificates for their hosts.
#[must_use]
pub fn ingress(
    state: &State,
    permissions: &Permissions,
    mut ingress: IngressStatus,
) -> IngressStatus {
    if permissions.views_all() {
        return ingress;
    }
    ingress.routes.retain(|it| sees_service(state, permissions, &it.service_id));
    let table = state.route_table();
    let own = table
        .routes()
        .iter()
        .filter(|it| is_visible(state, permissions, ObjectRef::Service(it.owner)));
    let hosts = Vec::from_iter(own.flat_map(|it| it.rule.named_hosts()));
    ingress
        .certificates
        .retain(|it| it.hosts.iter().any(|name| hosts.iter().any(|host| host_matches(name, host))));
    IngressStatus { warnings: Vec::new(), ..ingress }
}

/// Removes the users of a volume that the caller does not see. False if the volume is hidden too.
pub fn volume(state: &State, permissions: &Permissions, copy: &mut VolumeCopy) -> bool {
    if permissions.views_all() {
        return true;
    }
    copy.services.retain(|it| sees_service(state, permissions, &it.id));
    copy.tasks.retain(|VolumeUser { id, .. }| {
        id.parse().is_ok_and(|id| is_visible(state, permissions, ObjectRef::Task(id)))
    });
    !copy.services.is_empty()
        || permissions.allows(AccessRole::Viewer, ownership::of_volume(state, &copy.name))
}
