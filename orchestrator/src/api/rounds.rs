//! Runs the controllers that poll the nodes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use model::{Millis, Timestamp};
use orchestrator_core::State;
use orchestrator_core::automation::rollouts::Trials;
use orchestrator_core::automation::{Autoscaler, HotNodes};
use tokio::time::MissedTickBehavior;

use super::{Api, hot_nodes};

impl Api {
    /// Runs them for as long as the API exists. `now` is the clock of the log's entries.
    pub fn start_controllers(&self, now: impl Fn() -> Timestamp + Clone + Send + 'static) {
        let clock = now.clone();
        let is_autoscaling = |state: &State| state.autoscaled_services().next().is_some();
        self.every(Autoscaler::INTERVAL, is_autoscaling, move |api| api.autoscale(clock()));
        let clock = now.clone();
        self.every(HotNodes::INTERVAL, |_| true, move |api| hot_nodes::round(api, clock()));
        let has_trials = |state: &State| !Trials::query(state).services.is_empty();
        self.every(Trials::INTERVAL, has_trials, move |api| api.judge_trials(now()));
    }

    /// Completes at once if the current state `has_work`, and otherwise when it changes. A controller
    /// awaits it after its round, so that it does not wake an idle manager.
    pub(super) fn work_or_change(
        &self,
        has_work: fn(&State) -> bool,
    ) -> impl Future<Output = ()> + use<> {
        let (state, changes) = self.0.cluster.watch();
        let changes = (!has_work(&state)).then_some(changes);
        async move {
            if let Some(mut changes) = changes {
                changes.next().await;
            }
        }
    }

    fn every<F: Future<Output = ()> + Send>(
        &self,
        interval: Millis,
        has_work: fn(&State) -> bool,
        round: impl Fn(Api) -> F + Send + 'static,
    ) {
        let api = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut rounds = tokio::time::interval(Duration::from_millis(interval.0));
            rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                rounds.tick().await;
                let Some(api) = api.upgrade().map(Api) else { return };
                let due = api.work_or_change(has_work);
                round(api).await;
                due.await;
            }
        });
    }
}
