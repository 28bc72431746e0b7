//! Growing pauses for the tasks or nodes to which an offload has failed.

use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// Times are measured from any fixed instant.
#[derive(Debug)]
pub struct Backoffs<K>(BTreeMap<K, Pause>);

#[derive(Clone, Copy, Debug)]
struct Pause {
    delay: Duration,
    until: Duration,
}

impl<K> Default for Backoffs<K> {
    fn default() -> Self {
        Backoffs(BTreeMap::new())
    }
}

impl<K: Ord> Backoffs<K> {
    /// False during a pause.
    #[must_use]
    pub fn may_try(&self, key: &K, now: Duration) -> bool {
        self.0.get(key).is_none_or(|pause| pause.until <= now)
    }

    /// The next failure gets the shortest pause again.
    pub fn succeeded(&mut self, key: &K) {
        self.0.remove(key);
    }

    /// Begins a pause twice as long as the last one.
    pub fn failed(&mut self, key: K, now: Duration) {
        let delay = match self.0.get(&key) {
            // Concurrent attempts fail for the same reason.
            Some(pause) if now < pause.until => return,
            Some(pause) => (pause.delay * 2).min(MAX_BACKOFF),
            None => MIN_BACKOFF,
        };
        self.0.retain(|_, pause| now < pause.until + MAX_BACKOFF);
        self.0.insert(key, Pause { delay, until: now + delay });
    }
}
