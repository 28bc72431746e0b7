//! Runs the controllers that poll the nodes.

use std::sync::Arc;
use std::time::Duration;

use model::{Millis, Timestamp};
use orchestrator_core::automation::rollouts::Trials;
use orchestrator_core::automation::{Autoscaler, HotNodes};
use tokio::time::MissedTickBehavior;

use super::{Api, hot_nodes};

impl Api {
    /// Runs them for as long as the API exists. `now` is the clock of the log's entries.
    pub fn start_controllers(&self, now: impl Fn() -> Timestamp + Clone + Send + 'static) {
        let clock = now.clone();
        self.every(Autoscaler::INTERVAL, move |api| api.autoscale(clock()));
        let clock = now.clone();
        self.every(HotNodes::INTERVAL, move |api| hot_nodes::round(api, clock()));
        self.every(Trials::INTERVAL, move |api| api.judge_trials(now()));
    }

    fn every<F: Future<Output = ()> + Send>(
        &self,
        interval: Millis,
        round: impl Fn(Api) -> F + Send + 'static,
    ) {
        let api = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut rounds = tokio::time::interval(Duration::from_millis(interval.0));
            rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                rounds.tick().await;
                let Some(api) = api.upgrade() else { return };
                round(Api(api)).await;
            }
        });
    }
}
