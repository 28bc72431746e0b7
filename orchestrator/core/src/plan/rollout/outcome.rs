//! Counts the failures of a rollout, and decides whether it completes, pauses or rolls back.

use model::object::{
    AnswerVerdict, AutomationStatus, RollbackCause, Rollout, RolloutKind, RolloutState, Service,
    Task,
};
use model::reason::Reason;
use model::spec::DIALECT_LABEL;
use model::{Millis, TaskState};

use super::RolloutEngine;
use crate::check;
use crate::command::Command;
use crate::dependencies::transitive;
use crate::plan::failover;
use crate::plan::restart::{RestartDecision, was_interrupted};
use crate::plan::service_plan::ServicePlan;
use crate::released::level1;
use crate::volumes::data_loss;

/// Up to here a node is believed that a task ended earlier. Beyond it, its clock is more likely wrong.
const MAX_REPORT_DELAY: Millis = Millis::from_secs(30);

/// How long a new leader needs for two readings of the traffic, if its predecessor's node is silent.
const MEASURING_TIME: Millis = Millis::from_secs(15);

/// How long a dependency without a health check may need until it listens.
const DEPENDENCY_START: Millis = Millis::from_secs(60);

const CLOSED: &str = "because a new task does not listen as the old ones did (if that is meant, \
    deploy once with `failure_action: continue`)";

/// The rollout's progress.
pub(super) enum RolloutDecision {
    On,
    /// The new version has proved itself in all slots but the deferred ones.
    Finish,
    Pause,
    Back,
}

impl RolloutEngine {
    /// Counts a new task that failed within its monitor time, or before it listened.
    pub(super) fn note_failure(&mut self, work: &ServicePlan<'_, '_>, task: &Task) {
        let Some(rollout) = &work.service.rollout else { return };
        let safe_at = task.status.running_since.map(|it| it + self.monitor);
        let has_ended_early =
            safe_at.is_some_and(|it| task.status.since <= it && work.now <= it + MAX_REPORT_DELAY);
        let ports = task.status.container.as_ref().and_then(|it| it.port_status.as_ref());
        let never_listened = self.pacing.is_some() && ports.is_some_and(|it| !it.closed.is_empty());
        // A migration that rolled back would complete as its old version. Its restarts decide.
        let counted = self.runs
            && !work.is_migration
            && (self.is_watched(work, task) || has_ended_early || never_listened)
            && task.template == self.current
            && task.meta.created_at >= rollout.started_at
            && task.status.state != TaskState::Orphaned
            && !was_interrupted(task)
            && match work.verdict(task, self.current) {
                RestartDecision::Finished => false,
                RestartDecision::Again { .. } => !has_starting_dependency(work),
                RestartDecision::Exhausted { .. } => true,
            };
        if counted {
            self.failed.push(task.id);
        }
    }

    /// Records the rollout's status: failed too often, done, or neither. It is not done while old
    /// tasks may stay because the batch that ends them is refused.
    pub(super) fn judge(
        &self,
        work: &mut ServicePlan<'_, '_>,
        rollout: Option<&Rollout>,
    ) -> RolloutDecision {
        let Some(rollout) = rollout.filter(|r| r.state == RolloutState::Running) else {
            return RolloutDecision::On;
        };
        let mut course = RolloutDecision::On;
        let word = if rollout.kind == RolloutKind::Update { "update" } else { "rollback" };
        let mut next = rollout.clone();
        next.failures += u32::try_from(self.failed.len()).unwrap_or(u32::MAX);
        let is_closed = self.has_closed_ports && self.left + self.watched > 0;
        next.failures = next.failures.max(u32::from(is_closed));
        next.undid_itself |= rollout.cause == Some(RollbackCause::Failure);
        level1::limit_rollout_step(work.state, rollout, &mut next);
        let ratio = f64::from(next.failures) / self.slots.max(1) as f64;
        let failed = self.failed.last().filter(|_| ratio > self.config.max_failure_ratio);
        let answers = work.service.answers().filter(|_| work.state.judges_answers(work.service));
        let why = failed
            .map(|task| format!("due to failure or early termination of task {task}"))
            .or_else(|| is_closed.then(|| CLOSED.to_owned()))
            .or_else(|| {
                answers
                    .filter(|it| it.are_worse())
                    .map(|it| format!("because {}", work.state.describe_answers(work.service, it)))
            });
        let is_in_doubt = answers.is_some_and(|it| it.verdict == AnswerVerdict::Doubtful);
        let measured_at = work.live.counting_since + MEASURING_TIME;
        let is_unmeasured = rollout.started_at < work.live.counting_since
            && work.now < measured_at
            && work.state.judges_answers(work.service);
        if is_unmeasured {
            work.wake_at(measured_at);
        }
        let is_clear = self.failed.is_empty() && !is_in_doubt && !is_unmeasured;
        if let Some(why) = why.filter(|_| self.config.failure_action != "continue") {
            let back =
                self.config.failure_action == "rollback" && rollout.kind == RolloutKind::Update;
            let spared = back.then(|| objection_to_rollback(work, failed.is_some())).flatten();
            if back && spared.is_none() && can_go_back(work) {
                work.roll_back(format!("{word} rolled back {why}"));
                return RolloutDecision::Back;
            }
            course = RolloutDecision::Pause;
            next.state = RolloutState::Paused;
            let name = &work.service.spec.name;
            let spared =
                String::from_iter(spared.map(|it| format!("; {it}, so it is not rolled back")));
            next.message = match failed {
                Some(_) => format!("{word} paused {why}{spared}"),
                None => format!(
                    "{word} paused {why}{spared}; to go on: `swarmctl rollout resume {name}`"
                ),
            };
        } else if self.left == 0 && self.watched == 0 && is_clear && !work.is_cut() {
            if self.has_deferred {
                return RolloutDecision::Finish;
            }
            failover::stop_outdated_global(work);
            next.state = RolloutState::Completed;
            next.ended_at = Some(work.now);
            next.message = format!("{word} completed");
        }
        if next != *rollout {
            work.step_rollout(next);
        }
        // In the same batch, so that each is counted once even if its successor is not written.
        for &task in &self.failed {
            let waiting = Some(Reason::UpdateInProgress);
            work.plan_builder.push(Command::SetWaiting { task, waiting });
        }
        course
    }
}

/// The dependencies of a plain file's service that have changed with it, or since. Under Compose, its
/// restarts bridge their start.
pub(super) fn changed_dependencies<'a>(work: &ServicePlan<'_, 'a>) -> Vec<&'a Service> {
    let (state, service) = (work.state, work.service);
    if !service.spec.labels.contains_key(DIALECT_LABEL) {
        return Vec::new();
    }
    let all =
        transitive(state, service).into_iter().filter_map(|it| state.service_named(&it.service));
    let changed = all.filter(|it| it.outcomes.template_since >= service.outcomes.template_since);
    changed.map(|it| &**it).collect()
}

fn has_starting_dependency(work: &ServicePlan<'_, '_>) -> bool {
    let mut tasks =
        changed_dependencies(work).into_iter().flat_map(|it| work.state.wanted_tasks(it.id));
    tasks.any(|it| it.status.running_since.is_none_or(|at| work.now < at + DEPENDENCY_START))
}

/// Why an automatic rollback would endanger the service's data.
fn objection_to_rollback(work: &ServicePlan<'_, '_>, has_failed_tasks: bool) -> Option<String> {
    match data_loss::of_automatic_rollback(work.state, work.service) {
        Some(data) => Some(format!("the last version that served would lack the data in {data}")),
        None => (!has_failed_tasks && may_be_database(work)).then(|| "it writes data".to_owned()),
    }
}

/// Whether it writes data and has no answers of its own. The errors of others are too weak a reason
/// to put an old version on newer files.
fn may_be_database(work: &ServicePlan<'_, '_>) -> bool {
    let (state, service) = (work.state, work.service);
    let mut containers = state.tasks_of(service.id).filter_map(|it| it.status.container.as_ref());
    let engine = service.task().container_spec.as_ref().and_then(|it| it.engine.as_ref());
    !state.is_routed(&service.spec)
        && (service.task().mounts().any(|it| it.is_writable_data())
            || engine.is_some_and(|it| !it.volumes_from.is_empty())
            || containers.any(|it| !it.anonymous_volumes.is_empty()))
}

/// Whether the previous spec would still be accepted: objects that it references may be gone by
/// now, and its networks may have no address left. If so, the addresses that it needs are taken.
fn can_go_back(work: &mut ServicePlan<'_, '_>) -> bool {
    let (state, service) = (work.state, work.service);
    let previous = service.previous_spec.as_ref();
    // A version that was superseded during its trial must not get all requests.
    let previous = previous.filter(|_| AutomationStatus::previous(service).trial.is_none());
    let checked = previous.and_then(|spec| check::service(state, spec, Some(service)).ok());
    checked.is_some_and(|checked| {
        let networks = state.wants_addresses_on(&checked.spec, &service.endpoint);
        work.plan_builder.take_addresses(&networks)
    })
}
