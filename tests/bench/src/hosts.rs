//! A large cluster of real hosts with encryption: from the joins to the loss of a fifth of them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Map, json};

use crate::api::DockerClient;
use crate::cluster::{BenchHost, Cluster, IMAGE, SWARMCTL, poll, text};
use crate::open_loop::{self, Sample};
use crate::report::Report;
use crate::systems::Orchestrator as _;
use crate::usage::ControlGroup;

pub const AMONG_FIVE: &str = "among 5 hosts";
/// Each has its own network and published port.
const SERVICES: u16 = 10;
const FIRST_PORT: u16 = 8001;
const TASKS_PER_HOST: usize = 4;
const REQUESTS_PER_SECOND: u32 = 20;
/// Outlasts the first look at new tasks and paths.
const SETTLING: Duration = Duration::from_secs(30);
/// Covers the slowest periodic work.
const IDLE_WINDOW: Duration = Duration::from_secs(60);

pub fn measure(programs: &Path, size: usize, report: &mut Report) -> Result<()> {
    let idle_title = format!("{size} hosts, idle worker with {TASKS_PER_HOST} tasks: % of a core");
    let small = start_hosts(programs, 5)?;
    form(&small)?;
    small.cli(&["network", "encryption", "enable"])?;
    deploy(&small, 1)?;
    report.add(&idle_title, AMONG_FIVE, idle_share(&small)?);
    drop(small);

    let cluster = &start_hosts(programs, size)?;
    let add = |report: &mut Report, what: &str, value| {
        report.add(&format!("{size} hosts, {what}"), SWARMCTL, value);
    };
    add(report, "join: s", timed(|| form(cluster))?);
    let encrypt = || cluster.cli(&["network", "encryption", "enable"]).map(drop);
    add(report, "turn encryption on: s", timed(encrypt)?);
    add(report, "deploy: s", timed(|| deploy(cluster, 1))?);
    report.add(&idle_title, SWARMCTL, idle_share(cluster)?);

    let mut under_load =
        |what: &str, entries: &[&BenchHost], action: &(dyn Fn() -> Result<()> + Sync)| {
            let started = Instant::now();
            let samples = open_loop::during(&addresses(entries)?, REQUESTS_PER_SECOND, action)?;
            let failed = samples.iter().filter(|Sample { latency, .. }| latency.is_none());
            add(report, &format!("{what}: s"), started.elapsed().as_secs_f64());
            add(report, &format!("{what}: requests"), samples.len() as f64);
            add(report, &format!("{what}: failed requests"), failed.count() as f64);
            anyhow::Ok(())
        };
    let all = Vec::from_iter(&cluster.hosts);
    under_load("update", &all, &|| deploy(cluster, 2))?;

    let leader = &cluster.leader()?.name;
    let workers = all.iter().filter(|it| it.role != "manager").map(|it| &it.name);
    let lost = Vec::from_iter(workers.take(size / 5 - 1).chain([leader]).map(String::as_str));
    let healthy = Vec::from_iter(all.iter().copied().filter(|it| !lost.contains(&&*it.name)));
    let before = containers(&healthy)?;
    let rotate = || cluster.cli(&["network", "encryption", "rotate"]).map(drop);
    under_load("rotate the keys", &all, &rotate)?;
    under_load("lose a fifth with the leader", &healthy, &|| {
        cluster.run(&[&["kill"], &lost[..]].concat())?;
        poll("the replacements", Duration::from_secs(1), || {
            let running = cluster.running(&mut cluster.api(healthy[0])?)?;
            let survivors = running.iter().filter(|it| !lost.contains(&&*it.host));
            Ok(survivors.count() == replicas(cluster) * usize::from(SERVICES))
        })
    })?;
    let stopped = before.difference(&containers(&healthy)?).count();
    add(report, "containers that stopped on healthy hosts", stopped as f64);
    Ok(())
}

fn start_hosts(programs: &Path, size: usize) -> Result<Cluster> {
    let (workers, agent) = ((size - 3).to_string(), programs.join("agent"));
    let agent = agent.to_string_lossy();
    let flags = ["--managers", "3", "--workers", &workers, "--no-cluster", "--agent", &agent];
    let cluster = Cluster::start_hosts(SWARMCTL, programs, &flags)?;
    cluster.load_image(programs)?;
    Ok(cluster)
}

fn form(cluster: &Cluster) -> Result<()> {
    cluster.form()?;
    cluster.wait_until_ready()?;
    // Its moves would count as stopped containers.
    cluster.cli(&["rebalance", "--auto", "off"]).map(drop)
}

fn replicas(cluster: &Cluster) -> usize {
    cluster.hosts.len() * TASKS_PER_HOST / usize::from(SERVICES)
}

fn deploy(cluster: &Cluster, version: u32) -> Result<()> {
    let (mut services, mut networks) = (Map::new(), Map::new());
    for number in 0..SERVICES {
        let name = format!("s{number}");
        let service = json!({
            "image": IMAGE,
            "environment": {"VERSION": version.to_string()},
            "networks": [name],
            "ports": [format!("{}:8080", FIRST_PORT + number)],
            "deploy": {"replicas": replicas(cluster)},
        });
        services.insert(name.clone(), service);
        networks.insert(name, json!({}));
    }
    cluster.deploy_stack("large", &json!({"services": services, "networks": networks}))
}

/// The mean of the workers, each with its engine and tasks.
fn idle_share(cluster: &Cluster) -> Result<f64> {
    let workers = cluster.hosts.iter().filter(|it| it.role != "manager");
    let groups = workers.map(|it| ControlGroup::of(&format!("{}/{}", cluster.lab, it.name)));
    let groups = groups.collect::<Result<Vec<_>>>()?;
    let used = || groups.iter().map(ControlGroup::cpu_seconds).sum::<Result<f64>>();
    std::thread::sleep(SETTLING);
    let before = used()?;
    std::thread::sleep(IDLE_WINDOW);
    Ok((used()? - before) * 100.0 / IDLE_WINDOW.as_secs_f64() / groups.len() as f64)
}

/// Every service on every host, in an order in which neighbours differ in both.
fn addresses(hosts: &[&BenchHost]) -> Result<Vec<SocketAddr>> {
    let all = (0..SERVICES).flat_map(|round| hosts.iter().zip(round..));
    all.map(|(host, n)| Ok(SocketAddr::new(host.address.parse()?, FIRST_PORT + n % SERVICES)))
        .collect()
}

fn containers(hosts: &[&BenchHost]) -> Result<BTreeSet<String>> {
    let mut ids = BTreeSet::new();
    for host in hosts {
        for container in DockerClient::connect(&host.engine_socket)?.list("/containers/json")? {
            ids.insert(text(&container["Id"])?.to_owned());
        }
    }
    Ok(ids)
}

fn timed(action: impl FnOnce() -> Result<()>) -> Result<f64> {
    let started = Instant::now();
    action()?;
    Ok(started.elapsed().as_secs_f64())
}
