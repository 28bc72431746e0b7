//! Maintains a replicated service's slot count: adds the lowest free numbers and removes the least
//! valuable slots.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::{Slot, TemplateVersion};

use super::rollout;
use super::service::remove;
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;

/// Returns the slots that remain, without the settled ones. With `stable` the update is held, and new slots get that template.
pub(super) fn plan<'a>(
    work: &mut ServicePlan<'_, 'a>,
    views: &[SlotView<'a>],
    replicas: u64,
    stable: Option<TemplateVersion>,
) -> BTreeSet<Slot> {
    let held: Vec<&SlotView<'a>> = views.iter().filter(|v| v.is_held()).collect();
    let wanted =
        usize::try_from(replicas).unwrap_or(usize::MAX).saturating_sub(work.cache.settled());
    let surplus: BTreeSet<Slot> = surplus(&held, held.len().saturating_sub(wanted));
    let (gone, kept): (Vec<&SlotView<'a>>, Vec<&SlotView<'a>>) =
        views.iter().partition(|v| !v.is_held() || surplus.contains(&v.slot));
    for view in gone {
        remove(work, view);
    }
    let missing = wanted.saturating_sub(kept.len());
    let taken: BTreeSet<Slot> = kept.iter().map(|v| v.slot).collect();
    let free = work.cache.unsettled_from(1).filter(|slot| !taken.contains(slot));
    let free: BTreeSet<Slot> = free.take(missing).collect();
    let filled: Vec<&SlotView<'a>> = views.iter().filter(|v| free.contains(&v.slot)).collect();
    match stable {
        Some(_) => rollout::hold(work, &kept),
        None => rollout::plan(work, &kept, &filled),
    }
    let leaving: BTreeSet<Slot> =
        filled.iter().filter(|v| v.is_leaving()).map(|v| v.slot).collect();
    for &slot in &free {
        let start = TaskStart::fresh(slot, stable.unwrap_or(work.service.template));
        work.start(TaskStart { old_stopping: leaving.contains(&slot), ..start });
    }
    &taken | &free
}

/// The slots to remove: those that do not serve first, then from the nodes with most of them; newer
/// numbers before older.
fn surplus(held: &[&SlotView<'_>], number: usize) -> BTreeSet<Slot> {
    if number == 0 {
        return BTreeSet::new();
    }
    let mut on_node: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut ranked: Vec<(bool, u32, Slot)> = Vec::with_capacity(held.len());
    for view in held {
        let serving = view.live().find(|t| t.status.serves());
        // The nth of its node, by slot number: taking the highest first evens the nodes out.
        let nth = serving.and_then(|t| t.node).map_or(0, |node| {
            let count = on_node.entry(node).or_default();
            *count += 1;
            *count
        });
        ranked.push((serving.is_none(), nth, view.slot));
    }
    ranked.sort_unstable();
    ranked.into_iter().rev().take(number).map(|(_, _, slot)| slot).collect()
}
