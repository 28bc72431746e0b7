//! Tries the data path port of the other nodes inside WireGuard, over TCP and UDP.
//!
//! The mesh's own probes use another port. They pass a firewall that admits only the hosts'
//! addresses to this one, and that so stops all encrypted traffic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use model::NodeId;
use model::wire::mesh::MeshPhase;
use model::wire::orders::Orders;

use crate::net::probe::{PROBE_INTERVAL, Probe, questions};

/// The pauses, in seconds, after each miss in a row; the last repeats. A node with that many misses
/// is silent. Together they outlast a change of path and a repeated handshake.
const RETRY_PAUSES: [u64; 5] = [1, 2, 4, 5, 5];
/// In a large cluster, a node that has passed is tried again after this for each node. A firewall
/// stops all of them, so some node still finds it soon.
const INTERVAL_PER_NODE: Duration = Duration::from_secs(4);
/// Nodes that are tried at once; in a large cluster they take turns.
const MAX_CONCURRENT: usize = 32;

/// What one node has to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trial {
    pub node: NodeId,
    /// Where its relay has to accept a connection.
    pub address: Ipv4Addr,
    /// Absent unless both nodes have containers on one network.
    pub tunnel: Option<Probe>,
    /// The same probe outside WireGuard, for a network that is not encrypted yet. The reply to either
    /// travels in the clear, so a missing one counts only if this is answered. Behind NAT it is not.
    pub control: Option<Probe>,
}

/// The results of the trials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    step: Option<u64>,
    /// Since this node has applied `step`.
    passed: BTreeSet<NodeId>,
    pub silent: BTreeSet<NodeId>,
}

impl Findings {
    /// Whether they allow this node to acknowledge the ordered step.
    #[must_use]
    pub fn allow(&self, orders: &Orders) -> bool {
        let Some(order) = &orders.cluster.mesh else { return true };
        let has_passed = |node| self.step == Some(order.step) && self.passed.contains(&node);
        targets(orders).all(|(node, _)| match order.phase {
            MeshPhase::Checking => has_passed(node),
            // A failure is reported with the acknowledgement. It cannot hold up the step, because
            // turning encryption off begins with the same.
            MeshPhase::Steady if order.encrypted != order.enforced => {
                has_passed(node) || self.silent.contains(&node)
            }
            MeshPhase::Steady | MeshPhase::Rotating => true,
        })
    }
}

/// Schedules the trials, and keeps their results.
#[derive(Debug, Default)]
pub struct Trials {
    node: NodeId,
    step: Option<u64>,
    peers: BTreeMap<NodeId, TriedPeer>,
}

#[derive(Clone, Copy, Debug, Default)]
struct TriedPeer {
    due_at: Duration,
    misses: usize,
    has_passed: bool,
}

impl Trials {
    /// Those that are due, the longest overdue first. `step` is the one that the data plane has applied, and
    /// `now` the time since the start.
    pub fn due(&mut self, orders: &Orders, step: Option<u64>, now: Duration) -> Vec<Trial> {
        self.node = orders.node.id;
        if std::mem::replace(&mut self.step, step) != step {
            for peer in self.peers.values_mut() {
                (peer.due_at, peer.has_passed) = (now, false);
            }
        }
        let targets = BTreeMap::from_iter(targets(orders).filter(|_| step.is_some()));
        self.peers.retain(|node, _| targets.contains_key(node));
        let mut due = Vec::from_iter(targets);
        due.retain(|(node, _)| self.peers.entry(*node).or_default().due_at <= now);
        due.sort_by_key(|(node, _)| self.peers[node].due_at);
        due.truncate(MAX_CONCURRENT);
        let own = orders.mesh.get(&orders.node.id).filter(|_| !due.is_empty());
        let Some(own) = own else { return Vec::new() };
        let is_checking =
            orders.cluster.mesh.as_ref().is_some_and(|it| it.phase == MeshPhase::Checking);
        let encrypted = questions(orders, |network| orders.encrypts([network]));
        let clear = questions(orders, |network| is_checking && !orders.encrypts([network]));
        let trials = due.into_iter().map(|(node, address)| {
            let tunnel = encrypted.get(&node).copied();
            // A tunnel between IPv6 addresses takes no packet from the mesh, which is IPv4.
            let control =
                clear.get(&node).copied().filter(|it| tunnel.is_none() && it.underlay.is_ipv4());
            let tunnel = tunnel.or(control.map(|it| it.through_mesh(own.address, address)));
            Trial { node, address, tunnel, control }
        });
        trials.collect()
    }

    /// Records the result of a trial that began at `began`.
    pub fn judge(&mut self, node: NodeId, has_passed: bool, began: Duration) {
        let Some(old) = self.peers.get(&node) else { return };
        // The first pause depends on the node's distance in the ring, so that the others take turns.
        let ring = self.peers.range(self.node..).chain(self.peers.range(..self.node));
        let turns = ring.take_while(|it| old.has_passed || *it.0 != node).count();
        let pause =
            PROBE_INTERVAL.max(INTERVAL_PER_NODE * u32::try_from(turns).unwrap_or(u32::MAX));
        let peer = self.peers.entry(node).or_default();
        if has_passed {
            *peer = TriedPeer { due_at: began + pause, misses: 0, has_passed };
        } else {
            peer.misses = (peer.misses + 1).min(RETRY_PAUSES.len());
            peer.due_at = began + Duration::from_secs(RETRY_PAUSES[peer.misses - 1]);
            peer.has_passed = false;
        }
    }

    /// The same if this host could send no probe through the tunnel. That is no fault of the path,
    /// but a network is not switched untried.
    pub fn judge_by_relay(&mut self, trial: &Trial, has_accepted: bool, began: Duration) {
        self.judge(trial.node, has_accepted, began);
        if let Some(peer) = self.peers.get_mut(&trial.node) {
            peer.has_passed &= trial.control.is_none();
        }
    }

    #[must_use]
    pub fn findings(&self) -> Findings {
        let with = |test: fn(&TriedPeer) -> bool| {
            self.peers.iter().filter(|(_, peer)| test(peer)).map(|(node, _)| *node).collect()
        };
        Findings {
            step: self.step,
            passed: with(|it| it.has_passed),
            silent: with(|it| it.misses == RETRY_PAUSES.len()),
        }
    }
}

/// The other live nodes with a key, while something is encrypted or about to be.
fn targets(orders: &Orders) -> impl Iterator<Item = (NodeId, Ipv4Addr)> {
    let order = orders.cluster.mesh.as_ref();
    let is_used =
        order.is_some_and(|it| it.phase == MeshPhase::Checking || !it.encrypted.is_empty());
    orders.mesh.iter().filter_map(move |(node, member)| {
        (is_used && *node != orders.node.id && member.alive && !member.keys.is_empty())
            .then_some((*node, member.address))
    })
}
