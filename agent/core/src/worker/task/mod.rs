//! Chooses the next step of one task from its order, its container's state and its earlier steps.

mod outcome;

use model::exclusive::stop_grace_period;
use model::lifecycle::{Desired, TaskState};
use model::object::ContainerStatus;
use model::spec::TaskSpec;
use model::wire::orders::{Orders, TaskOrder};
use model::wire::session::TaskReport;
use model::{Millis, TaskId, Timestamp};

use super::files::{MissingFile, missing_file};
use super::one_writer::Writer;
use super::record::{StopReason, TaskRecord};
use super::step::{HookPoint, TaskStep};
use super::{ContainerExit, ContainerHealth, ContainerPhase, Observed, ObservedContainer, rises};
use crate::probes::ProbeVerdict;

/// The number of failed stops after which a container is killed.
const STOPS_BEFORE_KILL: u32 = 2;

/// The pauses between inspections of a container at its gate, which double.
const FIRST_GATE_POLL: Millis = Millis(20);
const MAX_GATE_POLL: Millis = Millis::from_secs(1);

/// OOM kills within this time count as one, because each is an entry in the managers' log.
const SAME_OOM_KILL: Millis = Millis::from_secs(10);

/// The worker's state for one task.
#[derive(Debug, Default)]
pub(super) struct TaskProgress {
    pub kept: TaskRecord,
    pub observed: Observed,
    /// When, in the worker's order of events, sight or step last changed.
    pub changed: u64,
    /// An event arrived while a step was in flight: inspect when the step ends.
    pub needs_inspect: bool,
    pub step: Option<TaskStep>,
    /// The report has changed and was not handed out yet.
    pub dirty: bool,
    pub writer: Writer,
    pub away: super::engine_away::EngineAway,
    pulled: bool,
    drained: bool,
    has_kept_data: bool,
    abandoned: bool,
    /// Its container was seen to have ended.
    has_exited: bool,
    oom_killed_at: Option<Timestamp>,
    /// Steps in a row that got no answer, or a refusal that cannot last.
    tries: u32,
    /// Stops after which the container still ran.
    stops: u32,
    /// Inspections that found the container at its gate.
    gate_polls: u32,
    retry_at: Option<Timestamp>,
}

/// The decision for one task.
pub(super) enum NextAction {
    Nothing,
    Wait(Timestamp),
    Step(TaskStep),
}

impl TaskProgress {
    pub fn new(observed: Observed) -> TaskProgress {
        TaskProgress { observed, ..TaskProgress::default() }
    }

    pub fn remembered(kept: TaskRecord) -> TaskProgress {
        TaskProgress { kept, dirty: true, ..TaskProgress::default() }
    }

    /// The report for the leader; none before the task was ordered.
    pub fn report(&self, task: TaskId) -> Option<TaskReport> {
        let kept = &self.kept;
        let report = rises(TaskState::Assigned, kept.state).then(|| TaskReport {
            task,
            state: kept.state,
            at: kept.at,
            message: kept.message.clone(),
            not_ready: None,
            // Like the planner's reasons, it is shown as the error, by managers of every release.
            error: self.writer.waits_for.as_ref().unwrap_or(&kept.error).clone(),
            container: kept.container.clone(),
            ports: kept.ports.clone(),
        });
        report.map(|report| self.with_exit(self.with_probes(self.with_ports(report))))
    }

    /// Nothing of it is left on this host.
    pub fn has_left(&self) -> bool {
        self.step.is_none() && !self.needs_inspect && self.observed == Observed::Absent
    }

    /// It was to end before this worker began.
    pub fn was_stop_requested(&self) -> bool {
        self.kept.ending.is_some()
    }

    /// Records that a pull, a creation or a start is in flight.
    pub fn begin(&mut self, step: &TaskStep, now: Timestamp) {
        if matches!(step, TaskStep::Start { .. }) {
            self.reach(TaskState::Starting, "starting", now);
        } else {
            self.reach(TaskState::Preparing, "preparing", now);
        }
        self.step = Some(step.clone());
    }

    fn break_off(&mut self, why: String) {
        self.kept.ending.get_or_insert(StopReason::Broken(why));
    }

    /// Raises the state; a lower or equal one changes nothing.
    fn reach(&mut self, state: TaskState, message: &str, now: Timestamp) {
        if rises(self.kept.state, state) {
            self.kept.state = state;
            self.kept.at = now;
            self.writer.waits_for = None;
            message.clone_into(&mut self.kept.message);
            self.dirty = true;
        }
    }

    pub(super) fn end(&mut self, state: TaskState, message: &str, error: &str, now: Timestamp) {
        if rises(self.kept.state, state) {
            error.clone_into(&mut self.kept.error);
            self.reach(state, message, self.exited_at().unwrap_or(now));
        }
    }

    fn note(&mut self, message: &str) {
        if self.kept.message != message {
            message.clone_into(&mut self.kept.message);
            self.dirty = true;
        }
    }

    /// Chooses the next step, and advances the task's state to match the observed container.
    pub fn want(
        &mut self,
        order: Option<&TaskOrder>,
        orders: &Orders,
        engine: bool,
        now: Timestamp,
    ) -> NextAction {
        if order.is_some() {
            self.reach(TaskState::Accepted, "accepted", now);
        }
        let desired = order.map_or(Desired::Remove, |o| o.desired);
        // The task's record may have been lost while its container still exists.
        let runs = self.observed.running().is_some();
        let started = runs || self.kept.state.rank() >= TaskState::Starting.rank();
        let stop = match desired {
            Desired::Ready | Desired::Running => false,
            // A task that never served has nothing to drain.
            Desired::Draining => !started,
            Desired::Shutdown | Desired::Remove => true,
        };
        if let Some(step) = &self.step {
            let pulling = matches!(step, TaskStep::Pull);
            return if stop && pulling && !self.abandoned {
                self.abandoned = true;
                NextAction::Step(TaskStep::Abandon)
            } else {
                NextAction::Nothing
            };
        }
        if !engine {
            return NextAction::Nothing;
        }
        if let Some(at) = self.retry_at.filter(|at| *at > now) {
            return NextAction::Wait(at);
        }
        self.retry_at = None;
        if std::mem::take(&mut self.needs_inspect) || self.observed == Observed::Unknown {
            return NextAction::Step(TaskStep::Inspect);
        }
        let ended = self.kept.state.is_terminal();
        let wanted = order.filter(|_| !stop && !ended);
        let Observed::Present(container) = self.observed.clone() else {
            return match wanted {
                Some(order) => self.prepare(order, orders, now),
                None => self.clear(desired, None, now),
            };
        };
        self.note_container(&container, orders);
        let id = container.id;
        match container.phase {
            ContainerPhase::Created => match wanted {
                Some(order) => self.with_created(order, id, now),
                // The engine may still carry out a start that went unanswered. Removal rules that out
                // before the slot's next task is told that this one has ended.
                None if self.kept.state == TaskState::Starting || desired == Desired::Remove => {
                    NextAction::Step(TaskStep::Remove { container: Some(id) })
                }
                None => self.clear(desired, Some(id), now),
            },
            // Started by someone else. An orderly stop would write over its successor's data.
            ContainerPhase::Running { .. } if ended && self.has_exited => {
                NextAction::Step(TaskStep::Kill { container: id })
            }
            ContainerPhase::Running { health, .. } => {
                let health =
                    if self.has_passed_early() { &ContainerHealth::Healthy } else { &health };
                self.follow_port_check(order, orders, health, now);
                if stop {
                    self.kept.ending.get_or_insert(StopReason::Ordered);
                } else if let ContainerHealth::Unhealthy { output } = health
                    && !self.may_be_setting_up(order)
                {
                    self.break_off(match output.trim() {
                        "" => String::from("unhealthy container"),
                        printed => format!("unhealthy container: {printed}"),
                    });
                }
                let next = self.with_running(order, id, health, now);
                if self.has_lost_running_state(order, orders, health) {
                    self.reach(TaskState::Running, "started", now);
                }
                self.drain(order, orders).map_or(next, NextAction::Step)
            }
            ContainerPhase::Ended(exit) => {
                // Before the end is reported, which lets successors, backups and removal go ahead.
                let database =
                    container.anonymous_volumes.iter().find_map(|it| order?.database_volume(it));
                let has_data = database.is_some() || !container.writable_mounts.is_empty();
                if !ended && !self.has_kept_data && has_data {
                    return NextAction::Step(TaskStep::KeepData { container: id });
                }
                self.has_exited = true;
                self.with_ended(order, &exit, now);
                self.clear(desired, Some(id), now)
            }
        }
    }

    pub fn count_oom_kill(&mut self, now: Timestamp) {
        let is_new = self.oom_killed_at.is_none_or(|last| now.since(last) >= SAME_OOM_KILL);
        if let Some(container) = self.kept.container.as_mut().filter(|_| is_new) {
            container.oom_kills = container.oom_kills.saturating_add(1);
            (self.oom_killed_at, self.dirty) = (Some(now), true);
        }
    }

    /// Copies the container's observed state into the report.
    fn note_container(&mut self, container: &ObservedContainer, orders: &Orders) {
        let oom_kills = self.kept.container.as_ref().map_or(0, |it| it.oom_kills);
        let mut status = ContainerStatus {
            failing: self.is_failing(),
            is_provisional: self.is_provisional(),
            oom_kills,
            ..container.status()
        };
        // So the report changes, and is sent again, when the managers begin to record them.
        if orders.cluster.records_anonymous_volumes {
            status.anonymous_volumes.clone_from(&container.anonymous_volumes);
        }
        self.dirty |= self.kept.container.as_ref() != Some(&status);
        self.kept.container = Some(status);
        if !container.ports.is_empty() && self.kept.ports != container.ports {
            self.kept.ports.clone_from(&container.ports);
            self.dirty = true;
        }
    }

    fn prepare(&mut self, order: &TaskOrder, orders: &Orders, now: Timestamp) -> NextAction {
        if self.kept.state.rank() >= TaskState::Starting.rank() {
            let why = "its container was removed externally";
            self.end(TaskState::Failed, "finished", why, now);
            return NextAction::Nothing;
        }
        if let Some(missing) = missing_file(order, orders) {
            match missing {
                MissingFile::NotSent(file) => {
                    self.note(&format!("waiting until a manager sends {file} again"));
                }
                MissingFile::Removed(file) => {
                    let error = format!("{file} has been removed");
                    self.end(TaskState::Rejected, "preparing", &error, now);
                }
            }
            return NextAction::Nothing;
        }
        NextAction::Step(if self.pulled { TaskStep::Create } else { TaskStep::Pull })
    }

    fn with_created(&mut self, order: &TaskOrder, id: String, now: Timestamp) -> NextAction {
        self.reach(TaskState::Ready, "ready to start", now);
        if order.desired == Desired::Ready {
            return NextAction::Nothing;
        }
        if let Some(until) = order.not_before.filter(|t| *t > now) {
            return NextAction::Wait(until);
        }
        NextAction::Step(TaskStep::Start { container: id })
    }

    fn with_running(
        &mut self,
        order: Option<&TaskOrder>,
        id: String,
        health: &ContainerHealth,
        now: Timestamp,
    ) -> NextAction {
        self.reach(TaskState::Starting, "starting", now);
        // An unanswered start may have taken effect while its repetition waited.
        self.set_waits_for(None);
        let spec = order.and_then(|o| o.spec.container_spec.as_ref());
        if self.kept.ending.is_some() || self.kept.state.is_terminal() {
            return self.stop(order.map(|it| &*it.spec), id, now);
        }
        if *health == ContainerHealth::Gated && rises(self.kept.state, TaskState::Running) {
            return self.poll_gate(now);
        }
        let hooks = spec.and_then(|s| s.engine.as_ref()).map_or(0, |e| e.post_start.len());
        if self.kept.post_start_done < hooks {
            let hook = HookPoint::PostStart(self.kept.post_start_done);
            return NextAction::Step(TaskStep::Hook { container: id, hook });
        }
        let is_ready = match spec.and_then(|spec| self.probe_verdict(spec)) {
            None | Some(ProbeVerdict::Ready) => !self.awaits_ports(),
            Some(ProbeVerdict::Starting(_) | ProbeVerdict::Unready(_)) => false,
            Some(ProbeVerdict::Failed(why)) => {
                self.break_off(why);
                return self.stop(order.map(|it| &*it.spec), id, now);
            }
        };
        match health {
            _ if !is_ready => {}
            ContainerHealth::Gated => {}
            ContainerHealth::Starting => self.note("waiting for the first health check to pass"),
            ContainerHealth::Unhealthy { output } if self.may_be_setting_up(order) => {
                let why = "unhealthy, and left running because it may be setting up or migrating";
                self.note(format!("{why}: {}", output.trim()).trim_end_matches([':', ' ']));
            }
            ContainerHealth::Unchecked
            | ContainerHealth::Healthy
            | ContainerHealth::Unhealthy { .. } => {
                self.reach(TaskState::Running, "started", now);
            }
        }
        if order.is_some_and(|o| o.desired == Desired::Draining) {
            self.reach(TaskState::Draining, "draining", now);
        }
        NextAction::Nothing
    }

    pub(super) fn may_be_setting_up(&self, order: Option<&TaskOrder>) -> bool {
        order.is_some_and(|it| it.awaits_health) && rises(self.kept.state, TaskState::Running)
    }

    /// The engine has no event for a gate that opens.
    fn poll_gate(&mut self, now: Timestamp) -> NextAction {
        let pause = FIRST_GATE_POLL.doubled(self.gate_polls).min(MAX_GATE_POLL);
        if pause == MAX_GATE_POLL {
            self.note("waiting for the container's network");
        }
        self.gate_polls = self.gate_polls.saturating_add(1);
        (self.needs_inspect, self.retry_at) = (true, Some(now + pause));
        NextAction::Wait(now + pause)
    }

    /// Requests in progress finish before a planned stop, and before its hooks.
    fn drain(&self, order: Option<&TaskOrder>, orders: &Orders) -> Option<TaskStep> {
        let is_due = !self.drained
            && self.kept.state == TaskState::Draining
            && self.kept.ending == Some(StopReason::Ordered);
        let order = order.filter(|_| is_due)?;
        let service = orders.services.get(&order.service)?;
        let is_last = service.backends.keys().all(|task| *task == order.id);
        model::routing::drain_period(&service.routing, is_last)
            .map(|limit| TaskStep::Drain { limit })
    }

    /// Brings a running container to its end. Its task gets nothing new from here on.
    fn stop(&mut self, task: Option<&TaskSpec>, id: String, now: Timestamp) -> NextAction {
        let spec = task.and_then(|it| it.container_spec.as_ref());
        if self.kept.state.rank() >= TaskState::Running.rank() {
            let message = match &self.kept.ending {
                Some(StopReason::Broken(why)) => format!("stopping: {why}"),
                Some(StopReason::Ordered) | None => String::from("stopping"),
            };
            self.reach(TaskState::Draining, &message, now);
        }
        let hooks = spec.and_then(|s| s.engine.as_ref()).map_or(0, |e| e.pre_stop.len());
        if self.kept.pre_stop_done < hooks {
            let hook = HookPoint::PreStop(self.kept.pre_stop_done);
            return NextAction::Step(TaskStep::Hook { container: id, hook });
        }
        if self.stops >= STOPS_BEFORE_KILL {
            return NextAction::Step(TaskStep::Kill { container: id });
        }
        let grace = task.map(stop_grace_period);
        NextAction::Step(TaskStep::Stop { container: id, grace })
    }

    /// Records how the process ended.
    fn with_ended(&mut self, order: Option<&TaskOrder>, exit: &ContainerExit, now: Timestamp) {
        if order.is_some_and(|o| model::lease::has_expired(&o.spec, exit.code)) {
            let why = "its lease expired: no manager renewed it in time";
            self.end(TaskState::Shutdown, "lease expired", why, now);
        }
        // A server exits with 0 when asked to, and its work is not complete.
        let was_asked = exit.terminated && exit.code == 0 && self.kept.ending.is_none();
        let policy = order.and_then(|o| o.spec.restart_policy.as_ref());
        if was_asked && policy.is_some_and(|policy| policy.condition == "on-failure") {
            self.end(TaskState::Shutdown, "its container was stopped externally", "", now);
        }
        if self.kept.state.is_terminal() {
            // Already reported. After an engine restart the same exit would look like an interruption.
            return;
        }
        match self.kept.ending.clone() {
            Some(StopReason::Ordered) => self.end(TaskState::Shutdown, "shutdown", "", now),
            Some(StopReason::Broken(why)) => self.end(TaskState::Failed, "finished", &why, now),
            None if exit.interrupted => {
                let why = "its engine or its host was stopped or restarted";
                self.end(TaskState::Shutdown, why, "", now);
            }
            None => match exit.complaint() {
                none if none.is_empty() => self.end(TaskState::Complete, "finished", "", now),
                complaint => self.end(TaskState::Failed, "finished", &complaint, now),
            },
        }
    }

    /// Nothing runs any more. Keeps the container for its logs until its removal is ordered.
    fn clear(&mut self, desired: Desired, container: Option<String>, now: Timestamp) -> NextAction {
        if !self.kept.state.is_terminal() {
            self.end(TaskState::Shutdown, "shutdown", "", now);
        }
        if desired != Desired::Remove {
            return NextAction::Nothing;
        }
        if container.is_some() {
            return NextAction::Step(TaskStep::Remove { container });
        }
        self.reach(TaskState::Remove, "removed", now);
        NextAction::Nothing
    }
}
