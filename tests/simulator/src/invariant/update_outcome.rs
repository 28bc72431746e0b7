//! An update completes, pauses and rolls back only for the specified reasons.

use model::lifecycle::Desired;
use model::object::{Rollout, RolloutKind, RolloutState, Service, Slot, Task};
use model::reason::Reason;
use model::{TaskState, Timestamp};
use orchestrator_core::command::{AppliedEntry, Command};
use orchestrator_core::dependencies::blocked;
use orchestrator_core::one_shot::is_migration;
use orchestrator_core::plan::PlanLimits;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::placement_valid::is_as_wanted;
use super::{TaskMove, TaskSnapshot, config_of};

pub(super) const DESCRIPTION: (&str, &str) = (
    "update-outcome",
    "an update completes when every new task has run for its monitor time, pauses \
     or rolls back as configured when enough have failed, counts each of them, \
     replaces nothing more while it is paused, and does not finish once superseded",
);

pub(super) fn check(
    world: &SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
    moves: &[TaskMove],
) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    let time = super::leader_time(world);
    for (command, response) in entry.batch.commands.iter().zip(&applied.responses) {
        if response.is_err() {
            continue;
        }
        match command {
            Command::StepRollout { service, rollout, .. } => {
                let Some(service) = state.service(*service) else { continue };
                let judged = match rollout.state {
                    RolloutState::Completed => {
                        let tasks = state.tasks_of(service.id);
                        let stranded = super::budget::stranded(state, service, |it| {
                            it.restarts.in_a_row == 0 && it.meta.version.0 <= base.0
                        });
                        // The plan could not know of later changes.
                        let known = tasks.filter(|t| {
                            let seen = world.watch.tasks.get(&t.id);
                            // Nor does it wait for an updated global task on a silent node, or a stranded one.
                            let is_skipped = (state.is_unreachable_global(t)
                                || stranded.contains(&t.slot))
                                && is_as_wanted(service, t);
                            !is_skipped && seen.is_some_and(|s| s.version <= base.0)
                        });
                        known.map(|t| &**t).try_for_each(|t| {
                            let slot: Vec<_> =
                                state.tasks_in(service.id, t.slot).cloned().collect();
                            done(service, rollout, t, &slot, time)
                        })
                    }
                    RolloutState::Paused => paused(state, service, rollout),
                    RolloutState::Running => Ok(()),
                };
                judged.map_err(|why| format!("{}: {why}", service.spec.name))?;
            }
            Command::RollBack { service, .. } => {
                // It has the previous spec by now; its update settings are in the earlier state.
                let Some(service) = state.service(*service) else { continue };
                let told = service.previous_spec.as_ref().map(|spec| spec.effective_update());
                if told.is_some_and(|t| t.failure_action != "rollback") {
                    return Err(format!("{} is rolled back unasked", service.spec.name));
                }
            }
            _ => {}
        }
    }
    for moved in moves {
        stands_still(state, moves, moved)?;
        // A plan that moves a task off its node cannot count a failure reported after its base.
        let is_known = moved.before.is_some_and(|before| before.version <= base.0);
        if is_known && world.limits == PlanLimits::default() {
            counted(state, entry, moved)?;
        }
    }
    Ok(())
}

/// A new task that failed before it ran is counted by its change with the first that is written of it: that
/// it is history, or why no other follows it yet.
fn counted(
    state: &State,
    entry: &Entry,
    TaskMove { task, before }: &TaskMove,
) -> Result<(), String> {
    let is_new = |b: &TaskSnapshot| {
        b.state.is_terminal() && b.desired <= Desired::Running && !b.is_dealt_with
    };
    let failed = before.as_ref().is_some_and(is_new)
        && matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
        && (task.desired == Desired::Shutdown || super::is_dealt_with(task))
        && task.status.running_since.is_none();
    let Some(service) = state.service(task.service).filter(|_| failed) else { return Ok(()) };
    let of_change = service
        .rollout
        .as_ref()
        .is_some_and(|r| r.state == RolloutState::Running && task.meta.created_at >= r.started_at);
    let mut others = state.tasks_in(service.id, task.slot);
    let followed =
        others.any(|t| t.meta.version > task.meta.version && t.meta.version.0 < state.revision().0);
    if !of_change
        || super::is_on_trial(service)
        || task.template != service.template
        || is_migration(state, service)
        || followed
        || task.is_standby
        || !matches!(task.slot, Slot::Replica(_))
    {
        return Ok(());
    }
    let steps =
        |c: &Command| matches!(c, Command::StepRollout { service: id, .. } if *id == service.id);
    if entry.batch.commands.iter().any(steps) {
        return Ok(());
    }
    Err(format!(
        "task {} of {} failed, and its change does not count it",
        task.id, service.spec.name
    ))
}

/// Checks when the planner has nothing to propose: nobody waits for what an overtaken change began.
pub(super) fn check_left(state: &State) -> Result<(), String> {
    let running = |s: &&std::sync::Arc<Service>| {
        s.job.is_none()
            && !super::is_on_trial(s)
            && s.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Running)
    };
    for service in state.services().filter(running) {
        let mut last = None;
        for task in state.tasks_of(service.id) {
            if task.desired > Desired::Running || task.status.state.is_terminal() {
                continue;
            }
            let old =
                last.replace((task.slot, task.template)).filter(|(slot, _)| *slot == task.slot);
            // While the update is held, a task moves with its own template.
            if old.is_some_and(|(_, template)| {
                template != task.template || blocked(state, service).is_none()
            }) && !service.is_current(task.template)
                && task.status.state != TaskState::Running
            {
                return Err(format!(
                    "task {} of {} is {}, and its change has been overtaken",
                    task.id, service.spec.name, task.status.state
                ));
            }
        }
    }
    Ok(())
}

/// One task when its update counts as completed.
fn done(
    service: &Service,
    rollout: &Rollout,
    task: &Task,
    slot: &[std::sync::Arc<Task>],
    time: Timestamp,
) -> Result<(), String> {
    let wanted = task.desired <= Desired::Running && !task.status.state.is_terminal();
    // One that failed and is tried again is not waited for.
    if !wanted || task.restarts.in_a_row > 0 {
        return Ok(());
    }
    let is = task.status.state;
    if !is_as_wanted(service, task) {
        // Its replacement has exhausted its attempts.
        let given_up = slot.iter().any(|t| {
            t.template == service.template
                && matches!(t.waiting, Some(Reason::RestartsExhausted { .. }))
        });
        if given_up {
            return Ok(());
        }
        return Err(format!("completed, and task {} has an old template", task.id));
    }
    if task.meta.created_at < rollout.started_at {
        return Ok(());
    }
    reached!();
    match task.status.running_since {
        None => Err(format!("completed, and task {} has never run: it is {is}", task.id)),
        Some(since) if since + config_of(service, rollout).effective_monitor() > time => {
            Err(format!("completed, and task {} runs only since {since:?}", task.id))
        }
        Some(_) => Ok(()),
    }
}

fn paused(state: &State, service: &Service, rollout: &Rollout) -> Result<(), String> {
    let config = config_of(service, rollout);
    if config.failure_action == "continue" {
        return Err("paused, although it was to continue".to_owned());
    }
    if config.failure_action == "rollback"
        && rollout.kind == RolloutKind::Update
        && service.previous_spec.is_none()
    {
        return Err("paused, and there is nothing to roll back to".to_owned());
    }
    let held = state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running);
    let slots: std::collections::BTreeSet<_> = held.map(|t| t.slot).collect();
    let ratio = f64::from(rollout.failures) / slots.len().max(1) as f64;
    // Slots come and go with a change of scale.
    let steady = service
        .spec
        .mode
        .replicated
        .as_ref()
        .is_some_and(|r| r.replicas.unwrap_or(1) == slots.len() as u64);
    if rollout.failures == 0 || (steady && ratio <= config.max_failure_ratio) {
        let (most, failures) = (config.max_failure_ratio, rollout.failures);
        return Err(format!("paused after {failures} failures in {} slots of {most}", slots.len()));
    }
    Ok(())
}

/// While a change is paused, no further slot gets its template.
fn stands_still(state: &State, moves: &[TaskMove], moved: &TaskMove) -> Result<(), String> {
    let task = &moved.task;
    let Some(service) = state.service(task.service).filter(|_| moved.before.is_none()) else {
        return Ok(());
    };
    let paused = service.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Paused);
    if !paused || task.template != service.template {
        return Ok(());
    }
    let others = || state.tasks_in(service.id, task.slot).filter(|t| t.id != task.id);
    let was_wanted = |other: &Task| {
        let before = moves.iter().find(|m| m.task.id == other.id).and_then(|m| m.before);
        before.map_or(other.desired, |b| b.desired) <= Desired::Running
    };
    // A move of a task that has the template already.
    if others().any(|t| t.template == task.template && was_wanted(t) && t.status.serves()) {
        return Ok(());
    }
    let followed =
        others().last().filter(|last| was_wanted(last) && last.status.state != TaskState::Complete);
    // A template whose secret was removed cannot start.
    let can_start = |version| service.templates.get(version).is_some_and(|t| state.has_files_of(t));
    match followed.filter(|last| last.template != service.template && can_start(&last.template)) {
        Some(last) => Err(format!(
            "{} is paused, and task {} replaces {}",
            service.spec.name, task.id, last.id
        )),
        None => Ok(()),
    }
}
