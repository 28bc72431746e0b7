//! Adds up what the nodes have measured, beside what is reserved and allowed.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{ClusterUsage, ResourceAmounts, TrafficPoint, UsagePoint, UsageRow, UsageSample};
use model::object::{Node, Task};
use model::wire::agent_call::{NodeUsage, SAMPLE_INTERVAL, UsageQuery};
use model::wire::traffic::TrafficSteps;
use model::{NodeId, ServiceId, Timestamp};

use super::{describe, explain};
use crate::state::State;

/// The current usage of the nodes that responded, and of `services` (all if empty) on them.
pub fn summarize(
    state: &State,
    responses: Vec<(NodeId, Option<NodeUsage>)>,
    services: &BTreeSet<ServiceId>,
    with_tasks: bool,
) -> ClusterUsage {
    let mut usage = ClusterUsage::default();
    let mut sums: BTreeMap<ServiceId, UsageRow> = BTreeMap::new();
    for (node, measured) in responses {
        let (Some(node), Some(measured)) = (state.node(node), measured) else { continue };
        usage.nodes.push(node_row(state, node, &measured));
        for task in state.tasks_on(node.id).filter(|task| !task.status.state.is_terminal()) {
            let is_selected = services.is_empty() || services.contains(&task.service);
            let service = state.service(task.service).filter(|_| is_selected);
            let (Some(service), Some(used)) = (service, measured.tasks.get(&task.id)) else {
                continue;
            };
            let row = task_row(state, task, *used);
            let sum = sums.entry(service.id).or_insert_with(|| UsageRow {
                id: service.id.to_string(),
                name: service.spec.name.clone(),
                ..UsageRow::default()
            });
            sum.used += row.used;
            sum.reserved += row.reserved;
            sum.capacity += row.capacity;
            if with_tasks {
                usage.tasks.push(row);
            }
        }
    }
    usage.services.extend(sums.into_values());
    for rows in [&mut usage.nodes, &mut usage.services, &mut usage.tasks] {
        rows.sort_by(|a, b| a.name.cmp(&b.name));
    }
    usage
}

/// One point for each interval, from the points of all nodes.
pub fn series(
    query: &UsageQuery,
    points: impl Iterator<Item = UsagePoint>,
    now: Timestamp,
) -> Vec<UsagePoint> {
    let mut sums: BTreeMap<u64, UsageSample> = BTreeMap::new();
    for point in points {
        *sums.entry(point.time).or_default() += point.used;
    }
    if query.service.is_some() && query.slot.is_none() {
        // Until every node has taken its first sample of an interval, the sum would show a drop.
        sums.retain(|time, _| time + 2 * SAMPLE_INTERVAL.as_secs() <= now.0 / 1_000);
    }
    sums.into_iter().map(|(time, used)| UsagePoint { time, used }).collect()
}

fn amounts(nano_cpus: i64, memory_bytes: i64) -> ResourceAmounts {
    ResourceAmounts {
        cpu: nano_cpus as f64 / 1e9,
        memory: u64::try_from(memory_bytes).unwrap_or(0),
        disk: 0,
    }
}

fn node_row(state: &State, node: &Node, measured: &NodeUsage) -> UsageRow {
    let (reserved, all) = (state.node_use(node.id), &node.description.resources);
    UsageRow {
        id: node.id.to_string(),
        name: node.description.hostname.clone(),
        node: String::new(),
        used: measured.host,
        reserved: amounts(reserved.nano_cpus, reserved.memory_bytes),
        capacity: ResourceAmounts {
            disk: measured.disk_capacity,
            ..amounts(all.nano_cpus, all.memory_bytes)
        },
    }
}

fn task_row(state: &State, task: &Task, used: UsageSample) -> UsageRow {
    let resources = state.template_of(task).and_then(|template| template.task.resources.as_ref());
    let reserved = resources.and_then(|r| r.reservations.as_ref());
    let limits = resources.and_then(|r| r.limits.as_ref());
    UsageRow {
        id: task.id.to_string(),
        name: describe::slot_name(state, task),
        node: explain::host(state, task),
        used,
        reserved: reserved.map(|r| amounts(r.nano_cpus, r.memory_bytes)).unwrap_or_default(),
        capacity: limits.map(|l| amounts(l.nano_cpus, l.memory_bytes)).unwrap_or_default(),
    }
}

/// Sums the nodes' requests for each step.
#[must_use]
pub fn traffic(responses: Vec<(NodeId, TrafficSteps)>) -> Vec<TrafficPoint> {
    let mut sums = TrafficSteps::new();
    for (time, stats) in responses.into_iter().flat_map(|(_, steps)| steps) {
        sums.entry(time).or_default().add(&stats, None);
    }
    let points = sums.into_iter().map(|(time, sum)| {
        let attempts = sum.latency.values().fold(0_u64, |all, count| all.saturating_add(*count));
        let (median_ms, p95_ms) = (sum.exceeded_by(attempts / 2), sum.exceeded_by(attempts / 20));
        TrafficPoint { time, requests: sum.requests, errors: sum.errors, median_ms, p95_ms }
    });
    points.collect()
}
