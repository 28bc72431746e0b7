//! Tries the routed ports of this host's containers: the I/O side of [`agent_core::probes::ports`].

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_core::probes::ProbeOutcome;
use agent_core::probes::ports::{PortChecker, PortScan, listener};
use model::object::{ANY_PORT, PortStatus};
use tokio::time::{Instant, sleep_until, timeout};

use super::Reporter;
use super::connect::Target;

/// The kernel answers at once, unless the backlog is full or the container drops the packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn run(
    mut checker: PortChecker,
    is_passive: bool,
    target: Target,
    reporter: Reporter<Option<PortStatus>>,
) {
    while !checker.is_over() {
        let began = Instant::now();
        let ports = checker.pending();
        let attempt = if is_passive {
            read_sockets(&target, ports).await
        } else {
            scan(&target, ports).await
        };
        let found = checker.finish(attempt);
        if found.is_some() {
            reporter.report(&found);
        }
        sleep_until(began + Duration::from(checker.pause())).await;
    }
}

pub(super) async fn scan(target: &Target, ports: &BTreeSet<u16>) -> Result<PortScan, String> {
    if target.addresses.is_empty() {
        return Err("the container has no address that the ingress can use".to_owned());
    }
    let mut found = PortScan::default();
    for &port in ports {
        let sockets = target.sockets_for(target.addresses.clone()).await;
        let sockets =
            sockets.map_err(|error| format!("no socket in its network namespace: {error}"))?;
        match timeout(CONNECT_TIMEOUT, sockets.connect(port)).await {
            Ok(Ok(_)) => {}
            Ok(Err(ProbeOutcome::Fault(why))) => return Err(why),
            Ok(Err(_)) | Err(_) => {
                found.closed.insert(port);
            }
        }
    }
    if !found.closed.is_empty() {
        found.listening = target.inside(|| Ok(listeners())).await.unwrap_or_default();
    }
    Ok(found)
}

async fn read_sockets(target: &Target, ports: &BTreeSet<u16>) -> Result<PortScan, String> {
    let listening = target
        .inside(|| Ok(listeners()))
        .await
        .map_err(|error| format!("cannot list its sockets: {error}"))?;
    let is_open = |port: &u16| {
        let mut reachable = listening.iter().filter(|it| !it.ip().to_canonical().is_loopback());
        reachable.any(|it| [it.port(), ANY_PORT].contains(port))
    };
    let closed: BTreeSet<u16> = ports.iter().copied().filter(|port| !is_open(port)).collect();
    Ok(if closed.is_empty() { PortScan::default() } else { PortScan { closed, listening } })
}

/// The listening TCP sockets in this thread's namespace.
fn listeners() -> Vec<SocketAddr> {
    let mut found: Vec<SocketAddr> = Vec::new();
    for table in ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"] {
        let Ok(file) = File::open(table) else { continue };
        // The kernel lists them before the connections, which may be many.
        found.extend(BufReader::new(file).lines().skip(1).map_while(|line| listener(&line.ok()?)));
    }
    // The resolvers of engine and agent use other addresses of loopback.
    found.retain(|it| it.is_ipv6() || !it.ip().is_loopback() || it.ip() == Ipv4Addr::LOCALHOST);
    found
}
