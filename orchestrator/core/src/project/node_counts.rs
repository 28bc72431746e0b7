//! Reference counts of the nodes that a shared table names.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;

/// How many entries of a table each node has.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeCounts(BTreeMap<NodeId, u32>);

/// Nodes that gained their first entry, and nodes that lost their last.
#[derive(Debug, Default)]
pub(super) struct NodeChanges {
    pub(super) joined: BTreeSet<NodeId>,
    pub(super) left: BTreeSet<NodeId>,
}

impl NodeCounts {
    /// Takes the node of each added and of each removed entry.
    pub(super) fn update(
        &mut self,
        added: impl IntoIterator<Item = NodeId>,
        removed: impl IntoIterator<Item = NodeId>,
    ) -> NodeChanges {
        let mut changes = NodeChanges::default();
        // Additions come first, so that a node whose only entry is replaced is unchanged.
        for node in added {
            let count = self.0.entry(node).or_default();
            *count += 1;
            if *count == 1 {
                changes.joined.insert(node);
            }
        }
        for node in removed {
            let Entry::Occupied(mut count) = self.0.entry(node) else { continue };
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
                changes.left.insert(node);
            }
        }
        changes
    }
}
