//! An update takes no more slots out of service at a time than it may.

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{Node, NodeState, Rollout, RolloutKind, RolloutState, Service, Slot, Task};
use model::spec::{Availability, ModeKind, UpdateConfig};
use model::{FeatureLevel, Millis, TaskId, TaskState, Timestamp};
use orchestrator_core::stateful::may_need_quorum;
use orchestrator_core::{Entry, State};

use super::super::exclusive;
use super::super::world::SimCluster;
use super::TaskMove;
use super::placement_valid::{RECENT, violated};

pub(super) const DESCRIPTION: (&str, &str) = (
    "update-budget",
    "an update or rollback works on at most as many slots at a time as its parallelism, its delay included",
);

/// Slots whose replacement begins with this entry while their task serves. A replacement in
/// progress always finishes, and a loss elsewhere does not count as one.
pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    moves: &[TaskMove],
) -> Result<(), String> {
    note_evictions(world, moves);
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let time = super::leader_time(world);
    let mut checked = BTreeSet::new();
    for moved in moves {
        let task = &moved.task;
        let Some(service) = state.service(task.service) else { continue };
        let Some(rollout) = service.rollout.as_ref() else { continue };
        if rollout.state != RolloutState::Running
            || super::is_on_trial(service)
            || !begins(state, service, moved, entry)
            || !is_in_budget(state, service, task.slot, entry)
            || !checked.insert(service.id)
        {
            continue;
        }
        let config = config_of(service, rollout);
        let delay = Millis::from_nanos(config.delay);
        let mut away = under_way(state, service, rollout, delay, time, &world.watch.evicted);
        away.retain(|slot| is_in_budget(state, service, *slot, entry));
        if config.parallelism > 0 {
            reached!();
        }
        let away = &away - &stranded(state, service, |it| away.contains(&it.slot));
        if config.parallelism > 0 && away.len() as u64 > config.parallelism {
            return Err(format!(
                "{} replaces {} slots at a time, not {}: {away:?}",
                service.spec.name,
                away.len(),
                config.parallelism
            ));
        }
    }
    Ok(())
}

/// The slots without a node, among those that count, that an update need not wait for: those that
/// risk no quorum, and have no place only because of nodes that the plan may have seen down.
pub(super) fn stranded(
    state: &State,
    service: &Service,
    counts: impl Fn(&Task) -> bool,
) -> BTreeSet<Slot> {
    let ModeKind::Replicated { replicas } = service.spec.mode.kind() else {
        return BTreeSet::new();
    };
    if state.level() < FeatureLevel::V4
        || (service.has_open_rollout()
            && may_need_quorum(state, service)
            && state.disruption_budget(service).is_none())
    {
        return BTreeSet::new();
    }
    let placement = service.task().placement.as_ref();
    let has_port =
        service.endpoint.ports.iter().any(|it| it.publish_mode.is_host() && it.published_port != 0);
    let limit = if has_port { 1 } else { placement.map_or(0, |it| it.max_replicas) };
    let is_lost = |node: &Node| {
        node.status.state != NodeState::Ready || state.clock().since(node.status.since) < RECENT
    };
    let (mut lost, mut room) = (0, 0);
    for node in state.nodes() {
        if is_lost(node) {
            lost += limit;
        } else if state.clock().since(node.meta.updated_at) >= RECENT
            && node.spec.availability != Availability::Drain
            && placement.is_none_or(|it| violated(it, node).is_none())
        {
            room += limit;
        }
    }
    // And the places that its served replicas had on nodes that no longer exist for it.
    let served = service.last_served_spec().and_then(|it| it.mode.replicated.as_ref()?.replicas);
    let nodes =
        state.nodes().filter(|node| placement.is_none_or(|it| violated(it, node).is_none()));
    if limit > 0 {
        lost += served.unwrap_or(0).saturating_sub(limit * nodes.count() as u64);
    }
    let unplaced = || state.wanted_tasks(service.id).filter(|it| it.node.is_none());
    let homeless = unplaced().filter(|task| {
        state
            .tasks_in(service.id, task.slot)
            .filter_map(|it| state.node(it.node?))
            .any(|it| is_lost(it))
    });
    let most = homeless.count().max(replicas.saturating_sub(room).min(lost) as usize);
    unplaced().filter(|it| counts(it)).map(|it| it.slot).take(most).collect()
}

/// Remembers the tasks that were stopped for their node's sake, because the node may suit them again.
fn note_evictions(world: &mut SimCluster, moves: &[TaskMove]) {
    let Some((_, state)) = world.managers.leading() else { return };
    for TaskMove { task, before } in moves {
        let stopped = task.desired >= Desired::Draining
            && before.is_some_and(|before| before.desired <= Desired::Running);
        if stopped && state.service(task.service).is_some_and(|s| had_to_leave(state, s, task)) {
            world.watch.evicted.insert(task.id);
        }
    }
}

/// False for the slot of a node that is down, and for one whose old task the plan may have moved
/// off a node that has changed since.
fn is_in_budget(state: &State, service: &Service, slot: Slot, entry: &Entry) -> bool {
    let old = state.tasks_in(service.id, slot).filter(|task| task.template != service.template);
    let mut nodes = old.filter_map(|task| state.node(task.node?));
    !nodes.any(|node| {
        let is_down = slot == Slot::Node(node.id) && node.status.state != NodeState::Ready;
        is_down || entry.batch.base.is_some_and(|base| node.meta.version.0 > base.0)
    })
}

/// Whether the rollout itself replaces a slot that serves: its old task is stopped before a new one
/// serves, or its new task is created beside it.
fn begins(
    state: &State,
    service: &Service,
    TaskMove { task, before }: &TaskMove,
    entry: &Entry,
) -> bool {
    let in_slot = || state.tasks_in(service.id, task.slot).filter(|t| t.id != task.id);
    if before.is_none() {
        let first_try = task.template == service.template && task.restarts.in_a_row == 0;
        let serves = |t: &&std::sync::Arc<Task>| {
            t.desired <= Desired::Running
                && t.status.state == TaskState::Running
                && !super::is_silent(state, t)
        };
        return first_try
            && in_slot()
                .filter(serves)
                .any(|t| t.template != service.template && !had_to_leave(state, service, t));
    }
    let stopped = before
        .is_some_and(|b| b.desired <= Desired::Running && b.state == TaskState::Running)
        && !super::is_silent(state, task)
        && task.desired >= Desired::Draining;
    let follows = in_slot().any(|t| {
        // One that finds no room beside the old task took its share of the budget when it was created.
        let is_earlier = t.meta.created_at < entry.at && t.status.running_since.is_none();
        let counts = t.status.state == TaskState::Running || is_earlier;
        counts && t.desired <= Desired::Running && t.template == service.template
    });
    stopped && !follows && task.template != service.template && !had_to_leave(state, service, task)
}

/// The task's node does not suit it any more: moves have a budget of their own.
fn had_to_leave(state: &State, service: &Service, task: &Task) -> bool {
    let Some(node) = task.node.and_then(|id| state.node(id)) else { return true };
    let excludes = |template| {
        let placement = service.templates.get(template).and_then(|t| t.task.placement.as_ref());
        placement.is_some_and(|p| violated(p, node).is_some())
    };
    // A global service has no slot on a node that its new template excludes.
    let has_no_slot = task.slot == Slot::Node(node.id) && excludes(&service.template);
    task.leaves
        || node.spec.availability == Availability::Drain
        || excludes(&task.template)
        || has_no_slot
}

/// Slots whose task is being replaced by one of this change, which has not run for the delay yet.
fn under_way(
    state: &State,
    service: &Service,
    rollout: &Rollout,
    delay: Millis,
    time: Timestamp,
    evicted: &BTreeSet<TaskId>,
) -> BTreeSet<Slot> {
    let (mut replaced, mut waiting) = (BTreeSet::new(), BTreeSet::new());
    // Slots whose new task has run: any successor is a move or a restart.
    let mut done: BTreeSet<Slot> = BTreeSet::new();
    // Slots whose replacement is a move, although the rollout stopped an earlier task there.
    let mut moving: BTreeSet<Slot> = BTreeSet::new();
    for task in state.tasks_of(service.id) {
        // A loss, and not the rollout, has taken the slot out of service.
        if task.is_standby {
            continue;
        }
        if task.template != service.template {
            let stopped = task.drain.is_some_and(|d| d.since >= rollout.started_at);
            let beside = task.desired <= Desired::Running && !task.status.state.is_terminal();
            if beside && had_to_leave(state, service, task) {
                moving.insert(task.slot);
            }
            if (stopped || beside)
                && !evicted.contains(&task.id)
                && !had_to_leave(state, service, task)
            {
                replaced.insert(task.slot);
            }
            continue;
        }
        let wanted = task.desired <= Desired::Running && !task.status.state.is_terminal();
        let since = task.status.running_since;
        // A rollout does not wait for a replacement that an earlier one began.
        let of_this = task.meta.created_at >= rollout.started_at && task.restarts.in_a_row == 0;
        let first = !done.contains(&task.slot);
        if wanted
            && !super::is_silent(state, task)
            && first
            && of_this
            && since.is_none_or(|since| since + delay > time)
        {
            waiting.insert(task.slot);
        }
        if since.is_some() {
            done.insert(task.slot);
        }
    }
    &(&replaced & &waiting) - &moving
}

/// The settings of a service's rollout.
pub(super) fn config_of(service: &Service, rollout: &Rollout) -> UpdateConfig {
    let mut config = match rollout.kind {
        RolloutKind::Update => service.spec.effective_update(),
        RolloutKind::Rollback => service.spec.effective_rollback(),
    };
    if exclusive::has_volume(&service.spec.task_template) {
        "stop-first".clone_into(&mut config.order);
    }
    config
}
