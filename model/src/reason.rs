//! Typed reasons why a task or a change is waiting.
//!
//! Every planner returns these for what it left undone; they are kept with the task and shown by
//! `ps`, `explain` and in Docker's `Status.Err`.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::storage::VolumeName;
use crate::time::Timestamp;
use crate::{NetworkId, NodeId};

/// Begins the message of a task whose data has copies that cannot be ordered.
pub const AWAITS_CHOICE: &str = "waiting for you to choose a copy";

/// Why a task is not placed, not started, or not replaced yet.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "why")]
pub enum Reason {
    /// No node may take it; for each objection how many nodes raised it (a node is counted once,
    /// under its first objection).
    NoSuitableNode {
        objections: BTreeMap<Objection, u32>,
        /// The only node that was asked, because the task's local volumes are there.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        volumes_on: Option<NodeId>,
    },
    /// The previous task of the slot failed; the next attempt starts then.
    BackOff { until: Timestamp, failures: u32 },
    /// The restart policy does not allow another attempt.
    RestartsExhausted { attempts: u64 },
    /// The slot's older task has not stopped yet.
    OldTaskStopping,
    /// The update works on other slots first.
    UpdateInProgress,
    /// The update stopped and waits for a person.
    UpdatePaused,
    /// A service it depends on has not reached the condition.
    Dependency { service: String, condition: String },
    /// The network has no free address left.
    NoAddress { network: NetworkId },
    /// Its node is silent; it is given up then.
    NodeSilent { node: NodeId, until: Timestamp },
    /// Waits until every node's routing has dropped it.
    Draining { until: Timestamp },
    /// No more starts on this node just now.
    StartLimit { node: NodeId },
    /// It runs on, because its planned stop would leave fewer members available than required.
    /// From feature level 3.
    #[schemars(skip)]
    DisruptionBudget { remaining: u64, required: u64 },
    /// An operation has stopped the users of its volumes. From feature level 3.
    #[schemars(skip)]
    VolumeOperation { number: u64 },
    /// The only node that could take it has a superseded copy of its data. From feature level 3.
    #[schemars(skip)]
    SupersededVolume { name: VolumeName },
}

impl Reason {
    /// The reason in the API's answers, where released clients cannot read a new variant.
    #[must_use]
    pub fn for_clients(&self) -> Reason {
        match self {
            Reason::DisruptionBudget { .. }
            | Reason::VolumeOperation { .. }
            | Reason::SupersededVolume { .. } => Reason::UpdateInProgress,
            Reason::NoSuitableNode { objections, volumes_on } => {
                let mut objections = objections.clone();
                if let Some(nodes) = objections.remove(&Objection::NoEncryption) {
                    *objections.entry(Objection::NotActive).or_default() += nodes;
                }
                Reason::NoSuitableNode { objections, volumes_on: *volumes_on }
            }
            other => other.clone(),
        }
    }

    /// No node was considered, because some have yet to list their volumes. Released clients could not
    /// read a variant of its own.
    pub const AWAITS_INVENTORY: Reason =
        Reason::NoSuitableNode { objections: BTreeMap::new(), volumes_on: None };

    /// Whether it is [`Reason::AWAITS_INVENTORY`].
    #[must_use]
    pub fn awaits_inventory(&self) -> bool {
        *self == Reason::AWAITS_INVENTORY
    }
}

/// Why one node may not take a task. In the order in which nodes are judged.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Objection {
    /// The node is not ready.
    NotReady,
    /// The node is paused or drained.
    NotActive,
    /// A constraint is not met.
    Constraint,
    /// Another platform than the image's.
    Platform,
    /// Not enough CPU, memory or generic resources are unreserved.
    Resources,
    /// A host-mode port is taken.
    HostPort,
    /// The service's tasks on the node have reached the maximum.
    MaxReplicas,
    /// A volume or network driver is missing.
    Plugin,
    /// The task's traffic is encrypted, and the node has no working WireGuard. From feature level 3.
    #[schemars(skip)]
    NoEncryption,
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Objection::NotReady => "not ready",
            Objection::NotActive => "not available for new tasks",
            Objection::Constraint => "scheduling constraints not satisfied",
            Objection::Platform => "unsupported platform",
            Objection::Resources => "insufficient resources",
            Objection::HostPort => "host-mode port already in use",
            Objection::MaxReplicas => "max replicas per node limit exceed",
            Objection::Plugin => "missing plugin",
            Objection::NoEncryption => "encryption not available",
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NoSuitableNode { objections, volumes_on: Some(node) } => {
                write!(f, "waiting for node {node}, which has its local volumes")?;
                let mut objections = objections.keys();
                objections.try_for_each(|objection| write!(f, " ({objection})"))
            }
            Reason::NoSuitableNode { .. } if self.awaits_inventory() => {
                f.write_str("waiting for the nodes to list their volumes")
            }
            Reason::NoSuitableNode { objections, volumes_on: None } => {
                f.write_str("no suitable node")?;
                for (i, (objection, nodes)) in objections.iter().enumerate() {
                    let s = if *nodes == 1 { "" } else { "s" };
                    let open = if i == 0 { " (" } else { "; " };
                    write!(f, "{open}{objection} on {nodes} node{s}")?;
                }
                f.write_str(if objections.is_empty() { "" } else { ")" })
            }
            Reason::BackOff { until, failures } => {
                let s = if *failures == 1 { "" } else { "s" };
                let (hour, minute, second) = until.time_of_day();
                write!(f, "next try at {hour:02}:{minute:02}:{second:02} UTC, ")?;
                write!(f, "after {failures} failure{s}")
            }
            Reason::RestartsExhausted { attempts } => {
                write!(f, "restart policy allows no more than {attempts} attempts")
            }
            Reason::DisruptionBudget { remaining, required } => write!(
                f,
                "waiting for the disruption budget: a stop would leave {remaining} of {required} required members available"
            ),
            Reason::VolumeOperation { number } => {
                write!(f, "waiting for volume operation {number}")
            }
            Reason::SupersededVolume { name } => {
                write!(f, "the node that could take it has an old copy of {name}")
            }
            Reason::OldTaskStopping => f.write_str("waiting for the slot's older task to stop"),
            Reason::UpdateInProgress => f.write_str("the update works on other slots first"),
            Reason::UpdatePaused => f.write_str("the update is paused"),
            Reason::Dependency { service, condition } => {
                write!(f, "waiting for {service} ({condition})")
            }
            Reason::NoAddress { network } => write!(f, "network {network} has no free address"),
            Reason::NodeSilent { node, .. } => write!(f, "node {node} does not respond"),
            Reason::Draining { .. } => f.write_str("draining"),
            Reason::StartLimit { node } => {
                write!(f, "node {node} is starting as many tasks as it may at once")
            }
        }
    }
}
