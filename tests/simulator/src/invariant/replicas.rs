//! Replicas that have applied the same log have the same bytes, however they came to it.

use super::super::managers::Replica;
use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("replicas-agree", "replicas at one position of the log agree byte for byte");

pub(super) fn check(world: &mut SimCluster) -> Result<(), String> {
    // One from a snapshot, the others entry by entry; one follower is enough of the latter.
    let leader = world.managers.leader.as_ref().map_or(0, |l| l.manager);
    let number = world.managers.replicas.len();
    let _ = world.managers.catch_up(leader);
    let first = world.managers.replicas[leader].state.to_bytes();
    let digest = digest_of(&mut world.managers.replicas[leader]);
    for (turn, manager) in (1..number).map(|n| (leader + n) % number).enumerate() {
        match turn {
            0 => drop(world.managers.catch_up(manager)),
            1 => world.managers.install_snapshot(manager),
            _ => break,
        }
        reached!();
        let replica = &mut world.managers.replicas[manager];
        if replica.state.to_bytes() != first || digest_of(replica) != digest {
            return Err(format!("manager {manager} differs from manager {leader}"));
        }
    }
    Ok(())
}

/// Each continues from the digest that it made when it last began to lead.
fn digest_of(replica: &mut Replica) -> u64 {
    replica.digester.digest(&replica.state)
}
