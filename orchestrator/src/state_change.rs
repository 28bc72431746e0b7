//! What subscribers to the replicated state receive.

use std::sync::Arc;

use orchestrator_core::{AppliedEntry, State};

/// An update to the state.
#[derive(Clone, Debug)]
pub enum StateChange {
    /// Entries applied, oldest first, and the state after the last.
    Applied { after: Arc<State>, applied: Vec<Arc<AppliedEntry>> },
    /// Changes were missed: restart from this state.
    Reset(Arc<State>),
}
