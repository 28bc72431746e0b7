//! A task under load: through the ingress, through its peers, and on a `mode: host` port.

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use crate::cluster::{Cluster, SWARMCTL, output, wait_for_tasks};
use crate::open_loop;
use crate::report::Report;
use crate::usage::{ControlGroup, field};

const INGRESS_PORT: u16 = 8001;
const HOST_PORT: u16 = 8002;
const HAPROXY_PORT: u16 = 8003;
const TRAEFIK_PORT: u16 = 8004;
const SAME_HEADERS_PORT: u16 = 8005;

/// Makes HAProxy set the headers that every route sets.
const SAME_HEADERS: &str = "
    unique-id-format %[uuid]
    unique-id-header X-Request-Id
    http-request del-header X-Forwarded- -m beg
    http-request set-header X-Real-Ip %[src]
    http-request set-header X-Forwarded-Proto http
    http-request set-header X-Forwarded-Host %[req.hdr(host)]
    http-request set-header X-Forwarded-Port 80
    http-response set-header X-Request-Id %[unique-id]";

/// What the proxies understand.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layer {
    Tcp,
    Http,
}

/// `wrk`'s own summary rounds its figures and varies their units.
const SUMMARY: &str = r#"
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
    // Two tasks, because one would confuse a client's direct connections with its proxied ones.
    for (mode, port) in [("ingress", INGRESS_PORT), ("host", HOST_PORT)] {
        let mut service = cluster.service(mode, 1, true);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        service["EndpointSpec"]["Ports"] = json!([
            {"Protocol": "tcp", "TargetPort": 8080, "PublishedPort": port, "PublishMode": mode},
        ]);
        if mode == "ingress" && layer == Layer::Http {
            service["Labels"] = json!({"swarmctl.route.path": "/", "swarmctl.route.port": "8080"});
        }
        api.post("/services/create", &service)?;
    }
    wait_for_tasks(&mut api, 2, |_| true)?;
    // Debian has no package of it.
    let has_traefik =
        layer == Layer::Http && Command::new("traefik").arg("version").output().is_ok();
    let (title, our_port) =
        if layer == Layer::Http { ("HTTP route", 80) } else { ("Ingress", INGRESS_PORT) };
    for host in ["w1", "w2"] {
        start_haproxy(cluster, host, layer)?;
        if has_traefik {
            start_traefik(cluster, host)?;
        }
    }
    let mut script = tempfile::NamedTempFile::new()?;
    script.write_all(SUMMARY.as_bytes())?;
    let group = ControlGroup::of(&cluster.lab)?;

    let routes = |entry| {
        let mut routes = vec![
            (SWARMCTL, entry, our_port),
            ("HAProxy", entry, HAPROXY_PORT),
            ("`mode: host`", "w1", HOST_PORT),
        ];
        routes.extend((layer == Layer::Http).then_some((
            "HAProxy, same headers",
            entry,
            SAME_HEADERS_PORT,
        )));
        routes.extend(has_traefik.then_some(("Traefik", entry, TRAEFIK_PORT)));
        let first = round as usize % routes.len();
        routes.rotate_left(first);
        routes
    };
    for Workload { name, entry, path, flags } in WORKLOADS {
        for (system, host, port) in routes(entry) {
            let mut wrk = Command::new("wrk");
            wrk.args(flags)
                .args(["-t1", &format!("-d{}", duration.as_secs()), "-s"])
                .arg(script.path());
            wrk.arg(format!("http://{}:{port}{path}", cluster.host(host)?.address));
            let before = group.cpu_seconds()?;
            let summary = output(&mut wrk)?;
            let cpu = group.cpu_seconds()? - before;
            let read =
                |name| field(&summary, name).with_context(|| format!("no {name} in {summary}"));
            ensure!(read("errors")? == 0.0, "requests through {system} failed:\n{summary}");
            report.add(&format!("{title}, {name}: requests per s"), system, read("Requests/sec:")?);
            report.add(
                &format!("{title}, {name}: requests per CPU s"),
                system,
                read("requests")? / cpu,
            );
            report.add(&format!("{title}, {name}: p99 ms"), system, read("p99")? / 1e3);
        }
    }
    for (system, host, port) in routes("w1") {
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
    for host in ["w1", "w2"] {
        cluster.run(&[
            "exec",
            host,
            "sh",
            "-c",
            "kill $(cat /run/peer-*.pid) && rm /run/peer-*.pid",
        ])?;
    }
    cluster.remove_services()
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

/// In front of the task's `mode: host` port.
fn start_haproxy(cluster: &Cluster, host: &str, layer: Layer) -> Result<()> {
    let mode =
        if layer == Layer::Http { "http\noption forwardfor\nhttp-reuse always" } else { "tcp" };
    let task = &cluster.host("w1")?.address;
    let listen = |port| format!("listen p{port}\nbind :{port}\nserver task {task}:{HOST_PORT}\n");
    let mut config = format!(
        "global
           maxconn 1500
         defaults
           mode {mode}
           option splice-auto
           timeout connect 5s
           timeout client 1m
           timeout server 1m
         {}",
        listen(HAPROXY_PORT)
    );
    if layer == Layer::Http {
        config += &(listen(SAME_HEADERS_PORT) + SAME_HEADERS);
    }
    let start =
        r#"echo "$0" >/run/haproxy.cfg && haproxy -D -p /run/peer-haproxy.pid -f /run/haproxy.cfg"#;
    cluster.run(&["exec", host, "sh", "-c", start, &config]).map(drop)
}

/// With as many idle connections to the task as there are clients.
fn start_traefik(cluster: &Cluster, host: &str) -> Result<()> {
    let task = format!("http://{}:{HOST_PORT}", cluster.host("w1")?.address);
    let config = json!({"http": {
        "routers": {"web": {"rule": "PathPrefix(`/`)", "service": "web"}},
        "services": {"web": {"loadBalancer": {"servers": [{"url": task}]}}},
    }});
    let start = format!(
        r#"echo "$0" >/run/traefik.yml
        setsid traefik --entrypoints.web.address=:{TRAEFIK_PORT} --providers.file.filename=/run/traefik.yml \
            --global.checknewversion=false --serverstransport.maxidleconnsperhost=1000 >/dev/null 2>&1 &
        echo $! >/run/peer-traefik.pid
        curl -sf --retry 5 --retry-all-errors http://127.0.0.1:{TRAEFIK_PORT}/health"#
    );
    cluster.run(&["exec", host, "sh", "-c", &start, &config.to_string()]).map(drop)
}
