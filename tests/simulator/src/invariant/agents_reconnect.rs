//! An agent that can reach the leader has a session with it.

use model::Millis;

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "agents-reconnect",
    "an agent that runs and reaches the leader has a session with it within 7 s",
);

/// The longest pause between two rounds of calls (3 s), twice, because a call may be lost just
/// before the partition heals; and the call itself over a slow network.
const BOUND: Millis = Millis(7_000);

pub(super) fn check(world: &SimCluster) -> Result<(), String> {
    let Some((leader, _)) = world.managers.leading() else { return Ok(()) };
    let there = &world.hosts[leader.manager];
    if there.paused_until > world.now {
        return Ok(());
    }
    let free = there.troubled.max(there.paused_until).max(leader.since);
    for host in &world.hosts {
        let reaches = host.up && !host.removed && !host.cut_to && !host.cut_from;
        if !reaches || host.session.is_some() || host.paused_until > world.now {
            continue;
        }
        let since = free.max(host.troubled).max(host.paused_until).max(host.lost_at);
        let alone = world.now.since(since);
        reached!();
        if alone > BOUND {
            return Err(format!(
                "{} has had no session for {alone}, and could have one",
                host.name
            ));
        }
    }
    Ok(())
}
