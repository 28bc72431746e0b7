//! One published TCP port: accepts connections, picks a task for each, and proxies them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use agent_core::net::hold::Hold;
use agent_core::net::routes::{BackendLocation, IngressBackend, PublishedPort};
use model::Millis;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};
use tracing::debug;
use transport::backoff::Backoff;

use super::drain::ConnectionGuard;
use super::{IngressShared, dial, pump};
use crate::metrics;

/// How long a client is kept waiting while no task takes its connection, outside of updates.
const HOLD_TIMEOUT: Millis = Millis::from_secs(5);
/// Before all tasks are tried again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(400));
/// Targets tried in one round.
const MAX_TARGETS: usize = 8;

/// Takes connections until it is stopped.
pub async fn serve(
    shared: Arc<IngressShared>,
    port: PublishedPort,
    listener: TcpListener,
    turn: Arc<AtomicUsize>,
) {
    while let Ok(place) = shared.places.clone().acquire_owned().await {
        let (client, address) = transport::accept(port, || listener.accept()).await;
        let (shared, turn) = (shared.clone(), turn.clone());
        tokio::spawn(async move {
            let _place = place;
            let address = SocketAddr::new(address.ip().to_canonical(), address.port());
            let http = shared.routes.load().http.get(&port).copied();
            if let Some(is_tls) = http {
                if dial::prepare(&client).is_ok() {
                    Box::pin(shared.http.clone().serve(Box::new(client), address.ip(), is_tls))
                        .await;
                }
                return;
            }
            let service = shared.service_at(port);
            metrics::TAKEN.add(&[&service], 1);
            let _open = metrics::OpenConnection::of(&service);
            let taken = Instant::now();
            let Some((task, _guard)) = find(&shared, port, address, &turn).await else {
                metrics::FAILED.add(&[&service], 1);
                // Reset, as if the port were closed.
                let _ = SockRef::from(&client).set_linger(Some(Duration::ZERO));
                return;
            };
            metrics::CONNECTED.observe(&[&service], taken.elapsed().as_secs_f64());
            if dial::prepare(&client).is_ok() {
                pump::both_ways(client, task).await;
            }
        });
    }
}

async fn find(
    shared: &IngressShared,
    port: PublishedPort,
    client: SocketAddr,
    turn: &AtomicUsize,
) -> Option<(TcpStream, ConnectionGuard)> {
    let (began, mut hold) = (Instant::now(), Hold::new(HOLD_TIMEOUT));
    let mut changes = shared.changed.subscribe();
    let mut backoff = BACKOFF;
    loop {
        changes.borrow_and_update();
        let routes = shared.routes.load_full();
        let published = routes.ports.get(&port)?;
        let targets = &published.targets;
        // Collected first, because a failed attempt changes which nodes are suspect.
        let round: Vec<_> =
            in_order(shared, targets, turn.fetch_add(1, Ordering::Relaxed)).collect();
        for target in round {
            let guard = shared.connections.open(target.task);
            match dial::tcp(shared, target, client).await {
                Ok(stream) => return Some((stream, guard)),
                Err(error) => {
                    metrics::UNREACHED.add(&[&published.service_name], 1);
                    debug!(%port, task = %target.task, %error, "cannot reach a task");
                }
            }
            hold.remaining(began.elapsed().into(), published.is_updating)?;
        }
        let left = hold.remaining(began.elapsed().into(), published.is_updating)?;
        let pause = backoff.next_delay().min(Duration::from_millis(left.0));
        // Either way the tasks are tried again.
        let _ = timeout(pause, changes.changed()).await;
    }
}

/// All targets in turn, those on nodes that recently did not respond last.
pub(super) fn in_order<'a>(
    shared: &'a IngressShared,
    targets: &'a [IngressBackend],
    turn: usize,
) -> impl Iterator<Item = &'a IngressBackend> {
    let start = if targets.is_empty() { 0 } else { turn % targets.len() };
    let all = targets[start..].iter().chain(&targets[..start]);
    let is_suspect = move |target: &&IngressBackend| match target.place {
        BackendLocation::Here(_) => false,
        BackendLocation::Node { address, .. } => shared.suspects.has(&address),
    };
    let good = all.clone().filter(move |target| !is_suspect(target));
    good.chain(all.filter(is_suspect)).take(MAX_TARGETS)
}
