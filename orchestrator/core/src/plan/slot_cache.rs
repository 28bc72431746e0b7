//! Remembers the settled slots of a service, so that one task's change does not cost a visit to all.
//!
//! A slot is settled when it needs nothing, has no timer, and uses no budget that other slots share.
//! It stays so until one of its tasks, one of their nodes, or the service changes. Jobs, running
//! rollouts and trials have no settled slots.

use std::collections::BTreeSet;

use model::object::Slot;

#[derive(Clone, Debug, Default)]
pub(super) struct SlotCache {
    settled: BTreeSet<Slot>,
    /// The other slots that have tasks or may need one.
    open: BTreeSet<Slot>,
}

impl SlotCache {
    /// The slots to visit; `None` means all.
    pub(super) fn open(&self) -> Option<&BTreeSet<Slot>> {
        (!self.settled.is_empty()).then_some(&self.open)
    }

    /// The slots to skip. Each holds one of the service's replicas.
    pub(super) fn settled(&self) -> &BTreeSet<Slot> {
        &self.settled
    }

    pub(super) fn mark_dirty(&mut self, slot: Slot) {
        self.settled.remove(&slot);
        self.open.insert(slot);
    }

    /// Records a plan that has dealt with the `visited` slots, and found some of them settled.
    pub(super) fn update(&mut self, visited: impl Iterator<Item = Slot>, settled: Vec<Slot>) {
        self.settled.extend(settled);
        self.open = visited.filter(|slot| !self.settled.contains(slot)).collect();
    }
}
