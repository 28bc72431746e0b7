//! The cluster's state: persistent maps of objects, their indexes, and queries.
//!
//! A [`State`] is cloned in constant time, so readers, planner and snapshots take a copy while the
//! next entry is applied. Only [`State::apply`] changes it. Objects are behind `Arc`; every index
//! in [`index`] is kept as objects change and can be recreated from them ([`State::verify`]).
//!
//! Read next: `apply` (one entry), `transaction` (how objects are put and dropped), then the
//! commands by object: `cluster`, `rotation`, `service`, `network`, `stack`, `task`; `snapshot` for
//! serialisation, `verify` for the invariants, [`released`] for the rules of old feature levels.

mod access;
mod acme;
mod apply;
mod attachments;
mod audit;
mod cluster;
mod collections;
mod digest;
mod disruption;
mod incidents;
mod index;
mod ingress;
mod keyed;
mod leases;
mod level;
mod network;
pub mod node_filter;
mod notifications;
mod one_off;
mod operations;
mod outcomes;
pub(crate) mod owners;
mod pool;
mod read;
pub mod released;
mod rotation;
mod service;
mod snapshot;
mod stack;
mod staging;
mod task;
mod task_counts;
mod transaction;
mod unreachable;
mod verify;
mod volumes;

use std::sync::Arc;

use imbl::OrdMap;

use model::lease::Lease;
use model::object::{self, Cluster, Revision, StackData, StackHistory, Volume};
use model::{FeatureLevel, NetworkId, Timestamp, id};

use crate::kinds::object_kinds;
pub use digest::Digester;
pub use index::{Claim, NodeUse, Tally};
pub use pool::{AddressPool, gateway};
pub use read::Lookup;
pub use snapshot::SnapshotError;
pub use task_counts::TaskCounts;

pub use cluster::INGRESS;
pub(crate) use cluster::fresh_enough;
use index::Index;
pub(crate) use index::{NodesByLoad, generic, references};
pub(crate) use service::{overlay_networks, template_for};
pub(crate) use task::is_live;
pub(crate) use transaction::Transaction;

pub(crate) type Map<K, V> = OrdMap<K, V>;

macro_rules! state {
    ($(
        $(#[$stored:meta])*
        $kind:ident($id:ident): $one:ident, $all:ident, $from:ident $(, plain $plain:tt)?;
    )+) => {
        /// Everything the cluster knows, after the entry at [`State::revision`].
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct State {
            revision: Revision,
            clock: Timestamp,
            level: FeatureLevel,
            cluster: Option<Arc<Cluster>>,
            $($all: Map<id::$id, Arc<object::$kind>>,)+
            pools: Map<NetworkId, Arc<AddressPool>>,
            stacks: Map<String, Arc<StackHistory>>,
            stack_data: Map<String, Arc<StackData>>,
            /// By service name. Empty below level 3.
            leases: Map<String, Lease>,
            volumes: Map<volumes::VolumeKey, Arc<Volume>>,
            operations: Map<u64, Arc<object::Operation>>,
            repositories: Map<String, Arc<object::Repository>>,
            incidents: Map<object::IncidentKey, object::Incident>,
            access: access::AccessState,
            audit: audit::AuditLog,
            cursors: Cursors,
            index: Index,
        }
    };
}
object_kinds!(state);

/// Where numbers are given from next. They walk round, so that a freed number rests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
struct Cursors {
    /// VXLAN identifiers given so far.
    vni: u32,
    /// Published ports given so far.
    port: u16,
    /// Subnets examined so far.
    subnet: u32,
}
