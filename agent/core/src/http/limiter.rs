//! Rate limits by client, with the generic cell rate algorithm, in bounded memory.

use std::collections::BTreeMap;

use model::routing::RateLimit;
use model::{Millis, Timestamp};

/// A client is forgotten after between one and two times this many others.
const GENERATION: usize = 50_000;
const NANOS_PER_MILLI: u64 = 1_000_000;

/// For each client, the time in nanoseconds at which its whole burst is available again.
#[derive(Debug, Default)]
pub struct RateLimiter {
    current: BTreeMap<u64, u64>,
    previous: BTreeMap<u64, u64>,
}

impl RateLimiter {
    /// Counts a request. `key` stands for the limit and the client.
    ///
    /// # Errors
    /// The time until the client's next request would pass.
    pub fn admit(&mut self, key: u64, limit: &RateLimit, now: Timestamp) -> Result<(), Millis> {
        if self.current.len() >= GENERATION {
            self.previous = std::mem::take(&mut self.current);
        }
        let now = now.0 * NANOS_PER_MILLI;
        let full_at =
            self.current.entry(key).or_insert_with(|| self.previous.remove(&key).unwrap_or(now));
        let interval = limit.period.0 * NANOS_PER_MILLI / u64::from(limit.requests);
        let next = now.max(*full_at).saturating_add(interval);
        match (next - now).saturating_sub(interval.saturating_mul(limit.burst.into())) {
            0 => *full_at = next,
            wait => return Err(Millis(wait.div_ceil(NANOS_PER_MILLI))),
        }
        Ok(())
    }
}
