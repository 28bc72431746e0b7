//! Finds the data that existing services need and only one node has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use model::api::{Impact, ImpactKind};
use model::object::{NodeState, Slot};
use model::{NodeId, ServiceId};

use super::{ServiceView, hostname};
use crate::State;
use crate::english::few;
use crate::stateful::has_serving_members;
use crate::volumes::backups::BackupTarget;
use crate::volumes::{self, Policy, backups, location, mounts};

/// `db (volume data), wiki (directory /srv)`; `None` if there is no such data. That of removed
/// services alone needs no force, but a forced removal gives it up too.
pub(crate) fn describe(state: &State, node: NodeId) -> Option<String> {
    let found = find(state, node).into_iter();
    let parts = Vec::from_iter(found.map(|(service, data)| {
        let unless = if has_other_members(state, node, service) {
            ", unless its other members replicate it"
        } else {
            ""
        };
        format!("{service} ({data}{unless})")
    }));
    let left = state.volumes_on(node).filter(|it| {
        it.holds_data()
            && it.writers().next().is_some()
            && it.writers().all(|claim| state.service_named(&claim.service).is_none())
    });
    let left = Vec::from_iter(left.map(|it| it.name.to_string()));
    let left = (!left.is_empty()).then(|| format!(", and of removed services ({})", few(&left)));
    (!parts.is_empty()).then(|| parts.join(", ") + &left.unwrap_or_default())
}

/// The commands that restore such data from backups; `None` if there are none.
pub(crate) fn restore_commands(state: &State, node: NodeId) -> Option<String> {
    let found = find(state, node).into_iter();
    commands(state, found.flat_map(|(service, _)| to_restore(state, node, service)).collect())
}

fn to_restore<'a>(state: &'a State, node: NodeId, service: &str) -> Vec<BackupTarget<'a>> {
    // On a ready node, a restore would replace newer data, which can be moved instead. Other members
    // have newer data too; the task's own remedy offers the restore in case they do not.
    let is_lost = state.node(node).is_some_and(|it| it.status.state != NodeState::Ready)
        && !has_other_members(state, node, service);
    let service = state.service_named(service).filter(|_| is_lost);
    let mut all = service.map(|it| backups::targets(state, it)).unwrap_or_default();
    all.retain(|it| it.node == Some(node) && it.may_have_snapshot(state));
    all
}

/// A volume that several services save comes from the newest backup, which is therefore first.
fn commands(state: &State, mut targets: Vec<BackupTarget<'_>>) -> Option<String> {
    targets.sort_by_cached_key(|it| Reverse(it.last_success(state)));
    let mut covered = BTreeSet::new();
    targets.retain(|it| {
        let before = covered.len();
        covered.extend(it.volumes.iter().cloned());
        covered.len() > before
    });
    let all = targets.iter().map(|it| format!("`swarmctl volume restore {}`", it.replica));
    Some(Vec::from_iter(all).join(", ")).filter(|it| !it.is_empty())
}

fn has_other_members(state: &State, node: NodeId, service: &str) -> bool {
    state.service_named(service).is_some_and(|it| has_serving_members(state, it, node))
}

/// What it costs if the node has left or was removed in `after`.
pub(super) fn impacts(before: &State, after: &State, node: NodeId) -> Vec<Impact> {
    let status = |state: &State| state.node(node).map(|node| node.status.state);
    let verb = match status(after) {
        same if same == status(before) => return Vec::new(),
        None => "go on without",
        Some(NodeState::Disconnected) => "be parted from",
        Some(_) => return Vec::new(),
    };
    let host = hostname(before, node);
    let impact = |(service, data): (&str, String)| {
        let summary = format!("{service} will {verb} {data}, whose only copy is on {host}.");
        let first = match commands(before, to_restore(before, node, service)) {
            Some(commands) => format!("restore the backup first: {commands}"),
            None => "copy the data to another one first".to_owned(),
        };
        let remedy = format!("Keep the node, or {first}. No file is deleted.");
        Impact::new(ImpactKind::DataLeftBehind, service, summary, &remedy)
    };
    find(before, node).into_iter().map(impact).collect()
}

/// The names of the services, each with those of its data.
fn find(state: &State, node: NodeId) -> Vec<(&str, String)> {
    let mut found: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (id, slot) in candidates(state, node) {
        let Some(view) = ServiceView::of(state, id) else { continue };
        let service = view.service;
        let Some(template) = service.templates.get(&service.template) else { continue };
        // These have agreed to start empty.
        if Policy::of(&service.spec.labels) == Some(Policy::Move)
            || mounts::replicas(service).is_none()
        {
            continue;
        }
        let names: Vec<String> = if volumes::has_records(state) {
            let mut required = location::of(state, service, template, slot).required;
            required
                .retain(|it| it.copies.iter().all(|copy| copy.node == node && copy.holds_data()));
            let names = required.iter().flat_map(|it| &it.copies).map(|copy| &copy.name);
            let tie = mounts::tie(&template.task);
            names.filter(|it| Some(*it) != tie.as_ref()).map(ToString::to_string).collect()
        } else {
            let written = volumes::written_by(view.state, view.service, template, slot).into_iter();
            written.filter(|(_, on)| *on == node).map(|(name, _)| name.to_string()).collect()
        };
        if !names.is_empty() {
            found.entry(service.spec.name.as_str()).or_default().extend(names);
        }
    }
    found.into_iter().map(|(service, names)| (service, Vec::from_iter(names).join(", "))).collect()
}

/// The slots that may have data on the node, including those without a task.
pub(super) fn candidates(state: &State, node: NodeId) -> BTreeSet<(ServiceId, Slot)> {
    let named =
        |name: &str, slot: u64| state.service_named(name).map(|it| (it.id, Slot::Replica(slot)));
    let mut slots: BTreeSet<_> =
        state.tasks_on(node).map(|task| (task.service, task.slot)).collect();
    for volume in state.volumes_on(node) {
        slots.extend(volume.claims.iter().filter_map(|claim| named(&claim.service, claim.slot)));
        for (service, _) in state.services_mounting(&volume.name) {
            slots.insert((service.id, Slot::Replica(u64::from(service.job.is_none()))));
        }
    }
    // Below feature level 3.
    for (name, known) in state.cluster().into_iter().flat_map(|cluster| &cluster.volumes) {
        let there = known.nodes.iter().filter(|(_, on)| **on == node);
        slots.extend(there.filter_map(|(slot, _)| named(name, *slot)));
    }
    slots
}
