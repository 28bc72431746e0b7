//! Plans a replicated service that may have a new version on trial.
//!
//! The old version keeps every slot, and is planned as if the new one did not exist. Canaries run beside
//! it in some slots, so a promotion continues as a start-first update. `automation::rollouts` decides
//! when a trial ends.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::Desired;
use model::object::{Audience, AutomationStatus, RollbackCause, Rollout, RolloutKind, Slot, Task};
use model::reason::Reason;

use super::replicated;
use super::restart::was_interrupted;
use super::service::remove;
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::{SlotView, is_lost};

pub(super) fn plan<'a>(work: &mut ServicePlan<'_, 'a>, views: &[SlotView<'a>], replicas: u64) {
    let service = work.service;
    let status = AutomationStatus::in_force(service);
    if withdraw(work, views, &status) {
        return;
    }
    let Some(trial) = &status.trial else {
        replicated::plan(work, views, replicas, None);
        return;
    };
    // Without it the trial is about to be aborted.
    let Some(stable) = trial.stable(service) else { return };
    let of_stable = views.iter().flat_map(|view| &view.tasks).filter(|t| t.template == stable);
    // An ended task that is retained would keep its slot from being removed.
    let longest_lived = of_stable.min_by_key(|t| (t.desired, t.status.state.is_terminal()));
    work.retained = longest_lived.map(|task| task.id);
    let split = |view: &SlotView<'a>| {
        let (old, new) = view.tasks.iter().partition(|t| trial.baseline.contains(&t.template));
        (SlotView { slot: view.slot, tasks: old }, SlotView { slot: view.slot, tasks: new })
    };
    let (old, new): (Vec<_>, Vec<_>) = views.iter().map(split).unzip();
    let slots = replicated::plan(work, &old, replicas, Some(stable));
    let wanted = service.settings.canary.as_ref().map_or(0, |settings| settings.tasks(replicas));
    canaries(work, old.iter().zip(&new).collect(), &slots, wanted);
}

/// The task ended through no fault of its node. A canary that did is not restarted: it ends the trial.
pub(crate) fn has_failed(task: &Task) -> bool {
    task.desired <= Desired::Running
        && task.status.state.is_terminal()
        && !is_lost(task)
        && !was_interrupted(task)
}

/// Clears up after a trial. Returns whether the rest must wait until that is written.
fn withdraw(
    work: &mut ServicePlan<'_, '_>,
    views: &[SlotView<'_>],
    status: &AutomationStatus,
) -> bool {
    let (service, mut any) = (work.service, false);
    for task in views.iter().flat_map(|view| &view.tasks).filter(|t| t.desired <= Desired::Running)
    {
        if status.audience(service, task.template) == Audience::Nobody {
            retire(work, task);
            work.plan_builder.may_cut();
            any = true;
        }
    }
    let aborted = !any && status.trial_end.as_ref().is_some_and(|end| end.aborted);
    let Some(rollout) = service.rollout.clone().filter(|_| aborted) else { return any };
    // An abort is written as an update, but Docker's clients must see a rollback. This comes last,
    // because it ends the effect of the status.
    let rollout = Rollout {
        kind: RolloutKind::Rollback,
        message: status.message.clone(),
        undid_itself: true,
        open_ports: std::collections::BTreeSet::new(),
        cause: Some(RollbackCause::Failure),
        ..rollout
    };
    work.step_rollout(rollout);
    true
}

/// Keeps a canary in `wanted` of the `slots`. Each pair is the old and the new version of one slot.
fn canaries<'a>(
    work: &mut ServicePlan<'_, 'a>,
    mut pairs: Vec<(&SlotView<'a>, &SlotView<'a>)>,
    slots: &BTreeSet<Slot>,
    mut wanted: u64,
) {
    let starts_beside: BTreeMap<Slot, bool> =
        work.starts.iter().map(|start| (start.slot, start.beside.is_some())).collect();
    pairs.sort_by_key(|(_, new)| !new.is_held());
    for (old, new) in pairs {
        let slot = new.slot;
        // A slot has two live tasks at most, and a move of the old version comes first.
        let is_moving = starts_beside.get(&slot) == Some(&true) || old.live().count() > 1;
        if !slots.contains(&slot) {
            remove(work, new);
        } else if wanted == 0 || is_moving {
            new.live().chain(new.ended()).for_each(|task| retire(work, task));
        } else {
            wanted -= 1;
            tend(work, old, new, starts_beside.contains_key(&slot));
        }
        work.plan_builder.may_cut();
    }
}

fn tend<'a>(
    work: &mut ServicePlan<'_, 'a>,
    old: &SlotView<'a>,
    new: &SlotView<'a>,
    old_starts: bool,
) {
    let (slot, template) = (new.slot, work.service.template);
    let is_misplaced =
        |t: &Task| t.leaves || work.must_leave(t) || (t.node.is_none() && t.template != template);
    match (new.live().next(), new.ended()) {
        (Some(task), _) if is_misplaced(task) => retire(work, task),
        (Some(task), _) => {
            work.companions.insert(slot, task.id);
            work.tend(new, task);
        }
        (None, Some(task)) if has_failed(task) => work.wait(task, Reason::UpdateInProgress),
        (None, Some(task)) => retire(work, task),
        // A task must name the one that it runs beside, which has no id yet.
        (None, None) if old_starts => {}
        // The update waits for a dependency.
        (None, None) if work.stable.is_some() => {}
        (None, None) => {
            if let Some(task) = old.live().next() {
                work.companions.insert(slot, task.id);
                if let Some(node) = task.node {
                    work.plan_builder.passes(task.service, node);
                }
            }
            let mut start = TaskStart::fresh(slot, template);
            start.restarts.has_run = old.has_run();
            start.old_stopping = new.is_leaving();
            work.start(start);
        }
    }
}

fn retire(work: &mut ServicePlan<'_, '_>, task: &Task) {
    if task.status.state.is_terminal() {
        work.raise(task, Desired::Shutdown);
    } else {
        work.stop(task, Desired::Shutdown);
    }
}
