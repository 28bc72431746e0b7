//! Replaces a slot's task within the budget, or keeps it.

use model::TaskState;
use model::lifecycle::Desired;
use model::object::Task;
use model::reason::Reason;

use super::{RolloutEngine, RolloutSlot, SlotNeed};
use crate::plan::failover;
use crate::plan::restart::RestartDecision;
use crate::plan::service_plan::{ServicePlan, Staging, TaskStart};
use crate::plan::slots::{is_lost, wanted};
use crate::released::level2;
use crate::volumes::exclusive::is_exclusive;

impl RolloutEngine {
    /// Takes budget to replace the slot now, if there is any.
    pub(super) fn allows(&mut self, case: &RolloutSlot<'_, '_>) -> bool {
        // Replacing an unassigned task costs nothing.
        let idle = case.old.is_some_and(|t| t.node.is_none());
        match case.need {
            SlotNeed::Nothing => false,
            SlotNeed::Outdated if case.is_deferred && !self.is_finishing => false,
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

    pub(super) fn replace<'a>(&self, work: &mut ServicePlan<'_, 'a>, case: &RolloutSlot<'_, 'a>) {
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
            let is_replaced = moved.is_some_and(|moved| case.view.is_older(ended, moved));
            let retry = ended.template == template && case.old.is_some() && !is_replaced;
            if retry && is_lost(ended) {
                // It did not fail; its node was lost.
                (start.restarts, start.not_before) = (ended.passed_on(), ended.not_before);
            } else if retry && let Some(old) = case.old {
                match work.verdict(ended, template) {
                    RestartDecision::Again { restarts, not_before, prepare } => {
                        (start.restarts, start.not_before) = (restarts, not_before);
                        start.prepare = prepare;
                    }
                    RestartDecision::Exhausted { attempts } => {
                        work.tend(case.view, old);
                        work.wait(ended, Reason::RestartsExhausted { attempts });
                        return;
                    }
                    // It completed, and holds the slot.
                    RestartDecision::Finished => {
                        work.stop_within_budget(old);
                        return;
                    }
                }
            }
            start.follows = Some(ended);
        }
        let Some(old) = case.old else {
            start.old_stopping = case.view.is_leaving();
            work.start(start);
            return;
        };
        // Nothing can start beside a task that holds a lease.
        let is_holder = work.state.lease_held_by(old).is_some();
        let serves = old.status.state == TaskState::Running && !is_holder;
        let starts_first = self.starts_first(work, old) && serves;
        let may_stage = self.may_stage(work, case, old);
        if may_stage {
            start.staging = if starts_first { Staging::WithoutRoom } else { Staging::Always };
        }
        if starts_first || may_stage {
            start.beside = Some(old);
            if let Some(node) = old.node {
                work.plan_builder.passes(work.service.id, node);
            }
        } else {
            if !work.stop_within_budget(old) {
                self.keep(work, case);
                return;
            }
            start.old_stopping = old.node.is_some() || case.view.is_leaving();
        }
        work.start(start);
    }

    /// Whether a running task can stay until its new container is prepared. Released managers would
    /// start that beside it.
    fn may_stage(
        &self,
        work: &ServicePlan<'_, '_>,
        case: &RolloutSlot<'_, '_>,
        old: &Task,
    ) -> bool {
        let state = work.state;
        // A container holds its devices from its creation on, so two cannot share them.
        let template = work.service.templates.get(&self.template_for(old));
        let reserved = template.and_then(|it| it.task.resources.as_ref()?.reservations.as_ref());
        !level2::omits_standbys(state)
            && reserved.is_none_or(|it| it.generic_resources.is_empty())
            && !case.evicted
            && !self.good.contains(&old.template)
            && old.status.state == TaskState::Running
            && !state.is_unreachable(old)
    }

    /// A service with a canary runs two tasks in a slot anyway.
    fn starts_first(&self, work: &ServicePlan<'_, '_>, old: &Task) -> bool {
        if work.is_migration
            || is_exclusive(work.service, old.template)
            || is_exclusive(work.service, self.template_for(old))
        {
            return false;
        }
        let spec = &work.service.spec;
        self.config.starts_first()
            || (old.leaves && spec.moves_start_first())
            || work.service.settings.canary.is_some()
    }

    pub(super) fn keep<'a>(&self, work: &mut ServicePlan<'_, 'a>, case: &RolloutSlot<'_, 'a>) {
        match (case.old, case.new) {
            // Nothing would replace it if its node returned after the update.
            (Some(old), Some(_)) if case.is_deferred && self.is_finishing => {
                work.stop_within_budget(old);
            }
            (Some(old), Some(new)) if new.is_staged => {
                work.tend(case.view, new);
                if let Some(due) = new.not_before.filter(|at| *at > work.now) {
                    work.wake_at(due);
                } else if self.runs && new.status.state == TaskState::Ready {
                    work.stop_within_budget(old);
                }
            }
            // An older leader began this start-first, and the agent holds the new task back.
            (Some(old), Some(new)) if is_blocked_by(work, new, old) => {
                work.stop_within_budget(old);
            }
            (Some(old), Some(new)) => {
                if self.is_up(work, new) {
                    work.stop_within_budget(old);
                } else {
                    work.tend(case.view, new);
                }
            }
            (Some(old), None) => {
                work.tend(case.view, old);
                failover::add_standby(work, case.view, old, self.template_for(old));
            }
            (None, _) => {}
        }
        let Some(ended) = case.ended else { return };
        if case.old.is_none() {
            let template = self.template_for(ended);
            work.renew(case.view, ended, template);
            if ended.status.state == TaskState::Complete {
                // It may hold the slot for good, and a task that it ran beside may have ended too.
                let older = case.view.tasks.iter().take_while(|task| task.id != ended.id);
                for task in older.filter(|task| wanted(task)) {
                    work.raise(task, Desired::Shutdown);
                }
            }
        } else if case.need != SlotNeed::Nothing {
            // Its successor continues its count when the slot's turn comes.
            work.wait(ended, Reason::UpdateInProgress);
        } else if !case.given_up {
            // Another task lives in the slot, older or newer: the ended one is history.
            work.raise(ended, Desired::Shutdown);
        }
    }
}

fn is_blocked_by(work: &ServicePlan<'_, '_>, new: &Task, old: &Task) -> bool {
    new.node == old.node && !new.status.serves() && is_exclusive(work.service, new.template)
}
