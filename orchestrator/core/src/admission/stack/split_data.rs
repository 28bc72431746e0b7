//! Refuses mounts whose data is on different nodes: the service would wait forever, or see a part.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::api::StackRequest;
use model::object::{Service, Slot, Volume};
use model::spec::{DIALECT_LABEL, EngineOptions};
use model::storage::VolumeName;
use model::wire::agent_call::OldPath;
use model::wire::inventory::Inventory;
use model::{NodeId, Timestamp};

use super::PathComparisons;
use crate::State;
use crate::command::{Batch, Command};
use crate::plan::forecast;
use crate::released::level3;
use crate::volumes::operations::{hostname, is_ready};
use crate::volumes::placement::{nodes_mounting_parents, nodes_with_devices};
use crate::volumes::{Policy, image_volumes, location, mounts, node_argument};

const TIED: &str = ". It has to run with the stack's other services that count on one host, as through \
    the host's network, nested directories, or the Docker socket";

/// `after` is `before` with the request's services.
pub(super) fn problems(
    (before, after): (&State, &State),
    request: &StackRequest,
    comparisons: &PathComparisons,
) -> Vec<String> {
    let problem = |name: &String| {
        let new = after.service_named(name).filter(|it| mounts::replicas(it) > Some(0))?;
        let is_unchanged = before.service_named(name).is_some_and(|old| {
            old.task().mounts().eq(new.task().mounts()) && engine(old) == engine(new)
        });
        if is_unchanged || Policy::of(&new.spec.labels).is_some_and(Policy::leaves_data) {
            return None;
        }
        let slot = Slot::Replica(u64::from(new.job.is_none()));
        let found = location::of(after, new, new.templates.get(&new.template)?, slot);
        // Data that is gone or in doubt has its own ways out, which need the service.
        if found.required.iter().any(|it| it.nodes.is_empty()) {
            return None;
        }
        let mut parts = Vec::from_iter(found.required.into_iter().map(|it| (it.copies, it.nodes)));
        // With constraints, the service means whatever its own node has.
        if new.task().placement.as_ref().is_none_or(|it| it.constraints.is_empty()) {
            let partners = location::of_partners(after, new).into_iter().flat_map(|it| it.1);
            parts.extend(partners.map(|it| (it.copies, it.nodes)).filter(|it| !it.1.is_empty()));
            parts.extend(nested_directories(after, new));
        }
        let has_all = |node: &NodeId| parts.iter().all(|(_, nodes)| nodes.contains(node));
        let copies = parts.iter().filter_map(|(copies, _)| copies.first());
        let with_data = BTreeSet::from_iter(parts.first()?.1.iter().copied().filter(has_all));
        if !with_data.is_empty() {
            let (device, node) = device_elsewhere((before, after), new, &with_data, comparisons)?;
            let (copy, host) = (copies.clone().next()?, hostname(after, node));
            return Some(format!(
                "service {name}: it has to run with {} on {}, but {device} is on {host}. Move the \
                 data first: `swarmctl volume move {} {}`",
                copy.name,
                copy.hostname,
                copy.name.0,
                node_argument(after, node, host)
            ));
        }
        // What most services share stays, so that the advice for one does not undo that for another.
        let users = |it: &&&Volume| (after.services_mounting(&it.name).len(), Reverse(it.node));
        let first = copies.clone().max_by_key(users)?;
        let other = copies.clone().find(|it| it.node != first.node)?;
        let mut places = Vec::new();
        for place in copies.map(|it| format!("{} is on {}", it.name, it.hostname)) {
            places.extend(Some(place).filter(|it| !places.contains(it)));
        }
        let why = mounts::tie(new.task()).map_or("", |_| TIED);
        Some(format!(
            "service {name}: no node has all of its data: {}. Bring it together first, as with \
             `swarmctl volume move {} {}`{why}",
            places.join(", "),
            other.name.0,
            node_argument(after, first.node, &first.hostname)
        ))
    };
    let services = request.services.iter().filter(|_| !level3::lets_data_go(before));
    services.filter_map(|it| problem(&it.name)).collect()
}

fn engine(service: &Service) -> Option<&EngineOptions> {
    service.task().container_spec.as_ref()?.engine.as_deref()
}

/// A new device, read-only path or parent directory of a plain file's service that none of these nodes
/// has, and another node that has it.
fn device_elsewhere<'a>(
    (before, after): (&State, &State),
    service: &'a Service,
    nodes: &BTreeSet<NodeId>,
    comparisons: &PathComparisons,
) -> Option<(&'a str, NodeId)> {
    service.spec.labels.get(DIALECT_LABEL)?;
    let lacks = |node, path: &str| {
        let answer = comparisons.get(&(node, path.to_owned()));
        answer.map_or(after.lacks_path(node, path), |it| it.old == OldPath::Missing)
    };
    let old = before.service_named(&service.spec.name);
    let known = old.map(|it| nodes_with_devices(before, it, lacks)).unwrap_or_default();
    let listed = with_found_paths(after, comparisons);
    let parents = nodes_mounting_parents(&listed, service);
    let mut all = nodes_with_devices(after, service, lacks).into_iter().chain(parents);
    let (device, with_it) = all.find(|it| it.1.is_disjoint(nodes) && !known.contains(it))?;
    Some((device, with_it.into_iter().find(|it| is_ready(after, *it))?))
}

/// Refuses to move a service away from its anonymous volumes, as to new partners or to a new mount's
/// data. With a new image it does not get them anywhere.
pub(super) fn left_behind(
    (before, after): (&State, &State),
    stack: &str,
    comparisons: &PathComparisons,
    now: Timestamp,
) -> Vec<String> {
    let is_tied = |it: &Service| mounts::tie(it.task()).is_some();
    let image = |it: &Service| it.task().container_spec.as_ref().map(|it| it.image.clone());
    let at_risk = Vec::from_iter(after.stack_services(stack).filter_map(|new| {
        let old = before.service(new.id)?;
        let is_edited = old.spec.labels.contains_key(DIALECT_LABEL)
            && old.template != new.template
            && image(old) == image(new);
        let node = image_volumes::node(before, old)?;
        (is_edited || is_tied(new) && !is_tied(old)).then_some((new, node))
    }));
    if at_risk.is_empty() {
        return Vec::new();
    }
    let all = BTreeSet::from_iter(after.stack_services(stack).map(|it| it.id));
    let next = forecast(with_found_paths(after, comparisons), &all, now).state;
    let moved = at_risk.into_iter().filter_map(|(service, node)| {
        let mut nodes = next.wanted_tasks(service.id).filter_map(|it| it.node);
        let (from, to) = (hostname(after, node), hostname(after, nodes.find(|it| *it != node)?));
        let stays = next.wanted_tasks(service.id).any(|it| it.node == Some(node));
        let why = if is_tied(service) { TIED } else { "" };
        (!stays).then(|| format!(
            "service {}: it would move to {to}, and lose its anonymous volumes on {from}{why}. Bring \
             the data that it needs to {from} with `swarmctl volume move`, copy its own files into a \
             named volume, or pass --accept-data-loss",
            service.spec.name
        ))
    });
    moved.collect()
}

/// The state with the directories that nodes have at the paths of new mounts. They list those only
/// after the deploy.
fn with_found_paths(state: &State, comparisons: &PathComparisons) -> State {
    let found = comparisons.iter().filter(|it| it.1.old == OldPath::Same);
    let reports = found.filter_map(|((node, path), answer)| {
        let name = mounts::directory(path).filter(|it| state.volume(it, *node).is_none())?;
        let changes =
            Inventory { volumes: [(name, answer.new.into())].into(), ..Inventory::default() };
        Some(Command::ReportVolumes { node: *node, changes: Box::new(changes), is_complete: false })
    });
    let mut after = state.clone();
    let _ = after.apply_next(state.clock(), Batch { commands: reports.collect(), base: None });
    after
}

/// The copies and nodes of each written directory inside of the service's mounts, or around a new
/// one. In a file for Swarm, only its own stack's count as inside.
fn nested_directories<'a>(
    state: &'a State,
    service: &Service,
) -> impl Iterator<Item = (Vec<&'a Volume>, BTreeSet<NodeId>)> {
    let is_meant = |name: &VolumeName| {
        let mut users = state.services_mounting(name).into_iter();
        let is_plain = service.spec.labels.contains_key(DIALECT_LABEL);
        users.any(|(it, writes)| writes && (is_plain || it.spec.stack() == service.spec.stack()))
    };
    let mut found: BTreeMap<&VolumeName, Vec<&Volume>> = BTreeMap::new();
    for own in mounts::of_service(service).into_keys() {
        let inner = state.nested_volumes(&own).filter(|it| {
            own.contains(&it.name)
                && it.is_intact()
                && it.writers().next().is_some()
                && is_meant(&it.name)
        });
        let is_new = state.volumes_named(&own).next().is_none();
        for copy in inner.chain(location::written_around(state, &own).filter(|_| is_new)) {
            found.entry(&copy.name).or_default().push(copy);
        }
    }
    found.into_values().map(|copies| {
        let nodes = copies.iter().map(|it| it.node).collect();
        (copies, nodes)
    })
}
