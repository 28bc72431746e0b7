//! Leader stability: high latency and CPU starvation cause no election, and a dead leader is
//! replaced within a second.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::super::toy::put;
use super::world::{SimCluster, end};
use super::{in_virtual_time, nemesis};
use crate::log::RaftTiming;
use crate::log::time::{Instant, sleep, timeout};

/// The round-trip time between two continents.
const FAR: Duration = Duration::from_millis(150);

/// How long a manager that is well may get no processor.
const STARVED: std::ops::Range<u64> = 50..2_000;

/// Managers whose network only takes time.
pub(super) async fn managers(seed: u64, count: u64, distance: Duration) -> Arc<SimCluster> {
    let world = SimCluster::new(seed, count);
    world.network.calm();
    world.network.set_distance(distance / 2);
    nemesis::begin(&world).await;
    world
}

fn term(world: &SimCluster) -> Result<u64, String> {
    Ok(world.leader().ok_or("nobody leads")?.1.leadership().term)
}

pub(super) async fn close(world: &SimCluster) {
    for at in 0..world.size() {
        if let Some(log) = world.log(at) {
            end(log).await;
        }
    }
}

/// Lets managers starve at random for a minute, one or all at once, while the leader writes.
async fn starve(world: &Arc<SimCluster>, seed: u64) {
    let mut random = SmallRng::seed_from_u64(seed);
    let until = Instant::now() + Duration::from_secs(60);
    while Instant::now() < until {
        let all = random.random_bool(0.3);
        let one = random.random_range(0..world.size());
        let starved: Vec<_> = (0..world.size()).filter(|at| all || *at == one).collect();
        for at in &starved {
            world.network.starve(world.host(*at).node);
        }
        sleep(Duration::from_millis(random.random_range(STARVED))).await;
        for at in &starved {
            world.network.resume(world.host(*at).node);
        }
        sleep(Duration::from_millis(random.random_range(0..1_000))).await;
        if let Some((_, log)) = world.leader() {
            // It may starve with the others, but must remain the leader.
            let _ = timeout(Duration::from_millis(500), log.propose(put("x", 1))).await;
        }
    }
}

#[test]
fn managers_elect_nobody_else_while_they_are_far_apart_or_starve() {
    for (seed, distance) in [(1, Duration::ZERO), (2, FAR), (3, Duration::ZERO), (4, FAR)] {
        let terms = in_virtual_time(seed, move || async move {
            let world = managers(seed, if seed > 2 { 5 } else { 3 }, distance).await;
            let before = term(&world)?;
            starve(&world, seed).await;
            sleep(Duration::from_secs(5)).await;
            let after = term(&world)?;
            close(&world).await;
            Ok((before, after))
        });
        let (before, after) = terms.expect("a leader");
        assert_eq!(before, after, "seed {seed}, {distance:?} there and back");
    }
}

/// Writes for half a minute, under one leader.
async fn write_calmly(world: &SimCluster) -> Result<(), String> {
    let before = term(world)?;
    for value in 0..10 {
        sleep(Duration::from_millis(3_100)).await;
        let (_, log) = world.leader().ok_or("nobody leads")?;
        log.propose(put("x", value)).await.map_err(|error| error.to_string())?;
    }
    if term(world)? == before { Ok(()) } else { Err("another leader".to_owned()) }
}

/// Whether managers with this round-trip time keep a leader and write, also after losing one.
fn work_at(distance: Duration, factor: u32) -> Result<(), String> {
    in_virtual_time(1, move || async move {
        let world = SimCluster::with_timing(1, 3, RaftTiming::default().times(factor));
        world.network.calm();
        nemesis::begin(&world).await;
        world.network.set_distance(distance / 2);
        let outcome = async {
            write_calmly(&world).await?;
            let old = world.leader().ok_or("nobody leads")?.0;
            world.crash(old, None).await;
            sleep(Duration::from_secs(30)).await;
            write_calmly(&world).await
        };
        let outcome = outcome.await;
        close(&world).await;
        outcome
    })
}

#[test]
fn longer_times_allow_managers_to_be_further_apart() {
    for factor in 1..=3 {
        assert_eq!(work_at(Duration::from_millis(300) * factor, factor), Ok(()), "{factor}");
    }
    assert!(work_at(Duration::from_millis(600), 1).is_err());
}

#[test]
fn a_leader_that_is_gone_is_followed_within_a_second() {
    let mut longest = Duration::ZERO;
    for seed in 1..=10 {
        let waited = in_virtual_time(seed, move || async move {
            let world = managers(seed, 3, Duration::ZERO).await;
            // Whatever is left of the last heartbeat's time.
            sleep(Duration::from_millis(1_000 + seed * 37)).await;
            let (old, log) = world.leader().ok_or("nobody leads")?;
            let predecessor = log.node();
            drop(log);
            let lost = Instant::now();
            world.crash(old, None).await;
            while world.leader().is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            let waited = lost.elapsed();
            let (_, log) = world.leader().ok_or("nobody leads")?;
            let (node, silence) = log.take_predecessor().ok_or("no predecessor")?;
            assert_eq!((node, log.take_predecessor()), (predecessor, None));
            // The silence began with the last heartbeat before the crash.
            let heartbeat = log.timing().heartbeat;
            assert!(silence.abs_diff(waited) < heartbeat * 2, "{silence:?} {waited:?}");
            assert!(silence > heartbeat, "{silence:?}");
            drop(log);
            close(&world).await;
            Ok(waited)
        });
        longest = longest.max(waited.expect("another leader"));
    }
    assert!(longest < Duration::from_secs(1), "{longest:?}");
}

/// The time from a power-off to the next write. The leader has just been heard, which is the worst case.
async fn outage(seed: u64, count: u64) -> Result<Duration, String> {
    let world = managers(seed, count, Duration::ZERO).await;
    sleep(Duration::from_millis(1_000 + seed * 37 % 1_000)).await;
    let (old, log) = world.leader().ok_or("nobody leads")?;
    log.propose(put("x", 1)).await.map_err(|error| error.to_string())?;
    let (node, lost) = (log.node(), Instant::now());
    drop(log);
    // Unlike a process that has ended, a host without power refuses nothing.
    for other in (0..world.size()).map(|at| world.host(at).node) {
        world.network.cut(node, other);
        world.network.cut(other, node);
    }
    let others = || (0..world.size()).filter(|at| *at != old).filter_map(|at| world.log(at));
    loop {
        if let Some(log) = others().find(|log| log.leadership().is_leading)
            && log.propose(put("x", 2)).await.is_ok()
        {
            break;
        }
        sleep(Duration::from_millis(1)).await;
    }
    let outage = lost.elapsed();
    close(&world).await;
    Ok(outage)
}

#[test]
fn writes_resume_within_a_second_of_a_power_off() {
    for count in [3, 5] {
        for seed in 1..=4 {
            let outage = in_virtual_time(seed, move || outage(seed, count)).expect("a leader");
            assert!(outage < Duration::from_secs(1), "seed {seed}, {count} managers: {outage:?}");
        }
    }
}

#[test]
fn a_leader_that_hangs_is_replaced_although_its_host_accepts_connections() {
    let outcome = in_virtual_time(1, || async {
        let world = managers(1, 3, Duration::ZERO).await;
        sleep(Duration::from_secs(1)).await;
        let (old, log) = world.leader().ok_or("nobody leads")?;
        let (node, lease_wait) = (log.node(), log.timing().lease_wait());
        drop(log);
        world.network.starve(node);
        sleep(lease_wait + Duration::from_secs(2)).await;
        let leads = |at| world.log(at).is_some_and(|log| log.leadership().is_leading);
        let is_replaced = (0..world.size()).any(|at| at != old && leads(at));
        world.network.resume(node);
        close(&world).await;
        Ok(is_replaced)
    });
    assert_eq!(outcome, Ok(true));
}
