//! Proposals that arrive in quick succession are written together, and in order.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::super::toy::put;
use super::calm::{close, managers};
use super::in_virtual_time;
use crate::log::WatchEvent;
use crate::log::time::{Instant, sleep};

const PROPOSALS: u64 = 200;

#[test]
fn proposals_share_a_round_while_the_one_before_is_written() {
    let outcome = in_virtual_time(1, || async {
        let world = managers(1, 3, Duration::from_millis(10)).await;
        let (_, log) = world.leader().ok_or("nobody leads")?;
        let (_, mut changes) = log.watch();
        let propose = async |n| {
            sleep(Duration::from_millis(n)).await;
            log.propose(put("x", n)).await.map(|done| done.position)
        };
        let positions = join_all((0..PROPOSALS).map(propose)).await;
        let positions: Result<Vec<u64>, _> = positions.into_iter().collect();
        let rounds = std::iter::from_fn(|| changes.try_next()).count();
        drop(log);
        close(&world).await;
        Ok((positions.map_err(|error| error.to_string())?, rounds))
    });
    let (positions, rounds) = outcome.expect("all are written");
    assert!(positions.is_sorted(), "{positions:?}");
    assert!((2..=25).contains(&rounds), "{rounds} rounds in 200 ms");
}

#[test]
fn clients_that_write_again_at_once_do_not_split_into_groups() {
    let outcome = in_virtual_time(1, || async {
        let world = managers(1, 3, Duration::from_millis(1)).await;
        let (_, log) = world.leader().ok_or("nobody leads")?;
        let (_, mut changes) = log.watch();
        let client = async |n| {
            for _ in 0..20 {
                sleep(Duration::from_micros(50 * n)).await;
                log.propose(put("x", n)).await.expect("written");
            }
        };
        join_all((1..=16).map(client)).await;
        let rounds = std::iter::from_fn(|| changes.try_next()).count();
        drop(log);
        close(&world).await;
        Ok(rounds)
    });
    let rounds = outcome.expect("a leader");
    assert!(rounds <= 25, "{rounds} rounds for 20 writes of each client");
}

#[test]
fn a_throttled_watcher_sees_every_round_in_fewer_wake_ups() {
    let outcome = in_virtual_time(1, || async {
        let world = managers(1, 3, Duration::ZERO).await;
        let (_, log) = world.leader().ok_or("nobody leads")?;
        let (_, mut changes) = log.watch();
        let mut wake_ups = BTreeSet::new();
        let write = async {
            for n in 0..PROPOSALS {
                log.propose(put("x", n)).await.expect("written");
            }
        };
        let watch = async {
            for _ in 0..PROPOSALS {
                assert!(matches!(changes.next_throttled().await, Some(WatchEvent::Update(_))));
                wake_ups.insert(Instant::now());
            }
        };
        join(write, watch).await;
        drop(log);
        close(&world).await;
        Ok(wake_ups.len() as u64)
    });
    let wake_ups = outcome.expect("a leader");
    assert!(wake_ups < PROPOSALS / 2, "{wake_ups}");
}
