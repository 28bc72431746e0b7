//! Decides whether and when a task that exited is replaced.
//!
//! A restart (the process ended) is counted and backed off. A move (the node was lost) is neither;
//! it does not come here. Two kinds of failure have two back-off schedules: a container that ran
//! and died is replaced at once, then more and more slowly; a task that could not even be started
//! (no such image, a missing directory, a refused option) is retried only after seconds, because
//! the next attempt costs a registry and an engine the same work again.

use model::lifecycle::Desired;
use model::object::{Restarts, Service, Task};
use model::reason::Reason;
use model::spec::{DIALECT_LABEL, TaskSpec};
use model::{Millis, TaskState, Timestamp};

use crate::{State, one_shot};

/// The back-off after the second failure in a row; the first restart is at once. Doubles.
const FIRST_DELAY: Millis = Millis(500);
/// The back-off after the first task in a row that was never started: Docker's delay between two
/// attempts. Doubles.
const FIRST_RETRY: Millis = Millis::from_secs(5);
/// The longest back-off.
const MAX_DELAY: Millis = Millis::from_secs(60);
/// A task that ran this long was healthy: the next failure counts as the first.
const HEALTHY_AFTER: Millis = Millis::from_secs(60);
/// How long a migration is retried if its policy does not say: somebody waits for the deploy.
const MIGRATION_RETRY_TIME: Millis = Millis::from_secs(10);
/// The same in a stack's first deploy, when a database without a health check may still initialise.
const FIRST_MIGRATION_RETRY_TIME: Millis = Millis::from_secs(60);

/// The restart policy's decision for an ended task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestartDecision {
    /// Start another, with this history, not before then.
    Again { restarts: Restarts, not_before: Option<Timestamp>, prepare: Prepare },
    /// No more restarts after this many attempts.
    Exhausted { attempts: u64 },
    /// It is done, and that is how it should be.
    Finished,
}

/// When the next task of a slot gets a node, which then fetches its image and creates its container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Prepare {
    /// At once, so that it can start on time.
    #[default]
    AtOnce,
    /// Not before it may start, because preparation failed last time.
    InTime,
}

/// The task failed before its container ran: nothing of the service was ever up.
pub(super) fn never_started(task: &Task) -> bool {
    let status = &task.status;
    let ran = status.running_since.is_some()
        || status.container.as_ref().is_some_and(|c| c.exit_code.is_some());
    status.state == TaskState::Rejected || (status.state == TaskState::Failed && !ran)
}

/// The container was stopped by a shutdown of its engine or host, as an agent reports for a task
/// that should be running. It did not exit on its own.
pub(super) fn was_interrupted(task: &Task) -> bool {
    task.status.state == TaskState::Shutdown && task.desired <= Desired::Running
}

fn has_lost_lease(task: &Task, spec: &TaskSpec) -> bool {
    let exit_code = task.status.container.as_ref().and_then(|container| container.exit_code);
    was_interrupted(task) && exit_code.is_some_and(|code| model::lease::has_expired(spec, code))
}

/// Whether its agent has stopped it for its health check, which it had passed before. Compose would
/// leave it running, so for a plain file that uses up no attempt.
fn was_unhealthy(task: &Task) -> bool {
    task.status.running_since.is_some() && task.status.error.contains("unhealthy container")
}

/// Decides on a slot whose `task` exited; `before` is that task's predecessor.
pub(super) fn verdict(
    task: &Task,
    before: Option<&Task>,
    spec: &TaskSpec,
    service: &Service,
    now: Timestamp,
) -> RestartDecision {
    let is_job = service.job.is_some();
    let is_excused =
        !is_job && service.spec.labels.contains_key(DIALECT_LABEL) && was_unhealthy(task);
    let policy = spec.restart_policy.clone().unwrap_or_default();
    let completed = task.status.state == TaskState::Complete;
    match policy.condition.as_str() {
        _ if is_job && completed => return RestartDecision::Finished,
        // Like a task on a lost node, which it would be if its host had returned later.
        _ if has_lost_lease(task, spec) || is_excused => {}
        "none" if completed => return RestartDecision::Finished,
        "on-failure" if completed => return RestartDecision::Finished,
        "none" => return RestartDecision::Exhausted { attempts: task.restarts.in_window },
        _ => {}
    }
    let window = policy.window.filter(|w| *w > 0).map(Millis::from_nanos);
    let old = task.passed_on();
    let window_over = match (window, old.window_began) {
        (Some(window), Some(began)) => now.since(began) >= window,
        (None, _) | (_, None) => false,
    };
    let (in_window, window_began) = if window_over || old.window_began.is_none() {
        (0, Some(now))
    } else {
        (old.in_window, old.window_began)
    };
    let limit = policy.max_attempts.filter(|m| *m > 0);
    if let Some(Reason::RestartsExhausted { attempts }) = task.waiting {
        // Decided once, when the task ended: expiry of the window does not trigger a restart.
        return RestartDecision::Exhausted { attempts };
    }
    let interrupted = was_interrupted(task);
    if !interrupted && !is_excused && limit.is_some_and(|limit| in_window >= limit) {
        return RestartDecision::Exhausted { attempts: in_window };
    }
    let refused = never_started(task);
    let healthy = task.status.running_since.is_some_and(|since| now.since(since) >= HEALTHY_AFTER);
    // The cause of the earlier start failures is gone.
    let first_to_run = !refused && before.is_some_and(never_started);
    let failures_before = if healthy || first_to_run { 0 } else { old.in_a_row };
    let in_a_row = failures_before.saturating_add(u32::from(!interrupted));
    let least = policy.delay.map_or(Millis(0), Millis::from_nanos);
    let (delay, prepare) = if refused {
        (doubled(FIRST_RETRY, in_a_row - 1), Prepare::InTime)
    } else {
        (back_off(in_a_row), Prepare::AtOnce)
    };
    let delay = delay.max(least);
    let in_window = in_window + u64::from(!interrupted && !(is_excused && limit.is_some()));
    RestartDecision::Again {
        restarts: Restarts { in_a_row, in_window, window_began, ..old },
        not_before: (delay > Millis(0)).then(|| now + delay),
        prepare,
    }
}

/// Whether a migration whose policy has no figures has been tried for long enough.
pub(super) fn migration_gives_up(
    state: &State,
    service: &Service,
    ended: &Task,
    now: Timestamp,
) -> bool {
    let policy = service.spec.task_template.restart_policy.as_ref();
    let has_figures = policy
        .is_some_and(|it| it.max_attempts.is_some() || it.delay.is_some() || it.window.is_some());
    if has_figures || was_interrupted(ended) {
        return false;
    }
    let is_redeploy = one_shot::awaiting(state, service)
        .any(|other| state.tasks_of(other.id).any(|task| task.has_run()));
    let limit = if is_redeploy { MIGRATION_RETRY_TIME } else { FIRST_MIGRATION_RETRY_TIME };
    let began = ended.restarts.window_began.or(ended.status.running_since);
    began.is_some_and(|began| now.since(began) >= limit)
}

/// The back-off after a task that never started, given the failures in a row before it.
pub(super) fn retry_delay(failures: u32) -> Millis {
    doubled(FIRST_RETRY, failures)
}

/// The back-off for containers that ran: 0, 0.5 s, 1 s, 2 s … 60 s.
fn back_off(failures: u32) -> Millis {
    match failures {
        0 | 1 => Millis(0),
        more => doubled(FIRST_DELAY, more - 2),
    }
}

/// `first`, doubled this many times, 60 s at most.
fn doubled(first: Millis, times: u32) -> Millis {
    first.doubled(times).min(MAX_DELAY)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_restart_is_at_once_and_later_ones_back_off() {
        let delays: Vec<u64> = (1..=10).map(|n| back_off(n).0).collect();
        assert_eq!(delays, [0, 500, 1000, 2000, 4000, 8000, 16000, 32000, 60000, 60000]);
        assert_eq!(back_off(u32::MAX), MAX_DELAY);
    }

    #[test]
    fn unhealthy_task_of_a_plain_file_is_replaced_whatever_its_policy() {
        let policies =
            [json!({"Condition": "none"}), json!({"Condition": "on-failure", "MaxAttempts": 1})];
        for (policy, label) in policies.iter().flat_map(|it| [(it, DIALECT_LABEL), (it, "other")]) {
            let mut world = crate::test_kit::TestCluster::with_workers(0);
            let task = json!({"ContainerSpec": {"Image": "web:1"}, "RestartPolicy": policy});
            let spec = json!({"Name": "web", "Labels": {label: "compose"}, "TaskTemplate": task});
            world.create(&spec.to_string());
            world.settle();
            let (mut task, service) =
                (world.newest("web", 1), world.state.service_named("web").expect("there"));
            (task.status.state, task.status.error) =
                (TaskState::Failed, "unhealthy container".into());
            (task.restarts.in_window, task.restarts.window_began) = (1, Some(world.now));
            let decision = verdict(&task, None, service.task(), service, world.now);
            assert_eq!(matches!(decision, RestartDecision::Again { .. }), label == DIALECT_LABEL);
        }
    }

    #[test]
    fn failed_start_backs_off_from_first_attempt() {
        let delays: Vec<u64> = (0..6).map(|n| doubled(FIRST_RETRY, n).0 / 1000).collect();
        assert_eq!(delays, [5, 10, 20, 40, 60, 60]);
        assert_eq!(doubled(FIRST_RETRY, u32::MAX), MAX_DELAY);
    }
}
