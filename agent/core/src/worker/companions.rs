//! Remembers which slots have run side by side with a writable mount, and so need not wait for each
//! other's stops.
//!
//! Orders cannot tell: a service that takes a volume over from another looks like one that shares
//! it. What a restart of the agent forgets only makes a start wait.

use std::collections::{BTreeMap, BTreeSet};

use model::exclusive::claims;
use model::object::Slot;
use model::wire::orders::{Orders, TaskOrder};
use model::{ServiceId, TaskId};

use super::mount::WritableMount;
use super::task::TaskProgress;

/// Beyond this many, slots without an order are forgotten. Orders may lack one between two tasks.
const MAX_SLOTS: usize = 4_096;

/// The last round in which each slot was seen running with each of its mounts.
#[derive(Debug, Default)]
pub(super) struct Companions {
    round: u64,
    last_ran: BTreeMap<(ServiceId, Slot), BTreeMap<WritableMount, u64>>,
}

impl Companions {
    /// Notes which writers run now.
    pub fn observe(&mut self, tasks: &mut BTreeMap<TaskId, TaskProgress>, orders: &Orders) {
        self.round += 1;
        for (task, progress) in tasks.iter_mut().filter(|(_, it)| it.writer.has_mounts()) {
            let runs = progress.observed.running().is_some();
            let Some(order) = orders.tasks.get(task).filter(|_| runs) else { continue };
            progress.writer.running_since.get_or_insert(self.round);
            let mounts = progress.writer.mounts.iter().map(|it| (it.clone(), self.round));
            let known = self.last_ran.entry((order.service, order.slot)).or_default();
            // Only those of its latest container, so that mounts named after tasks do not pile up.
            known.retain(|_, round| *round == self.round);
            known.extend(mounts);
        }
        if self.last_ran.len() > MAX_SLOTS {
            let ordered =
                BTreeSet::from_iter(orders.tasks.values().map(|it| (it.service, it.slot)));
            self.last_ran.retain(|slot, _| ordered.contains(slot));
        }
    }

    /// Whether `new` may write to `mount` beside `other`, which has run from the round `since` on.
    pub fn share(
        &self,
        new: &TaskOrder,
        mount: &WritableMount,
        other: &TaskOrder,
        since: u64,
    ) -> bool {
        let is_successor = new.service_name == other.service_name
            && (new.service != other.service || new.slot == other.slot);
        let is_exclusive = || {
            claims(&new.spec)
                .any(|(_, own)| claims(&other.spec).any(|(_, claim)| own.conflicts_with(&claim)))
        };
        let last_ran = self.last_ran.get(&(new.service, new.slot)).and_then(|it| it.get(mount));
        last_ran.is_some_and(|round| *round >= since) && !is_successor && !is_exclusive()
    }
}
