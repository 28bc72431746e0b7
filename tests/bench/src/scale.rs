//! One real manager with thousands of simulated agents, which share the machine with it.

use std::path::Path;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::wire::join::JoinToken;
use serde_json::{Value, json};

use crate::api::DockerClient;
use crate::cluster::{Cluster, poll, text, wait};
use crate::report::Report;
use crate::simulated_agent::{RouteChanges, SimulatedAgent};
use crate::usage::ControlGroup;

const CONCURRENT_JOINS: usize = 32;
const REPLICAS: usize = 10_000;
const PROGRESS_STEP: u64 = 50_000;
const SINGLE_STARTS: usize = 21;
const ROUTE_ROUNDS: usize = 5;
/// The pause before each change of the routes, for each node: a few times what telling one takes.
const SETTLE_TIME_PER_NODE: Duration = Duration::from_micros(200);
const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// Swarm's default, which docs/reference/limits.md recommends for clusters of this size.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// Starts `tasks` tasks without networks, in services of [`REPLICAS`]: one alone, then the others at once.
pub fn measure(
    programs: &Path,
    (system, agent): (&'static str, &Path),
    nodes: u64,
    tasks: usize,
    report: &mut Report,
) -> Result<()> {
    let tasks = tasks.max(REPLICAS);
    let cluster = Cluster::start_hosts(
        system,
        programs,
        &["--workers", "0", "--agent", &agent.to_string_lossy()],
    )?;
    let (manager, group) = (cluster.host("m1")?, ControlGroup::of(&cluster.lab)?);
    let mut api = cluster.api(manager)?;
    let mut swarm = api.get("/swarm")?;
    swarm["Spec"]["Dispatcher"]["HeartbeatPeriod"] = json!(HEARTBEAT.as_nanos());
    api.post(&format!("/swarm/update?version={}", swarm["Version"]["Index"]), &swarm["Spec"])?;
    let token: JoinToken = text(&swarm["JoinTokens"]["Worker"])?.parse()?;
    let address = format!("{}:2377", manager.address);
    let mut add =
        |what: &str, value| report.add(&format!("{nodes} simulated nodes, {what}"), system, value);

    let agents = tokio::runtime::Runtime::new()?;
    let program = group.program("orchestrator")?;
    let memory = || program.memory("VmRSS:");
    let (started, empty) = (Instant::now(), memory());
    let joins = stream::iter(0..nodes).map(|n| SimulatedAgent::join(n, &address, &token));
    let joins = joins.buffer_unordered(CONCURRENT_JOINS);
    let route_changes = RouteChanges::default();
    let run = |agent: SimulatedAgent| drop(agents.spawn(agent.run(route_changes.clone())));
    agents.block_on(joins.map_ok(run).try_collect::<()>())?;
    add("joins per s", nodes as f64 / started.elapsed().as_secs_f64());
    add("KiB per node", (memory() - empty) * 1024.0 / nodes as f64);
    wait("all nodes", || {
        Ok(api.list("/nodes")?.iter().all(|node| node["Status"]["State"] == "ready"))
    })?;

    let before = group.cpu_seconds()?;
    // The measurement window: one heartbeat of every node.
    std::thread::sleep(HEARTBEAT);
    add("idle: % of a core", (group.cpu_seconds()? - before) * 100.0 / HEARTBEAT.as_secs_f64());

    let (started, without_tasks) = (Instant::now(), memory());
    let sizes: Vec<usize> =
        (0..tasks).step_by(REPLICAS).map(|done| REPLICAS.min(tasks - done)).collect();
    start(&mut api, &cluster, "first", &sizes[..1], POLL_INTERVAL)?;
    add(&format!("start {} tasks: s", sizes[0]), started.elapsed().as_secs_f64());
    if sizes.len() > 1 {
        start(&mut api, &cluster, "others", &sizes[1..], POLL_INTERVAL * 10)?;
        add(&format!("start {tasks} tasks: s"), started.elapsed().as_secs_f64());
    }
    add("the manager with all tasks: MiB", memory());
    add("KiB per task", (memory() - without_tasks) * 1024.0 / tasks as f64);

    let started = Instant::now();
    start(&mut api, &cluster, "more", &[REPLICAS / 10], POLL_INTERVAL / 10)?;
    add(&format!("start {} more tasks: s", REPLICAS / 10), started.elapsed().as_secs_f64());

    let mut times = Vec::new();
    for n in 0..SINGLE_STARTS {
        let started = Instant::now();
        start(&mut api, &cluster, &format!("single{n}"), &[1], Duration::ZERO)?;
        times.push(started.elapsed());
    }
    times.sort();
    add("start one more service: ms", times[SINGLE_STARTS / 2].as_secs_f64() * 1e3);

    let [added, removed] = route_delays(&mut api, &cluster, nodes.try_into()?, &route_changes)?;
    add("scale up, until a node has the route: p99 ms", added.as_secs_f64() * 1e3);
    add("scale down, until a node drops the route: p99 ms", removed.as_secs_f64() * 1e3);
    Ok(())
}

/// Scales a service with a published port up and down by one. Returns for each direction the 99th
/// percentile of the time from the request until an agent has received the change.
fn route_delays(
    api: &mut DockerClient,
    cluster: &Cluster,
    nodes: usize,
    route_changes: &RouteChanges,
) -> Result<[Duration; 2]> {
    let received = || route_changes.lock().unwrap_or_else(PoisonError::into_inner);
    let mut spec = cluster.service("published", 0, false);
    spec["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.role==worker"]});
    spec["EndpointSpec"]["Ports"] = json!([{"TargetPort": 80, "PublishedPort": 8080}]);
    api.post("/services/create", &spec)?;
    let mut delays = [Vec::new(), Vec::new()];
    for (direction, replicas) in [(0, 1), (1, 0)].repeat(ROUTE_ROUNDS) {
        // The agents' acknowledgements of the last change must not be measured with this one, and
        // the API does not show when all have arrived.
        std::thread::sleep(SETTLE_TIME_PER_NODE * u32::try_from(nodes)?);
        let version = api.get("/services/published")?["Version"]["Index"].clone();
        spec["Mode"]["Replicated"]["Replicas"] = json!(replicas);
        let requested = tokio::time::Instant::now();
        api.post(&format!("/services/published/update?version={version}"), &spec)?;
        poll("the route on all nodes", POLL_INTERVAL, || Ok(received().len() >= nodes))?;
        delays[direction].extend(received().drain(..).map(|at| at - requested));
    }
    Ok(delays.map(|mut delays| {
        delays.sort();
        delays[delays.len() * 99 / 100]
    }))
}

/// Creates services with these numbers of replicas, and polls until all their tasks run.
fn start(
    api: &mut DockerClient,
    cluster: &Cluster,
    prefix: &str,
    sizes: &[usize],
    pause: Duration,
) -> Result<()> {
    let name = |n: usize| format!("{prefix}-{n:04}");
    for (n, replicas) in sizes.iter().enumerate() {
        let mut service = cluster.service(&name(n), *replicas, false);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.role==worker"]});
        api.post("/services/create", &service)?;
    }
    let filters = transport::client::encoded(&json!({"name": [format!("{prefix}-")]}).to_string());
    let status = format!("/services?status=1&filters={filters}");
    let (wanted, mut running) = (sizes.iter().sum::<usize>() as u64, 0);
    let started = Instant::now();
    // In steps, so that the timeout is for progress and not for the whole.
    while running < wanted {
        let next = wanted.min(running + PROGRESS_STEP);
        poll(&format!("{next} tasks"), pause, || {
            let count = |service: &Value| service["ServiceStatus"]["RunningTasks"].as_u64();
            running = api.list(&status)?.iter().filter_map(count).sum();
            Ok(running >= next)
        })?;
        if wanted > PROGRESS_STEP {
            eprintln!("{running} of {wanted} tasks run after {:.0?}", started.elapsed());
        }
    }
    Ok(())
}
