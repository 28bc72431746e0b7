//! Remembers the settled slots of a service, so that one task's change does not cost a visit to all.
//!
//! A slot is settled when it needs nothing, has no timer, and counts for other slots only by its
//! [kind](Settled). It stays so until one of its tasks, one of their nodes, or the service changes.
//! Adding replicas is no such change. Trials and services with a disruption budget have no settled
//! slots.

use std::collections::BTreeSet;

use model::object::Slot;

/// What a settled slot holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Settled {
    /// A task that stays.
    Live,
    /// A serving task that waits for its turn in a rollout.
    Outdated,
    /// A completed task of a job's current run.
    Completed,
}

#[derive(Clone, Debug, Default)]
pub(super) struct SlotCache {
    settled: BTreeSet<Slot>,
    /// Subsets of `settled`.
    outdated: BTreeSet<Slot>,
    completed: BTreeSet<Slot>,
    /// The other slots that have tasks or may need one.
    open: BTreeSet<Slot>,
    /// All slots from number 1 up to this one are settled or open.
    last_contiguous: u64,
}

impl SlotCache {
    /// The slots to visit; `None` means all.
    pub(super) fn open(&self) -> Option<&BTreeSet<Slot>> {
        (!self.settled.is_empty()).then_some(&self.open)
    }

    /// The number of slots to skip.
    pub(super) fn settled(&self) -> usize {
        self.settled.len()
    }

    /// The number of settled slots of one kind.
    pub(super) fn count(&self, kind: Settled) -> u64 {
        let count = match kind {
            Settled::Live => self.settled.len() - self.outdated.len() - self.completed.len(),
            Settled::Outdated => self.outdated.len(),
            Settled::Completed => self.completed.len(),
        };
        count as u64
    }

    /// The numbered slots that are not settled, in ascending order from `first`, which is 0 or 1.
    pub(super) fn unsettled_from(&self, first: u64) -> impl Iterator<Item = Slot> {
        let beyond = self.last_contiguous + 1;
        let open = self.open.range(Slot::Replica(1)..Slot::Replica(beyond)).copied();
        let all = (first..1).map(Slot::Replica).chain(open).chain((beyond..).map(Slot::Replica));
        all.filter(|slot| !self.settled.contains(slot))
    }

    pub(super) fn mark_dirty(&mut self, slot: Slot) {
        if self.settled.remove(&slot) {
            self.outdated.remove(&slot);
            self.completed.remove(&slot);
        }
        self.open.insert(slot);
    }

    /// Opens the outdated slots whose turn comes next.
    pub(super) fn open_outdated(&mut self, count: u64) {
        for _ in 0..count {
            let Some(&next) = self.outdated.first() else { return };
            self.mark_dirty(next);
        }
    }

    /// Records a plan that has dealt with the `visited` slots, and found some of them settled.
    pub(super) fn update(
        &mut self,
        visited: impl Iterator<Item = Slot>,
        settled: &[(Slot, Settled)],
    ) {
        let of_kind = |kind| settled.iter().filter(move |it| it.1 == kind).map(|it| it.0);
        self.settled.extend(settled.iter().map(|(slot, _)| slot));
        self.outdated.extend(of_kind(Settled::Outdated));
        self.completed.extend(of_kind(Settled::Completed));
        let open = visited.filter(|slot| !self.settled.contains(slot)).collect();
        let before = std::mem::replace(&mut self.open, open);

        let is_known = |slot: &Slot| self.settled.contains(slot) || self.open.contains(slot);
        if let Some(&Slot::Replica(gap)) = before.range(Slot::Replica(1)..).find(|s| !is_known(s)) {
            self.last_contiguous = self.last_contiguous.min(gap - 1);
        }
        while is_known(&Slot::Replica(self.last_contiguous + 1)) {
            self.last_contiguous += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// In each step a slot changes, and then it is settled (0), open (1) or empty (2).
        #[test]
        fn no_unsettled_slot_is_skipped(steps in prop::collection::vec((0..8u64, 0..3), 1..60)) {
            let mut cache = SlotCache::default();
            for (number, outcome) in steps {
                let slot = Slot::Replica(number);
                cache.mark_dirty(slot);
                let visited = cache.open.clone().into_iter().filter(|s| outcome < 2 || *s != slot);
                let settled = (outcome == 0).then_some((slot, Settled::Completed));
                cache.update(visited, settled.as_slice());
                for first in [0, 1] {
                    let all = (first..).map(Slot::Replica).filter(|s| !cache.settled.contains(s));
                    prop_assert!(cache.unsettled_from(first).take(10).eq(all.take(10)));
                }
            }
        }
    }
}
