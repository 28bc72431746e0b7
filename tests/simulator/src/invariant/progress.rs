//! The planner does not keep proposing rejected commands.

use orchestrator_core::command::{AppliedEntry, Command};
use orchestrator_core::{Batch, Entry};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("planner-progress", "the planner's proposals are rejected at most a few times in a row");

/// Plans in a row. Reports and writes outdate one now and then; not forever.
const MAX_REJECTIONS: u32 = 12;

pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), String> {
    let Entry { batch: Batch { commands, base }, .. } = entry;
    let Some(base) = base else {
        // Each such write outdates every batch of the plan in flight.
        let is_write =
            |c: &Command| matches!(c, Command::UpdateService { .. } | Command::UpdateNode { .. });
        if commands.iter().any(is_write) {
            world.watch.refused = 0;
        }
        return Ok(());
    };
    let Some(Err(refusal)) = applied.responses.first() else {
        world.watch.refused = 0;
        return Ok(());
    };
    // One change can outdate any number of batches of a plan, which share their base.
    let is_another_plan = world.watch.refused_base.replace(base.0) != Some(base.0);
    world.watch.refused += u32::from(is_another_plan);
    if world.settings.trace {
        world.trace.push(format!("{:>9} refused: {refusal}: {commands:?}", world.elapsed_ms()));
    }
    reached!();
    if world.watch.refused > MAX_REJECTIONS {
        return Err(format!("refused once more: {refusal}: {commands:?}"));
    }
    Ok(())
}
