//! This manager's counters, which [`crate::metrics`] exports.
//!
//! They are statics, because a process is one manager. This module imports none of the measured
//! ones, so all of them can use it.

use model::metrics::{Counters, Histograms};

/// How long it took to write an entry to the log.
pub(crate) static COMMITTED: Histograms = Histograms::new();
/// Proposed entries by outcome.
pub(crate) static PROPOSED: Counters = Counters::new();
/// How long the planner's runs took.
pub(crate) static PLANS: Histograms = Histograms::new();
/// Commands that the planner proposed.
pub(crate) static PLANNED: Counters = Counters::new();
