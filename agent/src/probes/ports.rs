//! Tries the routed ports of this host's containers: the I/O side of [`agent_core::probes::ports`].

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_core::net::LocalContainer;
use agent_core::net::routes::dial;
use agent_core::probes::ProbeOutcome;
use agent_core::probes::ports::{PortChecker, PortQuery, PortScan, listener};
use agent_core::worker::Worker;
use model::TaskId;
use model::object::PortStatus;
use model::wire::orders::Orders;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::connect::Target;
use crate::dataplane::kernel::netns::Threads;

/// The kernel answers at once, unless the backlog is full or the container drops the packet.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A loop for each container with a port that has not accepted yet.
#[derive(Default)]
pub(super) struct PortLoops(BTreeMap<TaskId, PortLoop>);

struct PortLoop {
    query: PortQuery,
    status: watch::Receiver<Option<PortStatus>>,
    _running: AbortOnDropHandle<()>,
}

impl PortLoops {
    pub(super) fn report(&self, worker: &mut Worker) {
        for (task, checking) in &self.0 {
            let status: Option<PortStatus> = checking.status.borrow().clone();
            if let Some(status) = status {
                worker.ports_checked(*task, &checking.query, status);
            }
        }
    }

    pub(super) fn reconcile(
        &mut self,
        worker: &Worker,
        orders: &Orders,
        local: &BTreeMap<String, LocalContainer>,
        threads: &Threads,
        changed: &Arc<Notify>,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for (task, container, record) in worker.ports_to_check() {
            let start = || {
                let container = local.get(container)?.clone();
                // Only the address that the ingress uses counts.
                let way = dial(orders.tasks.get(&task)?, orders, std::slice::from_ref(&container));
                let addresses = Vec::from_iter(way.map(|way| way.address));
                let target = Target { container, addresses, threads: threads.clone() };
                let checker = PortChecker::new(&record.query, record.status.as_ref());
                let (sender, status) = watch::channel(None);
                let running = tokio::spawn(run(
                    checker,
                    record.query.is_passive,
                    target,
                    sender,
                    changed.clone(),
                ));
                let _running = AbortOnDropHandle::new(running);
                Some(PortLoop { query: record.query.clone(), status, _running })
            };
            let checking =
                before.remove(&task).filter(|it| it.query == record.query).or_else(start);
            self.0.extend(checking.map(|checking| (task, checking)));
        }
    }
}

async fn run(
    mut checker: PortChecker,
    is_passive: bool,
    target: Target,
    status: watch::Sender<Option<PortStatus>>,
    changed: Arc<Notify>,
) {
    while !checker.pending().is_empty() {
        let began = Instant::now();
        let ports = checker.pending();
        let attempt = if is_passive {
            read_sockets(&target, ports).await
        } else {
            scan(&target, ports).await
        };
        let found = checker.finish(attempt);
        if found.is_some() && *status.borrow() != found {
            status.send_replace(found);
            changed.notify_one();
        }
        sleep_until(began + Duration::from_millis(checker.pause().0)).await;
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
        listening.iter().any(|it| it.port() == *port && !it.ip().to_canonical().is_loopback())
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
