//! A task under load: through the ingress, through its peers, and on a `mode: host` port.

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use crate::cluster::{Cluster, SWARMCTL, output, wait_for_tasks};
use crate::open_loop;
use crate::proxies::{self, DOMAIN, HOST_PORT, Layer};
use crate::report::Report;
use crate::usage::{ControlGroup, field};

const INGRESS_PORT: u16 = 8001;
pub const DIRECT: &str = "`mode: host`";

/// Connects to `ADDRESS` whatever the URL's host is. `wrk`'s own summary rounds its figures and
/// varies their units.
const SCRIPT: &str = r#"
local resolve = wrk.resolve
wrk.resolve = function(_, port) resolve(os.getenv("ADDRESS"), port) end
done = function(summary, latency)
  local e = summary.errors
  print("requests " .. summary.requests)
  print("errors " .. e.connect + e.read + e.write + e.status)
  print("p99 " .. latency:percentile(99))
end
"#;

struct Workload {
    name: &'static str,
    /// The host that the client connects to. The task runs on `w1`.
    entry: &'static str,
    path: &'static str,
    flags: &'static [&'static str],
}

const WORKLOADS: [Workload; 5] = [
    Workload { name: "32 connections", entry: "w1", path: "/health", flags: &["-c32"] },
    Workload {
        name: "32 connections via another host",
        entry: "w2",
        path: "/health",
        flags: &["-c32"],
    },
    Workload { name: "1,000 connections", entry: "w1", path: "/health", flags: &["-c1000"] },
    Workload {
        name: "a connection per request",
        entry: "w1",
        path: "/health",
        flags: &["-c32", "-HConnection: close"],
    },
    Workload { name: "1 MB responses", entry: "w1", path: "/bytes?n=1000000", flags: &["-c4"] },
];

pub fn measure(
    cluster: &Cluster,
    layer: Layer,
    round: u32,
    duration: Duration,
    report: &mut Report,
) -> Result<()> {
    let mut api = cluster.api(cluster.leader()?)?;
    let pem = make_certificate()?;
    if layer == Layer::Https {
        let create = r#"echo "$0" | swarmctl secret create --label swarmctl.certificate site -"#;
        cluster.shell("m1", create, &pem)?;
    }
    // Two tasks, because one would confuse a client's direct connections with its proxied ones.
    for (mode, port) in [("ingress", INGRESS_PORT), ("host", HOST_PORT)] {
        let mut service = cluster.service(mode, 1, true);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        service["EndpointSpec"]["Ports"] = json!([
            {"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": port, "PublishMode": mode},
        ]);
        if mode == "ingress" && layer != Layer::Tcp {
            service["Labels"] = json!({"swarmctl.route.path": "/", "swarmctl.route.port": "8080"});
        }
        if mode == "ingress" && layer == Layer::Https {
            service["Labels"]["swarmctl.route.host"] = json!(DOMAIN);
            service["Labels"]["swarmctl.route.tls"] = json!("true");
        }
        api.post("/services/create", &service)?;
    }
    wait_for_tasks(&mut api, 2, |_| true)?;
    let (title, scheme, our_port) = match layer {
        Layer::Tcp => ("Ingress", "http", INGRESS_PORT),
        Layer::Http => ("HTTP route", "http", 80),
        Layer::Https => ("HTTPS route", "https", 443),
    };
    // An earlier build is a peer itself.
    let (has_peers, mut peers) = (cluster.system == SWARMCTL, Vec::new());
    for host in ["w1", "w2"].into_iter().filter(|_| has_peers) {
        peers = proxies::start(cluster, host, layer, &pem)?;
    }
    let mut script = tempfile::NamedTempFile::new()?;
    script.write_all(SCRIPT.as_bytes())?;
    let group = ControlGroup::of(&cluster.lab)?;

    let routes = |entry| {
        let mut routes = vec![(cluster.system, entry, our_port)];
        routes.extend(peers.iter().map(|&(name, port)| (name, entry, port)));
        routes.extend((has_peers && layer != Layer::Https).then_some((DIRECT, "w1", HOST_PORT)));
        let first = round as usize % routes.len();
        routes.rotate_left(first);
        routes
    };
    // wrk's own handshakes would use up the time of a load with many connections.
    let is_measurable =
        |it: &Workload| layer != Layer::Https || matches!(it.flags, ["-c32" | "-c4"]);
    for Workload { name, entry, path, flags } in WORKLOADS.into_iter().filter(is_measurable) {
        for (system, host, port) in routes(entry) {
            let mut wrk = Command::new("wrk");
            wrk.args(flags)
                .args(["-t1", &format!("-d{}", duration.as_secs()), "-s"])
                .arg(script.path());
            wrk.arg(format!("{scheme}://{DOMAIN}:{port}{path}"));
            wrk.env("ADDRESS", &cluster.host(host)?.address);
            let before = group.cpu_seconds()?;
            let summary = output(&mut wrk)?;
            let cpu = group.cpu_seconds()? - before;
            let read =
                |name| field(&summary, name).with_context(|| format!("no {name} in {summary}"));
            let has_served = read("errors")? == 0.0 && read("requests")? > 0.0;
            ensure!(has_served, "requests through {system} failed:\n{summary}");
            report.add(&format!("{title}, {name}: requests per s"), system, read("Requests/sec:")?);
            report.add(
                &format!("{title}, {name}: requests per CPU s"),
                system,
                read("requests")? / cpu,
            );
            report.add(&format!("{title}, {name}: p99 ms"), system, read("p99")? / 1e3);
        }
    }
    for (system, host, port) in routes("w1").into_iter().filter(|_| layer != Layer::Https) {
        let before = group.cpu_seconds()?;
        let samples = open_loop::run(address(cluster, host, port)?, 1_000, duration)?;
        let cpu = group.cpu_seconds()? - before;
        let latencies: Option<Vec<Duration>> =
            samples.iter().map(|sample| sample.latency).collect();
        let mut latencies =
            latencies.with_context(|| format!("requests through {system} failed"))?;
        latencies.sort();
        let name = format!("{title}, 1,000 new connections a second");
        report.add(&format!("{name}: requests per CPU s"), system, samples.len() as f64 / cpu);
        let p99 = latencies[latencies.len() * 99 / 100];
        report.add(&format!("{name}: p99 ms"), system, p99.as_secs_f64() * 1e3);
    }
    ["w1", "w2"].into_iter().try_for_each(|host| proxies::stop(cluster, host))?;
    cluster.remove_services()?;
    if layer == Layer::Https {
        api.delete("/secrets/site")?;
    }
    Ok(())
}

/// A key and its certificate for [`DOMAIN`], in PEM.
fn make_certificate() -> Result<String> {
    let flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -days 90";
    let names = [format!("/CN={DOMAIN}"), format!("subjectAltName=DNS:{DOMAIN}")];
    let mut openssl = Command::new("openssl");
    output(openssl.args(flags.split(' ')).args(["-subj", &names[0], "-addext", &names[1]]))
}

/// Powers `w1` off while new connections to a service with a task on each host enter through `w2`.
pub fn failover(cluster: &Cluster, report: &mut Report) -> Result<()> {
    /// Below the shortest timeout of the data plane: a slower request was sent to the lost host.
    const DELAYED: Duration = Duration::from_millis(250);
    let mut api = cluster.api(cluster.leader()?)?;
    let mut service = cluster.service("web", 0, true);
    service["Mode"] = json!({"Global": {}});
    service["EndpointSpec"]["Ports"] = json!([{"TargetPort": 8080, "PublishedPort": INGRESS_PORT}]);
    api.post("/services/create", &service)?;
    wait_for_tasks(&mut api, cluster.hosts.len(), |_| true)?;
    let entry = address(cluster, "w2", INGRESS_PORT)?;
    // Warms up the path to every task.
    open_loop::run(entry, 200, Duration::from_secs(1))?;

    let load = std::thread::spawn(move || open_loop::run(entry, 200, Duration::from_secs(5)));
    let killed = Instant::now();
    cluster.run(&["kill", "w1"])?;
    let samples = load.join().map_err(|_| anyhow!("the client panicked"))??;
    let last = samples.iter().rfind(|sample| sample.latency.is_none_or(|time| time > DELAYED));
    let slowest = samples.iter().filter_map(|sample| sample.latency).max().unwrap_or_default();
    let failed = samples.iter().filter(|sample| sample.latency.is_none()).count();
    for (what, value) in [
        ("until new connections avoid it: s", last.map_or(0.0, |s| (s.due - killed).as_secs_f64())),
        ("slowest request: s", slowest.as_secs_f64()),
        ("failed requests of 1,000", failed as f64),
    ] {
        report.add(&format!("Worker powered off, {what}"), SWARMCTL, value);
    }
    cluster.run(&["start", "w1"])?;
    cluster.wait_until_ready()?;
    cluster.remove_services()
}

fn address(cluster: &Cluster, host: &str, port: u16) -> Result<SocketAddr> {
    Ok(SocketAddr::new(cluster.host(host)?.address.parse()?, port))
}
