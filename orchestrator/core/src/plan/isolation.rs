//! Detects that the leader itself is cut off or was frozen, so that it does not blame the nodes.
//!
//! It may still hear the agent on its own host. So it is in contact while it hears two nodes.

use model::{Millis, NodeId, Timestamp};

/// After this long without contact, the other nodes have probably failed after all.
const ISOLATION_TIMEOUT: Millis = Millis::from_secs(30);

/// Once contact is back, the remaining nodes get this long to reconnect.
const RECONNECT_GRACE: Millis = Millis::from_secs(8);

/// Contact returns with a heartbeat, which wakes no service.
const RECHECK_INTERVAL: Millis = Millis::from_secs(1);

/// The leader's contact with the nodes, in one term.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Isolation {
    last_node: Option<NodeId>,
    last_heard: Timestamp,
    /// When any node but `last_node` was last heard.
    last_contact: Timestamp,
    /// The longest recent gap in contact.
    gap: Millis,
    gap_began: Timestamp,
    grace_ends: Timestamp,
}

impl Isolation {
    pub(super) fn since(now: Timestamp) -> Isolation {
        Isolation { last_heard: now, last_contact: now, ..Isolation::default() }
    }

    pub(super) fn heard(&mut self, node: NodeId, now: Timestamp) {
        if self.last_node.replace(node) != Some(node) {
            let (gap, has_expired) = (now.since(self.last_contact), self.grace_ends <= now);
            if has_expired {
                self.gap_began = self.last_contact;
            }
            if has_expired || gap > self.gap {
                (self.gap, self.grace_ends) = (gap, now + RECONNECT_GRACE);
            }
            self.last_contact = self.last_heard;
        }
        self.last_heard = self.last_heard.max(now);
    }

    /// Until when the silence of a node may be the leader's fault, given the heartbeat `timeout`.
    pub(super) fn until(&self, down_since: Timestamp, timeout: Millis) -> Option<Timestamp> {
        // Nodes that are cut off together fall silent within a heartbeat period of each other.
        let long = Millis(timeout.0 * 2 / 3);
        let is_isolated = self.last_contact + long <= down_since;
        let was_isolated = self.gap >= long && self.gap_began + long <= down_since;
        let timeout_ends = is_isolated.then_some(down_since + ISOLATION_TIMEOUT);
        timeout_ends.max(was_isolated.then_some(self.grace_ends))
    }

    /// A time before which a result of [`Self::until`] does not expire early.
    pub(super) fn recheck_at(&self, now: Timestamp) -> Timestamp {
        let next = now + RECHECK_INTERVAL;
        if self.grace_ends > now { next.min(self.grace_ends) } else { next }
    }
}
