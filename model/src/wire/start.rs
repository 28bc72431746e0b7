//! How a host's agent and its manager share a data directory, and how a cluster is started.
//!
//! The agent runs `orchestrator` with the same `--data-dir` as its own. The certificates in it are
//! the agent's to renew; the manager reloads them when they change.

use serde::{Deserialize, Serialize};

use crate::object::{NodeDescription, Subnet};
use crate::spec::{Availability, ClusterSpec};

/// The folder of the next three, below the data directory.
pub const CERTIFICATES: &str = "certificates";
/// The host's certificate, PEM, below the data directory.
pub const NODE_CERT: &str = "certificates/node.crt";
/// The certificate's key, PEM.
pub const NODE_KEY: &str = "certificates/node.key";
/// The root that the host trusts, PEM.
pub const CA_CERT: &str = "certificates/ca.crt";
/// The agent's own folder: which node the host is, and its last orders.
pub const LEDGER_FOLDER: &str = "ledger";
/// The manager's own folder: log, snapshots, data key. A host that is not a manager any more removes it.
pub const MANAGER_FOLDER: &str = "manager";

/// The variable in which an agent gives its manager the other managers' addresses.
pub const PEERS_VARIABLE: &str = "SWARMCTL_PEERS";

/// The default UDP port of the overlay.
pub const DATA_PATH_PORT: u16 = 4789;

/// The DNS name in every manager's certificate: whom a host expects at 2377.
pub const MANAGER_NAME: &str = "swarm-manager";

/// The settings of a new cluster, passed as JSON to `orchestrator bootstrap --start FILE`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BootstrapConfig {
    pub description: NodeDescription,
    pub availability: Availability,
    pub spec: ClusterSpec,
    /// CIDR; empty means the default.
    pub address_pools: Vec<String>,
    /// The ranges in the host's routes, which the default pools avoid.
    pub subnets_in_use: Vec<Subnet>,
    /// Prefix length of networks; 0 means the default.
    pub subnet_size: u8,
    /// UDP port of the overlay; 0 means [`DATA_PATH_PORT`].
    pub data_path_port: u16,
}
