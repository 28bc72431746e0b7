//! A bounded table of UDP flows, which forgets idle ones.
//!
//! At its limit it evicts short exchanges such as DNS queries before streams such as calls, as the
//! kernel's connection tracking does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A flow without a datagram for this long is forgotten.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// A flow that lasts this long is a stream.
const STREAM_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Flow<V> {
    value: V,
    first: Duration,
    last: Duration,
}

impl<V> Flow<V> {
    fn is_stream(&self) -> bool {
        self.last >= self.first + STREAM_AFTER
    }
}

/// Times are measured from any fixed instant.
#[derive(Debug)]
pub struct FlowTable<K, V> {
    capacity: usize,
    flows: BTreeMap<K, Flow<V>>,
    /// Both by the time of the last datagram.
    exchanges: BTreeSet<(Duration, K)>,
    streams: BTreeSet<(Duration, K)>,
}

impl<K: Ord + Copy, V> FlowTable<K, V> {
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        let (exchanges, streams) = Default::default();
        FlowTable { capacity, flows: BTreeMap::new(), exchanges, streams }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// The nearest keys below and above one that is not in the table.
    pub fn neighbours(&self, key: K) -> impl Iterator<Item = &K> {
        let (below, above) = (self.flows.range(..key).next_back(), self.flows.range(key..).next());
        below.into_iter().chain(above).map(|(key, _)| key)
    }

    /// Records a datagram of a known flow.
    pub fn touch(&mut self, key: K, now: Duration) -> Option<&mut V> {
        let flow = self.flows.get_mut(&key)?;
        let queues = [&mut self.exchanges, &mut self.streams];
        queues[usize::from(flow.is_stream())].remove(&(flow.last, key));
        flow.last = now.max(flow.last);
        queues[usize::from(flow.is_stream())].insert((flow.last, key));
        Some(&mut flow.value)
    }

    /// Adds a flow, or starts a known one again.
    pub fn insert(&mut self, key: K, value: V, now: Duration) {
        self.remove(key);
        if self.flows.len() >= self.capacity {
            // In a table full of streams a new flow would be evicted before its reply.
            let is_crowded_out = self.exchanges.len() <= self.capacity / 4;
            let oldest = self.streams.first().filter(|_| is_crowded_out).or(self.exchanges.first());
            if let Some(&(_, oldest)) = oldest {
                self.remove(oldest);
            }
        }
        self.exchanges.insert((now, key));
        self.flows.insert(key, Flow { value, first: now, last: now });
    }

    /// Forgets the flows that have been idle for [`IDLE_TIMEOUT`].
    pub fn expire(&mut self, now: Duration) {
        for queue in [&mut self.exchanges, &mut self.streams] {
            while let Some(&(_, key)) = queue.first().filter(|(at, _)| *at + IDLE_TIMEOUT <= now) {
                queue.pop_first();
                self.flows.remove(&key);
            }
        }
    }

    fn remove(&mut self, key: K) {
        if let Some(flow) = self.flows.remove(&key) {
            let queue = if flow.is_stream() { &mut self.streams } else { &mut self.exchanges };
            queue.remove(&(flow.last, key));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A table of 100 whose first keys are streams.
    fn with_streams(count: u32) -> FlowTable<u32, ()> {
        let mut table = FlowTable::new(100);
        for key in 0..count {
            table.insert(key, (), Duration::ZERO);
            table.touch(key, STREAM_AFTER);
        }
        table
    }

    fn flood(table: &mut FlowTable<u32, ()>) {
        for key in 1_000..2_000 {
            table.insert(key, (), STREAM_AFTER + Duration::from_millis(key.into()));
        }
    }

    #[test]
    fn short_exchanges_evict_each_other_and_not_quiet_streams() {
        let mut table = with_streams(70);
        flood(&mut table);
        assert!(table.flows.keys().copied().eq((0..70).chain(1_970..2_000)));
    }

    #[test]
    fn streams_leave_a_quarter_of_the_table_to_new_flows() {
        let mut table = with_streams(100);
        flood(&mut table);
        assert!(table.flows.keys().copied().eq((26..100).chain(1_974..2_000)));
    }

    #[test]
    fn only_idle_flows_expire() {
        let mut table = with_streams(1);
        table.insert(7, (), Duration::ZERO);
        table.expire(IDLE_TIMEOUT);
        assert!(table.flows.keys().eq([&0]));
        table.expire(IDLE_TIMEOUT + STREAM_AFTER);
        assert!(table.is_empty());
    }

    proptest! {
        #[test]
        fn the_table_stays_bounded_and_every_flow_can_expire(
            steps in proptest::collection::vec((any::<bool>(), 0..12u8, 0..30_000u64), 0..200),
        ) {
            let (mut table, mut now) = (FlowTable::new(8), Duration::ZERO);
            for (is_new, key, pause) in steps {
                now += Duration::from_millis(pause);
                table.expire(now);
                if is_new {
                    table.insert(key, (), now);
                }
                prop_assert!(table.touch(key, now).is_some() || !is_new);
                prop_assert!(table.flows.len() <= 8);
                prop_assert_eq!(table.exchanges.len() + table.streams.len(), table.flows.len());
            }
            table.expire(now + IDLE_TIMEOUT);
            prop_assert!(table.is_empty());
        }
    }
}
