//! The cluster's health, and every problem with its remedy. The dashboard and `swarmctl status`
//! show this and have no rules of their own.

pub(crate) mod causes;
pub mod encryption;
pub(super) mod incidents;
mod node;
mod remedy;
mod service;
mod upgrade;

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use model::api::{
    ClusterHealth, ClusterProblem, ClusterStatus, IngressRoute, Moment, ProblemTopic, Share,
};
use model::object::{Channel, Node, NodeState, Task};
use model::spec::Role;
use model::{Millis, NodeId, ServiceId, TaskState, Timestamp};

use super::managers::Members;
use super::{describe, ports};
use crate::State;

/// Problems that one response lists.
const MAX_PROBLEMS: usize = 50;

/// How long before its expiry the certificate authority is reported.
const CA_NOTICE: Millis = Millis::from_secs(30 * 86_400);

/// Assesses the cluster, visiting every task. `ca_expiry` is the end of its authority's certificate.
pub fn assess(
    state: &State,
    members: &Members,
    routes: &[IngressRoute],
    ca_expiry: Option<Timestamp>,
    now: Timestamp,
) -> ClusterStatus {
    let mut status = ClusterStatus { name: state.name(), ..ClusterStatus::default() };
    let mut problems = Vec::new();
    let mut add = |kind: &str, id: String, name: &str, found: Vec<ClusterProblem>| {
        problems.extend(found.into_iter().map(|problem| ClusterProblem {
            kind: kind.to_owned(),
            id: id.clone(),
            name: name.to_owned(),
            key: if problem.key.is_empty() {
                String::new()
            } else {
                causes::key(kind, &id, &problem.key)
            },
            ..problem
        }));
    };
    for node in state.nodes() {
        let is_ready = node.status.state == NodeState::Ready;
        status.nodes.count(is_ready);
        if node.spec.role == Role::Manager {
            status.managers.count(is_ready && !members.logs.contains_key(&node.id));
        }
        let found = of_node(state, node, members, now);
        add("node", node.id.to_string(), &node.description.hostname, found);
    }
    let shared = crate::volumes::stack_data::shared_unknowingly(state);
    // What is listed with a service is not repeated for its routes.
    let mut closed_ports = BTreeSet::new();
    for service in state.live_services().filter(|it| it.one_off.is_none()) {
        let tasks = describe::service_status(state, service);
        let mut found = service::problems(state, service, now);
        if found.iter().any(|it| it.remedy == ports::REMEDY) {
            let first = ports::closed(state, service).into_values().next();
            closed_ports.extend(first.map(|why| (service.id.to_string(), why)));
        }
        // What has run to completion is not missing.
        let desired = if found.is_empty() { tasks.running_tasks } else { tasks.desired_tasks };
        status.tasks.good += tasks.running_tasks.min(desired);
        status.tasks.all += desired;
        found.extend(service::shared_data(service, &shared));
        found.extend(incidents::of_service(state, service));
        status.services.count(found.is_empty());
        add("service", service.id.to_string(), &service.spec.name, found);
    }
    // Failed requests are listed with their service.
    let listed =
        state.incidents().filter_map(|(key, _)| incidents::of_route(state, ServiceId(key.0)));
    let listed = listed.chain([incidents::NO_PAGES.to_owned()]);
    let (listed, mut routes) = (BTreeSet::from_iter(listed), routes.to_vec());
    for IngressRoute { service_id, problems, .. } in &mut routes {
        problems.retain(|it| {
            !listed.contains(it) && !closed_ports.contains(&(service_id.clone(), it.clone()))
        });
    }
    // A router has a route for each port, and for each service that it leads to.
    let mut seen = BTreeSet::new();
    let troubled = routes.iter().filter(|route| !route.problems.is_empty());
    let table = LazyCell::new(|| state.route_table());
    for route in troubled.filter(|it| seen.insert((&it.service_id, &it.rule, &it.problems))) {
        let summary =
            format!("Route {} of {}: {}.", route.rule, route.service, route.problems.join("; "));
        let mut found =
            problem(ClusterHealth::Warning, summary, "`swarmctl ingress ls` lists all routes.");
        let mut invalid = table.routes().iter().filter(|it| !it.errors.is_empty());
        if invalid.any(|it| it.summary == route.rule && it.owner.to_string() == route.service_id) {
            (found.key, found.topic) = (causes::invalid_route(&route.rule), ProblemTopic::Tasks);
        }
        add("service", route.service_id.clone(), &route.service, vec![found]);
    }
    if let Some(cluster) = state.cluster() {
        let lost = state.managers().find(|it| it.status.state == NodeState::Down);
        let cause = lost.map(|it| causes::key("node", it.id, causes::OUTAGE)).unwrap_or_default();
        let found = quorum(status.managers).map(|it| ClusterProblem { cause, ..it });
        let found = found.into_iter().chain(authority(ca_expiry, now));
        let found = found.chain(state.channels().filter_map(failing_channel));
        let found = found.chain(encryption::of_cluster(state, now));
        let backups =
            crate::volumes::operations::describe::cluster_problems(state, now).into_iter();
        let found = found.chain(
            backups.map(|(summary, remedy)| problem(ClusterHealth::Warning, summary, remedy)),
        );
        // Only a forced start sets the state back. Otherwise a user has renamed such a directory.
        let unrecorded =
            (cluster.incarnation != 0).then(|| crate::volumes::recovery::unrecorded(state));
        let found = found.chain(
            unrecorded
                .into_iter()
                .flatten()
                .map(|(summary, remedy)| problem(ClusterHealth::Critical, summary, remedy)),
        );
        let found = found.chain(upgrade::unfinished(state, members)).collect();
        add("cluster", cluster.id.to_string(), &status.name, found);
    }
    causes::link(state, &mut problems);
    // Causes come before their effects: `cluster`, `node`, `service` is also the alphabetical order.
    problems.sort_by_cached_key(|p| {
        (Reverse(p.severity), !p.cause.is_empty(), p.kind.clone(), p.name.clone())
    });
    status.health = problems.first().map_or(ClusterHealth::Healthy, |worst| worst.severity);
    ClusterStatus { problems, ..status }
}

fn of_node(state: &State, node: &Node, members: &Members, now: Timestamp) -> Vec<ClusterProblem> {
    let mut found = node::problems(state, node, members, now);
    found.extend(encryption::of_node(state, node));
    found.extend(upgrade::of_manager(node, members));
    causes::mark_outage(&mut found);
    found.extend(incidents::of_node(state, node));
    found
}

/// The broken paths that begin or end at one of these nodes, whichever end has reported them.
pub(super) fn cuts(state: &State, ends: &BTreeSet<NodeId>, now: Timestamp) -> Vec<ClusterProblem> {
    let reporters = state.nodes().filter(|it| !causes::affected_nodes(state, it).is_disjoint(ends));
    let all = reporters.flat_map(|it| of_node(state, it, &Members::default(), now));
    all.filter(|it| causes::is_cut(it) && it.severity == ClusterHealth::Critical).collect()
}

/// Whether a node has a critical problem of its own.
pub(super) fn is_critical(state: &State, node: &Node, members: &Members, now: Timestamp) -> bool {
    of_node(state, node, members, now).iter().any(|it| it.severity == ClusterHealth::Critical)
}

/// Keeps the worst problems, and counts the others.
#[must_use]
pub fn abridge(mut status: ClusterStatus) -> ClusterStatus {
    status.more_problems = status.problems.len().saturating_sub(MAX_PROBLEMS) as u64;
    status.problems.truncate(MAX_PROBLEMS);
    status
}

fn failing_channel(channel: &Channel) -> Option<ClusterProblem> {
    let (name, error) = (&channel.spec.name, channel.error.as_ref()?);
    Some(problem(
        ClusterHealth::Warning,
        format!("Notifications do not reach the channel {name}: {error}."),
        format!(
            "Check its receiver with `swarmctl notify test {name}`, or correct its URL with `swarmctl notify add {name}`."
        ),
    ))
}

fn quorum(Share { good, all }: Share) -> Option<ClusterProblem> {
    (good < all && good <= all / 2 + 1).then(|| {
        problem(
            ClusterHealth::Warning,
            format!("Managers: {good} of {all} working. If one more fails, the cluster accepts no changes."),
            "Bring the others back, or replace them: `swarmctl node demote OLD`, `swarmctl node promote NEW`.",
        )
    })
}

fn authority(expiry: Option<Timestamp>, now: Timestamp) -> Option<ClusterProblem> {
    let at = Moment(expiry.filter(|at| at.since(now) <= CA_NOTICE)?).for_people();
    let summary = format!("The cluster's certificate authority expires at {at}.");
    Some(problem(ClusterHealth::Warning, summary, "Replace it: `swarmctl ca --rotate`."))
}

/// A problem that does not name its object yet.
fn problem(severity: ClusterHealth, summary: String, remedy: impl Into<String>) -> ClusterProblem {
    ClusterProblem { severity, summary, remedy: remedy.into(), ..ClusterProblem::default() }
}

/// A rejected task never had a container, so it has no log.
pub(super) fn with_log(problem: ClusterProblem, failed: Option<&Task>) -> ClusterProblem {
    let failed = failed.filter(|task| task.status.state != TaskState::Rejected);
    ClusterProblem { task_id: failed.map(|task| task.id.to_string()), ..problem }
}
