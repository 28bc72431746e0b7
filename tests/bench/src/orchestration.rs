//! The cases that run against swarmctl, Swarm mode and Nomad.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::api::DockerClient;
use crate::cluster::{Cluster, IMAGE, text, wait, wait_for_tasks};
use crate::rates::in_parallel;
use crate::report::Report;
use crate::systems::{Orchestrator, Web};
use crate::usage::ControlGroup;

const FAILOVER_REPLICAS: usize = 20;
const RESPAWN_TITLE: &str = "Container killed, until replaced: s";
pub const BARE: &str = "bare engines";
/// No task runs like this. It shows what the engine's own networking costs.
const BARE_WITHOUT_NETWORK: &str = "bare engines, networking off";
/// A bridge network on each host. It stands for the overlay, which is one to the engine.
const BARE_NETWORK: &str = "bare";

pub fn idle(all: &[&dyn Orchestrator], duration: Duration, report: &mut Report) -> Result<()> {
    let mut hosts = Vec::new();
    for one in all {
        let cluster = one.hosts();
        for (role, host) in [("leader", one.leading_host()?), ("worker", cluster.host("w1")?)] {
            let group = ControlGroup::of(&format!("{}/{}", cluster.lab, host.name))?;
            hosts.push((cluster.system, role, group.cpu_seconds()?, group));
        }
    }
    let mut programs = Vec::new();
    for cluster in all.iter().map(|it| it.hosts()).filter(|it| it.is_swarmctl()) {
        for (title, host, name) in [
            ("leading manager", &*cluster.leader()?.name, "orchestrator"),
            ("agent and data plane", "w1", "agent"),
        ] {
            let program = ControlGroup::of(&format!("{}/{host}", cluster.lab))?.program(name)?;
            programs.push((cluster.system, title, program.thread_times(), program));
        }
    }
    // The measurement window.
    thread::sleep(duration);
    for (system, title, before, program) in programs {
        let share = program.cpu_seconds_since(&before) / duration.as_secs_f64();
        report.add(&format!("Idle {title}: % of a core"), system, share * 100.0);
        report.add(&format!("Idle {title}: MiB"), system, program.memory("VmRSS:"));
        report.add(&format!("Idle {title}: MiB without code"), system, program.memory("RssAnon:"));
    }
    for (system, role, before, group) in hosts {
        let share = (group.cpu_seconds()? - before) / duration.as_secs_f64();
        report.add(&format!("Idle {role} with its engine: % of a core"), system, share * 100.0);
        report.add(&format!("Idle {role} with its engine: MiB"), system, group.memory()?);
    }
    Ok(())
}

pub fn start(one: &dyn Orchestrator, replicas: usize, report: &mut Report) -> Result<()> {
    let (cluster, mut api) = (one.hosts(), one.client(one.leading_host()?)?);
    for overlay in [true, false].into_iter().filter(|it| !it || one.has_overlays()) {
        measure_start(cluster, cluster.system, replicas, overlay, report, || {
            one.start(&mut api, Web { overlay, ..Web::of(replicas) }).map(drop)
        })?;
        one.clear()?;
    }
    Ok(())
}

pub fn update(one: &dyn Orchestrator, report: &mut Report) -> Result<()> {
    let (web, mut api) = (Web::of(5), one.client(one.leading_host()?)?);
    let old = one.start(&mut api, web)?;
    let started = Instant::now();
    one.deploy(&mut api, Web { version: 1, ..web })?;
    one.wait_for(&mut api, &|all| all.iter().filter(|it| !old.contains(it)).count() == old.len())?;
    let name = "Update 5 replicas one by one: s";
    report.add(name, one.hosts().system, started.elapsed().as_secs_f64());
    one.clear()
}

/// Reports the seconds from the update of a running service until all `to` replicas run.
pub fn scale_up(cluster: &Cluster, from: usize, to: usize, report: &mut Report) -> Result<()> {
    let mut api = cluster.api(cluster.leader()?)?;
    api.post("/services/create", &cluster.service("web", from, true))?;
    wait_for_tasks(&mut api, from, |_| true)?;
    let mut service = api.get("/services/web")?;
    service["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(to);
    let started = Instant::now();
    api.post(
        &format!("/services/web/update?version={}", service["Version"]["Index"]),
        &service["Spec"],
    )?;
    wait_for_tasks(&mut api, to, |_| true)?;
    let name = format!("Scale from {from} to {to} replicas, overlay: s");
    report.add(&name, cluster.system, started.elapsed().as_secs_f64());
    cluster.remove_services()
}

/// The same containers without any orchestrator, all at once.
pub fn start_bare(cluster: &Cluster, replicas: usize, report: &mut Report) -> Result<()> {
    let hosts = cluster.hosts.len();
    let engine = |n: usize| DockerClient::connect(&cluster.hosts[n % hosts].engine_socket);
    let network = json!({"Name": BARE_NETWORK});
    in_parallel(hosts, |n| engine(n)?.post("/networks/create", &network).map(drop))?;
    for (system, overlay, network) in [
        (BARE, true, Some(BARE_NETWORK)),
        (BARE, false, Some("default")),
        (BARE_WITHOUT_NETWORK, false, None),
    ] {
        measure_start(cluster, system, replicas, overlay, report, || {
            in_parallel(replicas, |n| run_bare(&mut engine(n)?, n, network))
        })?;
        in_parallel(replicas, |n| engine(n)?.delete(&format!("/containers/bare-{n}?force=1")))?;
        cluster.remove_services()?;
    }
    in_parallel(hosts, |n| engine(n)?.delete(&format!("/networks/{BARE_NETWORK}")))
}

fn measure_start(
    cluster: &Cluster,
    system: &'static str,
    replicas: usize,
    overlay: bool,
    report: &mut Report,
    start: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let group = ControlGroup::of(&cluster.lab)?;
    let (started, before) = (Instant::now(), group.cpu_seconds()?);
    start()?;
    let name =
        format!("Start {replicas} replicas, {}", if overlay { "overlay" } else { "no overlay" });
    report.add(&format!("{name}: s"), system, started.elapsed().as_secs_f64());
    let cpu = (group.cpu_seconds()? - before) * 1e3 / replicas as f64;
    report.add(&format!("{name}: CPU ms each"), system, cpu);
    Ok(())
}

pub fn respawn(one: &dyn Orchestrator, report: &mut Report) -> Result<()> {
    let (cluster, mut api) = (one.hosts(), one.client(one.leading_host()?)?);
    let old = one.start(&mut api, Web::of(5))?;
    let mut engine = DockerClient::connect(&cluster.host("w1")?.engine_socket)?;
    let containers = engine.list("/containers/json")?;
    let container = text(&containers.first().context("w1 runs no replica")?["Id"])?;
    let killed = Instant::now();
    engine.post(&format!("/containers/{container}/kill"), &Value::Null)?;
    one.wait_for(&mut api, &|all| all.iter().any(|it| !old.contains(it)))?;
    report.add(RESPAWN_TITLE, cluster.system, killed.elapsed().as_secs_f64());
    one.clear()
}

/// What the engine alone needs to kill a container on a network and to start another.
pub fn respawn_bare(cluster: &Cluster, report: &mut Report) -> Result<()> {
    let mut engine = DockerClient::connect(&cluster.host("w1")?.engine_socket)?;
    engine.post("/networks/create", &json!({"Name": BARE_NETWORK}))?;
    run_bare(&mut engine, 0, Some(BARE_NETWORK))?;
    let killed = Instant::now();
    engine.post("/containers/bare-0/kill", &Value::Null)?;
    run_bare(&mut engine, 1, Some(BARE_NETWORK))?;
    report.add(RESPAWN_TITLE, BARE, killed.elapsed().as_secs_f64());
    (0..2).try_for_each(|n| engine.delete(&format!("/containers/bare-{n}?force=1")))?;
    engine.delete(&format!("/networks/{BARE_NETWORK}"))?;
    cluster.remove_services()
}

fn run_bare(engine: &mut DockerClient, number: usize, network: Option<&str>) -> Result<()> {
    let container = match network {
        Some(network) => json!({"Image": IMAGE, "HostConfig": {"NetworkMode": network}}),
        None => json!({"Image": IMAGE, "NetworkDisabled": true}),
    };
    engine.post(&format!("/containers/create?name=bare-{number}"), &container)?;
    engine.post(&format!("/containers/bare-{number}/start"), &Value::Null).map(drop)
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Loss {
    Worker,
    Leader,
}

pub fn failover(one: &dyn Orchestrator, loss: Loss, report: &mut Report) -> Result<()> {
    let cluster = one.hosts();
    let victim = if loss == Loss::Leader { &one.leading_host()?.name } else { "w1" };
    let mut api = one.client(cluster.host(if victim == "m1" { "m2" } else { "m1" })?)?;
    one.start(&mut api, Web::of(FAILOVER_REPLICAS))?;

    let killed = Instant::now();
    cluster.run(&["kill", victim])?;
    let mut reached = |what: &str| {
        let name = format!("{loss:?} powered off, until {what}: s");
        report.add(&name, cluster.system, killed.elapsed().as_secs_f64());
    };
    if loss == Loss::Leader {
        wait("a write", || {
            // A failed request may have taken its name.
            let name = format!("write-{}", killed.elapsed().as_millis());
            api.post("/services/create", &cluster.service(&name, 0, false)).map(|_| true)
        })?;
        reached("the next write");
    }
    one.wait_for(&mut api, &|all| {
        all.iter().filter(|it| it.host != victim).count() == FAILOVER_REPLICAS
    })?;
    reached("its tasks are replaced");

    one.power_on(victim)?;
    one.clear()
}
