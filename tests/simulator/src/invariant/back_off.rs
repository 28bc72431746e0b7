//! A slot that keeps failing is restarted with increasing delays.

use std::collections::BTreeMap;

use model::lifecycle::Desired;
use model::object::{Service, Slot, Task};
use model::reason::Reason;
use model::{Millis, ServiceId, TaskId, TaskState, Timestamp};

use orchestrator_core::command::Command;
use orchestrator_core::one_shot::is_migration;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "back-off",
    "a task that ended by itself is counted, and after two in a row the next waits 0.5 s, 1 s, 2 s …; after one \
     that never started it has no node for 5 s, 10 s, 20 s …; one that only moves has the count and the time of \
     the one before",
);

/// Which process of each slot ended last by itself, when, and under which leader.
pub(super) type Ends = BTreeMap<(ServiceId, Slot), (TaskId, Timestamp, u64)>;

/// The documented values.
fn promised(failures: u32) -> Millis {
    match failures {
        0 | 1 => Millis(0),
        more => Millis((500u64 << (more - 2).min(7)).min(60_000)),
    }
}

pub(super) fn note_exit(world: &mut SimCluster, task: TaskId, _code: i64) {
    let Some(task) = world.managers.newest().task(task) else { return };
    let key = (task.service, task.slot);
    if task.desired <= Desired::Running {
        world.watch.back_off.insert(key, (task.id, world.now, world.managers.term));
    }
}

/// Checks that new tasks count the earlier failures of their slot.
pub(super) fn check(world: &SimCluster, entry: &Entry, moves: &[TaskMove]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let Some(base) = entry.batch.base else { return Ok(()) };
    given_up(state, entry)?;
    for TaskMove { task, before } in moves {
        if before.is_some() {
            continue;
        }
        let Some(service) = state.service(task.service) else { continue };
        let others = state.tasks_in(task.service, task.slot).filter(|t| t.id != task.id);
        // After a rollback it follows a task of the template that was undone, whose failures are not its own.
        let same = |t: &&std::sync::Arc<Task>| {
            t.template == task.template && t.job_iteration == task.job_iteration
        };
        let Some(last) = others.last().filter(same) else { continue };
        // Use the state at planning time, which lacks exits written since.
        let known = match moves.iter().find(|m| m.task.id == last.id) {
            Some(changed) => changed.before,
            None => world.watch.tasks.get(&last.id).copied(),
        };
        let Some(known) = known.filter(|b| b.version <= base.0) else { continue };
        // It replaces a task on a silent node, and not a failed attempt beside that.
        let is_lost_now = |m: &TaskMove| {
            (m.task.service, m.task.slot) == (task.service, task.slot)
                && m.task.status.state == TaskState::Orphaned
                && m.before.is_some_and(|b| !b.state.is_terminal())
        };
        if known.state.is_terminal() && (task.is_standby || moves.iter().any(is_lost_now)) {
            if last.is_standby && known.desired <= Desired::Running {
                prepared_in_time(last, task)?;
            }
            continue;
        }
        // An older task that outlived a failed replacement passes on its own count.
        let is_in_use = |t: &std::sync::Arc<Task>| {
            // A plan may span entries, so the one that stopped the task can come earlier.
            let Some(seen) = world.watch.tasks.get(&t.id) else { return false };
            let is_wanted = seen.stopped_at.is_none_or(|at| at > base.0);
            let was_lost = seen.version > known.version && seen.state == TaskState::Orphaned;
            t.id != task.id && (is_wanted || was_lost)
        };
        let slot = || state.tasks_in(task.service, task.slot);
        let outlived = slot().any(is_in_use);
        let is_given_up = matches!(last.waiting, Some(Reason::RestartsExhausted { .. }));
        let is_followed = |t: &Task| t.leaves || t.status.state.is_terminal();
        if is_given_up && slot().any(|t| t.id != last.id && is_followed(t) && is_in_use(t)) {
            continue;
        }
        // The slot's count went with the record of a later task.
        let emptied = world.watch.emptied.get(&(task.service, task.slot));
        let is_forgotten = emptied.is_some_and(|at| *at > last.meta.version.0);
        if !((outlived || is_forgotten) && known.desired > Desired::Running) {
            begins_anew(state, service, last, task)?;
        }
        if known.desired > Desired::Running || service.job.is_some() {
            continue;
        }
        // An abandoned replacement for another task; this one succeeds that other task.
        let beside = |t: &std::sync::Arc<Task>| t.template != last.template && t.node.is_some();
        if is_given_up && slot().any(beside) {
            continue;
        }
        let (had, has) = (last.restarts, task.restarts);
        if known.state == TaskState::Orphaned && has.in_a_row > had.in_a_row {
            return Err(format!("task {} counts {} as failed, which was lost", task.id, last.id));
        }
        // Lost with its node, or evicted: the successor is a move.
        let ended = known.state.is_terminal() || last.status.state.is_terminal();
        let lives = !ended && last.node.is_some();
        let moved = known.state == TaskState::Orphaned || lives;
        let same = (had.in_a_row, had.in_window, last.not_before);
        let passed_on = (has.in_a_row, has.in_window, task.not_before);
        if moved && same != passed_on {
            return Err(format!(
                "task {} only moves, after {} ({same:?}), and has {passed_on:?}",
                task.id, last.id
            ));
        }
        // Ended by itself, while it was wanted: not stopped, not lost with its node. (One that was
        // stopped drains first, or has never run.)
        let by_itself =
            matches!(known.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
                && last.drain.is_none();
        if by_itself {
            // The slot's task before it may have gone since.
            if world.watch.room_changed <= base.0 {
                counted(world, service, last, task)?;
            }
            prepared_in_time(last, task)?;
            let policy = service.templates.get(&task.template);
            let policy = policy.and_then(|t| t.task.restart_policy.as_ref());
            let condition = policy.map_or("any", |p| p.condition.as_str());
            let well = known.state == TaskState::Complete;
            if condition == "none" || (condition == "on-failure" && well) {
                let is = known.state;
                return Err(format!("task {} follows {}, which is {is}", task.id, last.id));
            }
        }
        let policy = service.spec.task_template.restart_policy.as_ref();
        let most = policy.and_then(|p| p.max_attempts).unwrap_or(0);
        if most > 0 && by_itself && has.in_window > most {
            return Err(format!("task {} is attempt {}", task.id, task.restarts.in_window));
        }
    }
    Ok(())
}

/// Only a client's write makes a slot forget that its last task failed.
fn begins_anew(state: &State, service: &Service, last: &Task, task: &Task) -> Result<(), String> {
    let failed = matches!(last.status.state, TaskState::Failed | TaskState::Rejected);
    let counts =
        service.job.is_none() && last.drain.is_none() && matches!(task.slot, Slot::Replica(_));
    // A replacement for another task that has since been lost or ended.
    let beside = state.tasks_in(task.service, task.slot).any(|t| t.template != last.template);
    let written = service.meta.version > last.meta.version;
    let old_is_gone = beside
        && !state
            .tasks_in(task.service, task.slot)
            .any(|t| t.template != last.template && t.status.state == TaskState::Running);
    // After a rollback that of the older template is long ago.
    let slot = state.tasks_in(task.service, task.slot).filter(|t| t.id != task.id);
    let newest = slot.last().is_some_and(|t| t.id == last.id);
    if failed && newest && counts && !written && !old_is_gone && task.restarts.in_a_row == 0 {
        return Err(format!(
            "task {} follows {}, which failed, as if nothing had been",
            task.id, last.id
        ));
    }
    Ok(())
}

/// After so long a task counts as healthy; within this margin it is undecidable.
const HEALTHY: Millis = Millis::from_secs(60);
const NEARLY: Millis = Millis::from_secs(15);
/// From plan to log position.
const SLOW: Millis = Millis::from_secs(4);

/// Restarts end when the attempts within the window are exhausted.
fn given_up(state: &State, entry: &Entry) -> Result<(), String> {
    for command in &entry.batch.commands {
        let Command::SetWaiting { task, waiting: Some(Reason::RestartsExhausted { .. }) } = command
        else {
            continue;
        };
        let Some(task) = state.task(*task) else { continue };
        let service = state.service(task.service);
        let template = service.and_then(|s| s.templates.get(&task.template));
        let policy = template.and_then(|t| t.task.restart_policy.as_ref());
        let Some(policy) = policy.filter(|p| p.condition != "none") else { continue };
        // Without a limit of its own, a migration is tried for ten seconds at least.
        let began = task.restarts.window_began.or(task.status.running_since);
        if policy.max_attempts.is_none()
            && service.is_some_and(|s| is_migration(state, s))
            && began.is_some_and(|at| state.clock().since(at) >= Millis::from_secs(10))
        {
            continue;
        }
        let (most, had) = (policy.max_attempts.unwrap_or(0), task.restarts.in_window);
        if had < most || most == 0 {
            return Err(format!(
                "task {} is not restarted after {had} attempts of {most}",
                task.id
            ));
        }
        let window = policy.window.filter(|w| *w > 0).map(Millis::from_nanos);
        let age = task.restarts.window_began.map(|began| state.clock().since(began));
        if let (Some(window), Some(age)) = (window, age)
            && age.0 > window.0 + SLOW.0
        {
            return Err(format!("task {} is not restarted for attempts {age} ago", task.id));
        }
    }
    Ok(())
}

/// Nothing of it ran: it was refused while it was prepared, or as it was to start.
fn never_started(task: &Task) -> bool {
    let code = task.status.container.as_ref().and_then(|c| c.exit_code);
    match task.status.state {
        TaskState::Rejected => true,
        TaskState::Failed => task.status.running_since.is_none() && code.is_none(),
        _ => false,
    }
}

/// The successor of a task that never started is not even prepared for a while.
fn prepared_in_time(last: &Task, task: &Task) -> Result<(), String> {
    if !never_started(last) {
        return Ok(());
    }
    let failures = task.restarts.in_a_row;
    let least = Millis((5_000u64 << failures.saturating_sub(1).min(7)).min(60_000));
    let wait = task.not_before.map_or(Millis(0), |at| at.since(task.meta.created_at));
    // From plan to log position.
    if task.node.is_some() || wait.0 + SLOW.0 < least.0 {
        return Err(format!(
            "task {} follows {}, which never started, after {wait} instead of {least}, on {:?}",
            task.id, last.id, task.node
        ));
    }
    Ok(())
}

/// The next task of a slot has the count of the one before, and one more.
fn counted(world: &SimCluster, service: &Service, last: &Task, task: &Task) -> Result<(), String> {
    let time = super::leader_time(world);
    let (had, has) = (last.restarts, task.restarts);
    let ran = last.status.running_since.map_or(Millis(0), |since| time.since(since));
    let wrong = |what: &str| {
        Err(format!("task {} follows {} ({had:?}) without {what}: {has:?}", task.id, last.id))
    };
    if has.in_a_row == 0 {
        return wrong("being counted");
    }
    // The first that ran after some that could not: those are forgotten.
    let slot = world.managers.newest().tasks_in(task.service, task.slot);
    let before = slot.take_while(|t| t.id != last.id).last();
    let first_to_run = !never_started(last) && before.is_some_and(|t| never_started(t));
    if first_to_run && has.in_a_row != 1 {
        return wrong("a new count, although it was the first to run");
    }
    if !first_to_run && ran.0 + NEARLY.0 < HEALTHY.0 && has.in_a_row != had.in_a_row + 1 {
        return wrong("one failure more in a row");
    }
    if ran.0 > HEALTHY.0 + NEARLY.0 && has.in_a_row != 1 {
        return wrong("a new count, although it had been healthy");
    }
    let template = service.templates.get(&task.template);
    let policy = template.and_then(|t| t.task.restart_policy.as_ref());
    let window = policy.and_then(|p| p.window).filter(|w| *w > 0).map(Millis::from_nanos);
    // It was decided at the exit, whose reported time is by its host's clock.
    let age = had.window_began.map(|began| task.meta.created_at.since(began));
    let continues = match (window, age) {
        (None, _) => had.window_began.is_some(),
        (Some(window), Some(age)) => age < window,
        (Some(_), None) => false,
    };
    let unsure = matches!((window, age), (Some(w), Some(a)) if a >= w && a.0 < w.0 + SLOW.0);
    let expected = if continues { had.in_window + 1 } else { 1 };
    if !unsure && has.in_window != expected {
        return wrong("counting the attempts of its window");
    }
    Ok(())
}

/// Checks that a process does not start too soon after its predecessor.
pub(super) fn check_start(world: &SimCluster, id: TaskId) -> Result<(), String> {
    let state = world.managers.newest();
    let Some(task) = state.task(id) else { return Ok(()) };
    let failures = task.restarts.in_a_row;
    let key = (task.service, task.slot);
    let Some((last, ended, term)) = world.watch.back_off.get(&key) else { return Ok(()) };
    // It must be the counted predecessor. A task lost with its node, or evicted before its exit was
    // known, is replaced immediately.
    let older = state.tasks_in(task.service, task.slot).take_while(|t| t.id != id);
    let before = older.filter(|t| t.template == task.template).last();
    let failed = |t: &std::sync::Arc<Task>| {
        let counts = t.restarts.in_a_row < failures;
        t.id == *last && counts && matches!(t.status.state, TaskState::Failed | TaskState::Complete)
    };
    if !before.is_some_and(failed) {
        return Ok(());
    }
    // Another leader's clock may be ahead of the last one's.
    if *term != world.managers.term {
        return Ok(());
    }
    // A move that was begun before that is not its restart.
    let ahead = super::leader_time(world).since(world.now);
    if task.meta.created_at < *ended + ahead {
        return Ok(());
    }
    let template = state.service(task.service).and_then(|s| s.templates.get(&task.template));
    let policy = template.and_then(|t| t.task.restart_policy.as_ref());
    let delay = policy.and_then(|p| p.delay).map_or(Millis(0), Millis::from_nanos);
    let waited = world.now.since(*ended);
    let least = if failures == 0 { Millis(0) } else { promised(failures).max(delay) };
    reached!();
    if waited < least {
        return Err(format!(
            "task {id} was started {waited} after failure {failures} in a row, not {least}"
        ));
    }
    Ok(())
}
