//! The slots of a service: their tasks, and the actions that each needs.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::lifecycle::Desired;
use model::object::{Restarts, Service, Slot, Task, Template, TemplateVersion};
use model::reason::{Objection, Reason};
use model::{NodeId, TaskId, TaskState, Timestamp};

use super::builder::PlanBuilder;
use super::former;
use super::gate::Gate;
use super::restart::{self, Prepare, RestartDecision};
use super::scheduler::Scheduler;
use super::slot_cache::SlotCache;
use crate::command::{Command, CreateTask};
use crate::node_filter::TaskRequirements;

/// One slot: all its tasks on record, oldest first.
pub(super) struct SlotView<'a> {
    pub(super) slot: Slot,
    pub(super) tasks: Vec<&'a Task>,
}

/// Groups tasks that are ordered by slot.
pub(super) fn views<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Vec<SlotView<'a>> {
    let mut views: Vec<SlotView<'_>> = Vec::new();
    for task in tasks {
        match views.last_mut() {
            Some(view) if view.slot == task.slot => view.tasks.push(task),
            Some(_) | None => views.push(SlotView { slot: task.slot, tasks: vec![task] }),
        }
    }
    views
}

/// The task was lost with its node. A task that had already ended never counts as lost.
pub(super) fn is_lost(task: &Task) -> bool {
    task.status.state == TaskState::Orphaned
}

/// It ended, and its restart policy starts no other.
pub(super) fn is_given_up(task: &Task) -> bool {
    matches!(task.waiting, Some(Reason::RestartsExhausted { .. }))
}

/// The task ended, and a later plan recorded why it has no successor. A reason from before it ended
/// (a delay or a dependency) does not count.
pub(super) fn is_dealt_with(task: &Task) -> bool {
    let held = matches!(task.waiting, Some(Reason::UpdateInProgress | Reason::UpdatePaused));
    held || is_given_up(task)
}

fn wanted(task: &Task) -> bool {
    task.desired <= Desired::Running
}

impl<'a> SlotView<'a> {
    /// Wanted and not ended, oldest first: one, or two during a start-first replacement.
    pub(super) fn live(&self) -> impl DoubleEndedIterator<Item = &'a Task> {
        self.tasks.iter().copied().filter(|t| wanted(t) && !t.status.state.is_terminal())
    }

    /// The newest task that ended unexpectedly and has not been handled; else one whose restart
    /// policy is exhausted.
    pub(super) fn ended(&self) -> Option<&'a Task> {
        let ended = self.tasks.iter().rev().copied();
        let mut ended = ended.filter(|t| wanted(t) && t.status.state.is_terminal());
        ended.clone().find(|t| !is_given_up(t)).or_else(|| ended.next())
    }

    /// A task is still stopping.
    pub(super) fn is_leaving(&self) -> bool {
        self.tasks.iter().any(|t| !wanted(t) && !t.status.state.is_terminal())
    }

    /// The slot counts as one of the service's.
    pub(super) fn is_held(&self) -> bool {
        self.tasks.iter().any(|t| wanted(t))
    }

    /// The slot had a task of another template. A task that was never assigned does not count.
    pub(super) fn is_replaced(&self, current: TemplateVersion) -> bool {
        self.tasks.iter().any(|t| t.template != current && t.node.is_some())
    }

    /// A task of the slot has run.
    pub(super) fn has_run(&self) -> bool {
        self.tasks.iter().any(|t| t.has_run())
    }

    /// A predecessor of the task has run: in this run of a job, and since the slot was last added.
    fn has_run_before(&self, task: &Task) -> bool {
        let follows = |t: &&&Task| {
            t.job_iteration == task.job_iteration && t.desired < Desired::Remove && t.has_run()
        };
        task.has_run() || self.tasks.iter().any(|t| follows(&t))
    }

    /// Whether `a` was created before `b`.
    pub(super) fn is_older(&self, a: &Task, b: &Task) -> bool {
        let at = |task: &Task| self.tasks.iter().position(|t| t.id == task.id);
        at(a) < at(b)
    }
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
    /// Start-first: this one runs on until the new one does.
    pub(super) beside: Option<&'a Task>,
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
    pub(super) service: &'a Service,
    /// The settled slots, which this plan skips.
    pub(super) cache: &'d SlotCache,
    /// Visited slots that later plans may skip.
    pub(super) settled: Vec<Slot>,
    gate: Gate<'a>,
    /// Batches that were complete when this service's turn came.
    batches_before: usize,
    wake: Option<Timestamp>,
    starts: Vec<TaskStart<'a>>,
    unplaced: Vec<UnplacedTask<'a>>,
    /// During a trial, the task of the other version in a slot. It never gives way to a new task.
    pub(super) companions: BTreeMap<Slot, TaskId>,
    /// A record that must stay, because a template exists only while a task has it.
    pub(super) retained: Option<TaskId>,
    /// The service gets another spec by this plan: the rest is planned once that is written.
    over: bool,
}

impl<'d, 'a> ServicePlan<'d, 'a> {
    pub(super) fn new(
        plan_builder: &'d mut PlanBuilder<'a>,
        service: &'a Service,
        cache: &'d SlotCache,
    ) -> Self {
        ServicePlan {
            gate: Gate::new(plan_builder, service),
            batches_before: plan_builder.batches(),
            plan_builder,
            service,
            cache,
            settled: Vec::new(),
            wake: None,
            starts: Vec::new(),
            unplaced: Vec::new(),
            companions: BTreeMap::new(),
            retained: None,
            over: false,
        }
    }

    /// Requests a wake-up at this time.
    pub(super) fn wake_at(&mut self, at: Timestamp) {
        if at > self.plan_builder.now {
            self.wake = Some(self.wake.map_or(at, |known| known.min(at)));
        }
    }

    /// A planned stop: a serving task drains first, any other goes directly to `end`.
    pub(super) fn stop(&mut self, task: &Task, end: Desired) {
        let desired = if task.status.state == TaskState::Running { Desired::Draining } else { end };
        if let Some(node) = task.node.filter(|_| wanted(task)) {
            self.plan_builder.leaves(self.service.id, node);
        }
        self.raise(task, desired);
    }

    pub(super) fn raise(&mut self, task: &Task, desired: Desired) {
        if task.desired < desired {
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
        use model::object::NodeState::{Disconnected, Down};
        if self.retained == Some(task.id) {
            return;
        }
        let node = task.node.and_then(|id| self.plan_builder.state.node(id));
        if node.is_none_or(|n| matches!(n.status.state, Down | Disconnected)) {
            self.plan_builder.push(Command::DeleteTask { task: task.id });
        } else {
            self.raise(task, Desired::Remove);
        }
    }

    pub(super) fn start(&mut self, start: TaskStart<'a>) {
        self.starts.push(start);
    }

    /// The tasks that this plan creates so far.
    pub(super) fn starts(&self) -> &[TaskStart<'a>] {
        &self.starts
    }

    /// Reconciles a live task that stays: starts it when nothing blocks it, and queues it for
    /// placement if unassigned.
    pub(super) fn tend(&mut self, view: &SlotView<'a>, task: &'a Task) {
        if task.node.is_none() {
            if let Some(reason) = self.back_off(task.not_before, task.restarts) {
                self.wait(task, reason);
                return;
            }
            let old = view.live().find(|old| view.is_older(old, task));
            // In this run of a job: another run begins again.
            let of_run = |t: &&&Task| t.job_iteration == task.job_iteration;
            let mut before = view.tasks.iter().filter(of_run).filter(|t| t.id != task.id);
            let had_place = before.any(|t| t.node.is_some());
            self.unplaced.push(UnplacedTask { task, old, had_place });
        }
        if task.desired != Desired::Ready {
            return;
        }
        // The one before it may have begun to run only after this one was created.
        let restarts = Restarts { has_run: view.has_run_before(task), ..task.restarts };
        let leaving = view.is_leaving();
        match self.gate.closed(task.not_before, restarts, leaving) {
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
        let until = not_before.filter(|at| *at > self.plan_builder.now)?;
        self.wake_at(until);
        Some(Reason::BackOff { until, failures: before.in_a_row })
    }

    /// Handles a desired slot whose only task exited and whose template is not changing. Returns
    /// whether the failure is new, so that an update can count it.
    pub(super) fn renew(
        &mut self,
        view: &SlotView<'a>,
        ended: &'a Task,
        template: TemplateVersion,
    ) {
        if is_lost(ended) {
            self.raise(ended, Desired::Shutdown);
            self.start(TaskStart {
                restarts: ended.passed_on(),
                // It may have been in back-off, which a lost node does not shorten.
                not_before: ended.not_before,
                had_place: true,
                old_stopping: view.is_leaving(),
                ..TaskStart::fresh(view.slot, template)
            });
            return;
        }
        match self.verdict(ended, template) {
            RestartDecision::Again { restarts, not_before, prepare } => {
                self.raise(ended, Desired::Shutdown);
                self.start(TaskStart {
                    restarts,
                    not_before,
                    prepare,
                    had_place: true,
                    old_stopping: view.is_leaving(),
                    ..TaskStart::fresh(view.slot, template)
                });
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
        let slot = self.plan_builder.state.tasks_in(self.service.id, ended.slot);
        let before = slot.take_while(|t| t.id != ended.id).last().map(AsRef::as_ref);
        let is_job = self.service.job.is_some();
        restart::verdict(ended, before, &template.task, is_job, self.plan_builder.now)
    }

    /// Whether the old task of a start-first replacement ends although the new one has no place.
    fn gives_way(&self, old: &Task, reason: &Reason) -> bool {
        // A new task that is not due yet may still find a place beside the old one.
        let in_time = !matches!(reason, Reason::BackOff { .. });
        in_time && (would_make_room(reason) || self.must_leave(old))
    }

    /// The task's node no longer suits it.
    pub(super) fn must_leave(&self, task: &Task) -> bool {
        let node = task.node.and_then(|id| self.plan_builder.state.node(id));
        let (Some(node), Some(template)) = (node, self.service.templates.get(&task.template))
        else {
            return false;
        };
        !TaskRequirements::of(self.plan_builder.state, template).still_suits(node)
    }

    /// Restores the service's previous spec. Later commands in the same batch would get the batch
    /// rejected on every attempt.
    pub(super) fn roll_back(&mut self, message: String) {
        let (service, template) = (self.service.id, self.service.template);
        self.plan_builder.push(Command::RollBack { service, template, message });
        self.over = true;
    }

    /// Some of the service's commands are in another batch, which may be rejected separately.
    pub(super) fn is_cut(&self) -> bool {
        self.plan_builder.batches() > self.batches_before
    }

    /// Nothing more is to be written for this service now.
    pub(super) fn is_over(&self) -> bool {
        self.over
    }

    /// Places all pending tasks and adds their commands. Returns the next wake-up time.
    pub(super) fn finish(mut self) -> Option<Timestamp> {
        if self.over {
            return self.wake;
        }
        let mut places: Vec<(TemplateVersion, Scheduler<'a>)> = Vec::new();
        // A slot that gave its place up gets one before a slot that never had any: an update waits
        // for it, and would forever.
        let (back, first): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.unplaced).into_iter().partition(|it| it.had_place);
        let (anew, fresh): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.starts).into_iter().partition(|start| start.had_place);
        self.assign(&mut places, back);
        self.create_all(&mut places, anew);
        self.assign(&mut places, first);
        self.create_all(&mut places, fresh);
        self.wake
    }

    fn assign(
        &mut self,
        places: &mut Vec<(TemplateVersion, Scheduler<'a>)>,
        unplaced: Vec<UnplacedTask<'a>>,
    ) {
        for UnplacedTask { task, old, .. } in unplaced {
            match self.place(places, task.slot, task.template) {
                Some(Ok(node)) => self.plan_builder.push(Command::Assign { task: task.id, node }),
                Some(Err(reason)) => {
                    if let Some(old) = old.filter(|old| self.gives_way(old, &reason)) {
                        self.stop(old, Desired::Shutdown);
                    }
                    self.wait(task, reason);
                }
                None => {}
            }
            self.plan_builder.may_cut();
        }
    }

    fn create_all(
        &mut self,
        places: &mut Vec<(TemplateVersion, Scheduler<'a>)>,
        starts: Vec<TaskStart<'a>>,
    ) {
        for start in starts {
            if self.plan_builder.is_full() {
                self.plan_builder.services.insert(self.service.id);
                break;
            }
            let back_off = self.back_off(start.not_before, start.restarts);
            let place = match (start.prepare, back_off) {
                (Prepare::InTime, Some(reason)) => Some(Err(reason)),
                (_, back_off) => self
                    .place(places, start.slot, start.template)
                    .map(|place| place.map_err(|reason| back_off.unwrap_or(reason))),
            };
            if let Some(place) = place {
                self.create(&start, place);
            }
            self.plan_builder.may_cut();
        }
    }

    fn place(
        &mut self,
        places: &mut Vec<(TemplateVersion, Scheduler<'a>)>,
        slot: Slot,
        version: TemplateVersion,
    ) -> Option<Result<NodeId, Reason>> {
        let template: &'a Template = self.service.templates.get(&version)?;
        if let Slot::Node(node) = slot {
            return Some(Scheduler::only(self.plan_builder, self.service, template, node));
        }
        if let Some(place) = former::place(self.plan_builder, self.service, template, slot) {
            if let Err(Reason::NodeSilent { until, .. }) = &place {
                self.wake_at(*until);
            }
            return Some(place);
        }
        let at = places.iter().position(|(v, _)| *v == version).unwrap_or_else(|| {
            places.push((version, Scheduler::open(self.plan_builder, self.service, template)));
            places.len() - 1
        });
        let refused = self.refusals(slot, version);
        Some(places[at].1.next(self.plan_builder, &refused))
    }

    /// How often each node could not prepare a task of this slot and template, as far as is on record.
    fn refusals(&self, slot: Slot, version: TemplateVersion) -> BTreeMap<NodeId, u32> {
        let tasks = self.plan_builder.state.tasks_in(self.service.id, slot);
        let refused = tasks.filter(|t| t.template == version && restart::never_started(t));
        let mut nodes = BTreeMap::new();
        for node in refused.filter_map(|t| t.node) {
            *nodes.entry(node).or_default() += 1;
        }
        nodes
    }

    fn create(&mut self, start: &TaskStart<'a>, place: Result<NodeId, Reason>) {
        let (mut beside, mut old_stopping) = (start.beside, start.old_stopping);
        if let (Some(old), Err(reason)) = (beside, &place)
            && self.gives_way(old, reason)
        {
            // Both do not fit at once: this slot is replaced stop-first after all.
            self.stop(old, Desired::Shutdown);
            (beside, old_stopping) = (None, true);
        }
        let held_back = self.gate.closed(start.not_before, start.restarts, old_stopping);
        let desired = if held_back.is_some() { Desired::Ready } else { Desired::Running };
        let (node, waiting) = match place {
            Ok(node) => (Some(node), held_back),
            Err(reason) => (None, Some(reason)),
        };
        self.plan_builder.push(Command::CreateTask(Box::new(CreateTask {
            service: self.service.id,
            slot: start.slot,
            template: start.template,
            job_iteration: self.service.iteration(),
            node,
            desired,
            not_before: start.not_before,
            restarts: start.restarts,
            waiting,
            beside: beside.map(|task| task.id).or(self.companions.get(&start.slot).copied()),
        })));
    }
}

/// Whether the old task's end could change the answer.
fn would_make_room(reason: &Reason) -> bool {
    match reason {
        Reason::NoSuitableNode { objections, .. } => objections.keys().any(|objection| {
            matches!(objection, Objection::Resources | Objection::HostPort | Objection::MaxReplicas)
        }),
        Reason::NoAddress { .. } => true,
        Reason::BackOff { .. }
        | Reason::RestartsExhausted { .. }
        | Reason::OldTaskStopping
        | Reason::UpdateInProgress
        | Reason::UpdatePaused
        | Reason::Dependency { .. }
        | Reason::NodeSilent { .. }
        | Reason::Draining { .. }
        | Reason::StartLimit { .. } => false,
    }
}
