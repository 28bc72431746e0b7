//! The latest inventory of each node, and what of it still has to be written.
//!
//! An agent sends an inventory once. It is compared with the state after each of the node's frames
//! until the two agree, and again after each write, so lost and late proposals are made up for.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::Revision;
use model::wire::inventory::Inventory;

use crate::State;
use crate::command::Command;

#[derive(Debug, Default)]
pub(super) struct Inventories {
    latest: BTreeMap<NodeId, Received>,
    /// The nodes whose inventories the next round compares.
    due: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct Received {
    seq: u64,
    inventory: Inventory,
    /// The node's last report in the log when the state was found to agree.
    agreed: Option<Revision>,
}

impl Inventories {
    pub(super) fn insert(&mut self, node: NodeId, seq: u64, inventory: Inventory) {
        if self.latest.get(&node).is_none_or(|known| known.seq < seq) {
            self.latest.insert(node, Received { seq, inventory, agreed: None });
        }
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.latest.remove(&node);
    }

    /// The node has sent a frame.
    pub(super) fn note(&mut self, node: NodeId) {
        self.due.insert(node);
    }

    /// Cheap if nothing has changed.
    fn compare(&mut self, state: &State, node: NodeId) -> Option<Command> {
        let Received { inventory, agreed, .. } = self.latest.get_mut(&node)?;
        let status = state.node(node).and_then(|node| node.inventory.as_ref());
        let written = Some(status.map_or(Revision(0), |status| status.revision));
        if *agreed == written {
            return None;
        }
        let command = state.inventory_changes(node, inventory);
        if command.is_none() {
            *agreed = written;
        }
        command
    }

    /// Commands with about `size` changes in all.
    pub(super) fn take(&mut self, state: &State, size: usize) -> Vec<Command> {
        let (mut commands, mut count) = (Vec::new(), 0);
        while count < size
            && let Some(node) = self.due.pop_first()
        {
            let Some(command) = self.compare(state, node) else { continue };
            if let Command::ReportVolumes { changes, .. } = &command {
                count += 1 + changes.volumes.len();
            }
            commands.push(command);
        }
        commands
    }
}
