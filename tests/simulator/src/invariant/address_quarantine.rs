//! An address is reused only when nothing refers to its previous holder.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use model::{Millis, NetworkId, TaskId, TaskState, Timestamp};

use super::super::world::SimCluster;
use super::TaskMove;

pub(super) const DESCRIPTION: (&str, &str) = (
    "address-quarantine",
    "a released address is quarantined for a while, that of a lost task until its node has cleaned up",
);

/// Within this time a network with many addresses reuses none.
const REST: Millis = Millis::from_secs(60);
/// Fewer free addresses than this may all have been given back recently.
const MANY: usize = 120;

/// The holders of addresses, and the release times of free ones.
#[derive(Default)]
pub(super) struct Given {
    held: BTreeMap<TaskId, Vec<(NetworkId, Ipv4Addr)>>,
    back: BTreeMap<(NetworkId, Ipv4Addr), Timestamp>,
}

pub(super) fn check(world: &mut SimCluster, moves: &[TaskMove]) -> Result<(), String> {
    let now = super::leader_time(world);
    let given = &mut world.watch.rest;
    let Some(leader) = &world.managers.leader else { return Ok(()) };
    let state = &world.managers.replicas[leader.manager].state;
    for TaskMove { task, before } in moves {
        let has: Vec<_> = task.attachments.iter().map(|a| (a.network, a.address)).collect();
        let had = given.held.get(&task.id).cloned().unwrap_or_default();
        let lost = task.status.state == TaskState::Orphaned;
        // Removing a node frees its addresses: no report will come from it.
        let node = task.node.filter(|id| state.node(*id).is_some());
        let host = node.and_then(|id| world.by_node.get(&id)).map(|at| &world.hosts[*at]);
        let is_new = before.is_some_and(|b| b.state != TaskState::Orphaned);
        let may_run = host.is_some_and(|host| is_new || host.engine.runs(task.id));
        if lost && has.is_empty() && !had.is_empty() && may_run {
            return Err(format!("task {} is lost, and {had:?} are free", task.id));
        }
        for (network, address) in has.iter().filter(|one| !had.contains(one)) {
            let free = state.pool(*network).map_or(0, |pool| pool.free());
            let rested = given.back.get(&(*network, *address)).map(|at| now.since(*at));
            if free > MANY && !given.back.is_empty() {
                reached!();
            }
            if let Some(rested) = rested.filter(|rested| free > MANY && *rested < REST) {
                return Err(format!("task {} has {address}, free for {rested}", task.id));
            }
        }
        let gone = had.into_iter().filter(|one| !has.contains(one));
        given.back.extend(gone.map(|one| (one, now)));
        if has.is_empty() {
            given.held.remove(&task.id);
        } else {
            given.held.insert(task.id, has);
        }
    }
    Ok(())
}
