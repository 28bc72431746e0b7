//! Replaces slots: the one engine behind update, rollback, drain and changed constraints.
//!
//! Progress is derived from the slots: a slot is done when its task has the current template and
//! has run for the monitor time. The state stores only whether the rollout is running and how many
//! new tasks have failed.
//!
//! Two reasons to replace: *outdated* (another template than the current one, while the change
//! runs; budget: parallelism and delay) and *evicted* (its node no longer suits; budget:
//! parallelism of slots that do not serve). Both go stop-first or start-first as the spec says; a
//! start-first replacement that has no room beside the old task turns stop-first. A task with an
//! exclusive mount always stops first.
//!
//! A stop-first update *stages* the new task: the old one stops once that is prepared. While
//! [`crate::dependencies`] holds the update, every slot keeps its template.
//!
//! A slot that does not serve anyway is replaced before one that does.

mod outcome;
mod replace;

use std::collections::BTreeSet;

use model::lifecycle::Desired;
use model::object::{RolloutKind, RolloutState, Service, Slot, Task, TemplateVersion, Trial};
use model::reason::Reason;
use model::spec::{Availability, UpdateConfig};
use model::wire::orders::PortCheck;
use model::{Millis, TaskId, TaskState};

use super::restart::{RestartDecision, was_interrupted};
use super::service_plan::ServicePlan;
use super::slot_cache::Settled;
use super::slots::{SlotView, is_dealt_with, is_given_up, is_lost, is_released};
use crate::State;
use crate::dependencies::migration_using;
use crate::node_filter::TaskRequirements;
use crate::one_shot::is_under_way;
use crate::port_check::{self, PortEvidence};
use crate::released::level3;
use crate::stateful::may_need_quorum;
use outcome::RolloutDecision;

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
    /// The rollout waits for the slot, or spends budget on it.
    is_in_progress: bool,
    /// Stranded with an outdated task. That may still serve behind a partition, so it goes last.
    is_deferred: bool,
}

impl RolloutSlot<'_, '_> {
    /// Whether later plans can skip it (see `slot_cache`).
    fn settled(&self) -> Option<Settled> {
        let task = self.old?;
        // A replacement that is still starting limits how many other slots may move.
        let is_starting = self.view.tasks.len() > 1 && task.status.state != TaskState::Running;
        let is_alone = self.new.is_none() && self.ended.is_none();
        let is_quiet = is_released(task) && is_alone && !self.evicted && !is_starting;
        match self.need {
            SlotNeed::Nothing if is_quiet && !self.is_in_progress => Some(Settled::Live),
            SlotNeed::Outdated if is_quiet && self.serves => Some(Settled::Outdated),
            SlotNeed::Nothing | SlotNeed::Outdated | SlotNeed::Evicted => None,
        }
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
    let mut engine = RolloutEngine::of(work, views);
    engine.expect(filled);
    let mut cases: Vec<RolloutSlot<'_, 'a>> =
        views.iter().map(|view| engine.look(work, view)).collect();
    work.settled.extend(cases.iter().filter_map(|case| Some((case.view.slot, case.settled()?))));
    match engine.judge(work, service.rollout.as_ref()) {
        RolloutDecision::On => {}
        RolloutDecision::Finish => engine.is_finishing = true,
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
    let mut engine = RolloutEngine::of(work, views);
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
        // A stranded slot that finds a node after all comes before one that serves.
        if case.serves && !engine.stranded_slots.is_empty() {
            let stranded = std::mem::take(&mut engine.stranded_slots);
            engine.in_flight += work.assign_early().intersection(&stranded).count() as u64;
        }
        if case.need != SlotNeed::Nothing && engine.allows(case) {
            engine.replace(work, case);
        } else {
            engine.keep(work, case);
        }
        work.plan_builder.may_cut();
    }
}

/// How many slots the service's rollout may replace at once.
pub(super) fn parallelism(service: &Service) -> u64 {
    limit(config_of(service).parallelism)
}

/// How many lost replicas keep the rollout from replacing any other, if they do.
pub(crate) fn awaited_members(state: &State, service: &Service) -> Option<u64> {
    service.rollout.as_ref().filter(|it| it.state == RolloutState::Running)?;
    let lost = state.stranded_replicas(service);
    (lost >= parallelism(service) && Trial::of(service).is_none() && risks_quorum(state, service))
        .then_some(lost)
}

/// The rollout has yet to stop what may be a member of a quorum, and no budget says how many may stop.
fn risks_quorum(state: &State, service: &Service) -> bool {
    let Some(template) = service.templates.get(&service.template) else { return false };
    let requirements = TaskRequirements::of(state, template);
    let must_stop = |task: &Task| {
        state.node_of(task).is_some_and(|node| {
            !service.is_current(task.template) || !requirements.still_suits(node)
        })
    };
    may_need_quorum(state, service)
        && state.disruption_budget(service).is_none()
        && state.wanted_tasks(service.id).any(must_stop)
}

fn config_of(service: &Service) -> UpdateConfig {
    match service.rollout.as_ref().map_or(RolloutKind::Update, |r| r.kind) {
        RolloutKind::Update => service.spec.effective_update(),
        RolloutKind::Rollback => service.spec.effective_rollback(),
    }
}

/// A parallelism of 0 means all at once.
fn limit(parallelism: u64) -> u64 {
    if parallelism == 0 { u64::MAX } else { parallelism }
}

/// The slot is a node's, and the node is paused: it keeps its task and gets no other.
fn is_paused(work: &ServicePlan<'_, '_>, view: &SlotView<'_>) -> bool {
    let Slot::Node(node) = view.slot else { return false };
    work.state.node(node).is_some_and(|n| n.spec.availability == Availability::Pause)
}

struct RolloutEngine {
    /// The change runs: outdated slots are replaced.
    runs: bool,
    /// The rollout is paused and waits for an operator.
    paused: bool,
    /// The update waits for a dependency.
    is_held: bool,
    /// A running migration depends on the service.
    is_migrating: bool,
    config: UpdateConfig,
    monitor: Millis,
    pacing: Option<PortCheck>,
    /// The first failure ends the update, so no further slot goes while one is failing.
    is_strict: bool,
    /// A new task has not listened in time, although the old ones did.
    has_closed_ports: bool,
    current: TemplateVersion,
    /// Templates whose tasks are as the current one wants them.
    good: BTreeSet<TemplateVersion>,
    /// Tasks of those templates whose node does not meet the constraints that the change brings.
    misplaced: BTreeSet<TaskId>,
    /// Templates with a secret or config that has been removed.
    incomplete: BTreeSet<TemplateVersion>,
    slots: u64,
    requirements: Option<TaskRequirements>,
    /// Slots that the change works on, and may work on.
    in_flight: u64,
    parallel: u64,
    /// Slots out of service for a move, and how many may be.
    away: u64,
    away_limit: u64,
    /// Replicas that only nodes that are down have room for, less the slots found stranded.
    /// None while a quorum is at risk: its members are waited for.
    stranded: u64,
    stranded_slots: BTreeSet<Slot>,
    /// No node that is left may take another replica, so any slot can be the stranded one.
    fills_nodes: bool,
    has_deferred: bool,
    /// Only deferred slots are left.
    is_finishing: bool,
    /// Outdated slots left over.
    left: u64,
    /// New tasks whose monitor time is not over.
    watched: u64,
    /// New tasks whose failure has not been counted yet.
    failed: Vec<TaskId>,
}

impl RolloutEngine {
    fn of(work: &ServicePlan<'_, '_>, views: &[&SlotView<'_>]) -> RolloutEngine {
        let service = work.service;
        let slots = (views.len() + work.cache.settled()) as u64;
        let rollout = service.rollout.as_ref();
        let config = config_of(service);
        let away_limit = match &service.spec.update_config {
            Some(config) => limit(config.parallelism),
            None => slots.div_ceil(EVICTED_SHARE).max(1),
        };
        let template = service.templates.get(&service.template);
        let requirements = template.map(|t| TaskRequirements::of(work.state, t));
        let good: BTreeSet<TemplateVersion> =
            service.templates.keys().copied().filter(|v| service.is_current(*v)).collect();
        let changes = rollout.is_some_and(|r| r.state != RolloutState::Completed);
        let misplaced = requirements.as_ref().filter(|_| changes && good.len() > 1);
        let misplaced =
            misplaced.map(|r| misplaced_tasks(work, views, r, &good)).unwrap_or_default();
        let state = work.state;
        let stranded = if changes { state.stranded_replicas(service) } else { 0 };
        let incomplete = service.templates.iter().filter(|(_, t)| !state.has_files_of(t));
        RolloutEngine {
            runs: rollout.is_some_and(|r| r.state == RolloutState::Running),
            paused: rollout.is_some_and(|r| r.state == RolloutState::Paused),
            is_held: work.stable.is_some(),
            is_migrating: migration_using(state, service).is_some(),
            parallel: limit(config.parallelism),
            monitor: state.monitor_time(service, &config),
            pacing: port_check::pacing(state, service),
            is_strict: rollout.is_some_and(|it| it.kind == RolloutKind::Update)
                && config.failure_action != "continue"
                && config.max_failure_ratio == 0.0
                && !level3::judges_by_convergence(state),
            has_closed_ports: false,
            config,
            current: service.template,
            good,
            misplaced,
            incomplete: incomplete.map(|(version, _)| *version).collect(),
            slots,
            requirements,
            in_flight: 0,
            away: 0,
            away_limit,
            stranded: if stranded > 0 && risks_quorum(state, service) { 0 } else { stranded },
            fills_nodes: stranded > 0 && state.fills_nodes(service),
            stranded_slots: BTreeSet::new(),
            has_deferred: false,
            is_finishing: false,
            // A held update is not done even without slots: new ones get the old template.
            left: work.cache.count(Settled::Outdated) + u64::from(work.stable.is_some()),
            watched: 0,
            failed: Vec::new(),
        }
    }

    /// Counts slots that get a task by this plan as the next one will.
    fn expect(&mut self, filled: &[&SlotView<'_>]) {
        // A moved task's stop may have been written without its successor.
        self.away += filled.len() as u64;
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
            // A paused rollout would create the same replacement again.
            let is_due = candidate.template == self.template_for(old);
            let going_back = self.is_good(old) && !self.is_good(candidate) && !is_due;
            let is_move = self.is_held && is_due;
            let overtaken = self.runs && self.is_outdated(candidate) && !is_move;
            let called_off =
                candidate.is_staged && (!self.runs || self.is_held || self.spares(work, old));
            // It gets its place when its node takes tasks again; then it is recreated.
            let stuck = paused && candidate.node.is_none();
            if (going_back || overtaken || stuck || called_off) && !candidate.status.serves() {
                work.stop(candidate, Desired::Shutdown);
                new = None;
            }
        }
        let serving = |t: Option<&Task>| t.is_some_and(|t| work.state.serves(t));
        let ended = view.ended();
        let subject = new.or(old).or(ended);
        let outdated = self.runs && subject.is_some_and(|t| self.is_outdated(t));
        let evicted = new.is_none() && old.is_some_and(|t| self.evicts(work, t));
        let given_up = old.zip(ended).is_some_and(|(old, ended)| {
            let failed_beside = is_given_up(ended) && view.is_older(old, ended);
            failed_beside && ended.template == self.template_for(old)
        });
        let before = self.progress();
        let need = match (outdated, evicted) {
            _ if new.is_some() || given_up => SlotNeed::Nothing,
            // A paused node keeps its tasks; the rollout continues there when it accepts tasks again.
            (true, _) if paused => {
                self.left += 1;
                SlotNeed::Nothing
            }
            (true, true) if self.is_held => SlotNeed::Evicted,
            (true, false) if self.is_held || old.is_some_and(|old| self.spares(work, old)) => {
                self.left += 1;
                SlotNeed::Nothing
            }
            (true, _) => SlotNeed::Outdated,
            (false, true) => SlotNeed::Evicted,
            (false, false) => SlotNeed::Nothing,
        };
        let serves = serving(old) || serving(new);
        let mut case = RolloutSlot {
            view,
            old,
            new,
            ended,
            need,
            evicted,
            serves,
            given_up,
            is_in_progress: false,
            is_deferred: false,
        };
        if self.is_stranded(work, &case) {
            self.stranded -= 1;
            self.stranded_slots.insert(view.slot);
            case.is_deferred = old.is_some_and(|it| !self.is_good(it));
            self.has_deferred |= case.is_deferred;
        } else {
            self.count(work, &case);
        }
        case.is_in_progress = self.progress() != before;
        let fresh = |t: &&Task| !is_dealt_with(t) && old.is_none_or(|old| view.is_older(old, t));
        if let Some(ended) = ended.filter(fresh) {
            self.note_failure(work, ended);
        }
        case
    }

    /// The task is a running migration, or serves one.
    fn spares(&self, work: &ServicePlan<'_, '_>, task: &Task) -> bool {
        (work.is_migration && is_under_way(task)) || (self.is_migrating && work.state.serves(task))
    }

    /// The slot is out of service, and may have no room until a node returns.
    fn is_stranded(&self, work: &ServicePlan<'_, '_>, case: &RolloutSlot<'_, '_>) -> bool {
        let Some(old) = case.old.filter(|_| self.runs && self.stranded > 0) else { return false };
        let newest = case.new.unwrap_or(old);
        let is_retry = newest.restarts.in_a_row > old.restarts.in_a_row
            || matches!(newest.waiting, Some(Reason::BackOff { .. }));
        let lacks_room = match newest.node {
            // Its last standby had a node, and failed there.
            None if is_retry && case.new.is_some() && self.is_good(old) => false,
            None => self.is_good(newest),
            Some(_) => case.need == SlotNeed::Outdated && !case.evicted,
        };
        lacks_room
            && work.state.is_out_of_reach(old)
            && (self.fills_nodes || work.state.has_lost_node(work.service.id, case.view.slot))
    }

    fn progress(&self) -> [u64; 3] {
        [self.left, self.watched, self.in_flight]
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
        match (&self.requirements, work.state.node_of(task)) {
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
            let is_followed = |t: &Task| is_lost(t) || (was_interrupted(t) && !is_given_up(t));
            let lost = |t: &Task| self.is_good(t) && is_followed(t);
            // The old task's node may have come to meet new constraints since it was replaced.
            let is_new = case.ended.is_some_and(|t| t.template == self.current);
            let replaced = case.view.tasks.iter().any(|t| !self.is_good(t))
                || (is_new && case.view.is_replaced(self.current));
            if self.runs && replaced && case.ended.is_some_and(lost) {
                self.watched += 1;
                self.in_flight += 1;
            } else if self.runs && self.is_strict && is_new {
                // Between two attempts it is failing as well.
                let failed = case.ended.filter(|it| it.status.state != TaskState::Complete);
                let next = failed.map(|it| work.verdict(it, self.current));
                if matches!(next, Some(RestartDecision::Again { .. })) {
                    self.count_retry(work);
                }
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
        let on_its_way = on_its_way && !work.state.is_unreachable(newest);
        if first_try && is_replacement && on_its_way {
            self.away += 1;
        }
        if !self.runs || !self.is_good(newest) {
            return;
        }
        let is_closed = port_check::evidence(self.pacing.as_ref(), newest).closed().is_some();
        self.has_closed_ports |= is_closed && self.is_strict;
        if !first_try {
            // Its failures were too late to count, or came before the update was resumed.
            let last = case.view.tasks.iter().rfind(|it| it.status.state.is_terminal());
            let is_failing = self.is_strict
                && last.is_none_or(|it| it.status.state != TaskState::Complete)
                && newest.template == self.current
                && !work.state.is_unreachable(newest)
                && !matches!(newest.waiting, Some(Reason::NoSuitableNode { .. }))
                && (!self.is_up(work, newest) || self.is_watched(work, newest));
            if is_failing {
                self.count_retry(work);
                self.await_monitor(work, newest);
            }
            return;
        }
        let replaced = case.view.is_replaced(self.current);
        let since = newest.status.running_since;
        let running = self.is_up(work, newest) || is_closed && case.new.is_none();
        let now = work.now;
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
                let began = work.service.rollout.as_ref().map(|r| r.started_at);
                if self.is_watched(work, newest)
                    && began.is_some_and(|it| newest.meta.created_at >= it)
                {
                    self.watched += 1;
                    self.await_monitor(work, newest);
                }
            }
        }
    }

    /// A slot that is being tried again. If its failure may have been forgiven, the next one counts.
    fn count_retry(&mut self, work: &ServicePlan<'_, '_>) {
        self.in_flight += 1;
        self.watched += u64::from(!outcome::changed_dependencies(work).is_empty());
    }

    /// Whether a new task serves, and listens if the old ones did.
    fn is_up(&self, work: &ServicePlan<'_, '_>, task: &Task) -> bool {
        work.state.serves(task)
            && match port_check::evidence(self.pacing.as_ref(), task) {
                PortEvidence::Pending(_) => false,
                PortEvidence::Closed(_) => !self.is_strict,
                PortEvidence::Open | PortEvidence::Unchecked => true,
            }
    }

    /// Plans again when the task's monitor time ends, and then when its node confirms that.
    fn await_monitor(&self, work: &mut ServicePlan<'_, '_>, task: &Task) {
        match task.status.running_since.map(|it| it + self.monitor) {
            Some(safe_at) if safe_at > work.now => work.wake_at(safe_at),
            Some(_) => work.plan_builder.unconfirmed.extend(task.node),
            None => {}
        }
    }

    /// Whether the task's node has yet to see it outlast its monitor time.
    fn is_watched(&self, work: &ServicePlan<'_, '_>, task: &Task) -> bool {
        let safe_at = task.status.running_since.map(|it| it + self.monitor);
        safe_at.is_none_or(|it| it > work.now || !work.live.has_observed(task, it))
    }

    /// The template for a slot that is replaced outside the rollout: the slot's own while the
    /// rollout is paused or held and that template can still start, otherwise the new one.
    fn template_for(&self, task: &Task) -> TemplateVersion {
        if (self.paused || self.is_held) && !self.incomplete.contains(&task.template) {
            task.template
        } else {
            self.current
        }
    }
}

/// New constraints replace these like any change of the template, one batch after the other: a constraint that
/// no node meets takes one batch down, not the service.
fn misplaced_tasks(
    work: &ServicePlan<'_, '_>,
    views: &[&SlotView<'_>],
    requirements: &TaskRequirements,
    good: &BTreeSet<TemplateVersion>,
) -> BTreeSet<TaskId> {
    let tasks = views.iter().flat_map(|view| &view.tasks);
    let older = tasks.filter(|t| t.template != work.service.template && good.contains(&t.template));
    let is_misplaced =
        |task: &Task| work.state.node_of(task).is_some_and(|it| !requirements.still_suits(it));
    older.filter(|task| is_misplaced(task)).map(|task| task.id).collect()
}
