//! The rules that only released feature levels have. What they do never changes.
//!
//! Today's rules reach them through these seams. What a level lacks is refused by the table of
//! [`Feature`](crate::upgrade::Feature)s.
//!
//! - `forms` lowers commands, reports, orders and records to the cluster's level.
//! - `level1`, `level2` and `level3` each say what that level and those below it omit or decide
//!   otherwise. To drop the oldest level, delete its file and the calls to it.
//! - `migration` brings the state from one level to a higher one, and [`behaviour`] tells users what
//!   that changes.
//! - `status` and [`acme_secrets`] convert between fields and the labels and secrets of level 2.
//! - `task_volumes` locates data without records of volumes, helped by what `volume_nodes` remembers.
//! - This file knows the agents and the snapshots of release 0.1.0.

/// Declares the level of a file, and a test for each of today's rules that it goes without.
macro_rules! omissions {
    (up to $level:ident; $($(#[$doc:meta])+ $name:ident;)+) => {
        pub(in crate::state) fn applies(at: &impl AtLevel) -> bool {
            at.rules() <= model::FeatureLevel::$level
        }

        $($(#[$doc])+ pub(crate) fn $name(at: &impl AtLevel) -> bool { applies(at) })+
    };
}

pub mod acme_secrets;
pub mod behaviour;
mod forms;
pub(crate) mod level1;
pub(crate) mod level2;
pub(crate) mod level3;
mod migration;
pub(crate) mod status;
pub(crate) mod task_volumes;
mod volume_nodes;

use model::FeatureLevel;
use model::object::{Node, NodeDescription};

use super::{State, Transaction};
use crate::command::{Command, CommandError, Response};
pub(crate) use forms::Lower;

/// The format of snapshots at levels 1 and 2.
pub(super) const SNAPSHOT_FORMAT: u32 = 1;

/// The level of a snapshot that names none, unless its disk says otherwise.
pub(super) const UNNAMED_LEVEL: FeatureLevel = FeatureLevel::V2;

/// Whether the node runs release 0.1.0, which lacks what level 3 added to agents. Entries of level 3
/// depend on this, so it does not follow the latest level.
pub(crate) fn is_old_node(node: &Node) -> bool {
    level2::applies(&node.description)
}

impl State {
    /// The nodes of release 0.1.0.
    pub fn old_nodes(&self) -> impl Iterator<Item = &Node> {
        self.index.old_nodes.iter().filter_map(|id| self.node(*id)).map(AsRef::as_ref)
    }
}

/// Something that follows the rules of one level.
pub(crate) trait AtLevel {
    fn rules(&self) -> FeatureLevel;
}

impl AtLevel for FeatureLevel {
    fn rules(&self) -> FeatureLevel {
        *self
    }
}

impl AtLevel for State {
    fn rules(&self) -> FeatureLevel {
        self.level
    }
}

impl AtLevel for Transaction<'_> {
    fn rules(&self) -> FeatureLevel {
        self.level
    }
}

impl AtLevel for NodeDescription {
    fn rules(&self) -> FeatureLevel {
        self.supported_level()
    }
}

impl Transaction<'_> {
    /// Applies or refuses a command as a released level does. `None` leaves it to today's rules.
    pub(super) fn apply_released(
        &mut self,
        command: &Command,
    ) -> Result<Option<Response>, CommandError> {
        if let Some(response) = self.apply_level_1(command)? {
            return Ok(Some(response));
        }
        Ok(self.apply_level_2(command)?.or_else(|| self.apply_level_3(command)))
    }
}
