//! Reads the CPU, memory, network and disk usage of our containers from the engine.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_core::usage::UsageCounters;
use futures_util::stream::StreamExt as _;
use model::metrics::{Family, Page};
use model::{ServiceId, TaskId};
use serde_json::Value;

use super::{
    CONTAINER_CPU, CONTAINER_LIMIT, CONTAINER_MEMORY, CONTAINER_RECEIVED, CONTAINER_SENT, ENGINE_UP,
};
use crate::engine::http::UnixEndpoint;

/// For one request. A scrape has ten seconds by default, and needs more than these figures.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// For all containers; those that take longer are left out.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Concurrent requests. Engine 20.10 responds to all waiting ones once a second.
const CONCURRENCY: usize = 64;

/// Lists running containers with our task label (percent-encoded JSON).
const LIST: &str = "/containers/json?filters=%7B%22label%22%3A%5B%22swarmctl.task%22%5D%7D";

/// One container's resource usage.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ContainerUsage {
    pub counters: UsageCounters,
    /// Bytes of memory.
    pub limit: f64,
}

/// A container's usage and its task.
pub struct ContainerStats {
    pub service_name: String,
    /// Such as `web.1`.
    pub slot_name: String,
    pub ids: Option<(ServiceId, TaskId)>,
    pub usage: ContainerUsage,
}

impl ContainerUsage {
    /// From the engine's `GET /containers/{id}/stats`.
    #[must_use]
    pub fn read(stats: &Value) -> ContainerUsage {
        let number = |place: &str| stats.pointer(place).and_then(Value::as_f64).unwrap_or(0.0);
        // Computed like `docker stats`: cgroup v2, else v1.
        let memory = |key: &str| stats["memory_stats"]["stats"][key].as_f64();
        let cache = memory("inactive_file").or(memory("total_inactive_file")).unwrap_or(0.0);
        let networks = || stats.get("networks").and_then(Value::as_object).into_iter().flatten();
        let sum = |key: &str| networks().filter_map(|(_, it)| it[key].as_f64()).sum::<f64>();
        // cgroup v1 has `Read`, v2 `read`.
        let block_io = |operation: &str| {
            let entries = stats["blkio_stats"]["io_service_bytes_recursive"].as_array();
            let matches =
                |e: &&Value| e["op"].as_str().is_some_and(|op| op.eq_ignore_ascii_case(operation));
            entries.into_iter().flatten().filter(matches).filter_map(|e| e["value"].as_f64()).sum()
        };
        let counters = UsageCounters {
            cpu_seconds: number("/cpu_stats/cpu_usage/total_usage") / 1e9,
            received: sum("rx_bytes"),
            sent: sum("tx_bytes"),
            read: block_io("read"),
            written: block_io("write"),
            memory: (number("/memory_stats/usage") - cache).max(0.0),
            disk: 0.0,
        };
        ContainerUsage { counters, limit: number("/memory_stats/limit") }
    }
}

/// Extracts one metric from a container's usage.
type ValueOf = fn(&ContainerUsage) -> f64;

/// The usage of every running task; `None` if the engine does not respond.
pub async fn stats(engine: &UnixEndpoint) -> Option<Vec<ContainerStats>> {
    let list = engine.get(LIST, REQUEST_TIMEOUT).await.ok()?;
    let containers = list.as_array().cloned().unwrap_or_default();
    let requests = futures_util::stream::iter(containers).map(|container| async move {
        let label = |key: &str| container["Labels"][format!("com.docker.swarm.{key}")].as_str();
        let ids = || Some((label("service.id")?.parse().ok()?, label("task.id")?.parse().ok()?));
        let id = container["Id"].as_str()?;
        let path = format!("/containers/{id}/stats?stream=false&one-shot=true");
        let stats = engine.get(&path, REQUEST_TIMEOUT).await.ok()?;
        Some(ContainerStats {
            service_name: label("service.name")?.to_owned(),
            slot_name: slot(label("task.name")?).to_owned(),
            ids: ids(),
            usage: ContainerUsage::read(&stats),
        })
    });
    let in_time =
        requests.buffer_unordered(CONCURRENCY).take_until(tokio::time::sleep(TOTAL_TIMEOUT));
    Some(in_time.filter_map(std::future::ready).collect().await)
}

/// `web.1` of `web.1.<id>`: a replacement continues its slot's series, so that there are no more
/// series than slots.
fn slot(task: &str) -> &str {
    task.rsplit_once('.').map_or(task, |(slot, _)| slot)
}

/// Adds the containers' metrics to a page.
pub(super) async fn write(page: &mut Page, engine: &UnixEndpoint) {
    let found = stats(engine).await;
    page.one(&ENGINE_UP, f64::from(u8::from(found.is_some())));
    // During an update a slot may have two containers, but a series must be on the page only once.
    let found: BTreeMap<_, _> =
        found.into_iter().flatten().map(|c| ((c.service_name, c.slot_name), c.usage)).collect();
    let families: [(&Family, ValueOf); 5] = [
        (&CONTAINER_CPU, |u| u.counters.cpu_seconds),
        (&CONTAINER_MEMORY, |u| u.counters.memory),
        (&CONTAINER_LIMIT, |u| u.limit),
        (&CONTAINER_RECEIVED, |u| u.counters.received),
        (&CONTAINER_SENT, |u| u.counters.sent),
    ];
    for (family, value) in families {
        let series = found.iter().map(|((service, task), it)| (vec![&**service, task], value(it)));
        page.all(family, series);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn use_is_read_from_both_versions_of_control_groups() {
        let stats = |cache: &str| {
            json!({
                "cpu_stats": {"cpu_usage": {"total_usage": 2_500_000_000u64}},
                "memory_stats": {"usage": 1000, "limit": 4096, "stats": {cache: 300}},
                "blkio_stats": {"io_service_bytes_recursive": [
                    {"op": "Read", "value": 5}, {"op": "write", "value": 6}, {"op": "Total", "value": 11}]},
                "networks": {"eth0": {"rx_bytes": 1, "tx_bytes": 2}, "eth1": {"rx_bytes": 10, "tx_bytes": 20}},
            })
        };
        let counters = UsageCounters {
            cpu_seconds: 2.5,
            memory: 700.0,
            read: 5.0,
            written: 6.0,
            disk: 0.0,
            received: 11.0,
            sent: 22.0,
        };
        let wanted = ContainerUsage { counters, limit: 4096.0 };
        assert_eq!(ContainerUsage::read(&stats("inactive_file")), wanted);
        assert_eq!(ContainerUsage::read(&stats("total_inactive_file")), wanted);
        assert_eq!(ContainerUsage::read(&json!({})), ContainerUsage::default());
    }

    #[test]
    fn a_series_belongs_to_the_slot() {
        assert_eq!(slot("shop_web.1.k2j3h4k5"), "shop_web.1");
        assert_eq!(slot("odd"), "odd");
    }
}
