//! The latest inventory of each node, and what of it still has to be written.
//!
//! An agent sends an inventory once. It is compared with the state on each of the node's frames until
//! the two agree, and again after each write, so lost and late proposals are made up for.

use std::collections::BTreeMap;

use model::NodeId;
use model::object::Revision;
use model::wire::inventory::Inventory;

use crate::State;
use crate::command::Command;

#[derive(Debug, Default)]
pub(super) struct Inventories {
    latest: BTreeMap<NodeId, Received>,
    unwritten: BTreeMap<NodeId, Command>,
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

    /// Cheap if nothing has changed.
    pub(super) fn compare(&mut self, state: &State, node: NodeId) {
        let Some(Received { inventory, agreed, .. }) = self.latest.get_mut(&node) else { return };
        let status = state.node(node).and_then(|node| node.inventory.as_ref());
        let written = Some(status.map_or(Revision(0), |status| status.revision));
        if *agreed == written {
            return;
        }
        if let Some(command) = state.inventory_changes(node, inventory) {
            self.unwritten.insert(node, command);
        } else {
            self.unwritten.remove(&node);
            *agreed = written;
        }
    }

    /// Commands with about `size` changes in all.
    pub(super) fn take(&mut self, size: usize) -> Vec<Command> {
        let (mut commands, mut count) = (Vec::new(), 0);
        while count < size
            && let Some((_, command)) = self.unwritten.pop_first()
        {
            if let Command::ReportVolumes { changes, .. } = &command {
                count += 1 + changes.volumes.len();
            }
            commands.push(command);
        }
        commands
    }
}
