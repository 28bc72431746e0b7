//! Forced starts: afterwards there is one history, whichever manager returns with whichever disk.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::super::toy::put;
use super::world::{SimCluster, end};
use super::{in_virtual_time, nemesis};
use crate::log::time::{sleep, timeout};
use crate::log::{Log, LogProposeError};

/// Long enough for elections, for refusals and for a manager to start over.
const SOON: Duration = Duration::from_secs(20);

async fn three(seed: u64) -> Arc<SimCluster> {
    let world = SimCluster::new(seed, 3);
    world.network.calm();
    nemesis::begin(&world).await;
    world
}

/// Writes through the leader, waiting for one if needed.
async fn write(world: &SimCluster, key: &str) -> Result<(), String> {
    let written = async {
        loop {
            if let Some((_, leader)) = world.leader()
                && leader.propose(put(key, 1)).await.is_ok()
            {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(SOON, written).await.map_err(|_| format!("{key} is not written"))
}

async fn eventually(what: &str, holds: impl Fn() -> bool) -> Result<(), String> {
    let wait = async {
        while !holds() {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(SOON, wait).await.map_err(|_| format!("not in time: {what}"))
}

/// Does what the leader loop does for a node with the manager role.
async fn wanted(world: &SimCluster, managers: &[usize]) {
    let Some((_, leader)) = world.leader() else { return };
    for at in managers {
        let node = world.host(*at).node;
        let _ = leader.add_learner(node, &node.to_string()).await;
        let _ = leader.promote(node).await;
    }
}

fn has(world: &SimCluster, at: usize, key: &str) -> bool {
    world.log(at).is_some_and(|log| log.state().state.values.contains_key(key))
}

fn is_held(world: &SimCluster, at: usize) -> bool {
    world.log(at).is_some_and(|log| log.left_behind().is_some())
}

async fn close(world: &SimCluster) {
    world.over.store(true, Ordering::Relaxed);
    for at in 0..world.size() {
        if let Some(log) = world.log(at) {
            end(log).await;
        }
    }
}

/// Hosts 0 and 1 have `late`, which host 2 lacks; host 2 continues alone and writes `after`.
async fn split(world: &Arc<SimCluster>, power: bool) -> Result<(), String> {
    write(world, "early").await?;
    eventually("all have it", || (0..3).all(|at| has(world, at, "early"))).await?;
    if power {
        world.crash(2, None).await;
    } else {
        for other in 0..2 {
            world.network.cut(world.host(2).node, world.host(other).node);
            world.network.cut(world.host(other).node, world.host(2).node);
        }
        eventually("the others lead", || world.leader().is_some_and(|(at, _)| at != 2)).await?;
    }
    write(world, "late").await?;
    eventually("both have it", || (0..2).all(|at| has(world, at, "late"))).await?;
    if power {
        world.crash(0, None).await;
        world.crash(1, None).await;
    } else {
        world.stop(2).await;
    }
    world.start_alone(2).await?;
    eventually("it leads", || world.log(2).is_some_and(|l| l.leadership().is_leading)).await?;
    let alone = world.log(2).ok_or("it runs")?;
    alone.propose(put("after", 1)).await.map_err(|e| e.to_string())?;
    Ok(())
}

/// The old managers are back: they are refused, and never accepted as leaders.
async fn refused(world: &Arc<SimCluster>) -> Result<(), String> {
    let wait = async {
        while !(is_held(world, 0) && is_held(world, 1)) {
            if let Some(log) = world.log(2) {
                for at in 0..2 {
                    let node = world.host(at).node;
                    let _ = log.add_learner(node, &node.to_string()).await;
                }
            }
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(SOON, wait).await.map_err(|_| "the old managers take part")?;
    sleep(Duration::from_secs(10)).await;
    for at in 0..2 {
        let log = world.log(at).ok_or("it runs")?;
        let refused = log.propose(put("lost", 1)).await;
        if !matches!(refused, Err(LogProposeError::NotLeader { .. })) {
            return Err(format!("{at} takes what will be lost: {refused:?}"));
        }
        if log.read().await.is_ok() {
            return Err(format!("{at} reads from the old history"));
        }
    }
    let state = world.log(2).ok_or("it runs")?.read().await.map_err(|e| e.to_string())?;
    let keys: Vec<&str> = state.state.values.keys().map(String::as_str).collect();
    if keys != ["after", "early"] {
        return Err(format!("the forced history has {keys:?}"));
    }
    Ok(())
}

#[test]
fn managers_that_were_given_up_are_refused_when_they_get_power_again() {
    for seed in 1..=5 {
        let outcome = in_virtual_time(seed, move || async move {
            let world = three(seed).await;
            split(&world, true).await?;
            world.start(0, None).await;
            world.start(1, None).await;
            refused(&world).await?;
            // Demoted, their logs go; promoted, they begin with nothing.
            for at in 0..2 {
                world.crash(at, None).await;
                world.host(at).wipe();
                world.start(at, None).await;
            }
            let joined = async {
                while !(0..2).all(|at| has(&world, at, "after")) {
                    wanted(&world, &[0, 1]).await;
                    sleep(Duration::from_millis(100)).await;
                }
            };
            timeout(SOON, joined).await.map_err(|_| "they do not join anew")?;
            close(&world).await;
            world.verdict()
        });
        outcome.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

#[test]
fn a_majority_that_was_only_cut_off_gives_way_when_the_network_is_whole_again() {
    for seed in 1..=5 {
        let outcome = in_virtual_time(seed, move || async move {
            let world = three(seed).await;
            split(&world, false).await?;
            write(&world, "late").await?;
            world.network.heal();
            refused(&world).await?;
            close(&world).await;
            world.verdict()
        });
        outcome.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

#[test]
fn managers_that_have_nothing_of_their_own_join_by_themselves() {
    for seed in 1..=5 {
        let outcome = in_virtual_time(seed, move || async move {
            let world = three(seed).await;
            write(&world, "early").await?;
            eventually("all have it", || (0..3).all(|at| has(&world, at, "early"))).await?;
            world.crash(0, None).await;
            world.crash(1, None).await;
            world.stop(2).await;
            world.start_alone(2).await?;
            write(&world, "after").await?;
            world.start(0, None).await;
            world.start(1, None).await;
            let joined = async {
                while !(0..2).all(|at| has(&world, at, "after")) {
                    wanted(&world, &[0, 1]).await;
                    sleep(Duration::from_millis(100)).await;
                }
            };
            timeout(SOON, joined).await.map_err(|_| "they do not join")?;
            let voters = || async {
                while !all_vote(&world) {
                    wanted(&world, &[0, 1]).await;
                    sleep(Duration::from_millis(100)).await;
                }
            };
            timeout(SOON, voters()).await.map_err(|_| "they do not vote")?;
            // Now the one that was alone may go.
            world.crash(2, None).await;
            write(&world, "later").await?;
            close(&world).await;
            world.verdict()
        });
        outcome.unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

fn all_vote(world: &SimCluster) -> bool {
    let voters = |log: Log<_>| {
        log.members().iter().filter(|m| m.member_role == crate::log::MemberRole::Voter).count()
    };
    world.leader().is_some_and(|(_, log)| voters(log) == 3)
}

#[test]
fn a_forced_start_is_refused_while_a_majority_answers() {
    let outcome = in_virtual_time(1, || async {
        let world = three(1).await;
        write(&world, "early").await?;
        world.stop(2).await;
        let refused = world.start_alone(2).await.err().ok_or("it goes on alone")?;
        if !refused.contains("3 of 3 managers answer") {
            return Err(refused);
        }
        world.crash(1, None).await;
        let refused = world.start_alone(2).await.err().ok_or("it goes on alone")?;
        if !refused.contains("2 of 3 managers answer") {
            return Err(refused);
        }
        // Nothing has changed by that.
        world.start(2, None).await;
        write(&world, "later").await?;
        world.crash(0, None).await;
        world.stop(2).await;
        world.start_alone(2).await?;
        write(&world, "after").await?;
        close(&world).await;
        Ok(())
    });
    outcome.expect("a run");
}
