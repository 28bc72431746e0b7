//! Replaces slots: the one engine behind update, rollback, drain and changed constraints.
//!
//! Progress is derived from the slots: a slot is done when its task has the current template and
//! has run for the monitor time. The state stores only whether the rollout is running and how many
//! new tasks have failed.
//!
//! Two reasons to replace: *outdated* (another template than the current one, while the change
//! runs; budget: parallelism and delay) and *evicted* (its node no longer suits; budget:
//! parallelism of slots that do not serve). Both go stop-first or start-first as the spec says; a
//! start-first replacement that has no room beside the old task turns stop-first.
//!
//! A slot that does not serve anyway is replaced before one that does.

use std::collections::BTreeSet;

use model::automation::{AutomationStatus, Canary};
use model::lifecycle::Desired;
use model::object::{
    MANUAL_ROLLBACK, Rollout, RolloutKind, RolloutState, Slot, Task, TemplateVersion,
};
use model::reason::Reason;
use model::spec::{Availability, UpdateConfig};
use model::{Millis, TaskId, TaskState};

use super::restart::{RestartDecision, was_interrupted};
use super::slots::{ServicePlan, SlotView, TaskStart, is_dealt_with, is_given_up, is_lost};
use crate::check;
use crate::command::Command;
use crate::node_filter::TaskRequirements;

/// Without an update config, at most one in this many slots is out of service at once for a drain.
const EVICTED_SHARE: u64 = 3;

/// The rollout status of one slot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SlotNeed {
    Nothing,
    /// The task has an old template.
    Outdated,
    /// The task's node no longer suits.
    Evicted,
}

/// A slot as the engine sees it.
struct RolloutSlot<'v, 'a> {
    view: &'v SlotView<'a>,
    /// The task to keep or to replace.
    old: Option<&'a Task>,
    /// A start-first replacement in progress.
    new: Option<&'a Task>,
    /// Exited, and not handled yet.
    ended: Option<&'a Task>,
    need: SlotNeed,
    /// The task's node no longer suits, whatever else is needed.
    evicted: bool,
    serves: bool,
    /// The start-first replacement failed and its restart policy allows no other: the old task
    /// stays until the next change.
    given_up: bool,
}

impl RolloutSlot<'_, '_> {
    /// Whether it can be skipped while no rollout runs (see `slot_cache`).
    fn is_settled(&self) -> bool {
        let Some(task) = self.old else { return false };
        // A replacement that is still starting limits how many other slots may move.
        let is_starting = self.view.tasks.len() > 1 && task.status.state != TaskState::Running;
        let is_released = task.node.is_some() && task.desired == Desired::Running;
        let is_alone = self.new.is_none() && self.ended.is_none();
        is_released && is_alone && !self.evicted && !is_starting
    }
}

/// Reconciles every desired slot of a replicated or global service. `filled` holds the records of
/// empty slots that this plan fills regardless of the rollout.
pub(super) fn plan<'a>(
    work: &mut ServicePlan<'_, 'a>,
    views: &[&SlotView<'a>],
    filled: &[&SlotView<'a>],
) {
    let service = work.service;
    let mut engine = RolloutEngine::of(work, (views.len() + work.cache.settled().len()) as u64);
    engine.expect(filled);
    let mut cases: Vec<RolloutSlot<'_, 'a>> =
        views.iter().map(|view| engine.look(work, view)).collect();
    if !engine.runs {
        work.settled.extend(cases.iter().filter(|c| c.is_settled()).map(|c| c.view.slot));
    }
    match engine.judge(work, service.rollout.as_ref()) {
        RolloutDecision::On => {}
        // The next plan sees the old spec as the current one.
        RolloutDecision::Back => return,
        RolloutDecision::Pause => {
            (engine.runs, engine.paused) = (false, true);
            for case in cases.iter_mut().filter(|c| c.need == SlotNeed::Outdated) {
                case.need = SlotNeed::Nothing;
            }
        }
    }
    act(work, engine, cases);
}

/// Restarts and moves tasks, each with its own template, and leaves the update where it is.
pub(super) fn hold<'a>(work: &mut ServicePlan<'_, 'a>, views: &[&SlotView<'a>]) {
    let mut engine = RolloutEngine::of(work, views.len() as u64);
    (engine.runs, engine.paused) = (false, true);
    let cases = views.iter().map(|view| engine.look(work, view)).collect();
    act(work, engine, cases);
}

fn act<'a>(
    work: &mut ServicePlan<'_, 'a>,
    mut engine: RolloutEngine,
    mut cases: Vec<RolloutSlot<'_, 'a>>,
) {
    // Free replacements first, then by number: cases are in the order of their slots.
    cases.sort_by_key(|case| case.serves);
    for case in &cases {
        if case.need != SlotNeed::Nothing && engine.allows(case) {
            engine.replace(work, case);
        } else {
            engine.keep(work, case);
        }
        work.plan_builder.may_cut();
    }
}

/// The slot is a node's, and the node is paused: it keeps its task and gets no other.
fn is_paused(work: &ServicePlan<'_, '_>, view: &SlotView<'_>) -> bool {
    let Slot::Node(node) = view.slot else { return false };
    let node = work.plan_builder.state.node(node);
    node.is_some_and(|n| n.spec.availability == Availability::Pause)
}

/// The rollout's progress.
enum RolloutDecision {
    On,
    Pause,
    Back,
}

struct RolloutEngine {
    /// The change runs: outdated slots are replaced.
    runs: bool,
    /// The rollout is paused and waits for an operator.
    paused: bool,
    config: UpdateConfig,
    current: TemplateVersion,
    /// Templates whose tasks are as the current one wants them.
    good: BTreeSet<TemplateVersion>,
    /// Tasks of those templates whose node does not meet the constraints that the change brings.
    misplaced: BTreeSet<TaskId>,
    slots: u64,
    requirements: Option<TaskRequirements>,
    /// Slots that the change works on, and may work on.
    in_flight: u64,
    parallel: u64,
    /// Slots out of service for a move, and how many may be.
    away: u64,
    away_limit: u64,
    /// Outdated slots left over.
    left: u64,
    /// New tasks whose monitor time is not over.
    watched: u64,
    failures: u32,
    failed: Option<TaskId>,
}

impl RolloutEngine {
    fn of(work: &ServicePlan<'_, '_>, slots: u64) -> RolloutEngine {
        let service = work.service;
        let rollout = service.rollout.as_ref();
        let kind = rollout.map_or(RolloutKind::Update, |r| r.kind);
        let config = match kind {
            RolloutKind::Update => service.spec.effective_update(),
            RolloutKind::Rollback => service.spec.effective_rollback(),
        };
        let all = |parallelism: u64| if parallelism == 0 { u64::MAX } else { parallelism };
        let away_limit = match &service.spec.update_config {
            Some(config) => all(config.parallelism),
            None => slots.div_ceil(EVICTED_SHARE).max(1),
        };
        let template = service.templates.get(&service.template);
        let requirements = template.map(|t| TaskRequirements::of(work.plan_builder.state, t));
        let good: BTreeSet<TemplateVersion> =
            service.templates.keys().copied().filter(|v| service.is_current(*v)).collect();
        let changes = rollout.is_some_and(|r| r.state != RolloutState::Completed);
        let misplaced = requirements.as_ref().filter(|_| changes && good.len() > 1);
        let misplaced = misplaced.map(|r| misplaced_tasks(work, r, &good)).unwrap_or_default();
        RolloutEngine {
            runs: rollout.is_some_and(|r| r.state == RolloutState::Running),
            paused: rollout.is_some_and(|r| r.state == RolloutState::Paused),
            parallel: all(config.parallelism),
            config,
            current: service.template,
            good,
            misplaced,
            slots,
            requirements,
            in_flight: 0,
            away: 0,
            away_limit,
            left: 0,
            watched: 0,
            failures: 0,
            failed: None,
        }
    }

    /// Counts slots that get a task by this plan as the next one will.
    fn expect(&mut self, filled: &[&SlotView<'_>]) {
        if self.runs {
            self.watched += filled.len() as u64;
            let replaced = filled.iter().filter(|view| view.is_replaced(self.current));
            self.in_flight += replaced.count() as u64;
        }
    }

    /// Classifies a slot and counts it.
    fn look<'v, 'a>(
        &mut self,
        work: &mut ServicePlan<'_, 'a>,
        view: &'v SlotView<'a>,
    ) -> RolloutSlot<'v, 'a> {
        let mut live = view.live();
        let (old, mut new) = (live.next(), live.next());
        let paused = is_paused(work, view);
        if let (Some(old), Some(candidate)) = (old, new) {
            let going_back = self.is_good(old) && !self.is_good(candidate);
            let overtaken = self.runs && self.is_outdated(candidate);
            // It gets its place when its node takes tasks again; then it is recreated.
            let stuck = paused && candidate.node.is_none();
            if (going_back || overtaken || stuck) && !candidate.status.serves() {
                work.stop(candidate, Desired::Shutdown);
                new = None;
            }
        }
        let serving = |t: Option<&Task>| t.is_some_and(|t| t.status.serves());
        let ended = view.ended();
        let subject = new.or(old).or(ended);
        let outdated = self.runs && subject.is_some_and(|t| self.is_outdated(t));
        let evicted = new.is_none() && old.is_some_and(|t| self.evicts(work, t));
        let given_up = old.zip(ended).is_some_and(|(old, ended)| {
            let failed_beside = is_given_up(ended) && view.is_older(old, ended);
            failed_beside && ended.template == self.template_for(old)
        });
        let need = match (outdated, evicted) {
            _ if new.is_some() || given_up => SlotNeed::Nothing,
            // A paused node keeps its tasks; the rollout continues there when it accepts tasks again.
            (true, _) if paused => {
                self.left += 1;
                SlotNeed::Nothing
            }
            (true, _) => SlotNeed::Outdated,
            (false, true) => SlotNeed::Evicted,
            (false, false) => SlotNeed::Nothing,
        };
        let serves = serving(old) || serving(new);
        let case = RolloutSlot { view, old, new, ended, need, evicted, serves, given_up };
        self.count(work, &case);
        let fresh = |t: &&Task| !is_dealt_with(t) && old.is_none_or(|old| view.is_older(old, t));
        if let Some(ended) = ended.filter(fresh) {
            self.note_failure(work, ended);
        }
        case
    }

    fn is_good(&self, task: &Task) -> bool {
        self.good.contains(&task.template) && !self.misplaced.contains(&task.id)
    }

    /// The rollout replaces it. An exhausted slot gets the attempts of the new restart policy, and
    /// an unassigned task is placed by the current template.
    fn is_outdated(&self, task: &Task) -> bool {
        let is_idle = is_given_up(task) || task.node.is_none();
        !self.is_good(task) || (is_idle && task.template != self.current)
    }

    fn evicts(&self, work: &ServicePlan<'_, '_>, task: &Task) -> bool {
        // A rebalancing marked it (see `rebalance`).
        if task.leaves {
            return true;
        }
        let node = task.node.and_then(|id| work.plan_builder.state.node(id));
        match (&self.requirements, node) {
            (Some(requirements), Some(node)) if self.is_good(task) => {
                !requirements.still_suits(node)
            }
            // A task of an old template is checked against that template.
            _ => work.must_leave(task),
        }
    }

    fn count(&mut self, work: &mut ServicePlan<'_, '_>, case: &RolloutSlot<'_, '_>) {
        if case.need == SlotNeed::Outdated {
            self.left += 1;
        }
        // Including a task that has failed before: while the old task is there, the slot is not done.
        if self.runs && case.new.is_some() {
            self.watched += 1;
        }
        let Some(newest) = case.new.or(case.old) else {
            // A new task that was lost with its node, or stopped with its engine, is followed by another:
            // the slot is still out of service for the change.
            let lost = |t: &Task| self.is_good(t) && (is_lost(t) || was_interrupted(t));
            let replaced = case.view.tasks.iter().any(|t| !self.is_good(t));
            if self.runs && replaced && case.ended.is_some_and(lost) {
                self.watched += 1;
                self.in_flight += 1;
            }
            return;
        };
        let first_try = newest.restarts.in_a_row == 0;
        let is_replacement = case.view.tasks.len() > 1;
        // One without a place, or that waits for another service, is not waited for: its time may never
        // come, and the next node would then never be drained.
        let waits = matches!(newest.waiting, Some(Reason::Dependency { .. }));
        let on_its_way =
            newest.node.is_some() && !waits && newest.status.state != TaskState::Running;
        if first_try && is_replacement && on_its_way {
            self.away += 1;
        }
        if !self.runs || !self.is_good(newest) || !first_try {
            return;
        }
        let replaced = case.view.is_replaced(self.current);
        let since = newest.status.running_since;
        let running = newest.status.serves();
        let now = work.plan_builder.now;
        match since.filter(|_| running) {
            None => {
                self.watched += 1;
                // A slot that never ran loses no availability, and its new task may never be
                // placed, or may wait for a dependency forever.
                let is_idle = (waits || newest.node.is_none()) && !case.view.has_run();
                self.in_flight += u64::from(replaced && !is_idle);
            }
            Some(since) => {
                let free_at = since + Millis::from_nanos(self.config.delay);
                if replaced && free_at > now {
                    self.in_flight += 1;
                    work.wake_at(free_at);
                }
                let safe_at = since + self.config.effective_monitor();
                let began = work.service.rollout.as_ref().map(|r| r.started_at);
                if safe_at > now && began.is_some_and(|began| newest.meta.created_at >= began) {
                    self.watched += 1;
                    work.wake_at(safe_at);
                }
            }
        }
    }

    /// Takes budget to replace the slot now, if there is any.
    fn allows(&mut self, case: &RolloutSlot<'_, '_>) -> bool {
        // Replacing an unassigned task costs nothing.
        let idle = case.old.is_some_and(|t| t.node.is_none());
        match case.need {
            SlotNeed::Nothing => false,
            SlotNeed::Outdated if idle || self.in_flight < self.parallel => {
                self.in_flight += 1;
                true
            }
            // Also when the change is stuck.
            SlotNeed::Outdated | SlotNeed::Evicted
                if case.evicted && (!case.serves || self.away < self.away_limit) =>
            {
                self.away += 1;
                true
            }
            SlotNeed::Outdated | SlotNeed::Evicted => false,
        }
    }

    fn replace<'a>(&self, work: &mut ServicePlan<'_, 'a>, case: &RolloutSlot<'_, 'a>) {
        // A move keeps the template and the failures of the task that moves.
        let moved = case.old.filter(|_| case.need == SlotNeed::Evicted);
        let template = moved.map_or(self.current, |old| self.template_for(old));
        let mut start = TaskStart::fresh(case.view.slot, template);
        start.restarts.has_run = case.view.has_run();
        start.had_place = case.view.tasks.iter().any(|t| t.node.is_some());
        if let Some(old) = moved {
            (start.restarts, start.not_before) = (old.passed_on(), old.not_before);
        }
        if let Some(ended) = case.ended {
            // A start-first replacement that failed is tried again, but not in a hot loop.
            let retry = ended.template == template && case.old.is_some();
            if retry && is_lost(ended) {
                // It did not fail; its node was lost.
                (start.restarts, start.not_before) = (ended.passed_on(), ended.not_before);
            } else if retry {
                match work.verdict(ended, template) {
                    RestartDecision::Again { restarts, not_before, prepare } => {
                        (start.restarts, start.not_before) = (restarts, not_before);
                        start.prepare = prepare;
                    }
                    RestartDecision::Exhausted { attempts } => {
                        if let Some(old) = case.old {
                            work.tend(case.view, old);
                        }
                        work.wait(ended, Reason::RestartsExhausted { attempts });
                        return;
                    }
                    // It completed, and holds the slot.
                    RestartDecision::Finished => {
                        if let Some(old) = case.old {
                            work.stop(old, Desired::Shutdown);
                        }
                        return;
                    }
                }
            }
            work.raise(ended, Desired::Shutdown);
        }
        let Some(old) = case.old else {
            start.old_stopping = case.view.is_leaving();
            work.start(start);
            return;
        };
        let serves = old.status.state == TaskState::Running;
        if self.starts_first(work, old) && serves {
            start.beside = Some(old);
            if let Some(node) = old.node {
                work.plan_builder.passes(work.service.id, node);
            }
        } else {
            work.stop(old, Desired::Shutdown);
            start.old_stopping = old.node.is_some() || case.view.is_leaving();
        }
        work.start(start);
    }

    /// A service with a canary runs two tasks in a slot anyway.
    fn starts_first(&self, work: &ServicePlan<'_, '_>, old: &Task) -> bool {
        let spec = &work.service.spec;
        self.config.starts_first()
            || (old.leaves && spec.moves_start_first())
            || Canary::of(spec).is_some()
    }

    fn keep<'a>(&self, work: &mut ServicePlan<'_, 'a>, case: &RolloutSlot<'_, 'a>) {
        match (case.old, case.new) {
            (Some(old), Some(new)) => {
                if new.status.serves() {
                    work.stop(old, Desired::Shutdown);
                } else {
                    work.tend(case.view, new);
                }
            }
            (Some(old), None) => work.tend(case.view, old),
            (None, _) => {}
        }
        let Some(ended) = case.ended else { return };
        if case.old.is_none() {
            let template = self.template_for(ended);
            work.renew(case.view, ended, template);
        } else if case.need != SlotNeed::Nothing {
            // Its successor continues its count when the slot's turn comes.
            work.wait(ended, Reason::UpdateInProgress);
        } else if !case.given_up {
            // Another task lives in the slot, older or newer: the ended one is history.
            work.raise(ended, Desired::Shutdown);
        }
    }

    /// The template for a slot that is replaced outside the rollout: the slot's own while the
    /// rollout is paused, otherwise the new one.
    fn template_for(&self, task: &Task) -> TemplateVersion {
        if self.paused { task.template } else { self.current }
    }

    /// Counts a new task that failed within its monitor time.
    fn note_failure(&mut self, work: &ServicePlan<'_, '_>, task: &Task) {
        let Some(rollout) = &work.service.rollout else { return };
        let young = task.status.running_since.is_none_or(|since| {
            work.plan_builder.now.since(since) <= self.config.effective_monitor()
        });
        let counted = self.runs
            && young
            && task.template == self.current
            && task.meta.created_at >= rollout.started_at
            && task.status.state != TaskState::Orphaned
            && !was_interrupted(task)
            && work.verdict(task, self.current) != RestartDecision::Finished;
        if counted {
            self.failures += 1;
            self.failed = Some(task.id);
        }
    }

    /// Records the rollout's status: failed too often, done, or neither. It is not done while old
    /// tasks may stay because the batch that ends them is refused.
    fn judge(&self, work: &mut ServicePlan<'_, '_>, rollout: Option<&Rollout>) -> RolloutDecision {
        let Some(rollout) = rollout.filter(|r| r.state == RolloutState::Running) else {
            return RolloutDecision::On;
        };
        let mut course = RolloutDecision::On;
        let (service, template) = (work.service, self.current);
        let mut next = rollout.clone();
        next.failures += self.failures;
        next.undid_itself |=
            rollout.kind == RolloutKind::Rollback && rollout.message != MANUAL_ROLLBACK;
        let ratio = f64::from(next.failures) / self.slots.max(1) as f64;
        let failed = self.failed.filter(|_| ratio > self.config.max_failure_ratio);
        if let Some(task) = failed.filter(|_| self.config.failure_action != "continue") {
            let word = match rollout.kind {
                RolloutKind::Update => "update",
                RolloutKind::Rollback => "rollback",
            };
            let why = format!("due to failure or early termination of task {task}");
            let back = self.config.failure_action == "rollback"
                && rollout.kind == RolloutKind::Update
                && can_go_back(work);
            if back {
                let message = format!("{word} rolled back {why}");
                work.roll_back(message);
                return RolloutDecision::Back;
            }
            course = RolloutDecision::Pause;
            next.state = RolloutState::Paused;
            next.message = format!("{word} paused {why}");
        } else if self.left == 0 && self.watched == 0 && self.failures == 0 && !work.is_cut() {
            next.state = RolloutState::Completed;
            next.ended_at = Some(work.plan_builder.now);
            next.message = match rollout.kind {
                RolloutKind::Update => "update completed".to_owned(),
                RolloutKind::Rollback => "rollback completed".to_owned(),
            };
        }
        if next != *rollout {
            work.plan_builder.push(Command::StepRollout {
                service: service.id,
                template,
                rollout: next,
            });
        }
        course
    }
}

/// New constraints replace these like any change of the template, one batch after the other: a constraint that
/// no node meets takes one batch down, not the service.
fn misplaced_tasks(
    work: &ServicePlan<'_, '_>,
    requirements: &TaskRequirements,
    good: &BTreeSet<TemplateVersion>,
) -> BTreeSet<TaskId> {
    let state = work.plan_builder.state;
    let older = state
        .tasks_of(work.service.id)
        .filter(|task| task.template != work.service.template && good.contains(&task.template));
    let misplaced = older.filter(|task| {
        let node = task.node.and_then(|id| state.node(id));
        node.is_some_and(|node| !requirements.still_suits(node))
    });
    misplaced.map(|task| task.id).collect()
}

/// Whether the previous spec would still be accepted: objects that it references may be gone by
/// now, and its networks may have no address left. If so, the addresses that it needs are taken.
fn can_go_back(work: &mut ServicePlan<'_, '_>) -> bool {
    let (state, service) = (work.plan_builder.state, work.service);
    let previous = service.previous_spec.as_ref();
    // A version that was superseded during its trial must not get all requests.
    let previous = previous.filter(|spec| AutomationStatus::of(spec).trial.is_none());
    let checked = previous.and_then(|spec| check::service(state, spec, Some(service)).ok());
    checked.is_some_and(|checked| {
        let networks = state.wants_addresses_on(&checked.spec, &service.endpoint);
        work.plan_builder.take_addresses(&networks)
    })
}
