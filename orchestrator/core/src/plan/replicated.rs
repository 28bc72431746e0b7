//! Maintains a replicated service's slot count: adds the lowest free numbers and removes the least
//! valuable slots.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeId;
use model::object::{Slot, Task, TemplateVersion};

use super::rollout;
use super::service::remove;
use super::service_plan::{ServicePlan, TaskStart};
use super::slots::SlotView;
use crate::specs::has_failed_update;
use crate::volumes;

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
    // After a stop, a removal or a recovery, it goes on with the data that scaling down had kept.
    let mut former = Vec::new();
    if missing as u64 == replicas {
        former = volumes::slots::resumed(work.state, work.service);
    }
    let free =
        work.cache.unsettled_from(1).filter(|it| !taken.contains(it) && !former.contains(it));
    let free: BTreeSet<Slot> = former.iter().copied().chain(free).take(missing).collect();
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

/// The slots to remove. Those without local data go first: the ones that do not serve or have a failed version, then from the
/// nodes with most of them; newer numbers before older. The oldest data goes last, serving or not.
fn surplus(work: &ServicePlan<'_, '_>, held: &[&SlotView<'_>], number: usize) -> BTreeSet<Slot> {
    if number == 0 {
        return BTreeSet::new();
    }
    let mut on_node: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut ranked: Vec<(bool, u32, Slot)> = Vec::with_capacity(held.len());
    let mut with_data = Vec::new();
    for view in held {
        if let Some(since) = volumes::data_since(work.state, work.service, view.slot) {
            with_data.push((since, view.slot));
            continue;
        }
        let is_bad =
            |it: &Task| has_failed_update(work.service) && work.service.is_current(it.template);
        let serving = view.live().find(|t| work.state.serves(t) && !is_bad(t));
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
    let newest_first = volumes::slots::oldest_first(with_data).into_iter().rev();
    without_data.chain(newest_first).take(number).collect()
}

#[cfg(test)]
mod tests {
    use model::Millis;
    use model::spec::ServiceMode;

    use crate::test_kit::{TestCluster, web};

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
