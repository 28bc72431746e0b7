//! A day of resource usage of the host and of each slot on it, in bounded memory.
//!
//! Input: readings of counters, with their time. Output: current rates, and averages per minute and per
//! ten minutes. A series belongs to a slot, so a task that crashes in a loop adds no new ones.

use std::collections::{BTreeMap, VecDeque};

use model::api::{UsagePoint, UsageRange, UsageSample};
use model::wire::agent_call::{NodeUsage, UsageQuery};
use model::{ServiceId, TaskId, Timestamp};
use serde::{Deserialize, Serialize};

/// Slots that have a history, about 8 KB each. Those that ended longest ago are dropped first.
const MAX_SERIES: usize = 512;

/// Totals since a host or container started, and two gauges. All but the first are bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct UsageCounters {
    pub cpu_seconds: f64,
    pub received: f64,
    pub sent: f64,
    pub read: f64,
    pub written: f64,
    pub memory: f64,
    pub disk: f64,
}

/// The counters of one task's container.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskReading {
    pub service: ServiceId,
    pub slot: String,
    pub counters: UsageCounters,
}

/// Everything that is measured at one time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reading {
    /// By a monotonic clock, for rates.
    pub at: Timestamp,
    /// By the wall clock, so that the points of all nodes line up.
    pub wall: Timestamp,
    pub host: UsageCounters,
    pub disk_capacity: u64,
    pub tasks: BTreeMap<TaskId, TaskReading>,
}

/// The histories. They can be serialized to survive a restart.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct UsageStore {
    #[serde(default)]
    pub traffic: crate::traffic_history::TrafficHistory,
    host: Series,
    /// By `service id/slot`.
    slots: BTreeMap<String, Series>,
    #[serde(skip)]
    previous: Option<Reading>,
    #[serde(skip)]
    current: Option<NodeUsage>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Series {
    hour: VecDeque<Bucket>,
    day: VecDeque<Bucket>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Bucket {
    /// Seconds since 1970.
    time: u64,
    count: u16,
    sum: [f32; 7],
}

impl UsageStore {
    /// Records the usage since the previous reading.
    pub fn record(&mut self, reading: Reading) {
        if let Some(previous) = self.previous.take().filter(|previous| previous.at < reading.at) {
            let seconds = reading.at.since(previous.at).0 as f64 / 1e3;
            let now = reading.wall.0 / 1_000;
            let host = rates(&previous.host, &reading.host, seconds);
            self.host.add(now, host);
            let mut tasks = BTreeMap::new();
            for (id, task) in &reading.tasks {
                // A first reading gives memory, but no rates yet.
                let before = previous.tasks.get(id).unwrap_or(task);
                let used = rates(&before.counters, &task.counters, seconds);
                let key = format!("{}/{}", task.service, task.slot);
                self.slots.entry(key).or_default().add(now, used);
                tasks.insert(*id, used);
            }
            self.evict(now);
            self.current = Some(NodeUsage { host, disk_capacity: reading.disk_capacity, tasks });
        }
        self.previous = Some(reading);
    }

    /// The usage between the last two readings.
    #[must_use]
    pub fn current(&self) -> Option<&NodeUsage> {
        self.current.as_ref()
    }

    /// Averages, oldest first.
    #[must_use]
    pub fn history(&self, query: &UsageQuery) -> Vec<UsagePoint> {
        let mut sums: BTreeMap<u64, UsageSample> = BTreeMap::new();
        for bucket in self.select(query).into_iter().flat_map(|s| s.buckets(query.range)) {
            *sums.entry(bucket.time).or_default() += bucket.sum.into();
        }
        // Divided by the host's count of samples: a task that moves during an interval then counts once
        // in the sum over all nodes.
        let point = |host: &Bucket| {
            let sum: [f32; 7] = (*sums.get(&host.time)?).into();
            let used = sum.map(|value| value / f32::from(host.count)).into();
            Some(UsagePoint { time: host.time, used })
        };
        self.host.buckets(query.range).iter().filter_map(point).collect()
    }

    fn select(&self, query: &UsageQuery) -> Vec<&Series> {
        let Some(service) = query.service else { return vec![&self.host] };
        let prefix = format!("{service}/");
        let matches = |key: &str| {
            key.strip_prefix(&prefix)
                .is_some_and(|slot| query.slot.as_deref().is_none_or(|wanted| wanted == slot))
        };
        self.slots.iter().filter(|(key, _)| matches(key)).map(|(_, series)| series).collect()
    }

    fn evict(&mut self, now: u64) {
        self.slots.retain(|_, series| series.updated() + UsageRange::Day.seconds() > now);
        while self.slots.len() > MAX_SERIES {
            let oldest = self.slots.iter().min_by_key(|(_, series)| series.updated());
            let Some(key) = oldest.map(|(key, _)| key.clone()) else { break };
            self.slots.remove(&key);
        }
    }
}

impl Series {
    fn buckets(&self, range: UsageRange) -> &VecDeque<Bucket> {
        match range {
            UsageRange::Hour => &self.hour,
            UsageRange::Day => &self.day,
        }
    }

    fn updated(&self) -> u64 {
        self.hour.back().map_or(0, |bucket| bucket.time)
    }

    fn add(&mut self, now: u64, used: UsageSample) {
        for (range, buckets) in
            [(UsageRange::Hour, &mut self.hour), (UsageRange::Day, &mut self.day)]
        {
            let time = now - now % range.step();
            // Later buckets exist after the clock was set back.
            buckets.retain(|bucket| bucket.time <= time && bucket.time + range.seconds() > time);
            match buckets.back_mut().filter(|bucket| bucket.time == time) {
                Some(bucket) => {
                    let mut sum = UsageSample::from(bucket.sum);
                    sum += used;
                    (bucket.sum, bucket.count) = (sum.into(), bucket.count.saturating_add(1));
                }
                None => {
                    buckets.reserve_exact(1);
                    buckets.push_back(Bucket { time, count: 1, sum: used.into() });
                }
            }
        }
    }
}

fn rates(before: &UsageCounters, after: &UsageCounters, seconds: f64) -> UsageSample {
    // A counter falls when a container restarts or an interface is removed.
    let rate = |of: fn(&UsageCounters) -> f64| ((of(after) - of(before)).max(0.0) / seconds) as f32;
    UsageSample {
        cpu: rate(|c| c.cpu_seconds),
        memory: after.memory as f32,
        network_in: rate(|c| c.received),
        network_out: rate(|c| c.sent),
        disk_read: rate(|c| c.read),
        disk_write: rate(|c| c.written),
        disk: after.disk as f32,
    }
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;

    const WEB: ServiceId = ServiceId(Id(1));

    /// The host and each slot use half a core and 100 bytes.
    fn reading(second: u64, slots: impl IntoIterator<Item = u64>) -> Reading {
        let counters =
            UsageCounters { cpu_seconds: second as f64 / 2.0, memory: 100.0, ..Default::default() };
        let task = |slot: u64| {
            (
                TaskId(Id(slot.into())),
                TaskReading { service: WEB, slot: slot.to_string(), counters },
            )
        };
        let (at, tasks) = (Timestamp(second * 1_000), slots.into_iter().map(task).collect());
        Reading { at, wall: at, host: counters, disk_capacity: 0, tasks }
    }

    fn history(store: &UsageStore, range: UsageRange, slot: Option<&str>) -> Vec<UsagePoint> {
        store.history(&UsageQuery { range, service: Some(WEB), slot: slot.map(str::to_owned) })
    }

    #[test]
    fn an_hour_and_a_day_are_kept_and_a_service_is_the_sum_of_its_slots() {
        let mut store = UsageStore::default();
        (0..200_000).step_by(30).for_each(|second| store.record(reading(second, [1, 10])));
        for (range, length) in [(UsageRange::Hour, 60), (UsageRange::Day, 144)] {
            let points = history(&store, range, None);
            assert_eq!(points.len(), length);
            assert!(points.iter().all(|p| (p.used.cpu, p.used.memory) == (1.0, 200.0)));
            assert_eq!(history(&store, range, Some("1"))[0].used.cpu, 0.5);
        }
    }

    #[test]
    fn a_task_that_ran_for_half_an_interval_counts_half() {
        let mut store = UsageStore::default();
        for second in [45, 60, 75, 90, 105] {
            store.record(reading(second, (second < 90).then_some(1)));
        }
        assert_eq!(history(&store, UsageRange::Hour, None)[0].used.memory, 50.0);
    }

    #[test]
    fn counters_and_clocks_that_go_back_give_no_negative_rates_and_no_disorder() {
        let mut store = UsageStore::default();
        store.record(reading(600, [1]));
        store.record(reading(700, [1]));
        store.record(Reading { at: Timestamp(715_000), ..reading(60, [1]) });
        assert_eq!(store.current().expect("a sample").host.cpu, 0.0);
        let times: Vec<u64> =
            history(&store, UsageRange::Hour, None).iter().map(|p| p.time).collect();
        assert_eq!(times, [60]);
    }

    #[test]
    fn slots_that_ended_long_ago_make_room() {
        let mut store = UsageStore::default();
        (1..700).for_each(|n| store.record(reading(n * 60, [0, n])));
        assert_eq!(store.slots.len(), MAX_SERIES);
        assert_eq!(history(&store, UsageRange::Day, Some("0")).len(), 70);
        assert_eq!(history(&store, UsageRange::Day, Some("2")), []);
    }
}
