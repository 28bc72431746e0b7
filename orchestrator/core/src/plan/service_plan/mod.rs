//! The plan of one service under construction: the actions on its tasks that all modes share.

mod disruption;
mod placement;

use std::collections::BTreeMap;

use model::lifecycle::Desired;
use model::object::{Restarts, Rollout, RolloutKind, Service, Slot, Task, TemplateVersion};
use model::reason::Reason;
use model::{TaskId, TaskState, Timestamp};

use super::builder::PlanBuilder;
use super::failover::Failover;
use super::gate::Gate;
use super::restart::{self, Prepare, RestartDecision};
use super::scheduler::Scheduler;
use super::slot_cache::{Settled, SlotCache};
use super::slots::{SlotView, is_lost, wanted};
use crate::command::Command;
use crate::node_filter::TaskRequirements;
use crate::released::level3;
use crate::specs::has_failed_update;
use crate::{State, dependencies, one_shot};
pub(super) use disruption::clear_budget_waits;

/// Whether a task is prepared while the one beside it serves, and starts when that has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Staging {
    Never,
    /// If the two cannot run at once.
    WithoutRoom,
    Always,
}

/// A task to create once it has been placed.
pub(super) struct TaskStart<'a> {
    pub(super) slot: Slot,
    pub(super) template: TemplateVersion,
    pub(super) restarts: Restarts,
    pub(super) not_before: Option<Timestamp>,
    pub(super) prepare: Prepare,
    /// The slot's task had a place.
    pub(super) had_place: bool,
    /// An older task of the slot must end first.
    pub(super) old_stopping: bool,
    /// This one runs on until the new one does or, if that is staged, until it is prepared.
    pub(super) beside: Option<&'a Task>,
    pub(super) staging: Staging,
    /// That one is unreachable, and this one starts only when it is given up.
    pub(super) is_standby: bool,
    /// An ended task that becomes history in the same batch. Without its successor, the slot would
    /// be refilled as a new one, and lose its back-off.
    pub(super) follows: Option<&'a Task>,
}

impl TaskStart<'_> {
    /// The first task of a slot.
    pub(super) fn fresh(slot: Slot, template: TemplateVersion) -> Self {
        TaskStart {
            slot,
            template,
            restarts: Restarts::default(),
            not_before: None,
            prepare: Prepare::AtOnce,
            had_place: false,
            old_stopping: false,
            beside: None,
            staging: Staging::Never,
            is_standby: false,
            follows: None,
        }
    }
}

/// A task that has no place yet.
struct UnplacedTask<'a> {
    task: &'a Task,
    /// The one it is to follow, if that still lives.
    old: Option<&'a Task>,
    /// An earlier task of its slot had one.
    had_place: bool,
}

/// The plan of one service being written.
pub(super) struct ServicePlan<'d, 'a> {
    pub(super) plan_builder: &'d mut PlanBuilder<'a>,
    pub(super) state: &'a State,
    pub(super) live: &'d super::Liveness,
    pub(super) now: Timestamp,
    pub(super) service: &'a Service,
    /// The settled slots, which this plan skips.
    pub(super) cache: &'d SlotCache,
    /// Visited slots that later plans may skip.
    pub(super) settled: Vec<(Slot, Settled)>,
    pub(super) failover: Failover<'a>,
    gate: Gate<'a>,
    /// While the update waits for a dependency, the old template that serves.
    pub(super) stable: Option<TemplateVersion>,
    /// Its running tasks finish before a change replaces them.
    pub(super) is_migration: bool,
    /// Batches that were complete when this service's turn came.
    batches_before: usize,
    wake: Option<Timestamp>,
    /// The tasks that this plan creates so far.
    pub(super) starts: Vec<TaskStart<'a>>,
    schedulers: BTreeMap<TemplateVersion, Scheduler<'a>>,
    unplaced: Vec<UnplacedTask<'a>>,
    /// During a trial, the task of the other version in a slot. It never gives way to a new task.
    pub(super) companions: BTreeMap<Slot, TaskId>,
    /// A record that must stay, because a template exists only while a task has it.
    pub(super) retained: Option<TaskId>,
    /// A disruption budget is in force.
    pub(super) has_budget: bool,
    budget_objection: Option<Reason>,
    /// This plan removes the service or changes its spec: the rest is planned once that is written.
    pub(super) is_over: bool,
}

impl<'d, 'a> ServicePlan<'d, 'a> {
    pub(super) fn new(
        plan_builder: &'d mut PlanBuilder<'a>,
        live: &'d super::Liveness,
        service: &'a Service,
        cache: &'d SlotCache,
    ) -> Self {
        let stable = dependencies::hold(plan_builder.state, service).map(|hold| hold.stable);
        ServicePlan {
            gate: Gate::new(plan_builder, service, stable),
            stable,
            is_migration: one_shot::is_migration(plan_builder.state, service),
            batches_before: plan_builder.batches(),
            has_budget: plan_builder.state.disruption_budget(service).is_some(),
            budget_objection: None,
            state: plan_builder.state,
            now: plan_builder.now,
            plan_builder,
            live,
            service,
            cache,
            settled: Vec::new(),
            failover: Failover::default(),
            wake: None,
            starts: Vec::new(),
            schedulers: BTreeMap::new(),
            unplaced: Vec::new(),
            companions: BTreeMap::new(),
            retained: None,
            is_over: false,
        }
    }

    /// The template for a slot that is added.
    pub(super) fn template_for_new_slot(&self) -> TemplateVersion {
        let can_start = |version: &TemplateVersion| {
            let template = self.service.templates.get(version);
            template.is_some_and(|template| self.state.has_files_of(template))
        };
        let serving = || dependencies::stable_template(self.state, self.service);
        let stable =
            self.stable.or_else(|| has_failed_update(self.service).then(serving).flatten());
        stable.filter(can_start).unwrap_or(self.service.template)
    }

    /// Requests a wake-up at this time.
    pub(super) fn wake_at(&mut self, at: Timestamp) {
        if at > self.now {
            self.wake = Some(self.wake.map_or(at, |known| known.min(at)));
        }
    }

    /// A planned stop: a serving task drains first, any other goes directly to `end`.
    pub(super) fn stop(&mut self, task: &Task, end: Desired) {
        let desired = if task.status.state == TaskState::Running { Desired::Draining } else { end };
        if let Some(node) = task.node.filter(|_| wanted(task)) {
            self.plan_builder.leaves(self.service.id, node);
            self.plan_builder.stopped.insert(task.id);
        }
        self.raise(task, desired);
    }

    /// A draining task is left to [`super::drain`], which stops it when no node routes to it.
    pub(super) fn raise(&mut self, task: &Task, desired: Desired) {
        let is_draining = task.desired == Desired::Draining && !task.status.state.is_terminal();
        if task.desired < desired && !is_draining {
            self.plan_builder.push(Command::SetDesired { task: task.id, desired });
        }
    }

    pub(super) fn wait(&mut self, task: &Task, waiting: Reason) {
        if task.waiting.as_ref() != Some(&waiting) {
            let waiting = Some(waiting);
            self.plan_builder.push(Command::SetWaiting { task: task.id, waiting });
        }
    }

    /// Drops the record of an ended task: its container first, if its node is reachable.
    pub(super) fn forget(&mut self, task: &Task) {
        if self.retained == Some(task.id) {
            return;
        }
        if self.state.is_out_of_reach(task) {
            self.plan_builder.push(Command::DeleteTask { task: task.id });
        } else {
            self.raise(task, Desired::Remove);
        }
    }

    pub(super) fn start(&mut self, start: TaskStart<'a>) {
        self.starts.push(start);
    }

    /// Reconciles a live task that stays: starts it when nothing blocks it, and queues it for
    /// placement if unassigned.
    pub(super) fn tend(&mut self, view: &SlotView<'a>, task: &'a Task) {
        if task.node.is_none() {
            if let Some(reason) = self.back_off(task.not_before, task.restarts) {
                self.wait(task, reason);
                return;
            }
            let old = view.live().find(|old| view.is_older(old, task) && !task.is_standby);
            // In this run of a job: another run begins again.
            let of_run = |t: &&&Task| t.job_iteration == task.job_iteration;
            let mut before = view.tasks.iter().filter(of_run).filter(|t| t.id != task.id);
            let had_place = before.any(|t| t.node.is_some());
            self.unplaced.push(UnplacedTask { task, old, had_place });
        }
        if task.desired != Desired::Ready || self.failover.held.contains(&task.id) {
            return;
        }
        // The one before it may have begun to run only after this one was created.
        let restarts = Restarts { has_run: view.has_run_before(task), ..task.restarts };
        let leaving = view.is_leaving();
        let state = self.state;
        let is_early = task.is_staged
            && state.predecessors(task.service, task.slot, Some(task.id)).next().is_some();
        match self.gate.closed(task.template, task.not_before, restarts, leaving || is_early) {
            None => self.raise(task, Desired::Running),
            Some(reason) => {
                if let Reason::BackOff { until, .. } = &reason {
                    self.wake_at(*until);
                }
                if task.node.is_some() {
                    self.wait(task, reason);
                }
            }
        }
    }

    /// Schedules a wake-up for a task that is not due yet. An unassigned task is not placed before then.
    fn back_off(&mut self, not_before: Option<Timestamp>, before: Restarts) -> Option<Reason> {
        let until = not_before.filter(|at| *at > self.now)?;
        self.wake_at(until);
        Some(Reason::BackOff { until, failures: before.in_a_row })
    }

    /// Handles a desired slot whose only task exited and whose template is not changing.
    pub(super) fn renew(
        &mut self,
        view: &SlotView<'a>,
        ended: &'a Task,
        template: TemplateVersion,
    ) {
        let next = || TaskStart {
            follows: Some(ended),
            had_place: true,
            old_stopping: view.is_leaving(),
            ..TaskStart::fresh(view.slot, template)
        };
        if is_lost(ended) {
            self.start(TaskStart {
                restarts: ended.passed_on(),
                // It may have been in back-off, which a lost node does not shorten.
                not_before: ended.not_before,
                ..next()
            });
            return;
        }
        let is_undone =
            self.service.rollout.as_ref().is_some_and(|it| it.kind == RolloutKind::Rollback)
                && template == self.service.template
                && !self.service.is_current(ended.template)
                && !level3::judges_by_convergence(self.state);
        match self.verdict(ended, template) {
            // The version that returns does not answer for the crashes of the other.
            RestartDecision::Again { .. } if is_undone => {
                let restarts =
                    Restarts { has_run: view.has_run_before(ended), ..Restarts::default() };
                self.start(TaskStart { restarts, ..next() });
            }
            RestartDecision::Again { restarts, not_before, prepare } => {
                let restarts = Restarts { has_run: view.has_run_before(ended), ..restarts };
                self.start(TaskStart { restarts, not_before, prepare, ..next() });
            }
            RestartDecision::Exhausted { attempts } => {
                self.wait(ended, Reason::RestartsExhausted { attempts });
            }
            RestartDecision::Finished => {}
        }
    }

    /// Applies the restart policy of `template` to an ended task.
    pub(super) fn verdict(&self, ended: &Task, template: TemplateVersion) -> RestartDecision {
        let Some(template) = self.service.templates.get(&template) else {
            return RestartDecision::Finished;
        };
        let slot = self.state.tasks_in(self.service.id, ended.slot);
        let before = slot.take_while(|t| t.id != ended.id).last().map(AsRef::as_ref);
        let (state, now) = (self.state, self.now);
        match restart::verdict(ended, before, &template.task, self.service, now) {
            RestartDecision::Again { .. }
                if self.is_migration
                    && restart::migration_gives_up(state, self.service, ended, now) =>
            {
                RestartDecision::Exhausted { attempts: ended.restarts.in_window }
            }
            decision => decision,
        }
    }

    /// The task's node no longer suits it.
    pub(super) fn must_leave(&self, task: &Task) -> bool {
        let both = self.state.node_of(task).zip(self.service.templates.get(&task.template));
        both.is_some_and(|(node, it)| !TaskRequirements::of(self.state, it).still_suits(node))
    }

    /// Restores the service's previous spec. Later commands in the same batch would get the batch
    /// rejected on every attempt.
    pub(super) fn roll_back(&mut self, message: String) {
        let (service, template) = (self.service.id, self.service.template);
        self.plan_builder.push(Command::RollBack { service, template, message });
        self.is_over = true;
    }

    pub(super) fn step_rollout(&mut self, rollout: Rollout) {
        let (service, template) = (self.service.id, self.service.template);
        self.plan_builder.push(Command::StepRollout { service, template, rollout });
    }

    /// Some of the service's commands are in another batch, which may be rejected separately.
    pub(super) fn is_cut(&self) -> bool {
        self.plan_builder.batches() > self.batches_before
    }
}
