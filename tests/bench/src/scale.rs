//! One real manager with thousands of simulated agents, which share the machine with it.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::wire::join::JoinToken;
use serde_json::json;

use crate::cluster::{Cluster, SWARMCTL, text, wait};
use crate::report::Report;
use crate::simulated_agent::SimulatedAgent;
use crate::usage::ControlGroup;

const CONCURRENT_JOINS: usize = 32;
const REPLICAS: usize = 10_000;
/// Swarm's default, which docs/limits.md recommends for clusters of this size.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// Starts `tasks` tasks without networks, in services of [`REPLICAS`], one service after the other.
pub fn measure(programs: &Path, nodes: u64, tasks: usize, report: &mut Report) -> Result<()> {
    let cluster = Cluster::start_hosts(SWARMCTL, programs, &["--workers", "0"])?;
    let (manager, group) = (cluster.host("m1")?, ControlGroup::of(&cluster.lab)?);
    let mut api = cluster.api(manager)?;
    let mut swarm = api.get("/swarm")?;
    swarm["Spec"]["Dispatcher"]["HeartbeatPeriod"] = json!(HEARTBEAT.as_nanos());
    api.post(&format!("/swarm/update?version={}", swarm["Version"]["Index"]), &swarm["Spec"])?;
    let token: JoinToken = text(&swarm["JoinTokens"]["Worker"])?.parse()?;
    let address = format!("{}:2377", manager.address);
    let mut add = |what: &str, value| {
        report.add(&format!("{nodes} simulated nodes, {what}"), SWARMCTL, value)
    };

    let agents = tokio::runtime::Runtime::new()?;
    let (started, empty) = (Instant::now(), group.memory()?);
    let joins = stream::iter(0..nodes).map(|n| SimulatedAgent::join(n, &address, &token));
    let joins = joins.buffer_unordered(CONCURRENT_JOINS);
    agents.block_on(joins.map_ok(|agent| drop(agents.spawn(agent.run()))).try_collect::<()>())?;
    add("joins per s", nodes as f64 / started.elapsed().as_secs_f64());
    add("KiB per node", (group.memory()? - empty) * 1024.0 / nodes as f64);
    wait("all nodes", || {
        Ok(api.list("/nodes")?.iter().all(|node| node["Status"]["State"] == "ready"))
    })?;

    let before = group.cpu_seconds()?;
    // The measurement window: one heartbeat of every node.
    std::thread::sleep(HEARTBEAT);
    add("idle: % of a core", (group.cpu_seconds()? - before) * 100.0 / HEARTBEAT.as_secs_f64());

    let (started, without_tasks) = (Instant::now(), group.memory()?);
    for done in (0..tasks).step_by(REPLICAS) {
        let (name, replicas) = (format!("from-{done}-on"), REPLICAS.min(tasks - done));
        let mut service = cluster.service(&name, replicas, false);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.role==worker"]});
        api.post("/services/create", &service)?;
        let filters = transport::client::encoded(&json!({"name": [name]}).to_string());
        let status = format!("/services?status=1&filters={filters}");
        wait(&name, || Ok(api.get(&status)?[0]["ServiceStatus"]["RunningTasks"] == replicas))?;
        if done == 0 || done + replicas == tasks {
            add(&format!("start {} tasks: s", done + replicas), started.elapsed().as_secs_f64());
        }
    }
    add("KiB per task", (group.memory()? - without_tasks) * 1024.0 / tasks as f64);
    Ok(())
}
