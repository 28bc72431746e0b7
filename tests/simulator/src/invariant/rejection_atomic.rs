//! A rejected command changes nothing.

use orchestrator_core::command::AppliedEntry;
use orchestrator_core::{Batch, Entry, State};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("rejection-atomic", "an entry of which everything is refused leaves the state as it was");

/// `before` is the leader's state before the entry.
pub(super) fn check(
    world: &SimCluster,
    before: Option<State>,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), String> {
    if applied.responses.is_empty() || applied.responses.iter().any(Result::is_ok) {
        return Ok(());
    }
    let (Some(mut before), Some((_, state))) = (before, world.managers.leading()) else {
        return Ok(());
    };
    if before.revision().0 + 1 != applied.revision.0 {
        // It caught up with entries of the leader before it.
        return Ok(());
    }
    if !applied.changes.is_empty() {
        return Err(format!("a refused entry reports that it changed {:?}", applied.changes));
    }
    let nothing = Entry {
        at: entry.at,
        by: None,
        level: None,
        batch: Batch { commands: Vec::new(), base: None },
    };
    let _ = before.apply(applied.revision, &nothing);
    reached!();
    if before == *state {
        Ok(())
    } else {
        Err(format!("a refused entry left changes behind: {:?}", entry.batch.commands))
    }
}
