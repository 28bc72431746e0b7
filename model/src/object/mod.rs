//! Stored objects: one struct for each kind of object in the replicated state.
//!
//! Only `State::apply` creates and changes these. They hold what must survive a change of leader
//! and nothing else: heartbeats and acknowledged revisions stay in the leader's memory.

mod acme;
mod automation;
mod cluster;
pub mod generation;
mod incident;
mod network;
mod node;
mod notifications;
mod one_off;
mod operation;
mod outcome;
mod port_status;
mod repository;
mod runs;
mod service;
mod stack;
mod stack_data;
pub mod status_label;
mod task;
mod trial;
mod volume;

use serde::{Deserialize, Serialize};

pub use acme::*;
pub use automation::*;
pub use cluster::*;
pub use incident::*;
pub use network::*;
pub use node::*;
pub use notifications::*;
pub use one_off::*;
pub use operation::*;
pub use outcome::*;
pub use port_status::*;
pub use repository::*;
pub use runs::*;
pub use service::*;
pub use stack::*;
pub use stack_data::*;
pub use task::*;
pub use trial::*;
pub use volume::*;

use crate::time::Timestamp;

/// The position in the log of the last write that a client can see: Docker's `Version.Index`.
///
/// It moves when a spec changes, not when the planner or an agent writes, so that a client's
/// read-modify-write fails only when another client came between.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Version(pub u64);

/// A position in the log: everything up to it has been applied.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Revision(pub u64);

/// Metadata common to all objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    pub version: Version,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}
