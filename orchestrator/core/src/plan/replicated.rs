//! Maintains a replicated service's slot count: adds the lowest free numbers and removes the least
//! valuable slots.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{Slot, TemplateVersion};
use model::{Millis, NodeId, Timestamp};

use super::rollout;
use super::service::remove;
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;
use crate::volumes;

/// Data made within this time counts as equally old, so that replicas that were deployed together
/// go from the highest number down, whichever of them started first.
const SAME_AGE: Millis = Millis::from_secs(60);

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
    let surplus: BTreeSet<Slot> = surplus(work, &held, held.len().saturating_sub(wanted));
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
    let template = stable.unwrap_or_else(|| work.template_for_new_slot());
    for &slot in &free {
        let start = TaskStart::fresh(slot, template);
        work.start(TaskStart { old_stopping: leaving.contains(&slot), ..start });
    }
    &taken | &free
}

/// The slots to remove. Those without local data go first: the ones that do not serve, then from the
/// nodes with most of them; newer numbers before older. The oldest data goes last, serving or not.
fn surplus(work: &ServicePlan<'_, '_>, held: &[&SlotView<'_>], number: usize) -> BTreeSet<Slot> {
    if number == 0 {
        return BTreeSet::new();
    }
    let mut on_node: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut ranked: Vec<(bool, u32, Slot)> = Vec::with_capacity(held.len());
    let mut with_data = Vec::new();
    for view in held {
        if let Some(since) = volumes::data_since(work.plan_builder.state, work.service, view.slot) {
            with_data.push((since, view.slot));
            continue;
        }
        let serving = view.live().find(|t| work.plan_builder.state.serves(t));
        // The nth of its node, by slot number: taking the highest first evens the nodes out.
        let nth = serving.and_then(|t| t.node).map_or(0, |node| {
            let count = on_node.entry(node).or_default();
            *count += 1;
            *count
        });
        ranked.push((serving.is_none(), nth, view.slot));
    }
    ranked.sort_unstable();
    let without_data = ranked.into_iter().rev().map(|(_, _, slot)| slot);
    without_data.chain(newest_first(with_data)).take(number).collect()
}

fn newest_first(mut slots: Vec<(Timestamp, Slot)>) -> impl Iterator<Item = Slot> {
    slots.sort_unstable();
    let mut first_of_age: Option<Timestamp> = None;
    for (since, _) in &mut slots {
        *since = first_of_age.filter(|first| *first + SAME_AGE >= *since).unwrap_or(*since);
        first_of_age = Some(*since);
    }
    slots.sort_unstable();
    slots.into_iter().rev().map(|(_, slot)| slot)
}

#[cfg(test)]
mod tests {
    use model::spec::ServiceMode;

    use super::*;
    use crate::test_kit::{TestCluster, web};

    #[test]
    fn newer_data_goes_first_and_equally_old_data_by_number() {
        let slots = [(900_000, 1), (3_000, 2), (1_000, 3), (2_000, 4)];
        let slots = slots.map(|(since, number)| (Timestamp(since), Slot::Replica(number)));
        assert!(newest_first(slots.to_vec()).eq([1, 4, 3, 2].map(Slot::Replica)));
    }

    #[test]
    fn scale_down_keeps_waiting_slot_with_oldest_data() {
        let mut world = TestCluster::with_workers(0);
        let mounts =
            r#""Mounts":[{"Type":"volume","Source":"d{{.Task.Slot}}","Target":"/d"}],"Image""#;
        world.create(&web(1).replace("\"Image\"", mounts));
        world.settle();
        world.join("w1", 2);
        world.drain("m1");
        for (replicas, running) in [(2, "2 running w1"), (1, "")] {
            world.update("web", |spec| spec.mode = ServiceMode::replicated(replicas));
            world.advance(Millis::from_secs(15));
            assert_eq!(world.running("web"), running);
        }
        assert!(world.show("web").contains("1 pending"));
    }
}
