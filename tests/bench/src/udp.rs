//! A UDP echo task under load: through the ingress, and on a `mode: host` port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::json;

use crate::cluster::{Cluster, SWARMCTL, wait_for_tasks};
use crate::rates::in_parallel;
use crate::report::Report;
use crate::usage::ControlGroup;

const INGRESS_PORT: u16 = 8005;
const HOST_PORT: u16 = 8006;
const CLIENTS: usize = 32;
/// A request counts as lost after this.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The name, the host that clients send to, and the requests of each socket. The task runs on `w1`.
const WORKLOADS: [(&str, &str, usize); 3] = [
    ("32 clients", "w1", usize::MAX),
    ("32 clients via another host", "w2", usize::MAX),
    ("a socket per request via another host", "w2", 1),
];

pub fn measure(
    cluster: &Cluster,
    round: u32,
    duration: Duration,
    report: &mut Report,
) -> Result<()> {
    let mut api = cluster.api(cluster.leader()?)?;
    for (mode, port) in [("ingress", INGRESS_PORT), ("host", HOST_PORT)] {
        let mut service = cluster.service(mode, 1, true);
        service["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["udp-echo", "--port", "8080"]);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        service["EndpointSpec"]["Ports"] = json!([
            {"Protocol": "udp", "TargetPort": 8080, "PublishedPort": port, "PublishMode": mode},
        ]);
        api.post("/services/create", &service)?;
    }
    wait_for_tasks(&mut api, 2, |_| true)?;
    let group = ControlGroup::of(&cluster.lab)?;
    for (name, entry, per_socket) in WORKLOADS {
        let mut routes = [(SWARMCTL, entry, INGRESS_PORT), ("`mode: host`", "w1", HOST_PORT)];
        routes.rotate_left(round as usize % 2);
        for (system, host, port) in routes {
            let to = SocketAddr::new(cluster.host(host)?.address.parse()?, port);
            let before = group.cpu_seconds()?;
            let (answered, lost) = load(to, per_socket, duration)?;
            let cpu = group.cpu_seconds()? - before;
            let mut add = |what, value| report.add(&format!("UDP, {name}: {what}"), system, value);
            add("requests per s", answered / duration.as_secs_f64());
            add("requests per CPU s", answered / cpu);
            add("requests lost", lost);
        }
    }
    cluster.remove_services()
}

/// The numbers of answered and of lost requests. Each client waits for its reply.
fn load(to: SocketAddr, per_socket: usize, duration: Duration) -> Result<(f64, f64)> {
    let (answered, lost) = (AtomicU32::new(0), AtomicU32::new(0));
    let end = Instant::now() + duration;
    in_parallel(CLIENTS, |_| {
        while Instant::now() < end {
            let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.connect(to)?;
            for _ in (0..per_socket).take_while(|_| Instant::now() < end) {
                let count = if echo(&socket).is_ok() { &answered } else { &lost };
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    })?;
    Ok((answered.into_inner().into(), lost.into_inner().into()))
}

fn echo(socket: &UdpSocket) -> io::Result<usize> {
    let mut datagram = [0; 64];
    socket.send(&datagram)?;
    socket.recv(&mut datagram)
}
