//! The frames of a session: one long HTTP/2 request from an agent to the leader.
//!
//! `POST /session`. The request's body carries [`FromAgent`] frames, the response body
//! [`FromManager`] frames. A manager that is not the leader answers [`FromManager::NotLeader`] and
//! ends. Bulk data (logs, exec) uses separate streams, `POST /stream/{id}`, opened by the agent
//! when the manager asks with [`FromManager::Open`], so that it never delays a heartbeat.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::inventory::Inventory;
use super::orders::{Fence, Orders, OrdersDelta};
use crate::NodeId;
use crate::lease::Renewal;
use crate::lifecycle::TaskState;
use crate::object::{ContainerStatus, NodeDescription};
use crate::spec::PortConfig;
use crate::time::{Millis, Timestamp};
use crate::{ServiceId, TaskId, object::Revision};

/// The version of these frames. A manager refuses an agent that speaks a newer one.
pub const PROTOCOL: u32 = 1;

/// The maximum multiple of the usual timeout for a peer that may only be slow: a recently slow
/// node, a session, the only manager. A new session costs both sides a handshake and the full
/// orders.
pub const TIMEOUT_FACTOR: u32 = 5;

/// The longest planned absence of an agent: longer ones count as this.
pub const MAX_ABSENCE: Millis = Millis::from_secs(3_600);

/// What an agent understands beyond [`PROTOCOL`]. The default is an agent of the first release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Capabilities {
    /// [`OrdersDelta::backends`].
    pub backend_deltas: bool,
}

impl Capabilities {
    /// Those of this release.
    pub const CURRENT: Capabilities = Capabilities { backend_deltas: true };
}

/// Tells two agents with one identity apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInstance {
    /// Random for each process.
    pub id: u64,
    /// It has received [`FromManager::Duplicate`], and so never takes the original's place.
    pub is_duplicate: bool,
}

/// From an agent to the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FromAgent {
    /// First frame, once.
    Hello {
        protocol: u32,
        description: NodeDescription,
        /// The agent's current orders. Absent when it has none, or has had no session since it
        /// started. It then cannot recognise a deposed leader, so a manager confirms its leadership
        /// with a quorum before the welcome.
        have: Option<Fence>,
        #[serde(default)]
        capabilities: Capabilities,
        /// Older agents send none, and their clones go unnoticed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<AgentInstance>,
    },
    /// At the period that the welcome gave, and at once when `applied` or `awaited` has changed.
    Heartbeat {
        /// Counts up, or is [`NO_ACK`].
        seq: u64,
        /// Names and routes on this node are those of this revision, or newer.
        applied: Revision,
        /// The last heartbeat of an agent that stops gracefully and leaves its containers running: it
        /// will be back within this time. Acknowledged once that is in the log.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        back_within: Option<Millis>,
        /// Services without a task for which HTTP requests are waiting on this node.
        #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
        awaited: BTreeSet<ServiceId>,
        /// Leases to renew, in a heartbeat of their own. Older managers ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        renew: Option<Renewal>,
    },
    /// The latest of every task whose report has not been acknowledged. Sent again, with a new
    /// number, until it has.
    Statuses { seq: u64, statuses: Vec<TaskReport> },
    /// The host has changed.
    Description { description: NodeDescription },
    /// At the start of a session and after each change, but only if orders have asked for it.
    Inventory { seq: u64, inventory: Inventory },
    /// The orders have a gap: send the full orders.
    Resend,
    /// The node leaves the cluster permanently; nothing runs on it any more.
    Leaving,
}

/// The number of a heartbeat that only reports progress. The periodic ones show the agent that the
/// leader is alive.
pub const NO_ACK: u64 = 0;

impl FromAgent {
    /// Whether a manager must confirm its leadership with a quorum before it handles this frame.
    #[must_use]
    pub fn renews_leases(&self) -> bool {
        matches!(self, FromAgent::Heartbeat { renew: Some(_), .. })
    }

    /// The response that does not wait for the leader's loop, so that its work does not count as
    /// silence. A planned stop is answered once it is written.
    #[must_use]
    pub fn immediate_ack(&self) -> Option<FromManager> {
        let FromAgent::Heartbeat { seq, back_within: None, .. } = *self else { return None };
        (seq != NO_ACK).then_some(FromManager::HeartbeatAck { seq })
    }
}

/// From the leader to an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FromManager {
    /// First frame of the leader, repeated when the timing changes. Agents of the first release then
    /// reconnect.
    Welcome {
        node: NodeId,
        term: u64,
        heartbeat: Millis,
        /// The timeout after which the agent considers the leader lost and searches for another.
        silence: Millis,
    },
    /// First and last frame of a manager that does not lead.
    NotLeader {
        /// `host:port`.
        leader: Option<String>,
        managers: BTreeMap<NodeId, String>,
    },
    /// Answers a heartbeat.
    HeartbeatAck { seq: u64 },
    /// The leases that are renewed. Only an agent that has asked gets it.
    LeasesRenewed { renewal: Renewal },
    /// All orders.
    Orders { orders: Box<Orders> },
    /// The changes since the last orders.
    Delta { delta: Box<OrdersDelta> },
    /// The statuses up to this number are in the log.
    StatusAck { seq: u64 },
    /// Open `POST /stream/{stream}` and serve the request over it.
    Open { stream: u64, request: StreamRequest },
    /// First and last frame for an agent whose node has a live session from another host.
    Duplicate,
    /// The node has been removed from the cluster: clean up and forget it.
    Removed,
}

/// The purpose of a stream: a request to the node's engine. The response's status and headers come
/// first, as one frame ([`StreamHead`]); then bytes both ways until either side ends its half.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRequest {
    pub method: String,
    /// Path and query, without a version.
    pub path: String,
    pub headers: Vec<(String, String)>,
}

impl StreamRequest {
    /// The value of a header, whose name may be in any case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// The first frame of a stream's bytes from the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamHead {
    pub status: u16,
    pub headers: Vec<(String, String)>,
}

/// An agent's report on one task: always the latest, never a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    pub task: TaskId,
    pub state: TaskState,
    /// When the task reached it, by the node's clock.
    pub at: Timestamp,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// Why its probes keep a starting or running task out of routing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_ready: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<ContainerStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortConfig>,
}
