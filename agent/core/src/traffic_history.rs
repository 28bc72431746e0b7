//! The past requests for each service at this node's HTTP ingress.

use std::collections::BTreeMap;

use model::api::UsageRange;
use model::wire::agent_call::UsageQuery;
use model::wire::traffic::{NodeTraffic, RequestStats, ServiceTraffic, TrafficSteps};
use model::{ServiceId, Timestamp};
use serde::{Deserialize, Serialize};

const RANGES: [UsageRange; 2] = [UsageRange::Hour, UsageRange::Day];
/// Further services get no history.
const MAX_SERVICES: usize = 256;
/// So many readings stay apart, each at its own time, to show whether errors have just ended.
const READINGS: usize = 12;

/// Sums for the steps of an hour and of a day.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TrafficHistory {
    services: BTreeMap<ServiceId, [TrafficSteps; 2]>,
    #[serde(skip)]
    last: Option<NodeTraffic>,
}

impl TrafficHistory {
    /// Adds what the counters have gained. The first reading has no known beginning, and adds nothing.
    pub fn record(&mut self, counters: NodeTraffic, now: Timestamp) {
        let (now, last) = (now.0 / 1_000, self.last.take());
        for (id, new) in counters.services.iter().filter(|_| last.is_some()) {
            let same = last.as_ref().filter(|last| last.epoch == counters.epoch);
            let gain = gain(new, same.and_then(|last| last.services.get(id)));
            let has_room = self.services.len() < MAX_SERVICES || self.services.contains_key(id);
            if has_room && gain != RequestStats::default() {
                let [hour, day] = self.services.entry(*id).or_default();
                day.entry(now - now % RANGES[1].step()).or_default().add(&gain, None);
                hour.entry(now).or_default().add(&gain, None);
                let aged = hour.keys().nth_back(READINGS).copied();
                if let Some((at, stats)) = aged.and_then(|at| hour.remove_entry(&at)) {
                    hour.entry(at - at % RANGES[0].step()).or_default().add(&stats, None);
                }
            }
        }
        self.last = Some(counters);
        self.services.retain(|_, both| {
            for (steps, range) in both.iter_mut().zip(RANGES) {
                steps.retain(|start, _| now.abs_diff(*start) <= range.seconds());
            }
            both.iter().any(|steps| !steps.is_empty())
        });
    }

    /// Those of one service. With `readings`, the newest are not summed into steps.
    #[must_use]
    pub fn steps(&self, query: &UsageQuery, readings: bool) -> TrafficSteps {
        let both = query.service.and_then(|id| self.services.get(&id));
        let (step, mut sums) = (if readings { 1 } else { query.range.step() }, TrafficSteps::new());
        for (at, stats) in
            both.into_iter().flat_map(|it| &it[usize::from(query.range == RANGES[1])])
        {
            sums.entry(at - at % step).or_default().add(stats, None);
        }
        sums
    }
}

fn gain(new: &ServiceTraffic, old: Option<&ServiceTraffic>) -> RequestStats {
    let (mut gained, mut sum) = (ServiceTraffic::default(), RequestStats::default());
    gained.add(new, old);
    gained.tasks.values().for_each(|task| sum.add(task, None));
    sum.latency.retain(|_, count| *count > 0);
    sum.dead_ends = gained.dead_ends;
    let had_no_task = new.tasks.is_empty() && old.is_none_or(|old| old.tasks.is_empty());
    let errors = match new.outcomes.and(gained.outcomes) {
        Some(outcomes) => outcomes.failed(),
        None if had_no_task => gained.requests,
        None => sum.errors,
    };
    RequestStats { requests: gained.requests, errors, overdue: new.overdue.values().sum(), ..sum }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gains_are_summed_by_step_across_a_new_data_plane_and_expire() {
        let (mut history, id) = (TrafficHistory::default(), ServiceId::default());
        let mut record = |seconds: u64, epoch, requests| {
            let services = [(id, ServiceTraffic { requests, ..ServiceTraffic::default() })].into();
            history.record(NodeTraffic { epoch, services }, Timestamp(seconds * 1_000));
            let query = UsageQuery { range: UsageRange::Hour, service: Some(id), slot: None };
            assert!(history.steps(&query, false).keys().all(|it| it.is_multiple_of(60)));
            let steps = history.steps(&query, true);
            Vec::from_iter(steps.into_iter().map(|(start, it)| (start, it.requests, it.errors)))
        };
        assert_eq!(record(0, 1, 100), []);
        assert_eq!(record(15, 1, 103), [(15, 3, 3)]);
        assert_eq!(record(70, 2, 200), [(15, 3, 3), (70, 200, 200)]);
        assert_eq!(record(3_650, 2, 200), [(70, 200, 200)]);
        let rounds = Vec::from_iter((0..16).map(|it| record(6_001 + 15 * it, 2, 201 + it)));
        assert_eq!(rounds[15][..2], [(6_000, 4, 4), (6_061, 1, 1)]);
    }
}
