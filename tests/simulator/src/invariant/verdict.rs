//! A service's convergence verdict is correct.

use std::collections::BTreeSet;

use model::TaskState;
use model::api::Verdict;
use model::lifecycle::Desired;
use model::object::{RolloutState, Service, Slot, Task};
use model::reason::Reason;
use model::spec::ModeKind;
use orchestrator_core::command::Command;
use orchestrator_core::progress::judge;
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;
use super::placement_valid::is_as_wanted;

pub(super) const DESCRIPTION: (&str, &str) = (
    "verdict-correct",
    "a service is converged when exactly its desired tasks exist, and given up when \
     a slot has exhausted its restarts, a server has quit for good, or a run is out of time",
);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let time = super::leader_time(world);
    for service in state.services().filter(|s| s.removed.is_none()) {
        let verdict = judge(state, service, time).verdict;
        let name = &service.spec.name;
        if verdict == Verdict::Converged {
            converged(state, service).map_err(|why| format!("{name} has converged: {why}"))?;
        }
        let running = service.rollout.as_ref().is_some_and(|r| r.state != RolloutState::Completed);
        let mut tasks = state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running);
        let given_up = tasks.any(|t| {
            let exhausted = matches!(t.waiting, Some(Reason::RestartsExhausted { .. }));
            exhausted && is_as_wanted(service, t)
        });
        if given_up && service.job.is_none() && !running && verdict != Verdict::GaveUp {
            return Err(format!("{name} is {verdict:?}, and a slot of it is given up"));
        }
        let has_reason =
            || given_up || service.has_timed_out(service.iteration()) || has_quit(state, service);
        if verdict == Verdict::GaveUp && !has_reason() {
            return Err(format!("{name} counts as given up, no slot of it is"));
        }
    }
    Ok(())
}

/// A task that should accept connections has exited with 0, and nothing replaces it.
fn has_quit(state: &State, service: &Service) -> bool {
    let has_ports = state.is_routed(&service.spec) || !service.endpoint.ports.is_empty();
    let mut live = state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running);
    has_ports && live.any(|t| t.status.state == TaskState::Complete && is_as_wanted(service, t))
}

/// Checks that a service does not count as converged right after a client's write.
pub(super) fn check_written(world: &SimCluster, entry: &Entry) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let time = super::leader_time(world);
    for command in &entry.batch.commands {
        let Command::UpdateService { id, .. } = command else { continue };
        let Some(service) = state.service(*id).filter(|s| s.removed.is_none()) else { continue };
        if judge(state, service, time).verdict == Verdict::Converged {
            let name = &service.spec.name;
            converged(state, service).map_err(|why| format!("{name} has converged: {why}"))?;
        }
    }
    Ok(())
}

fn converged(state: &State, service: &Service) -> Result<(), String> {
    let iteration = service.iteration();
    if iteration == 0 && model::automation::Schedule::is_set(&service.spec) {
        return Ok(());
    }
    let of_run = |t: &&std::sync::Arc<Task>| t.job_iteration == iteration;
    if service.job.is_some() {
        let done = state.tasks_of(service.id).filter(of_run);
        let done = done.filter(|t| t.status.state == TaskState::Complete).count() as u64;
        return match service.spec.mode.kind() {
            ModeKind::ReplicatedJob { total, .. } if done < total => {
                Err(format!("{done} of {total} are complete"))
            }
            _ => Ok(()),
        };
    }
    reached!();
    let mut slots: BTreeSet<Slot> = BTreeSet::new();
    for task in state.tasks_of(service.id).filter(|t| t.desired <= Desired::Running) {
        let (id, is) = (task.id, task.status.state);
        if !is.is_terminal() && super::is_silent(state, task) {
            // A global service has no slot on a node that is down.
            if matches!(task.slot, Slot::Node(_)) {
                continue;
            }
            return Err(format!("task {id} is on a node that is down"));
        }
        if !is_as_wanted(service, task) {
            return Err(format!("task {id} has an old template"));
        }
        if task.leaves {
            return Err(format!("task {id} is to move"));
        }
        if is == TaskState::Running || is == TaskState::Complete {
            slots.insert(task.slot);
        } else if matches!(task.slot, Slot::Replica(_)) {
            return Err(format!("task {id} is {is}"));
        }
    }
    match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } if slots.len() as u64 != replicas => {
            Err(format!("{} slots of {replicas} run", slots.len()))
        }
        _ => Ok(()),
    }
}
