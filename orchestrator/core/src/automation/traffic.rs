//! Turns the counters of the ingress nodes into the traffic of each service since the last round.

use std::collections::{BTreeMap, BTreeSet};

use model::object::NodeState;
use model::wire::traffic::{NodeTraffic, RequestStats, ServiceTraffic};
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::trend::MAX_GAP;
use crate::State;

/// Which nodes to ask about which services.
#[derive(Clone, Debug, Default)]
pub struct TrafficQuery {
    pub nodes: BTreeSet<NodeId>,
    pub services: BTreeSet<ServiceId>,
}

impl TrafficQuery {
    pub(super) fn new(state: &State, services: BTreeSet<ServiceId>) -> TrafficQuery {
        if services.is_empty() {
            return TrafficQuery::default();
        }
        let nodes =
            state.nodes().filter(|n| n.status.state == NodeState::Ready && state.serves_routes(n));
        TrafficQuery { nodes: nodes.map(|node| node.id).collect(), services }
    }
}

/// The counters of the last round.
#[derive(Debug, Default)]
pub(super) struct Meter {
    at: Timestamp,
    services: BTreeSet<ServiceId>,
    nodes: BTreeMap<NodeId, NodeTraffic>,
}

/// What happened between two rounds.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) span: Millis,
    /// Nodes that are not included. The traffic may be higher for them, never lower.
    pub(super) missing: BTreeSet<NodeId>,
    /// A service is absent if no node's figures are known.
    pub(super) services: BTreeMap<ServiceId, ServiceTraffic>,
}

impl Meter {
    pub(super) fn read(
        &mut self,
        query: &TrafficQuery,
        responses: Vec<(NodeId, NodeTraffic)>,
        now: Timestamp,
    ) -> Traffic {
        let next = Meter {
            at: now,
            services: query.services.clone(),
            nodes: responses.into_iter().collect(),
        };
        let last = std::mem::replace(self, next);
        let mut traffic = Traffic { span: now.since(last.at), ..Traffic::default() };
        let is_recent = (Millis(1)..=MAX_GAP).contains(&traffic.span);
        for node in &query.nodes {
            let both = last.nodes.get(node).zip(self.nodes.get(node));
            let Some((old, new)) = both.filter(|(old, new)| is_recent && old.epoch == new.epoch)
            else {
                traffic.missing.insert(*node);
                continue;
            };
            for id in self.services.intersection(&last.services) {
                let sum = traffic.services.entry(*id).or_default();
                if let Some(new) = new.services.get(id) {
                    add_service(sum, new, old.services.get(id));
                }
            }
        }
        traffic
    }
}

/// A counter that fell has started again from zero.
fn add_service(sum: &mut ServiceTraffic, new: &ServiceTraffic, old: Option<&ServiceTraffic>) {
    let old = old.filter(|old| old.requests <= new.requests);
    sum.requests = sum.requests.saturating_add(new.requests - old.map_or(0, |old| old.requests));
    sum.active = sum.active.saturating_add(new.active);
    for (task, new) in &new.tasks {
        let old =
            old.and_then(|old| old.tasks.get(task)).filter(|old| old.requests <= new.requests);
        add(sum.tasks.entry(*task).or_default(), new, old);
    }
}

/// Adds `new`, less what `old` had counted already.
pub(super) fn add(sum: &mut RequestStats, new: &RequestStats, old: Option<&RequestStats>) {
    let rise = |sum: &mut u64, new: u64, old: Option<u64>| {
        *sum = sum.saturating_add(new.saturating_sub(old.unwrap_or(0)));
    };
    rise(&mut sum.requests, new.requests, old.map(|old| old.requests));
    rise(&mut sum.errors, new.errors, old.map(|old| old.errors));
    for (bucket, count) in &new.latency {
        let old = old.and_then(|old| old.latency.get(bucket).copied());
        rise(sum.latency.entry(*bucket).or_default(), *count, old);
    }
}

/// With fewer requests the 95th percentile is just the slowest one.
pub(super) const MIN_FOR_P95: u64 = 20;

/// The 95th percentile of the latency in milliseconds; 0 without requests.
pub(super) fn p95(stats: &RequestStats) -> f64 {
    let mut slower = 0u64;
    let bucket = stats.latency.iter().rfind(|(_, count)| {
        slower = slower.saturating_add(**count);
        slower > stats.requests / 20
    });
    bucket.map_or(0.0, |(bucket, _)| RequestStats::upper_bound(*bucket))
}
