//! A service's progress towards its desired state. Computed by
//! [`crate::progress`], rendered here.

use model::Timestamp;
use model::api::{CanaryProgress, CanaryState, FailedTask, Progress};
use model::object::{AutomationStatus, Service, Task, Trial};

use super::explain::{host, waiting, words_of};
use super::{describe, tunnels};
use crate::progress::{created_directories, judge, warnings};
use crate::state;

/// The most failures reported.
const MAX_FAILURES: usize = 5;

/// The progress of a service. `notes` is what the controller of its trial has measured.
pub fn report(
    state: &state::State,
    service: &Service,
    notes: Vec<String>,
    now: Timestamp,
) -> Progress {
    let judged = judge(state, service, now);
    Progress {
        id: service.id.to_string(),
        name: service.spec.name.clone(),
        version: service.meta.version.into(),
        verdict: judged.verdict,
        done: judged.done,
        wanted: judged.wanted,
        completed: judged.completed,
        outdated: judged.outdated,
        is_job: service.job.is_some(),
        is_scheduled: service.settings.is_scheduled,
        stable_for_ms: judged.stable_for.0,
        monitor_ms: service.spec.effective_update().effective_monitor().0,
        update: service.rollout.as_ref().map(describe::update_status),
        canary: canary(service, notes),
        waiting: judged.waiting.iter().map(|task| waiting(state, task)).collect(),
        failures: judged
            .failed
            .iter()
            .take(MAX_FAILURES)
            .map(|task| failure(state, task))
            .collect(),
        warnings: [
            warnings(state, service),
            created_directories(state, service),
            tunnels::between_tasks(state, service),
            Vec::from_iter(
                service
                    .has_timed_out(service.iteration())
                    .then(|| "the last run timed out".to_owned()),
            ),
        ]
        .concat(),
    }
}

fn canary(service: &Service, sentences: Vec<String>) -> Option<CanaryProgress> {
    let Some(trial) = Trial::of(service) else {
        let status = AutomationStatus::of(service);
        // A later rollback may have restored the status.
        let is_last =
            service.previous_spec.is_some() && status.at > AutomationStatus::previous(service).at;
        status.trial_end.filter(|end| end.aborted && is_last)?;
        let sentences = vec![format!("It {}.", status.message)];
        return Some(CanaryProgress { state: CanaryState::Aborted, percent: 0, sentences });
    };
    let state = match trial {
        Trial { paused: true, .. } => CanaryState::Paused,
        Trial { passed: true, .. } => CanaryState::Passed,
        _ => CanaryState::Running,
    };
    Some(CanaryProgress { state, percent: trial.percent, sentences })
}

fn failure(state: &state::State, task: &Task) -> FailedTask {
    FailedTask {
        task_id: task.id.to_string(),
        name: describe::task_name(state, task),
        node: host(state, task),
        state: task.status.state.name().to_owned(),
        at: task.status.since.into(),
        text: if task.status.error.is_empty() {
            words_of(state, task)
        } else {
            task.status.error.clone()
        },
        exit_code: task.status.container.as_ref().and_then(|c| c.exit_code).unwrap_or(0),
    }
}
