//! The history of events on a manager's disk.
//!
//! Every manager derives it from the entries that it applies
//! ([`orchestrator_core::history`]). So it survives restarts and elections, and adds
//! nothing to the replicated state.

mod recorder;
mod store;

pub(crate) use recorder::Recorder;
pub use store::HistoryStore;
