//! The rules that only released feature levels have. What they do never changes.
//!
//! Today's rules reach them through these seams. What a level lacks is refused by the table of
//! [`Feature`](crate::upgrade::Feature)s.
//!
//! - `forms` lowers commands, reports, orders and records to the cluster's level.
//! - `entries` applies the commands that old levels treat differently.
//! - `migration` brings the state from one level to a higher one.
//! - `status` and [`acme_secrets`] convert between fields and the labels and secrets of level 2.
//! - `task_volumes` locates data without records of volumes, helped by what `volume_nodes` remembers.
//! - This file knows the agents and the snapshots of release 0.1.0.

pub mod acme_secrets;
mod entries;
mod forms;
mod migration;
pub(crate) mod status;
pub(crate) mod task_volumes;
mod volume_nodes;

use model::FeatureLevel;
use model::object::Node;

use super::State;
pub(crate) use forms::Lower;

/// The format of snapshots at levels 1 and 2.
pub(super) const SNAPSHOT_FORMAT: u32 = 1;

/// The level of a snapshot that names none, unless its disk says otherwise.
pub(super) const UNNAMED_LEVEL: FeatureLevel = FeatureLevel::V2;

/// Whether the level is one of release 0.1.0, whose managers may then still take part.
pub(super) fn is_old_level(level: FeatureLevel) -> bool {
    level < FeatureLevel::V3
}

/// Whether the node runs release 0.1.0, which lacks what level 3 added to agents. Entries of level 3
/// depend on this, so it does not follow the latest level.
pub(crate) fn is_old_node(node: &Node) -> bool {
    is_old_level(node.description.supported_level())
}

impl State {
    /// The nodes of release 0.1.0.
    pub fn old_nodes(&self) -> impl Iterator<Item = &Node> {
        self.index.old_nodes.iter().filter_map(|id| self.node(*id)).map(AsRef::as_ref)
    }
}
