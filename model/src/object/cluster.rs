//! The cluster itself: its spec, its certificate authority, its join secrets.

pub mod mesh;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{AcmeState, Meta, Notifications};
use crate::spec::ClusterSpec;
use crate::{ClusterId, NodeId, Timestamp};

/// One per cluster, created by the first entry of the log.
#[apply(Option => #[serde(default, skip_serializing_if = "Option::is_none")])]
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub meta: Meta,
    pub spec: ClusterSpec,
    /// Keys the derivation of ids; random, generated at bootstrap.
    pub seed: u64,
    /// Which history of the cluster this is: 0 for the first, random after a forced start.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub incarnation: u64,
    /// Present while nodes run WireGuard; never below level 3.
    pub mesh: Option<mesh::Mesh>,
    pub ca: CaMaterial,
    /// The trust that nodes report when their certificate is from `ca` and they trust only it;
    /// absent until the authority has been rotated for the first time.
    pub trust: Option<NodeTrust>,
    /// The authority that is to follow `ca`, while not every node is of it.
    pub rotation: Option<RootRotation>,
    pub tokens: JoinSecrets,
    /// The default address pools for networks, in CIDR notation.
    pub address_pools: Vec<String>,
    /// Prefix length of such a subnet.
    pub subnet_size: u8,
    /// UDP port of the overlay.
    pub data_path_port: u16,
    /// Authenticates ingress relays between agents; hexadecimal, 32 bytes.
    pub relay_key: String,
    /// The key that unlocks restarted managers; none without autolock.
    pub unlock_key: Option<String>,
    /// Where services have their local volumes, by the service's name, once no task record shows it.
    /// Only at level 2.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeNodes>,
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub volume_scan: super::VolumeScan,
    /// The latest nodes that were removed with data which a user gave up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_up_nodes: Vec<crate::NodeId>,
    /// Empty below level 3, where secrets hold the same.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub acme: AcmeState,
    /// Empty below level 3.
    #[serde(default, skip_serializing_if = "crate::spec::is_zero")]
    pub notifications: Notifications,
}

/// Where a service has its local volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeNodes {
    /// The log position that wrote this.
    pub revision: u64,
    /// Their names.
    pub volumes: BTreeSet<String>,
    /// The node of each slot.
    pub nodes: BTreeMap<u64, NodeId>,
    /// When the task of each slot was created that had them there. Absent: before any task on record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub created: BTreeMap<u64, Timestamp>,
}

/// The root certificate and its key, PEM. Every manager may sign.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaMaterial {
    pub cert_pem: String,
    pub key_pem: String,
}

/// A CA rotation in progress. Nodes get certificates from the new CA and trust both; once all have,
/// the old CA is dropped.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRotation {
    /// The authority that follows.
    pub ca: CaMaterial,
    /// The new authority's name and key, certified by the present one, PEM. Sent along with every
    /// certificate of the new one, so that a host which trusts the present one only trusts it too.
    pub cross_cert_pem: String,
    /// The trust that every node must report.
    pub wanted: NodeTrust,
    /// The same of the present authority.
    pub present: NodeTrust,
    /// The secrets of entry from its end on.
    pub tokens: JoinSecrets,
}

impl RootRotation {
    /// The trust sent to nodes meanwhile: certificates of the new authority, trust in both.
    #[must_use]
    pub fn meanwhile(&self) -> NodeTrust {
        let roots = self.present.roots.union(&self.wanted.roots).cloned().collect();
        NodeTrust { issuer: self.wanted.issuer.clone(), roots }
    }
}

/// The issuer of a host's certificate, and the roots that the host trusts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTrust {
    /// SHA-256 of the name and the public key (both DER, one after the other) of who signed its
    /// certificate, 50 base-36 digits.
    pub issuer: String,
    /// The digests of the root certificates that it trusts, as join tokens carry them.
    pub roots: BTreeSet<String>,
}

/// The secret parts of the join tokens.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSecrets {
    pub worker: String,
    pub manager: String,
}

impl std::fmt::Debug for Cluster {
    /// Without the key and the secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("id", &self.id)
            .field("spec", &self.spec)
            .finish_non_exhaustive()
    }
}
