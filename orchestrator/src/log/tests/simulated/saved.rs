//! Disks that are restored from a backup: nothing acknowledged is lost, and the manager catches up.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::toy::put;
use super::world::SimCluster;
use super::{in_virtual_time, nemesis, seeds};
use crate::log::time::{Instant, sleep, timeout};

/// How long disks are put back and managers lost.
const TROUBLE: Duration = Duration::from_secs(20);
/// How long everything may take to be well again.
const BOUND: Duration = Duration::from_secs(60);

/// Waits until every manager has what the leader has.
async fn caught_up(world: &SimCluster) -> Result<(), String> {
    let wait = async {
        loop {
            let last = world.leader().map(|(_, leader)| leader.extent().last);
            let all = (0..world.size()).all(|at| {
                let applied = world.log(at).map(|log| log.extent().applied);
                applied.is_some() && applied >= last
            });
            if last.is_some() && all {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(BOUND, wait).await.map_err(|_| "a manager does not catch up".to_owned())
}

/// One fault at a time: a disk is put back, or a manager is lost as soon as that one runs.
async fn live_through(seed: u64) -> Result<Vec<String>, String> {
    let mut random = SmallRng::seed_from_u64(seed);
    let world = SimCluster::new(seed, if seed.is_multiple_of(4) { 5 } else { 3 });
    nemesis::begin(&world).await;
    let clients: Vec<_> =
        (1..=3).map(|number| tokio::spawn(world.clone().client(number, seed))).collect();
    let until = Instant::now() + TROUBLE;
    while Instant::now() < until {
        let at = random.random_range(0..world.size());
        let saved = world.host(at).save();
        sleep(Duration::from_millis(random.random_range(100..3_000))).await;
        world.note(format!("{at} gets an old disk"));
        world.crash(at, None).await;
        world.host(at).put_back(&saved);
        sleep(Duration::from_millis(random.random_range(0..1_500))).await;
        world.start(at, None).await;
        // Long enough to query the others.
        sleep(Duration::from_millis(random.random_range(400..1_500))).await;
        let other = (at + random.random_range(1..world.size())) % world.size();
        world.crash(other, None).await;
        sleep(Duration::from_millis(random.random_range(0..3_000))).await;
        world.start(other, None).await;
        caught_up(&world).await?;
    }
    world.network.calm();
    world.recover(BOUND).await;
    for client in clients {
        let _ = timeout(BOUND, client).await;
    }
    for at in 0..world.size() {
        if let Some(log) = world.log(at) {
            super::world::end(log).await;
        }
    }
    world.verdict()
}

#[test]
fn an_old_disk_costs_nothing_that_was_acknowledged() {
    super::super::toy::show_logs();
    for seed in seeds() {
        let outcome = in_virtual_time(seed, move || live_through(seed));
        match outcome {
            Ok(trace) => println!("seed {seed}: {}", trace.last().expect("it ends with a sum")),
            Err(why) => panic!("seed {seed}: {why}"),
        }
    }
}

/// Two of three have an entry. One of them forgets it; the other one is lost. The third must not lead.
#[test]
fn restored_manager_elects_no_stale_candidate() {
    let outcome = in_virtual_time(1, || async {
        let world = SimCluster::new(1, 3);
        world.network.calm();
        nemesis::begin(&world).await;
        let (first, leader) = world.leader().ok_or("nobody leads")?;
        let (forgets, lags) = ((first + 1) % 3, (first + 2) % 3);
        leader.propose(put("x", 1)).await.map_err(|e| e.to_string())?;
        caught_up(&world).await?;
        let saved = world.host(forgets).save();
        world.crash(lags, None).await;
        for value in 2..9 {
            leader.propose(put("x", value)).await.map_err(|e| e.to_string())?;
        }
        world.crash(forgets, None).await;
        world.host(forgets).put_back(&saved);
        // It has time to query the leader, and none to catch up.
        world.start(forgets, None).await;
        sleep(Duration::from_millis(10)).await;
        drop(leader);
        world.crash(first, None).await;
        world.start(lags, None).await;
        sleep(Duration::from_secs(20)).await;
        if let Some((at, log)) = world.leader() {
            let value = log.state().state.values["x"];
            if value != 8 {
                return Err(format!("{at} leads with x = {value}"));
            }
        }
        world.network.heal();
        world.start(first, None).await;
        caught_up(&world).await?;
        let (_, leader) = world.leader().ok_or("nobody leads")?;
        let read = leader.read().await.map_err(|e| e.to_string())?;
        drop(leader);
        for at in 0..3 {
            if let Some(log) = world.log(at) {
                super::world::end(log).await;
            }
        }
        Ok(read.state.values["x"])
    });
    assert_eq!(outcome, Ok(8));
}
