//! Reduces reports about the cluster to the stacks that a caller sees.

use std::collections::BTreeSet;

use model::access::{AccessRole, Permissions};
use model::api::{ClusterHealth, ClusterStatus, IngressStatus, Share, VolumeCopy, VolumeUser};
use model::routing::host_matches;

use super::ownership::{self, is_visible};
use crate::State;
use crate::command::ObjectRef;
use crate::diagnosis::describe;

fn sees_service(state: &State, permissions: &Permissions, id: &str) -> bool {
    id.parse().is_ok_and(|id| is_visible(state, permissions, ObjectRef::Service(id)))
}

/// The health of the caller's services. Problems of nodes name the services of others.
#[must_use]
pub fn status(
    state: &State,
    permissions: &Permissions,
    mut status: ClusterStatus,
) -> ClusterStatus {
    if permissions.views_all() {
        return status;
    }
    status.problems.retain(|it| sees_service(state, permissions, &it.id));
    status.health = status.problems.first().map_or(ClusterHealth::Healthy, |worst| worst.severity);
    (status.services, status.tasks) = (Share::default(), Share::default());
    let troubled = BTreeSet::from_iter(status.problems.iter().map(|it| it.name.clone()));
    let services = state.live_services().filter(|it| it.one_off.is_none());
    for service in services.filter(|it| is_visible(state, permissions, ObjectRef::Service(it.id))) {
        let (is_good, tasks) =
            (!troubled.contains(&service.spec.name), describe::service_status(state, service));
        let desired = if is_good { tasks.running_tasks } else { tasks.desired_tasks };
        status.tasks.good += tasks.running_tasks.min(desired);
        status.tasks.all += desired;
        status.services.count(is_good);
    }
    status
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
