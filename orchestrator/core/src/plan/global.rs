//! Keeps one slot of a global service on every node that suits it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{Node, NodeState, Restarts, Slot, Template};
use model::spec::Availability;

use super::rollout;
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;
use crate::State;
use crate::node_filter::TaskRequirements;

/// The nodes that should have a task of this template. A paused node keeps its task.
#[must_use]
pub fn nodes(state: &State, template: &Template, held: &BTreeSet<Slot>) -> BTreeSet<Slot> {
    suitable(state, template, held, state.nodes())
}

/// Those of [`nodes`] whose slots are not settled.
pub(super) fn unsettled_nodes(
    work: &ServicePlan<'_, '_>,
    template: &Template,
    held: &BTreeSet<Slot>,
) -> BTreeSet<Slot> {
    let state = work.state;
    let node_of = |slot: &Slot| match slot {
        Slot::Node(id) => state.node(*id),
        Slot::Replica(_) => None,
    };
    match work.cache.open() {
        Some(open) => suitable(state, template, held, open.iter().filter_map(node_of)),
        None => nodes(state, template, held),
    }
}

fn suitable<'a>(
    state: &State,
    template: &Template,
    held: &BTreeSet<Slot>,
    candidates: impl Iterator<Item = &'a Arc<Node>>,
) -> BTreeSet<Slot> {
    let requirements = TaskRequirements::of(state, template);
    let suits = |node: &Node| {
        let held = held.contains(&Slot::Node(node.id));
        node.status.state == NodeState::Ready
            && requirements.still_suits(node)
            && requirements.runs_on(node)
            && (held || requirements.can_bind_on(node))
            && (held || node.spec.availability == Availability::Active)
    };
    candidates.filter(|n| suits(n)).map(|n| Slot::Node(n.id)).collect()
}

pub(super) fn plan<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>]) {
    let Some(template) = work.service.templates.get(&work.service.template) else { return };
    let held: BTreeSet<Slot> = views.iter().filter(|v| v.is_held()).map(|v| v.slot).collect();
    let wanted = unsettled_nodes(work, template, &held);
    let (kept, gone): (Vec<&SlotView<'a>>, Vec<&SlotView<'a>>) =
        views.iter().partition(|v| v.is_held() && wanted.contains(&v.slot));
    for view in gone {
        leave(work, view);
    }
    let taken: BTreeSet<Slot> = kept.iter().map(|v| v.slot).collect();
    let past: BTreeMap<Slot, &SlotView<'a>> =
        views.iter().filter(|v| !taken.contains(&v.slot)).map(|v| (v.slot, v)).collect();
    let free: Vec<&Slot> = wanted.difference(&taken).collect();
    let filled: Vec<&SlotView<'a>> =
        free.iter().filter_map(|slot| past.get(slot).copied()).collect();
    rollout::plan(work, &kept, &filled);
    for slot in free {
        let old = past.get(slot);
        let start = TaskStart::fresh(*slot, work.template_for_new_slot());
        let old_stopping = old.is_some_and(|v| v.is_leaving());
        let restarts = Restarts { has_run: old.is_some_and(|v| v.has_run()), ..start.restarts };
        work.start(TaskStart { old_stopping, restarts, ..start });
    }
}

/// Ends the tasks of a node that no longer suits; they stay as history while the node does.
fn leave<'a>(work: &mut ServicePlan<'_, 'a>, view: &SlotView<'a>) {
    for task in &view.tasks {
        let gone = work.state.node_of(task).is_none();
        if task.status.state.is_terminal() && gone {
            work.forget(task);
        } else if task.status.state.is_terminal() {
            work.raise(task, Desired::Shutdown);
        } else if task.desired < Desired::Draining {
            work.stop_within_budget(task);
        }
    }
    work.plan_builder.may_cut();
}
