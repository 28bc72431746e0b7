//! Resets a container's TCP connections with containers that were lost with their node.
//!
//! TCP alone gives up after a quarter of an hour, and never if the program only waits for an answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::time::Duration;

use agent_core::net::vip::{Forget, Removed};
use futures_util::future::join_all;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::dataplane::kernel::sock_diag::TcpConnection;

/// The timeout of a probe, and the pause before the next.
const PROBE_PERIOD: Duration = Duration::from_secs(5);
/// The kernel of a live container refuses this port, and its program notices nothing.
const DISCARD_PORT: u16 = 9;

pub type Addresses = BTreeSet<Ipv4Addr>;

/// Watches one namespace. It does nothing while there are no suspects.
pub async fn run(threads: Threads, netns: Netns, mut suspects: watch::Receiver<Addresses>) {
    let mut silent = Addresses::new();
    loop {
        let current = suspects.borrow_and_update().clone();
        if !current.is_empty() {
            match sweep(&threads, &netns, &current, &silent, PROBE_PERIOD).await {
                Ok(found) => {
                    silent = found;
                    sleep(PROBE_PERIOD).await;
                    continue;
                }
                Err(error) => warn!(%error, "cannot reset connections to lost containers"),
            }
        }
        silent.clear();
        if suspects.changed().await.is_err() {
            return;
        }
    }
}

/// Aborts the connections in the calling thread's namespace that are about to lose their translation.
/// They cannot go on without it, and no sweep could tell afterwards where they led.
pub(super) fn abort_forgotten(what: &BTreeMap<Removed, Forget>) -> io::Result<()> {
    if what.values().all(|it| *it != Forget::All) {
        return Ok(());
    }
    let mut connections = TcpConnection::list()?;
    connections.retain(|it| {
        what.get(&Removed { vip: it.address, backend: it.peer }) == Some(&Forget::All)
    });
    connections.iter().try_for_each(TcpConnection::abort)
}

/// Probes the suspects that the namespace is connected with, and returns the silent ones. Those that
/// were silent before lose their connections.
async fn sweep(
    threads: &Threads,
    netns: &Netns,
    suspects: &Addresses,
    silent_before: &Addresses,
    limit: Duration,
) -> io::Result<Addresses> {
    let mut connections = threads.inside(netns, TcpConnection::list).await?;
    let peers: Addresses = connections.iter().map(|it| it.peer).collect();
    let mut probes = Vec::new();
    for peer in &peers & suspects {
        probes.push(probe(threads.inside(netns, TcpSocket::new_v4).await?, peer, limit));
    }
    let silent: Addresses = join_all(probes).await.into_iter().flatten().collect();
    let lost = &silent & silent_before;
    if !lost.is_empty() {
        connections.retain(|it| lost.contains(&it.peer));
        threads
            .inside(netns, move || connections.iter().try_for_each(TcpConnection::abort))
            .await?;
        info!(?lost, "reset connections to lost containers");
    }
    Ok(silent)
}

/// Returns the peer if it is silent.
async fn probe(socket: TcpSocket, peer: Ipv4Addr, limit: Duration) -> Option<Ipv4Addr> {
    match timeout(limit, socket.connect((peer, DISCARD_PORT).into())).await {
        Ok(outcome) => (outcome.err()?.kind() == ErrorKind::HostUnreachable).then_some(peer),
        Err(_) => Some(peer),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, TcpListener, TcpStream};
    use std::path::Path;

    use super::*;
    use crate::dataplane::kernel::test_namespace::{self, nft};

    #[test]
    fn connection_through_a_virtual_address_ends_with_its_backend_unless_that_has_closed_it() {
        test_namespace::run(|| {
            let listener = TcpListener::bind("0.0.0.0:80").expect("listens");
            nft("table ip test {
                  chain output {
                    type nat hook output priority -100;
                    ip daddr 127.0.0.5 dnat to 127.0.0.2
                  }
                }");
            let [vip, backend] = [5, 2].map(|last| Ipv4Addr::new(127, 0, 0, last));
            let streams =
                [vip, vip, backend].map(|to| TcpStream::connect((to, 80)).expect("connects"));
            drop(listener.accept().expect("the first"));
            for (forget, expected) in
                [(Forget::Idle, [false; 3]), (Forget::All, [false, true, false])]
            {
                abort_forgotten(&[(Removed { vip, backend }, forget)].into()).expect("aborts");
                let is_reset =
                    streams.each_ref().map(|it| it.take_error().expect("read").is_some());
                assert_eq!(is_reset, expected);
            }
        });
    }

    #[test]
    fn only_a_suspect_that_is_silent_twice_loses_its_connections() {
        test_namespace::run(|| {
            let _listener = TcpListener::bind("0.0.0.0:80").expect("listens");
            let [lost, alive, unsuspected] = [2, 3, 4].map(|last| Ipv4Addr::new(127, 0, 0, last));
            let peers: [IpAddr; 4] =
                [lost.into(), lost.to_ipv6_mapped().into(), alive.into(), unsuspected.into()];
            let streams = peers.map(|peer| TcpStream::connect((peer, 80)).expect("connects"));
            nft("table ip test {
                  chain input {
                    type filter hook input priority 0;
                    ip daddr { 127.0.0.2, 127.0.0.4 } drop
                  }
                }");
            let netns = Netns::open(Path::new("/proc/thread-self/ns/net")).expect("a namespace");
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let (runtime, threads) = (runtime.expect("a runtime"), Threads::default());
            let (suspects, mut silent) = (Addresses::from([lost, alive]), Addresses::new());
            for expected in [[false; 4], [true, true, false, false]] {
                let round = sweep(&threads, &netns, &suspects, &silent, Duration::from_millis(50));
                silent = runtime.block_on(round).expect("sweeps");
                let is_reset =
                    streams.each_ref().map(|it| it.take_error().expect("read").is_some());
                assert_eq!(is_reset, expected);
            }
        });
    }
}
