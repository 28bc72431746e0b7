//! Counts of HTTP requests, which nodes report and incidents store.

use serde::{Deserialize, Serialize};

/// How requests ended for their clients, after all retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestOutcomes {
    /// Any response that is not among the errors.
    pub served: u64,
    /// Server errors, of a task or of the proxy, and responses that broke off.
    pub errors: u64,
    /// The route's timeout passed, or the client gave up waiting.
    pub timeouts: u64,
}

impl RequestOutcomes {
    /// Adds `new`, less what `old` had counted already.
    pub fn add(&mut self, new: RequestOutcomes, old: Option<RequestOutcomes>) {
        rise(&mut self.served, new.served, old.map(|old| old.served));
        rise(&mut self.errors, new.errors, old.map(|old| old.errors));
        rise(&mut self.timeouts, new.timeouts, old.map(|old| old.timeouts));
    }

    #[must_use]
    pub fn failed(self) -> u64 {
        self.errors.saturating_add(self.timeouts)
    }

    #[must_use]
    pub fn total(self) -> u64 {
        self.served.saturating_add(self.failed())
    }

    /// From 0 to 1; 0 without requests.
    #[must_use]
    pub fn failure_rate(self) -> f64 {
        self.failed() as f64 / self.total().max(1) as f64
    }
}

/// Adds what a counter has gained.
pub(crate) fn rise(sum: &mut u64, new: u64, old: Option<u64>) {
    *sum = sum.saturating_add(new.saturating_sub(old.unwrap_or(0)));
}
