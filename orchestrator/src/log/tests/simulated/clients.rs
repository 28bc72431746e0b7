//! The simulated clients and their recorded operations.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::api::{self, ClientOutcome};
use super::history::{Asked, Operation};
use super::world::SimCluster;
use crate::log::time::{sleep, timeout};

const KEYS: u64 = 4;
/// The history checker has a bit for each operation.
const MAX_OPERATIONS: usize = 120;

impl SimCluster {
    /// A client that sends sequential requests to any manager.
    pub(super) async fn client(self: Arc<Self>, number: u64, seed: u64) {
        let mut random = SmallRng::seed_from_u64(seed * 1_000 + 900 + number);
        let mut count = 0;
        while !self.over.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(random.random_range(10..160))).await;
            let at = random.random_range(0..self.size());
            if self.log(at).is_none() {
                continue;
            }
            let key = format!("k{}", random.random_range(0..KEYS));
            if self.seen().operations.get(&key).is_some_and(|o| o.len() >= MAX_OPERATIONS) {
                continue;
            }
            count += 1;
            let asked = if random.random_bool(0.55) {
                Asked::Swap(number * 1_000_000 + count)
            } else {
                Asked::Read
            };
            self.ask(at, key, asked).await;
        }
    }

    async fn ask(&self, at: usize, key: String, asked: Asked) {
        let called = self.moment();
        let answer = match api::ask(self.local(at), &key, asked).await {
            ClientOutcome::Value(value) => Some(value),
            ClientOutcome::Unknown => None,
            // Nothing was written, so reading this value is a violation.
            ClientOutcome::Nothing => return,
        };
        let moment = self.moment();
        self.note(format!("{key} {asked:?} at {at}: {answer:?}"));
        let answer = answer.map(|seen| (moment, seen));
        let operation = Operation { asked, called, answer };
        self.seen().operations.entry(key).or_default().push(operation);
    }

    fn moment(&self) -> u64 {
        let mut seen = self.seen();
        seen.moments += 1;
        seen.moments
    }

    /// Every manager must write, read what it wrote, and have the same state.
    pub(super) async fn recover(&self, bound: Duration) {
        self.over.store(true, Ordering::Relaxed);
        for at in 0..self.size() {
            if self.log(at).is_none() {
                self.problem(format!("{at} does not run in the end"));
                continue;
            }
            let key = format!("end{at}");
            let write = async {
                for asked in [Asked::Swap(1), Asked::Read] {
                    while !matches!(
                        api::ask(self.local(at), &key, asked).await,
                        ClientOutcome::Value(_)
                    ) {
                        sleep(Duration::from_millis(50)).await;
                    }
                }
            };
            if timeout(bound, write).await.is_err() {
                self.problem(format!("{at} does not write and read after all is mended"));
            }
        }
        let newest = self.logs().iter().flatten().map(|log| log.state().position).max();
        for at in 0..self.size() {
            let Some(log) = self.log(at) else { continue };
            let wait = async {
                while Some(log.state().position) < newest {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            if timeout(bound, wait).await.is_err() {
                self.problem(format!("{at} does not catch up after all is mended"));
            }
            self.agree(at, &log.state());
        }
    }
}
