//! The WireGuard mesh between nodes: what the cluster keeps of it.
//!
//! Every change is a series of numbered steps. A step begins when all nodes have acknowledged the
//! one before, so no node stops accepting what another still sends.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{NetworkId, NodeId, Timestamp};

/// Counts the rotations of the nodes' keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    #[must_use]
    pub fn next(self) -> Generation {
        Generation(self.0 + 1)
    }

    /// 0 or 1. Successive generations run side by side, each with its own devices and ports.
    #[must_use]
    pub fn parity(self) -> u16 {
        u16::from(self.0 % 2 == 1)
    }
}

/// A Curve25519 public key.
pub type PublicKey = [u8; 32];

/// A part of the traffic between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    pub everything: bool,
    /// These networks, and the ingress to their tasks.
    pub networks: BTreeSet<NetworkId>,
}

impl Coverage {
    /// Whether it includes the traffic of a task that is on these networks.
    pub fn covers(&self, networks: impl IntoIterator<Item = NetworkId>) -> bool {
        self.everything || networks.into_iter().any(|id| self.networks.contains(&id))
    }

    #[must_use]
    pub fn includes(&self, other: &Coverage) -> bool {
        self.everything || (!other.everything && self.networks.is_superset(&other.networks))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.everything && self.networks.is_empty()
    }
}

/// The mesh in the cluster's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mesh {
    pub order: MeshOrder,
    /// What the steps lead to.
    pub wanted: Coverage,
    /// Another rotation is to follow the current step.
    pub wants_rotation: bool,
    /// All nodes have acknowledged the last step, and none follows.
    pub is_settled: bool,
    pub stepped_at: Timestamp,
    pub rotated_at: Timestamp,
}

/// The current step, the same for all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshOrder {
    pub step: u64,
    pub generation: Generation,
    pub phase: MeshPhase,
    /// What nodes send through the mesh.
    pub encrypted: Coverage,
    /// What they accept only from it. Never more than `encrypted`.
    pub enforced: Coverage,
}

impl MeshOrder {
    /// Those for which nodes have keys, oldest first.
    pub fn generations(&self) -> impl Iterator<Item = Generation> + use<> {
        let next = (self.phase != MeshPhase::Steady).then(|| self.generation.next());
        std::iter::once(self.generation).chain(next)
    }
}

/// What a node has to see before it acknowledges a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MeshPhase {
    /// That it has applied the step. While clear text is still accepted, also whether traffic passes.
    #[default]
    Steady,
    /// That every live node answers with the keys of this generation and the next, so on both ports,
    /// and at the data path port inside WireGuard.
    Checking,
    /// That the keys of the next generation reach every node that those of this one reach.
    Rotating,
}

/// What a node says of its part of the mesh. It is written to the log, so it holds no measurements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshReport {
    /// The last step that it has completed.
    pub step: u64,
    pub keys: BTreeMap<Generation, PublicKey>,
    pub implementation: Option<Implementation>,
    /// Why its devices do not work.
    pub error: Option<String>,
    /// A manager sees it at another address than its own.
    pub is_behind_nat: bool,
    /// Live nodes that its encrypted traffic does not reach; truncated if there are many.
    pub unreachable: BTreeSet<NodeId>,
    /// Those of them that WireGuard reaches, while the data path port is closed inside it. Stored
    /// from feature level 4 on.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub filtered: BTreeSet<NodeId>,
    /// Nodes that it reaches, though a port between them is closed; truncated too.
    pub blocked: BTreeSet<NodeId>,
}

/// Whose WireGuard a node uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Implementation {
    Kernel,
    Userspace,
}
