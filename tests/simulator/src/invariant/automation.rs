//! Runs the invariants of schedules, autoscaling, canaries, probes and rebalancing.

use std::collections::BTreeMap;

use model::TaskId;
use orchestrator_core::State;
use orchestrator_core::command::{AppliedEntry, Command, Entry};

use super::super::probes::Program;
use super::{
    Broken, SimCluster, canary_share, certificates_kept, leader_time, named, probes_obeyed,
    rebalancing_bounded, scaling_bounded, schedule_kept,
};

/// Checks the runs and scaling steps of an entry; `before` is the leader's state before it.
pub(crate) fn after_automation(
    world: &SimCluster,
    before: Option<&State>,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), Broken> {
    let Some(before) = before else { return Ok(()) };
    named(
        canary_share::DESCRIPTION,
        canary_share::check_entry(before, world.managers.newest(), entry),
    )?;
    for outcome in entry.batch.commands.iter().zip(&applied.responses) {
        if let (command, Ok(_)) = outcome {
            named(schedule_kept::DESCRIPTION, schedule_kept::check_outcome(before, command))?;
        }
        let id = match outcome {
            (Command::UpdateService { id, .. }, Ok(_)) => id,
            (Command::StepService(step), Ok(_)) => &step.service,
            _ => continue,
        };
        if let Some((old, new)) = before.service(*id).zip(world.managers.newest().service(*id)) {
            named(schedule_kept::DESCRIPTION, schedule_kept::check(before, old, new))?;
            named(scaling_bounded::DESCRIPTION, scaling_bounded::check(old, new))?;
        }
    }
    Ok(())
}

/// Whether runs start, the replicas fit a steady load, and tasks are spread evenly.
pub(crate) fn automation_settled(world: &SimCluster, load: u64) -> Result<(), Broken> {
    let state = world.managers.newest();
    named(schedule_kept::DESCRIPTION, schedule_kept::settled(state, leader_time(world)))?;
    named(scaling_bounded::DESCRIPTION, scaling_bounded::settled(state, load))?;
    named(rebalancing_bounded::DESCRIPTION, rebalancing_bounded::settled(state))
}

/// Whether the replicas fit a steady load.
pub(crate) fn scaling_settled(world: &SimCluster, load: u64) -> Result<(), Broken> {
    named(scaling_bounded::DESCRIPTION, scaling_bounded::settled(world.managers.newest(), load))
}

/// Whether trials have ended, and the replicas fit steady traffic.
pub(crate) fn traffic_settled(world: &SimCluster, load: u64) -> Result<(), Broken> {
    let state = world.managers.newest();
    named(canary_share::DESCRIPTION, canary_share::settled(state))?;
    named(certificates_kept::DESCRIPTION, certificates_kept::settled(state, leader_time(world)))?;
    named(scaling_bounded::DESCRIPTION, scaling_bounded::settled(state, load))
}

/// Checks after every agent has run the probes that were due.
pub(crate) fn after_probes(
    world: &SimCluster,
    programs: &BTreeMap<TaskId, Program>,
) -> Result<(), Broken> {
    named(probes_obeyed::DESCRIPTION, probes_obeyed::check(world, programs))
}

/// Whether tasks that hang are replaced, and routing follows readiness.
pub(crate) fn probes_settled(
    world: &SimCluster,
    programs: &BTreeMap<TaskId, Program>,
) -> Result<(), Broken> {
    named(probes_obeyed::DESCRIPTION, probes_obeyed::settled(world, programs))
}
