//! Turns the counters of the ingress nodes into the traffic of each service since the last round.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{NodeState, Task};
use model::wire::traffic::{NodeTraffic, RequestStats, ServiceTraffic};
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::trend::MAX_GAP;
use crate::State;

/// So many failures, if they are most of its requests, show that a route is dead.
/// Fewer may be a crawler on a broken page.
pub(super) const DEAD_ROUTE: u64 = 10;
/// Fewer requests say nothing about whether a site has its pages.
pub(super) const PAGES: u64 = 10;
/// So many dead ends without a page are no restart, even if the visitors then leave.
pub(super) const LOST_PAGES: u64 = 20;
/// With more dead ends for each page, the pages may be only the checks of a monitor.
const DEAD_ENDS_PER_PAGE: u64 = 5;

/// Whether dead ends count as errors. Among enough pages they were removed on purpose.
pub(super) fn lacks_pages(pages: u64, dead_ends: u64) -> bool {
    pages < PAGES && pages * DEAD_ENDS_PER_PAGE < dead_ends
}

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
        let nodes = state.proxying_nodes(services.iter().copied());
        let nodes = nodes.filter(|node| node.status.state == NodeState::Ready);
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

impl Traffic {
    /// Without the tasks of lost nodes: their failed requests say nothing about their version.
    pub(super) fn of_tasks<'a>(
        &'a self,
        state: &'a State,
        service: ServiceId,
    ) -> impl Iterator<Item = (&'a Task, &'a RequestStats)> {
        let counted = self.services.get(&service).into_iter().flat_map(|it| &it.tasks);
        counted.filter_map(move |(id, stats)| {
            let task: &Task = state.task(*id)?;
            let node = state.node_of(task)?;
            (node.status.takes_orders() && !self.missing.contains(&node.id))
                .then_some((task, stats))
        })
    }
}

impl Meter {
    pub(super) fn read(
        &mut self,
        query: &TrafficQuery,
        responses: Vec<(NodeId, NodeTraffic)>,
        now: Timestamp,
    ) -> Traffic {
        let (services, nodes) = (query.services.clone(), responses.into_iter().collect());
        let last = std::mem::replace(self, Meter { at: now, services, nodes });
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
                    sum.add(new, old.services.get(id));
                }
            }
        }
        traffic
    }
}

/// With fewer requests the 95th percentile is just the slowest one.
pub(super) const MIN_FOR_P95: u64 = 20;

/// The 95th percentile of the latency in milliseconds; 0 without requests.
pub(super) fn p95(stats: &RequestStats) -> f64 {
    stats.exceeded_by(stats.requests / 20)
}
