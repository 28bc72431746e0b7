//! Node liveness in the leader's memory: when each node was last seen, and the revision it has applied.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{Node, Revision, Task};
use model::wire::session::TIMEOUT_FACTOR;
use model::{Millis, NodeId, Timestamp};

use super::isolation::Isolation;
use super::lease::Renewals;

/// How long a node is remembered as slow.
const SLOW_NODE_WINDOW: Millis = Millis::from_secs(600);

/// The longest time that a healthy node needs to find a new leader after losing the old one: the
/// managers it dials may be dead, paused or leaderless, and a deposed leader may not know it yet.
const LEADER_SEARCH_TIME: Millis = Millis::from_secs(8);

/// How long an agent may take to report what has happened while it, or its engine, was away.
const CATCH_UP_TIME: Millis = Millis::from_secs(5);

/// An agent waits half a second for the engine to explain an exit, and then has to report it.
const EXIT_NOTICE: Millis = Millis(750);

/// In-memory liveness of all nodes, reset for each term.
#[derive(Clone, Debug, Default)]
pub struct Liveness {
    /// Silence counts from here: the start of the term, or when the timeout was last shortened.
    pub(super) counting_since: Timestamp,
    pub(super) nodes: BTreeMap<NodeId, NodeLiveness>,
    /// Nodes whose hosts do not answer at all.
    gone: BTreeSet<NodeId>,
    pub(super) isolation: Isolation,
    /// The previous leader, and how long it had been silent when this one was elected.
    predecessor: Option<(NodeId, Millis)>,
    /// Up to here every change has been projected and sent to whom it concerns.
    pub(super) projected: Revision,
    pub(crate) renewals: Renewals,
}

/// One node with a session.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeLiveness {
    pub(super) heard_at: Timestamp,
    /// Up to here, it would have reported the end of a task.
    observed_at: Timestamp,
    caught_up_at: Timestamp,
    /// The longest silence that ended within a session, and when: the host was there, only slow.
    slowest: Millis,
    slowest_at: Timestamp,
    /// The revision of the last orders sent to it.
    pub(super) sent: Revision,
    /// The revision that it reported as applied.
    pub(super) applied: Revision,
    /// It has no session, so it receives no orders.
    is_deaf: bool,
    /// It has announced that it is leaving permanently.
    has_left: bool,
    /// Its agent has stopped gracefully, and will be back within this time.
    back_within: Option<Millis>,
}

impl NodeLiveness {
    fn hear(&mut self, now: Timestamp) {
        self.heard_at = self.heard_at.max(now);
        if now >= self.caught_up_at {
            self.observed_at = self.observed_at.max(now);
        }
    }
}

impl Liveness {
    /// A leadership begins.
    #[must_use]
    pub fn since(now: Timestamp) -> Liveness {
        Liveness {
            counting_since: now,
            isolation: Isolation::since(now),
            renewals: Renewals::since(now),
            ..Liveness::default()
        }
    }

    /// This leadership follows that of `node`, from which nothing has come for `silence`.
    pub fn succeeds(&mut self, node: NodeId, silence: Millis) {
        self.predecessor = Some((node, silence));
    }

    /// The timeout has been shortened. Agents kept to the old one until now, so counting starts again.
    pub fn restart_timeouts(&mut self, now: Timestamp) {
        (self.counting_since, self.predecessor) = (now, None);
    }

    /// Since when the node counts as silent. A new leader starts a new count, except for a
    /// predecessor whose host is unreachable. That one keeps at least half of the `usual` timeout.
    pub(super) fn silent_since(&self, node: NodeId, usual: Millis) -> Timestamp {
        let heard = self.heard_at(node);
        let is_lost = |id: NodeId| id == node && heard == Timestamp(0) && self.gone.contains(&id);
        match self.predecessor.filter(|(id, _)| is_lost(*id)) {
            Some((_, silence)) => self.counting_since - silence.min(Millis(usual.0 / 2)),
            None => heard.max(self.counting_since),
        }
    }

    /// The node's agent began a session. Earlier silence does not count as slowness.
    pub fn began(&mut self, node: NodeId, now: Timestamp) {
        self.isolation.heard(node, now);
        let known = self.nodes.entry(node).or_default();
        known.hear(now);
        (known.is_deaf, known.has_left, known.back_within) = (false, false, None);
        // A restarted agent has the routes on its disk, which may be older.
        known.applied = Revision(0);
    }

    /// The node's reports may be behind its containers, so its next heartbeats vouch for none.
    pub fn catches_up(&mut self, node: NodeId, now: Timestamp) {
        self.nodes.entry(node).or_default().caught_up_at = now + CATCH_UP_TIME;
    }

    /// Whether the task's status is known to hold up to that time. A host without power reports no crash.
    pub(crate) fn has_observed(&self, task: &Task, until: Timestamp) -> bool {
        task.node.and_then(|it| self.nodes.get(&it)).is_some_and(|it| it.observed_at >= until)
    }

    /// The agent's session has ended: the node keeps its routes until it has another.
    pub fn ended(&mut self, node: NodeId) {
        let applied = self.acknowledged(node);
        if let Some(known) = self.nodes.get_mut(&node) {
            (known.applied, known.is_deaf) = (applied, true);
        }
    }

    /// A frame of a session. It vouches for the node's tasks only up to a moment ago, and not at all
    /// while the state may lack reports of the node.
    pub(crate) fn heard_in_session(&mut self, node: NodeId, has_reports: bool, now: Timestamp) {
        let before = self.nodes.entry(node).or_default().observed_at;
        self.heard(node, now);
        let known = self.nodes.entry(node).or_default();
        let limit = if has_reports { before } else { before.max(now - EXIT_NOTICE) };
        known.observed_at = known.observed_at.min(limit);
    }

    /// Any other frame of the node's agent.
    pub fn heard(&mut self, node: NodeId, now: Timestamp) {
        self.isolation.heard(node, now);
        let known = self.nodes.entry(node).or_default();
        if known.has_left {
            return;
        }
        if known.heard_at > Timestamp(0) {
            let silent = now.since(known.heard_at);
            if silent >= known.slowest || now.since(known.slowest_at) > SLOW_NODE_WINDOW {
                (known.slowest, known.slowest_at) = (silent, now);
            }
        }
        known.hear(now);
    }

    /// This manager was stalled for this long, until now. The agents' frames are still unread, so
    /// the time does not count against them.
    pub fn slept(&mut self, lost: Millis, now: Timestamp) {
        self.counting_since = now.min(self.counting_since + lost);
        for known in self.nodes.values_mut().filter(|n| n.heard_at > Timestamp(0)) {
            known.heard_at = now.min(known.heard_at + lost);
        }
    }

    /// Records whether the node's host is reachable, independently of its agent. If this returns
    /// true, the value changed: call [`super::WorkQueue::note_host`].
    pub fn answers(&mut self, node: NodeId, answers: bool) -> bool {
        if answers { self.gone.remove(&node) } else { self.gone.insert(node) }
    }

    /// The node's timeout, given the `usual` one. A host that was recently slow but not lost gets
    /// twice its delay, at most [`model::wire::session::TIMEOUT_FACTOR`] times the usual. A node
    /// that this leader has never seen may still be searching for it, unless its host is
    /// unreachable.
    #[must_use]
    pub fn time_limit(&self, node: NodeId, usual: Millis) -> Millis {
        if self.heard_at(node) == Timestamp(0) && !self.gone.contains(&node) {
            return Millis(usual.0 + LEADER_SEARCH_TIME.0);
        }
        let slowest = self.nodes.get(&node).map_or(Millis(0), |n| n.slowest);
        Millis((slowest.0 * 2).clamp(usual.0, usual.0 * u64::from(TIMEOUT_FACTOR)))
    }

    /// Until when this leader suspects itself, and not the node that is down, because it heard no
    /// others either.
    #[must_use]
    pub fn isolated_until(&self, node: &Node, usual: Millis) -> Option<Timestamp> {
        self.isolation.until(node.status.since, usual)
    }

    /// The node reported that its names and routes are at this revision.
    pub fn applied(&mut self, node: NodeId, applied: Revision) {
        let known = self.nodes.entry(node).or_default();
        known.applied = known.applied.max(applied);
    }

    /// Orders of this revision were sent to the node.
    pub fn sent(&mut self, node: NodeId, sent: Revision) {
        let known = self.nodes.entry(node).or_default();
        known.sent = known.sent.max(sent);
    }

    /// Every change up to this revision has been sent to every node that it concerns. A node that
    /// has applied all it was sent counts as having applied this.
    pub fn projected(&mut self, revision: Revision) {
        self.projected = self.projected.max(revision);
    }

    /// The node's agent announced that it is leaving permanently. Later frames do not bring it back.
    pub fn left(&mut self, node: NodeId) {
        self.nodes.entry(node).or_default().has_left = true;
    }

    /// The node's agent announced that it stops, and will be back within this time.
    pub fn stops(&mut self, node: NodeId, back_within: Millis) {
        self.nodes.entry(node).or_default().back_within = Some(back_within);
    }

    /// What the agent announced with [`Self::stops`] in its last session.
    pub(crate) fn back_within(&self, node: NodeId) -> Option<Millis> {
        self.nodes.get(&node)?.back_within
    }

    /// Whether the agent's last announcement was that it is leaving.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|known| known.has_left)
    }

    /// The node has been removed.
    pub fn forget(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Up to which revision the node's names and routes are current.
    #[must_use]
    pub fn acknowledged(&self, node: NodeId) -> Revision {
        self.nodes.get(&node).map_or(Revision(0), |n| {
            let has_all = n.applied >= n.sent && !n.is_deaf;
            if has_all { self.projected.max(n.applied) } else { n.applied }
        })
    }

    /// When this leader last heard from the node; the epoch if never.
    #[must_use]
    pub fn heard_at(&self, node: NodeId) -> Timestamp {
        self.nodes.get(&node).map_or(Timestamp(0), |n| n.heard_at)
    }
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;

    #[test]
    fn the_last_words_of_a_node_that_leaves_do_not_bring_it_back() {
        let (node, now) = (NodeId(Id(1)), Timestamp(1));
        let mut live = Liveness::since(now);
        live.began(node, now);
        live.left(node);
        live.heard(node, Timestamp(9));
        assert_eq!((live.heard_at(node), live.has_left(node)), (now, true));
        live.began(node, Timestamp(12));
        live.heard(node, Timestamp(15));
        assert_eq!(live.heard_at(node), Timestamp(15));
    }

    #[test]
    fn a_node_without_a_session_has_applied_nothing_that_came_since() {
        let (node, now) = (NodeId(Id(1)), Timestamp(1));
        let mut live = Liveness::since(now);
        live.began(node, now);
        live.sent(node, Revision(5));
        live.applied(node, Revision(5));
        live.projected(Revision(8));
        assert_eq!(
            live.acknowledged(node),
            Revision(8),
            "what it was not told does not concern it"
        );
        live.ended(node);
        live.projected(Revision(9));
        assert_eq!(live.acknowledged(node), Revision(8));
        live.began(node, now);
        live.sent(node, Revision(9));
        live.applied(node, Revision(9));
        assert_eq!(live.acknowledged(node), Revision(9));
    }

    #[test]
    fn a_restarted_agent_may_have_older_routes_than_it_acknowledged() {
        let (node, now) = (NodeId(Id(1)), Timestamp(1));
        let mut live = Liveness::since(now);
        live.began(node, now);
        live.applied(node, Revision(5));
        live.began(node, now);
        live.sent(node, Revision(6));
        live.applied(node, Revision(2));
        assert_eq!(live.acknowledged(node), Revision(2));
    }
}
