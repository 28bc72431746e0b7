//! A task under load from `wrk`: through the ingress, through its peers, and on a `mode: host` port.

use std::io::Write as _;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::cluster::{Cluster, SWARMCTL, output, wait_for_tasks};
use crate::report::Report;
use crate::usage::{ControlGroup, field};

const INGRESS_PORT: u16 = 8001;
const HOST_PORT: u16 = 8002;
const HAPROXY_PORT: u16 = 8003;
const TRAEFIK_PORT: u16 = 8004;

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

    for Workload { name, entry, path, flags } in WORKLOADS {
        let mut routes = vec![
            (SWARMCTL, entry, our_port),
            ("HAProxy", entry, HAPROXY_PORT),
            ("`mode: host`", "w1", HOST_PORT),
        ];
        routes.extend(has_traefik.then_some(("Traefik", entry, TRAEFIK_PORT)));
        let first = round as usize % routes.len();
        routes.rotate_left(first);
        for (system, host, port) in routes {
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

/// In front of the task's `mode: host` port.
fn start_haproxy(cluster: &Cluster, host: &str, layer: Layer) -> Result<()> {
    let mode =
        if layer == Layer::Http { "http\noption forwardfor\nhttp-reuse always" } else { "tcp" };
    let config = format!(
        "global
           maxconn 1500
         listen web
           mode {mode}
           option splice-auto
           timeout connect 5s
           timeout client 1m
           timeout server 1m
           bind :{HAPROXY_PORT}
           server task {}:{HOST_PORT}",
        cluster.host("w1")?.address
    );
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
