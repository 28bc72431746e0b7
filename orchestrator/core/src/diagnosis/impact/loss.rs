//! Says what the sudden loss of a node would stop, and when its data was last backed up.

use std::collections::BTreeSet;

use model::api::{DataAtRisk, Impact, ImpactKind, Moment, NodeLoss};
use model::object::NodeState;
use model::spec::Role;
use model::storage::VolumeName;
use model::{NodeId, Timestamp};

use super::availability::Replicas;
use super::{Scope, ServiceView, assess, hostname, only_copies};
use crate::State;
use crate::command::{Batch, Command};
use crate::diagnosis::managers::{Members, Reachability};
use crate::volumes::generations::rivals;
use crate::volumes::{self, Policy, backups};

/// What it costs if the node fails now, in addition to those that are down.
#[must_use]
pub fn of_loss(state: &State, members: &Members, node: NodeId, now: Timestamp) -> NodeLoss {
    let mut loss = NodeLoss {
        id: node.to_string(),
        hostname: hostname(state, node).to_owned(),
        is_down: is_down(state, node),
        data: data_on(state, node),
        ..NodeLoss::default()
    };
    if loss.is_down {
        return loss;
    }
    let (mut after, message) = (state.clone(), String::new());
    let down = Command::NodeStatus { node, state: NodeState::Down, message, back_within: None };
    let _ = after.apply_next(now, Batch { commands: vec![down], base: None });
    loss.loses_quorum = loses_quorum(state, members, node);
    loss.impacts = if loss.loses_quorum {
        without_leader(state, &after, node)
    } else {
        assess(state, after, &Scope { nodes: BTreeSet::from([node]), ..Scope::default() }, now)
    };
    loss.impacts.retain(|it| !matches!(it.kind, ImpactKind::RunningJob | ImpactKind::HeldByBudget));
    // They would give up or replace data of a node that is well.
    loss.impacts.iter_mut().for_each(|it| it.remedy.clear());
    loss
}

fn is_down(state: &State, node: NodeId) -> bool {
    state
        .node(node)
        .is_none_or(|it| matches!(it.status.state, NodeState::Down | NodeState::Disconnected))
}

fn loses_quorum(state: &State, members: &Members, lost: NodeId) -> bool {
    let managers = state.nodes().filter(|it| it.spec.role == Role::Manager);
    let managers = Vec::from_iter(managers.map(|it| it.id));
    let left = managers.iter().copied().filter(|id| {
        *id != lost
            && !is_down(state, *id)
            && members.managers.get(id) != Some(&Reachability::Unreachable)
            && !members.logs.contains_key(id)
    });
    managers.contains(&lost) && left.count() * 2 <= managers.len()
}

/// No planner runs then, so there is nothing to forecast. Nor is any lease renewed, on any node.
fn without_leader(before: &State, after: &State, node: NodeId) -> Vec<Impact> {
    let leased = before.leases().filter_map(|(name, _)| before.service_named(name));
    let leased = BTreeSet::from_iter(leased.map(|it| it.id));
    let there = BTreeSet::from_iter(before.tasks_on(node).map(|task| task.service));
    let mut impacts = Vec::from_iter(there.union(&leased).filter_map(|id| {
        let (old, new) = ServiceView::of(before, *id).zip(ServiceView::of(after, *id))?;
        let (was, is) = (Replicas::of(old), Replicas::of(new));
        let share = format!("{} of {} replicas", is.serving, was.all);
        let (kind, what) = if leased.contains(id) {
            (ImpactKind::Down, "be down: no manager renews its lease".to_owned())
        } else if new.runs_to_completion() || is.serving == was.serving {
            return None;
        } else if is.serving == 0 {
            (ImpactKind::Down, "be down".to_owned())
        } else if old.is_stateful() && is.lacks_majority_of(was.all) {
            (ImpactKind::MajorityLost, format!("have no majority, with {share}"))
        } else {
            (ImpactKind::Degraded, format!("run {share}"))
        };
        Some(new.impact(kind, format!("{} will {what}.", new.service.spec.name), ""))
    }));
    impacts.sort_by(|a, b| (a.kind, &a.service).cmp(&(b.kind, &b.service)));
    impacts
}

/// Also that of stopped services, but not of those that have agreed to start empty.
fn data_on(state: &State, node: NodeId) -> Vec<DataAtRisk> {
    let mut found = BTreeSet::new();
    for (id, slot) in only_copies::candidates(state, node) {
        let Some(ServiceView { service, .. }) = ServiceView::of(state, id) else { continue };
        let Some(template) = service.templates.get(&service.template) else { continue };
        if service.one_off.is_some()
            || Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data)
        {
            continue;
        }
        // A volume that stands for a directory is saved as that.
        let own = volumes::mounts::of(service, template, slot, state.node(node).map(AsRef::as_ref));
        let is_alias =
            |name: &VolumeName| own.iter().any(|it| it.name == *name && it.device.is_some());
        let written = volumes::written_by(state, service, template, slot).into_iter();
        let written = written.filter(|it| !is_alias(&it.0));
        found.extend(
            written.filter(|(_, on)| *on == node).map(|(name, _)| (&service.spec.name, name)),
        );
    }
    // It may be the one that a user has yet to choose.
    let mut undecided = Vec::new();
    for copy in state.volumes_on(node) {
        let others = state.volumes_named(&copy.name);
        let rivalled = others.filter(|it| rivals(state, it).iter().any(|it| it.node == node));
        undecided.extend(rivalled.filter_map(|it| it.writers().next()).map(|claim| DataAtRisk {
            service: claim.service.clone(),
            volume: copy.name.0.clone(),
            last_backup: None,
        }));
    }
    let own = found.into_iter().map(|(service, name)| {
        let copy = state.volume(&name, node);
        let last_backup = copy
            .and_then(|it| backups::target_of(state, it)?.last_success_of(state, it))
            .map(Moment);
        DataAtRisk { service: service.clone(), volume: name.0, last_backup }
    });
    own.chain(undecided).collect()
}
