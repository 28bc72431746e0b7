//! Steers updates: trials of new versions, and what an operator may do to any rollout.
//!
//! A trial begins in the same write as its update (`admission`), so the new version is never without its
//! limit. `controller` moves it on by the verdicts of `analysis`, with the writes in `actions`.
//! From the same figures, `answers` judges the updates that have no trial, and whole deploys.

mod actions;
mod admission;
mod analysis;
mod answers;
mod controller;
mod evidence;

pub use actions::{RolloutAction, act, rollback};
pub use admission::admit_update;
pub(crate) use admission::skip_trial;
pub use controller::Trials;

use model::automation::Canary;
use model::object::{Service, Task, Trial};

use crate::State;

/// The wanted tasks of the version on trial.
fn canaries<'a>(
    state: &'a State,
    service: &'a Service,
    trial: &'a Trial,
) -> impl Iterator<Item = &'a Task> {
    let new = state.wanted_tasks(service.id).filter(|task| service.is_current(task.template));
    new.filter(|task| !trial.baseline.contains(&task.template))
}

/// How many of the trial's tasks do not serve yet.
fn unready(state: &State, service: &Service, trial: &Trial, settings: &Canary) -> u64 {
    let serving = canaries(state, service, trial).filter(|task| state.serves(task)).count();
    settings
        .tasks(crate::specs::replicas(&service.spec).unwrap_or(0))
        .saturating_sub(serving as u64)
}
