//! Updates a task's state from the outcome of a step.

use model::lifecycle::TaskState;
use model::{Millis, Timestamp};

use super::TaskProgress;
use crate::worker::observed::Observed;
use crate::worker::step::{HookPoint, StepOutcome, TaskStep};

impl TaskProgress {
    /// Takes the end of a step.
    pub fn finish(&mut self, step: &TaskStep, outcome: StepOutcome, now: Timestamp) {
        self.abandoned = false;
        match outcome {
            StepOutcome::Done(observed) => {
                self.tries = 0;
                self.retry_at = None;
                self.succeed(step, observed);
            }
            StepOutcome::Refused(why) => self.refuse(step, &why, now),
            StepOutcome::Unknown(_) => {
                self.observed = Observed::Unknown;
                self.try_later(now);
            }
            StepOutcome::Abandoned => {}
        }
    }

    fn succeed(&mut self, step: &TaskStep, observed: Option<Observed>) {
        match step {
            TaskStep::Pull => self.pulled = true,
            TaskStep::Drain { .. } => self.drained = true,
            TaskStep::KeepData { .. } => self.has_kept_data = true,
            TaskStep::Hook { hook: HookPoint::PostStart(n), .. } => {
                self.kept.post_start_done = n + 1
            }
            TaskStep::Hook { hook: HookPoint::PreStop(n), .. } => self.kept.pre_stop_done = n + 1,
            // Unless the step has inspected the container.
            TaskStep::Create | TaskStep::Start { .. } | TaskStep::Inspect => {
                self.observed = Observed::Unknown
            }
            TaskStep::Stop { .. } | TaskStep::Kill { .. } => {
                self.stops += 1;
                self.observed = Observed::Unknown;
            }
            TaskStep::Remove { .. } => self.observed = Observed::Absent,
            TaskStep::Abandon => {}
        }
        if let Some(observed) = observed {
            self.observed = observed;
        }
    }

    fn refuse(&mut self, step: &TaskStep, why: &str, now: Timestamp) {
        match step {
            TaskStep::Pull | TaskStep::Create => {
                self.end(TaskState::Rejected, "preparing", why, now);
                // Whatever a half-done creation left is found by looking.
                self.observed = Observed::Unknown;
            }
            TaskStep::Start { .. } => {
                let error = format!("starting container failed: {why}");
                self.end(TaskState::Failed, "starting", &error, now);
                self.observed = Observed::Unknown;
            }
            TaskStep::Hook { hook: HookPoint::PostStart(n), .. } => {
                self.break_off(format!("post-start command {} failed: {why}", n + 1));
            }
            TaskStep::Drain { .. } => self.drained = true,
            TaskStep::KeepData { .. } => {
                self.note(&format!("cannot keep the data of its container: {why}"));
                self.try_later(now);
            }
            // A failed farewell does not keep a container alive.
            TaskStep::Hook { hook: HookPoint::PreStop(n), .. } => self.kept.pre_stop_done = n + 1,
            TaskStep::Inspect
            | TaskStep::Stop { .. }
            | TaskStep::Kill { .. }
            | TaskStep::Remove { .. } => {
                if matches!(step, TaskStep::Stop { .. } | TaskStep::Kill { .. }) {
                    self.stops += 1;
                }
                self.observed = Observed::Unknown;
                self.try_later(now);
            }
            TaskStep::Abandon => {}
        }
    }

    /// For a step that got no response, or was rejected but must eventually succeed.
    fn try_later(&mut self, now: Timestamp) {
        self.retry_at = Some(now + Millis(250).doubled(self.tries).min(Millis::from_secs(10)));
        self.tries = self.tries.saturating_add(1);
    }
}
