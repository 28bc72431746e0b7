//! Proposals that arrive in quick succession are written together, and in order.

use std::time::Duration;

use futures_util::future::join_all;

use super::super::toy::put;
use super::calm::{close, managers};
use super::in_virtual_time;
use crate::log::time::sleep;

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
