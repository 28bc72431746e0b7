//! Decides when a task on a node that is down is given up.
//!
//! The task may well be running, so it stays as it is. Once it is overdue, its slot gets a
//! *standby*: a task that is placed and prepared, but not started. The batch that releases the
//! standby orphans the old task. If the node returns before, the standby is removed.
//!
//! Released managers would start a standby beside the old task. Below feature level 3 the old task
//! is therefore orphaned as soon as its replacement has a node.

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{
    Audience, AutomationStatus, Node, NodeState, RolloutState, Service, Slot, Task, TemplateVersion,
};
use model::spec::NODE_TIMEOUT_LABEL;
use model::{Millis, TaskId, TaskState};

use super::lease::fenced_at;
use super::liveness::Liveness;
use super::nodes::heartbeat_timeout;
use super::restart::{self, Prepare};
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::{SlotView, is_dealt_with, is_given_up, is_lost, is_released, wanted};
use crate::command::Command;
use crate::node_filter::TaskRequirements;
use crate::stateful::has_state_or_identity;

/// How long the node of a task with state or identity may be silent, unless a label says otherwise.
const DEFAULT_NODE_TIMEOUT: Millis = Millis::from_secs(10);

/// What the rest of a service's plan has to know about its unreachable tasks.
#[derive(Default)]
pub(super) struct Failover<'a> {
    /// Slots with such a task, which are never settled.
    pub(super) slots: BTreeSet<Slot>,
    /// Standbys that must not start yet.
    pub(super) held: BTreeSet<TaskId>,
    /// Tasks whose node has been waited for long enough.
    pub(super) overdue: BTreeSet<TaskId>,
    /// Global tasks that the rest of the plan does not see, so that they hold up no other node.
    hidden: Vec<&'a Task>,
}

/// Runs before the rest of the service's plan. Returns whether that must wait until this is written.
pub(super) fn plan<'a>(
    work: &mut ServicePlan<'_, 'a>,
    live: &Liveness,
    views: &mut [SlotView<'a>],
) -> bool {
    let state = work.state;
    let written = work.plan_builder.written();
    for view in views {
        if !view.tasks.iter().any(|task| task.is_standby || state.is_unreachable(task)) {
            continue;
        }
        for task in view.tasks.iter().copied() {
            if state.is_unreachable(task) {
                work.failover.slots.insert(view.slot);
                plan_unreachable(work, live, view, task);
            } else if task.is_standby && wanted(task) {
                plan_standby(work, view, task);
            }
        }
        let oldest = view.live().next();
        if let Some(kept) = oldest.filter(|task| is_kept_global(work, task)) {
            view.tasks.retain(|task| task.id != kept.id);
            work.failover.hidden.push(kept);
        }
        work.plan_builder.may_cut();
    }
    work.plan_builder.written() > written
}

fn plan_unreachable(
    work: &mut ServicePlan<'_, '_>,
    live: &Liveness,
    view: &SlotView<'_>,
    task: &Task,
) {
    let (state, now) = (work.state, work.now);
    let Some(node) = state.node_of(task) else { return };
    if let Some(fenced) = fenced_at(state, live, task).filter(|at| *at > now) {
        work.wake_at(fenced);
        return;
    }
    // Otherwise it does not run, or nothing is going to take its place.
    if node.status.state == NodeState::Down && task.desired != Desired::Ready && view.is_held() {
        let stays = wanted(task) && !work.must_leave(task) && !is_spare(work.service, view, task);
        let timeout = node_timeout(work.service, task);
        // An update or a drain does not wait for a reboot.
        let timeout = if stays { timeout } else { timeout.min(DEFAULT_NODE_TIMEOUT) };
        if awaits(work, live, node, timeout) {
            return;
        }
        if stays {
            work.failover.overdue.insert(task.id);
            return;
        }
    }
    work.plan_builder.push(Command::Orphan { task: task.id });
}

/// A canary or a start-first replacement: another task holds its slot.
fn is_spare(service: &Service, view: &SlotView<'_>, task: &Task) -> bool {
    let status = AutomationStatus::in_force(service);
    let holder = view.live().find(|t| status.audience(service, t.template) == Audience::Everyone);
    holder.is_none_or(|holder| holder.id != task.id)
}

fn node_timeout(service: &Service, task: &Task) -> Millis {
    let label = service.spec.labels.get(NODE_TIMEOUT_LABEL);
    match label.and_then(|text| model::duration::parse(text).ok()) {
        Some(nanos) => Millis::from_nanos(nanos),
        None if has_state_or_identity(service, task) => DEFAULT_NODE_TIMEOUT,
        None => Millis(0),
    }
}

/// Whether the node is still waited for. If so, schedules a wake-up.
fn awaits(work: &mut ServicePlan<'_, '_>, live: &Liveness, node: &Node, timeout: Millis) -> bool {
    let (state, now) = (work.state, work.now);
    let usual = heartbeat_timeout(state);
    // The node had been silent for the heartbeat timeout when it was marked down.
    let due = node.status.since + Millis(timeout.0.saturating_sub(usual.0));
    if due > now {
        work.wake_at(due);
        return true;
    }
    // With two nodes every loss looks like isolation, and interchangeable replicas would always wait.
    if timeout == Millis(0) && state.nodes().len() <= 2 {
        return false;
    }
    let Some(until) = live.isolated_until(node, usual).filter(|at| *at > now) else { return false };
    work.wake_at(until.min(live.isolation.recheck_at(now)));
    true
}

/// Holds, releases or removes a standby. One whose predecessor was stopped is an ordinary task.
fn plan_standby<'a>(work: &mut ServicePlan<'_, 'a>, view: &SlotView<'a>, standby: &'a Task) {
    let older = view.tasks.iter().copied().take_while(|task| task.id != standby.id);
    let older = older.filter(|task| wanted(task) && !is_dealt_with(task));
    let Some(old) = older.min_by_key(|task| task.status.state.is_terminal()) else { return };
    let is_needed = work.state.is_unreachable(old);
    if standby.status.state.is_terminal() {
        // A rejected one stays until `add_standby` has passed its back-off on.
        if (!is_needed && !ends_update(standby, old)) || is_lost(standby) {
            work.raise(standby, Desired::Shutdown);
        }
    } else if is_lost(old) {
        work.raise(old, Desired::Shutdown);
    } else if !is_needed {
        work.stop(standby, Desired::Remove);
    } else if standby.status.state == TaskState::Ready && work.failover.overdue.contains(&old.id) {
        give_up(work, old);
        work.tend(view, standby);
    } else {
        work.failover.held.insert(standby.id);
    }
}

/// It was an update's last attempt, and stays as the record of why the slot has an old template.
fn ends_update(standby: &Task, old: &Task) -> bool {
    is_given_up(standby) && standby.template != old.template
}

/// Orphans a task whose replacement is in the same batch.
pub(super) fn give_up(work: &mut ServicePlan<'_, '_>, task: &Task) {
    work.plan_builder.push(Command::Orphan { task: task.id });
    work.raise(task, Desired::Shutdown);
}

/// Gives the slot a standby if its task, which the plan otherwise leaves alone, is overdue.
pub(super) fn add_standby<'a>(
    work: &mut ServicePlan<'_, 'a>,
    view: &SlotView<'a>,
    old: &'a Task,
    template: TemplateVersion,
) {
    if !work.failover.overdue.contains(&old.id) || view.live().count() > 1 {
        return;
    }
    let mut start = TaskStart {
        is_standby: true,
        beside: Some(old),
        restarts: old.passed_on(),
        not_before: old.not_before,
        had_place: true,
        old_stopping: view.is_leaving(),
        ..TaskStart::fresh(view.slot, template)
    };
    // The restart policy does not apply, because the slot's task has not ended.
    if let Some(rejected) = view.ended().filter(|task| task.is_standby) {
        let failures = rejected.restarts.in_a_row;
        start.restarts.in_a_row = failures.saturating_add(1);
        start.not_before = Some(work.now + restart::retry_delay(failures));
        start.follows = Some(rejected).filter(|it| !ends_update(it, old));
        start.prepare = Prepare::InTime;
    }
    work.start(start);
}

/// An unreachable global task that its node would keep, or get updated, if it returned now.
fn is_kept_global(work: &ServicePlan<'_, '_>, task: &Task) -> bool {
    let (state, service) = (work.state, work.service);
    let Slot::Node(node) = task.slot else { return false };
    let Some(node) = state.node(node) else { return false };
    let Some(template) = service.templates.get(&service.template) else { return false };
    let requirements = TaskRequirements::of(state, template);
    let is_updating = service.rollout.as_ref().is_some_and(|r| r.state != RolloutState::Completed);
    state.is_unreachable(task)
        && is_released(task)
        && service.removed.is_none()
        && task.job_iteration == service.iteration()
        && (is_updating || service.is_current(task.template))
        && requirements.still_suits(node)
        && requirements.runs_on(node)
        && !work.must_leave(task)
}

/// Belongs in the batch that completes a rollout: nothing would replace these tasks afterwards.
pub(super) fn stop_outdated_global(work: &mut ServicePlan<'_, '_>) {
    for task in std::mem::take(&mut work.failover.hidden) {
        if !work.service.is_current(task.template) {
            work.stop(task, Desired::Shutdown);
        }
    }
}
