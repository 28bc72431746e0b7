//! Finds one task whose replacement would spread its service more evenly.
//!
//! It asks the scheduler where the replacement would go. A move counts only if it narrows a
//! difference of two or more, between nodes or between the zones of a preference. So no move
//! undoes another.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use model::object::{Node, Service, Slot, Task};
use model::spec::{Availability, ModeKind};
use model::{Desired, TaskId, TaskState, Timestamp};

use super::PlanLimits;
use super::builder::PlanBuilder;
use super::restart::never_started;
use super::scheduler::{Scheduler, path};
use crate::State;
use crate::node_filter::TaskRequirements;
use crate::volumes::may_run_on;

/// Zones from which a move is tried; each attempt scores every node.
const MAX_ATTEMPTS: usize = 8;

/// The task to move, and the node that would get its replacement.
#[must_use]
pub fn better_place<'a>(
    state: &'a State,
    service: &'a Service,
    now: Timestamp,
) -> Option<(TaskId, &'a Node)> {
    let ModeKind::Replicated { replicas: 2.. } = service.spec.mode.kind() else { return None };
    let template = service.templates.get(&service.template)?;
    let live = |node: &Node| state.tally(service.id, node.id).live;
    // The tasks in each zone at every level, and a task on the fullest node of each zone.
    let mut counts: BTreeMap<Vec<String>, u32> = BTreeMap::new();
    let mut sources: BTreeMap<Vec<String>, (&Task, &Node)> = BTreeMap::new();
    for task in state.tasks_of(service.id) {
        let runs = task.desired == Desired::Running && task.status.state == TaskState::Running;
        let Some(node) = task.node.filter(|_| runs).and_then(|id| state.node(id)) else { continue };
        let zone = path(template, node);
        for depth in 1..=zone.len() {
            *counts.entry(zone[..depth].to_vec()).or_default() += 1;
        }
        let may_leave =
            node.spec.availability == Availability::Active && node.status.takes_orders();
        if may_leave && sources.get(&zone).is_none_or(|(_, other)| live(node) >= live(other)) {
            sources.insert(zone, (task, node));
        }
    }
    let count = |zone: &[String]| counts.get(zone).copied().unwrap_or(0);
    let crowding = |zone: &[String], node: &Node| -> Vec<u32> {
        (1..=zone.len()).map(|depth| count(&zone[..depth])).chain([live(node)]).collect()
    };
    let mut sources: Vec<_> =
        sources.iter().map(|(zone, (task, node))| (crowding(zone, node), zone, *task)).collect();
    sources.retain(|(crowding, ..)| crowding[0] >= 2);
    sources.sort_by_key(|(crowding, ..)| Reverse(crowding.clone()));
    // A node that could not start this template, for want of its image for example, would fail again.
    let rejected = || {
        state.tasks_of(service.id).filter(|t| t.template == service.template && never_started(t))
    };
    sources.into_iter().take(MAX_ATTEMPTS).find_map(|(from, zone, task)| {
        let mut builder = PlanBuilder::new(state, now, PlanLimits::default());
        builder.leaves(service.id, task.node?);
        let avoided = rejected().filter(|t| t.slot == task.slot).filter_map(|t| Some((t.node?, 1)));
        let target =
            Scheduler::open(&builder, service, template).next(&mut builder, &avoided.collect());
        let target: &Node = state.node(target.ok()?)?;
        let target_zone = path(template, target);
        let level = zone.iter().zip(&target_zone).take_while(|(a, b)| a == b).count();
        let is_better = from[level] >= crowding(&target_zone, target)[level] + 2;
        let is_able = live(target) > 0 || !rejected().any(|t| t.node == Some(target.id));
        let has_data = may_run_on(state, service, template, task.slot, target.id);
        (is_better && is_able && has_data).then_some((task.id, target))
    })
}

/// Whether a task fits on `to`, and moving it there gives [`better_place`] nothing to undo.
pub(crate) fn is_equal_place(
    state: &State,
    service: &Service,
    from: &Node,
    to: &Node,
    now: Timestamp,
) -> bool {
    let Some(template) = service.templates.get(&service.template) else { return false };
    let [here, there] = [from, to].map(|node| state.tally(service.id, node.id));
    let mut builder = PlanBuilder::new(state, now, PlanLimits::default());
    there.live < here.live
        && there.failed == 0
        && path(template, from) == path(template, to)
        && TaskRequirements::of(state, template).unsuited(to).is_none()
        && may_run_on(state, service, template, Slot::Replica(1), to.id)
        && Scheduler::only(&mut builder, service, template, to.id).is_ok()
}
