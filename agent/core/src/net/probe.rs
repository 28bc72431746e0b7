//! Detects blocked tunnels by periodically probing each peer through them.
//!
//! A probe is an ARP request in a VXLAN packet. The peer's kernel replies regardless of agent
//! version and of firewall rules for containers, so no reply means that the port between the two
//! hosts is blocked in at least one direction. [`super::mesh::data_port`] sends the same probes
//! inside WireGuard.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use model::wire::orders::{NetworkOrder, Orders};
use model::{NetworkId, NodeId};

use super::overlay::{Mac, mac_of};

/// The interval between probes of a node.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(20);
/// The interval for a node that has not replied for a long time.
const SILENT_PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// Unanswered questions after which the tunnel counts as closed: packets get lost.
const MAX_MISSES: u32 = 3;
/// Nodes probed at once; in a large cluster they take turns.
const MAX_CONCURRENT: usize = 16;

const ARP: [u8; 2] = [0x08, 0x06];
/// Ethernet, IPv4, and how long their addresses are.
const ARP_KIND: [u8; 6] = [0, 1, 8, 0, 6, 4];
const REQUEST: [u8; 2] = [0, 1];
const REPLY: [u8; 2] = [0, 2];

/// The probe of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    pub node: NodeId,
    /// Where its tunnels end.
    pub underlay: IpAddr,
    vni: u32,
    /// The addresses of the two nodes on a network that both are on.
    from: Ipv4Addr,
    to: Ipv4Addr,
    /// That of the frame. The reply goes to the MAC of `from` in any case.
    source: Mac,
}

impl Probe {
    /// Sends the probe of a network that is not encrypted between two addresses of the mesh. It gets
    /// another MAC, because a tunnel that learns drops a static one that comes from elsewhere.
    pub(super) fn through_mesh(self, own: Ipv4Addr, peer: Ipv4Addr) -> Probe {
        Probe { underlay: peer.into(), source: mac_of(own), ..self }
    }

    /// The datagram for the tunnel's port.
    #[must_use]
    pub fn datagram(&self) -> Vec<u8> {
        let [_, vni @ ..] = self.vni.to_be_bytes();
        let vxlan = [&[0x08, 0, 0, 0][..], &vni, &[0]].concat();
        let ethernet = [&mac_of(self.to)[..], &self.source, &ARP].concat();
        let sender = [&mac_of(self.from)[..], &self.from.octets()].concat();
        let target = [&Mac::default()[..], &self.to.octets()].concat();
        [&vxlan[..], &ethernet, &ARP_KIND, &REQUEST, &sender, &target].concat()
    }

    /// Whether an ARP packet, without its Ethernet header, answers this.
    #[must_use]
    pub fn is_answered_by(&self, packet: &[u8]) -> bool {
        let has = |at: usize, what: &[u8]| packet.get(at..at + what.len()) == Some(what);
        has(0, &ARP_KIND)
            && has(6, &REPLY)
            && has(8, &mac_of(self.to))
            && has(14, &self.to.octets())
            && has(24, &self.from.octets())
    }
}

/// The probe state of the other nodes.
#[derive(Clone, Debug, Default)]
pub struct Probes {
    peers: BTreeMap<NodeId, ProbedPeer>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ProbedPeer {
    /// Time since the start; absent before the first question.
    asked: Option<Duration>,
    misses: u32,
}

impl Probes {
    /// The questions that are due, the longest unasked first. `now` is the time since the start.
    pub fn ask(&mut self, orders: &Orders, now: Duration) -> Vec<Probe> {
        let questions = questions(orders, |network| !orders.encrypts([network]));
        self.peers.retain(|node, _| questions.contains_key(node));
        let mut due = Vec::from_iter(questions.into_values());
        due.retain(|question| {
            let peer = self.peers.entry(question.node).or_default();
            let pause =
                if peer.misses > MAX_MISSES { SILENT_PROBE_INTERVAL } else { PROBE_INTERVAL };
            peer.asked.is_none_or(|asked| now >= asked + pause)
        });
        due.sort_by_cached_key(|question| (self.peers[&question.node].asked, question.node));
        due.truncate(MAX_CONCURRENT);
        for question in &due {
            self.peers.entry(question.node).or_default().asked = Some(now);
        }
        due
    }

    /// Records the result of a probe.
    pub fn judge(&mut self, node: NodeId, has_replied: bool) {
        if let Some(peer) = self.peers.get_mut(&node) {
            peer.misses = if has_replied { 0 } else { peer.misses.saturating_add(1) };
        }
    }

    /// The nodes whose tunnels are closed.
    #[must_use]
    pub fn silent(&self) -> BTreeSet<NodeId> {
        let silent = self.peers.iter().filter(|(_, peer)| peer.misses >= MAX_MISSES);
        silent.map(|(node, _)| *node).collect()
    }
}

/// One for each live node that has a container on a selected network that this one is on too.
pub(super) fn questions(
    orders: &Orders,
    selects: impl Fn(NetworkId) -> bool,
) -> BTreeMap<NodeId, Probe> {
    let mut questions = BTreeMap::new();
    for network in orders.networks.values().filter(|it| selects(it.id)) {
        let standalone = network.members.containers.values().map(|it| it.node);
        let busy: BTreeSet<NodeId> =
            network.members.tasks.values().copied().chain(standalone).collect();
        if !busy.contains(&orders.node.id) {
            continue;
        }
        for (address, node) in &network.members.gateways {
            if *node != orders.node.id
                && busy.contains(node)
                && !questions.contains_key(node)
                && let Some(question) = question(orders, network, *node, *address)
            {
                questions.insert(*node, question);
            }
        }
    }
    questions
}

fn question(orders: &Orders, network: &NetworkOrder, node: NodeId, to: Ipv4Addr) -> Option<Probe> {
    orders.peers.get(&node).filter(|peer| peer.alive)?;
    let underlay = orders.peer_address(node, [network.id])?;
    if underlay == IpAddr::V4(network.gateway) {
        // It would take the question for its own.
        return None;
    }
    let from = network.gateway;
    Some(Probe { node, underlay, vni: network.vni, from, to, source: mac_of(from) })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::net::names::tests::{HERE, NET_A, THERE, orders};

    const SECOND: Duration = Duration::from_secs(1);

    fn first_question() -> Probe {
        let asked = Probes::default().ask(&orders(), Duration::ZERO);
        assert_eq!(asked.len(), 1, "{asked:?}");
        asked[0]
    }

    #[test]
    fn the_question_is_an_arp_request_in_a_vxlan_packet() {
        let question = first_question();
        assert_eq!((question.node, question.underlay.to_string()), (THERE, "192.0.2.2".into()));
        let datagram = question.datagram();
        assert_eq!(datagram.len(), 50);
        assert_eq!(datagram[..8], [8, 0, 0, 0, 0, 0, 1, 0]);
        let mut answer = datagram[22..].to_vec();
        assert!(!question.is_answered_by(&answer), "a question is no answer");
        let (netns_client, asked) = (answer[8..18].to_vec(), question.to.octets());
        answer[7] = 2;
        answer[8..14].copy_from_slice(&mac_of(question.to));
        answer[14..18].copy_from_slice(&asked);
        answer[18..28].copy_from_slice(&netns_client);
        assert!(question.is_answered_by(&answer));
        answer[17] ^= 1;
        assert!(!question.is_answered_by(&answer), "somebody else's");
        assert!(!question.is_answered_by(&answer[..20]));
    }

    #[test]
    fn a_tunnel_is_closed_after_three_misses_in_a_row_and_open_with_one_answer() {
        let orders = orders();
        let mut probes = Probes::default();
        let mut now = Duration::ZERO;
        for misses in 0..5 {
            assert_eq!(probes.silent().is_empty(), misses < 3, "{misses} misses");
            assert_eq!(probes.ask(&orders, now).len(), 1);
            assert_eq!(probes.ask(&orders, now + SECOND), [], "asked just now");
            probes.judge(THERE, false);
            now += SILENT_PROBE_INTERVAL;
        }
        assert_eq!(probes.ask(&orders, now).len(), 1);
        probes.judge(THERE, true);
        assert_eq!(probes.silent(), BTreeSet::new());
    }

    #[test]
    fn only_live_nodes_with_tasks_on_a_shared_network_are_asked() {
        let asked = |orders: &Orders| Probes::default().ask(orders, Duration::ZERO).len();
        let mut dead = orders();
        dead.peers.values_mut().for_each(|peer| peer.alive = false);
        assert_eq!(asked(&dead), 0);
        for left in [HERE, THERE] {
            let mut alone = orders();
            let network = alone.networks.get_mut(&NET_A).expect("the network");
            let tasks = &mut Arc::make_mut(&mut network.members).tasks;
            *tasks = tasks.clone().into_iter().filter(|(_, node)| *node == left).collect();
            assert_eq!(asked(&alone), 0);
        }
    }

    #[test]
    fn in_a_large_cluster_every_node_has_its_turn() {
        let mut orders = orders();
        let network = orders.networks.get_mut(&NET_A).expect("the network");
        let members = Arc::make_mut(&mut network.members);
        for number in 0..100u8 {
            let node = NodeId(model::Id(1_000 + u128::from(number)));
            members.tasks.insert(Ipv4Addr::new(10, 1, 1, number), node);
            members.gateways.insert(Ipv4Addr::new(10, 1, 2, number), node);
            orders.peers.insert(node, orders.peers[&THERE].clone());
        }
        let mut probes = Probes::default();
        let mut asked = BTreeSet::new();
        for round in 0..7 {
            let questions = probes.ask(&orders, SECOND * 5 * round);
            assert!(questions.len() <= MAX_CONCURRENT);
            asked.extend(questions.iter().map(|question| question.node));
        }
        assert_eq!(asked.len(), 101);
    }
}
