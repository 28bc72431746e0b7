//! The leader defers deltas only while it has a backlog, and never one that takes a route away.

use std::collections::BTreeMap;

use model::NodeId;
use model::lifecycle::Desired;
use model::object::Task;
use model::wire::orders::Fence;
use model::wire::session::FromManager;
use orchestrator_core::command::AppliedEntry;
use orchestrator_core::leader::OutgoingFrame;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "deltas-sent",
    "each delta that the leader sends follows on its last frame; none is deferred without a \
     backlog, or when a task has stopped serving",
);

/// The fence of the last orders or delta sent to each node.
pub(super) type Sent = BTreeMap<NodeId, Fence>;

pub(super) fn check_frame(world: &mut SimCluster, sent: &OutgoingFrame) -> Result<(), String> {
    let node = sent.node;
    if let FromManager::Orders { orders } = &sent.frame {
        world.watch.sent.insert(node, orders.fence);
    } else if let FromManager::Delta { delta } = &sent.frame {
        let last = world.watch.sent.insert(node, delta.to);
        if last != Some(delta.from) {
            return Err(format!(
                "node {node} is sent a delta from {:?} after {last:?}",
                delta.from
            ));
        }
    }
    Ok(())
}

/// After the leader has handled these entries.
pub(super) fn check_applied(world: &SimCluster, applied: &[AppliedEntry]) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let serves = |task: &Task| task.status.serves() && task.desired <= Desired::Running;
    let changes = applied.iter().flat_map(|entry| &entry.changes);
    let has_lost_backend = changes.filter_map(|change| change.task.as_ref()).any(|task| {
        task.before.as_deref().is_some_and(serves) && !task.after.as_deref().is_some_and(serves)
    });
    if !has_lost_backend {
        return Ok(());
    }
    reached!();
    match deferred(world).find(|(_, due)| due.revision == state.revision()) {
        Some((node, due)) => Err(format!("delta {due:?} for {node} deferred after a task stopped")),
        None => Ok(()),
    }
}

/// After a plan.
pub(super) fn check_planned(world: &SimCluster) -> Result<(), String> {
    if world.managers.leader.as_ref().is_none_or(|leader| leader.work_queue.has_services()) {
        return Ok(());
    }
    match deferred(world).next() {
        Some((node, due)) => Err(format!("delta {due:?} for {node} deferred without a backlog")),
        None => Ok(()),
    }
}

/// The nodes whose latest orders have not been sent, with the fence of those.
fn deferred(world: &SimCluster) -> impl Iterator<Item = (NodeId, Fence)> {
    world.managers.leader.iter().flat_map(move |leader| {
        leader.sessions.keys().filter_map(move |node| {
            let due = leader.projector.orders_without_tasks(*node)?.fence;
            (world.watch.sent.get(node) != Some(&due)).then_some((*node, due))
        })
    })
}
