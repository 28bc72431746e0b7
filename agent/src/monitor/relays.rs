//! Tries the relays of the nodes to which this one passes clients of published ports and routes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use model::NodeId;
use model::object::HostAlert;
use model::wire::orders::Orders;
use rand::seq::SliceRandom as _;
use transport::Endpoint;

use crate::dataplane::overlay;

/// Allows for one lost SYN.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Nodes that are tried in one sample.
const MAX_TRIED: usize = 4;
/// Failed samples in a row after which a node is reported; one may be a restart.
const MAX_FAILURES: u32 = 2;

#[derive(Default)]
pub(super) struct RelayCheck {
    failures: BTreeMap<NodeId, u32>,
}

impl RelayCheck {
    pub(super) async fn alert(&mut self, orders: &Orders) -> Option<HostAlert> {
        let port = overlay::port(orders);
        let attempts =
            self.next_peers(orders, port).into_iter().map(|(node, address)| async move {
                Endpoint::Tcp(address.to_string()).connect(TIMEOUT).await.is_err().then_some(node)
            });
        let failed = join_all(attempts).await.into_iter().flatten();
        self.failures = failed
            .map(|node| (node, self.failures.get(&node).map_or(1, |it| it.saturating_add(1))))
            .collect();
        let closed = self.failures.iter().filter(|(_, count)| **count >= MAX_FAILURES);
        let hosts =
            Vec::from_iter(closed.filter_map(|(node, _)| Some(&*orders.peers.get(node)?.hostname)));
        (!hosts.is_empty()).then(|| HostAlert {
            critical: true,
            summary: format!(
                "{}{}", HostAlert::CLOSED_RELAYS,
                hosts.join(", ")
            ),
            remedy: format!("Open port {port}/tcp between these hosts, in both directions. If one is behind NAT: `swarmctl network encryption enable`."),
        })
    }

    /// Those that have failed, then random others.
    fn next_peers(&self, orders: &Orders, port: u16) -> Vec<(NodeId, SocketAddr)> {
        let published =
            orders.services.values().filter(|it| !it.ports.is_empty() || !it.routing.is_empty());
        let backends = published.flat_map(|it| it.backends.values());
        // The data plane tries those inside WireGuard.
        let clear = backends.filter(|it| !orders.encrypts(it.addresses.keys().copied()));
        let nodes = BTreeSet::from_iter(clear.map(|it| it.node));
        let mut peers = Vec::from_iter(nodes.into_iter().filter_map(|node| {
            let peer = orders.peers.get(&node).filter(|it| it.alive && node != orders.node.id)?;
            Some((node, SocketAddr::new(peer.address.parse().ok()?, port)))
        }));
        peers.shuffle(&mut rand::rng());
        peers.sort_by_key(|(node, _)| !self.failures.contains_key(node));
        peers.truncate(MAX_TRIED);
        peers
    }
}
