//! The addresses of containers that may have been lost with their node.
//!
//! They are only suspects: a node that is down may be cut off from the managers alone.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::wire::orders::{NetworkMembers, Orders};
use model::{Millis, NodeId, Timestamp};

/// A replica leaves the orders within seconds of its loss, before its silence has been confirmed.
const GRACE_PERIOD: Millis = Millis::from_secs(60);

#[derive(Debug, Default)]
pub struct Suspects {
    /// Of the previous orders: a node's loss and the removal of its tasks can arrive together.
    members: Vec<Arc<NetworkMembers>>,
    /// The node of each address, and when the orders last had it.
    seen: BTreeMap<Ipv4Addr, (NodeId, Timestamp)>,
}

impl Suspects {
    /// Returns the suspects under these orders.
    pub fn follow(&mut self, orders: &Orders, now: Timestamp) -> BTreeSet<Ipv4Addr> {
        let is_alive = |node: &NodeId| {
            *node == orders.node.id || orders.peers.get(node).is_some_and(|peer| peer.alive)
        };
        let current = orders.networks.values().map(|network| network.members.clone()).collect();
        let previous = std::mem::replace(&mut self.members, current);
        let all = previous.iter().chain(&self.members);
        // Every node with a container on a network has a gateway there.
        for members in all.filter(|it| !it.gateways.values().all(is_alive)) {
            let standalone = members.containers.iter().map(|(address, it)| (address, &it.node));
            let lost = members.tasks.iter().chain(standalone).filter(|(_, node)| !is_alive(node));
            self.seen.extend(lost.map(|(address, node)| (*address, (*node, now))));
        }
        self.seen.retain(|_, (node, at)| !is_alive(node) && now.since(*at) < GRACE_PERIOD);
        self.seen.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::names::tests::orders;

    #[test]
    fn task_is_a_suspect_while_its_node_is_down_and_for_a_minute_after_its_removal() {
        let (up, mut down, removed) =
            (orders(), orders(), Orders { node: orders().node, ..Orders::default() });
        down.peers.values_mut().for_each(|peer| peer.alive = false);
        let mut suspects = Suspects::default();
        for (orders, second, is_suspect) in [
            (&up, 0, false),
            (&down, 1, true),
            (&down, 500, true),
            (&up, 501, false),
            (&removed, 600, true),
            (&removed, 659, true),
            (&removed, 660, false),
        ] {
            let expected = BTreeSet::from_iter(is_suspect.then_some(Ipv4Addr::new(10, 1, 0, 11)));
            assert_eq!(suspects.follow(orders, Timestamp(second * 1_000)), expected, "{second} s");
        }
    }
}
