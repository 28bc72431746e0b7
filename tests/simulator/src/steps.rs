//! Simulates the results of an agent's steps, and the processes that they start.

use agent_core::generations::StartObstacle;
use agent_core::worker::{ContainerHealth, StepOutcome, TaskStep};
use model::TaskId;

use super::engine::{Recipe, StepFate};
use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

impl SimCluster {
    /// How long the engine takes for a step.
    pub(super) fn duration(&mut self, host: usize, task: TaskId, step: &TaskStep) -> u64 {
        if self.hosts[host].engine.refuses(task, step) {
            return self.random.range(2, 60);
        }
        match step {
            TaskStep::Pull if self.breaking && self.hosts[host].has_image(task) => {
                self.random.range(2, 80)
            }
            TaskStep::Pull if self.registry_slow => self.random.range(5_000, 40_000),
            TaskStep::Pull => self.random.range(5, 3_000),
            TaskStep::Create | TaskStep::Start { .. } => self.random.range(20, 200),
            TaskStep::Drain { limit } => self.random.range(2, 3_000).min(limit.0),
            // Some applications take their time to end.
            TaskStep::Stop { .. } if self.random.once_in(6) => self.random.range(2_000, 9_000),
            TaskStep::Stop { .. } => self.random.range(5, 1_500),
            TaskStep::Inspect
            | TaskStep::Hook { .. }
            | TaskStep::Kill { .. }
            | TaskStep::KeepData { .. }
            | TaskStep::Remove { .. }
            | TaskStep::Abandon => self.random.range(2, 60),
        }
    }

    pub(super) fn step_ends(
        &mut self,
        host: usize,
        life: u64,
        task: TaskId,
        step: TaskStep,
        flight: u64,
    ) -> Result<(), Broken> {
        if life < self.hosts[host].powered_since {
            return Ok(());
        }
        let fate = self.fate(host, task, &step);
        let ran = self.hosts[host].engine.runs(task);
        let stops = matches!(step, TaskStep::Stop { .. } | TaskStep::Kill { .. });
        if ran && stops && matches!(fate, StepFate::Done | StepFate::DoneUnheard) {
            invariant::before_stop(self, task)?;
        }
        let outcome = self.hosts[host].engine.take(task, &step, fate);
        invariant::after_step(self, task, &step, fate)?;
        let known = &mut self.hosts[host];
        if let Some(pid) = known.engine.pid(task).filter(|_| !ran) {
            known.ends.remove(&task);
            invariant::after_start(self, host, task)?;
            if self.hosts[host].engine.slow_gates {
                // Long while a data plane is being replaced.
                let longest = if self.breaking && self.random.once_in(20) { 4_000 } else { 60 };
                let wait = self.random.range(1, longest);
                self.later(wait, SimEvent::GateOpens { host, task, pid });
            } else {
                self.process_begins(host, task, pid);
            }
            // An agent that has restarted meanwhile learns of the start only by its event.
            if life != self.hosts[host].life {
                return self.engine_event(host, task);
            }
        }
        // The engine's observation may be stale when the agent receives it.
        if self.breaking && self.settings.weather && self.random.once_in(4) {
            let (wait, outcome) = (self.random.range(1, 120), Box::new(outcome));
            self.later(wait, SimEvent::Answered { host, life, task, outcome, flight });
            return Ok(());
        }
        self.answered(host, life, task, outcome, flight)
    }

    /// The agent receives the result of a step.
    pub(super) fn answered(
        &mut self,
        host: usize,
        life: u64,
        task: TaskId,
        outcome: StepOutcome,
        flight: u64,
    ) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        // From an earlier agent incarnation, or cancelled meanwhile.
        let awaited = known.flights.get(&task).is_some_and(|(_, begun)| *begun == flight);
        if !known.up || known.life != life || !awaited {
            return Ok(());
        }
        let removed = matches!(known.flights.remove(&task), Some(("remove", _)));
        if removed && matches!(outcome, StepOutcome::Done(_)) {
            known.cleared.insert(task);
        }
        let time = known.time(self.now);
        known.worker.done(task, outcome, time);
        self.drive(host)
    }

    fn fate(&mut self, host: usize, task: TaskId, step: &TaskStep) -> StepFate {
        if !self.hosts[host].engine_up {
            return StepFate::Lost;
        }
        if self.registry_down && matches!(step, TaskStep::Pull) {
            return StepFate::Refused;
        }
        if self.hosts[host].engine.refuses(task, step) {
            return StepFate::Refused;
        }
        if matches!(step, TaskStep::KeepData { .. }) {
            self.mark_end(host, task);
        }
        if matches!(step, TaskStep::Start { .. })
            && let Err(obstacle) = self.check_data(host, task)
        {
            return match obstacle {
                StartObstacle::Unreported => StepFate::Lost,
                StartObstacle::Refused => StepFate::Refused,
            };
        }
        if !self.breaking || !self.settings.weather {
            return StepFate::Done;
        }
        match self.random.range(0, 200) {
            0 => StepFate::Lost,
            1 => StepFate::DoneUnheard,
            _ => StepFate::Done,
        }
    }

    /// The engine has no event for this, unless the gate exits because there is no such program.
    pub(super) fn gate_opens(&mut self, host: usize, task: TaskId, pid: i64) -> Result<(), Broken> {
        let engine = &mut self.hosts[host].engine;
        if engine.pid(task) != Some(pid) {
            return Ok(());
        }
        if engine.recipe(task).image.ends_with(":bad") && self.random.once_in(2) {
            return self.exits(host, task, pid, 127);
        }
        engine.open_gate(task);
        self.process_begins(host, task, pid);
        Ok(())
    }

    /// The behaviour of a container's process, by its image: `app:bad` crashes, `app:flaky` ends
    /// after a while, well or not, `job:…` ends well.
    fn process_begins(&mut self, host: usize, task: TaskId, pid: i64) {
        let Recipe { image, checked, .. } = self.hosts[host].engine.recipe(task);
        if checked {
            let wait = self.random.range(5, 300);
            self.later(wait, SimEvent::Healthy { host, task, pid });
            if self.hosts[host].flapping_until > self.now {
                let wait = self.random.range(300, 8_000);
                self.later(wait, SimEvent::Unhealthy { host, task, pid });
            }
        }
        if image.ends_with(":flaky") {
            let (wait, code) = (self.random.range(1_500, 9_000), self.random.range(0, 2));
            let code = i64::try_from(code).unwrap_or(0);
            self.later(wait, SimEvent::Exits { host, task, pid, code });
            return;
        }
        let bad = image.ends_with(":bad") || self.bad_images.contains(&image);
        let code = if bad || self.hosts[host].crashing_until > self.now {
            1
        } else if image.starts_with("job:") {
            0
        } else {
            return;
        };
        let slow = if image.ends_with(":slow") { 9_000 } else { 0 };
        let wait = self.random.range(5, 1_000) + slow;
        self.later(wait, SimEvent::Exits { host, task, pid, code });
    }

    pub(super) fn check_passes(
        &mut self,
        host: usize,
        task: TaskId,
        pid: i64,
    ) -> Result<(), Broken> {
        if self.hosts[host].engine.judge(task, pid, ContainerHealth::Healthy) {
            return self.engine_event(host, task);
        }
        Ok(())
    }

    pub(super) fn check_fails(
        &mut self,
        host: usize,
        task: TaskId,
        pid: i64,
    ) -> Result<(), Broken> {
        if !self.breaking {
            return Ok(());
        }
        let output = "connection refused".to_owned();
        if self.hosts[host].engine.judge(task, pid, ContainerHealth::Unhealthy { output }) {
            return self.engine_event(host, task);
        }
        Ok(())
    }

    pub(super) fn exits(
        &mut self,
        host: usize,
        task: TaskId,
        pid: i64,
        code: i64,
    ) -> Result<(), Broken> {
        if self.hosts[host].engine.pid(task) != Some(pid) {
            return Ok(());
        }
        self.hosts[host].engine.end(task, code);
        invariant::after_exit(self, task, code);
        self.engine_event(host, task)
    }

    /// The container was removed externally.
    pub(super) fn goes(&mut self, host: usize, task: TaskId) -> Result<(), Broken> {
        let ran = self.hosts[host].engine.runs(task);
        if self.hosts[host].engine.containers.remove(&task).is_none() {
            return Ok(());
        }
        if ran {
            invariant::after_exit(self, task, 137);
        }
        self.engine_event(host, task)
    }

    /// Sends a container event to the agent, occasionally dropping it.
    fn engine_event(&mut self, host: usize, task: TaskId) -> Result<(), Broken> {
        let lost = self.breaking && self.settings.weather && self.random.chance(2);
        let known = &mut self.hosts[host];
        if !known.up || !known.engine_up || lost {
            return Ok(());
        }
        let mark = known.worker.mark();
        let observed = known.engine.observed(task);
        if !known.engine.runs(task) {
            known.ends.insert(task, self.now);
        }
        known.worker.see(mark, task, observed);
        self.drive(host)
    }
}
