//! Drives the core's controllers while this manager leads: carries out their inquiries, and proposes
//! what they decide.

mod acme;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use model::api::UsageRange;
use model::object::Secret;
use model::wire::agent_call::{TRAFFIC, TRAFFIC_HISTORY, USAGE, UsageQuery};
use model::wire::traffic::TrafficSteps;
use model::{NodeId, ServiceId, Timestamp};
use orchestrator_core::automation::{Controller, ControllerKind, Controllers, Findings, Inquiry};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::backend::ClusterApi;
use crate::backend::node_call::{self, NodeCall};
use crate::leader::Clock;
use crate::site_certificates;

/// The controllers of the current term, and the cluster that they act on.
pub struct ControllerDriver {
    pub cluster: Arc<dyn ClusterApi>,
    /// The API reads them to explain what they wait for.
    pub controllers: watch::Sender<Controllers>,
}

impl ControllerDriver {
    /// Runs until it is dropped, which must happen at the end of the term.
    pub async fn run(&self, clock: &Clock) {
        join_all(ControllerKind::ALL.map(|kind| self.repeat(kind, clock))).await;
    }

    async fn repeat(&self, kind: ControllerKind, clock: &Clock) {
        // Certificates expire by the host's clock. That of the log never goes back, so it may be ahead.
        let now =
            || if kind == ControllerKind::Renewals { crate::host::clock() } else { clock.now() };
        let mut rounds = interval(Duration::from_millis(self.with(kind, |it| it.interval()).0));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            // The term may have begun before all of the log was applied.
            clock.catch_up(self.cluster.state().clock());
            let seen = self.cluster.state().revision();
            self.round(kind, now()).await;
            let (state, mut changes) = self.cluster.watch();
            if state.revision() != seen {
                continue;
            }
            let due = self.with(kind, |it| it.due_at(&state, now()));
            drop(state);
            let pause = async {
                match due.map(|at| Duration::from_millis(at.since(now()).0)) {
                    Some(Duration::ZERO) => {}
                    Some(pause) => drop(timeout(pause, changes.next()).await),
                    // No timer, so that an idle manager is not woken.
                    None => drop(changes.next().await),
                }
            };
            let retry = async {
                let mut all = self.controllers.subscribe();
                drop(all.wait_for(|all| all.renewals.is_retry_requested()).await);
            };
            tokio::select! {
                () = pause => {}
                () = retry, if kind == ControllerKind::Renewals => {}
            }
        }
    }

    /// One round of one controller.
    pub async fn round(&self, kind: ControllerKind, now: Timestamp) {
        let inquiry = self.with(kind, |it| it.inquire(&self.cluster.state(), now));
        let findings = self.carry_out(&inquiry).await;
        for batch in self.with(kind, |it| it.decide(&self.cluster.state(), &inquiry, findings, now))
        {
            if let Err(error) = self.cluster.propose(batch, None).await {
                tracing::warn!(controller = ?kind, %error, "cannot propose; a later round decides again");
                return;
            }
        }
    }

    async fn carry_out(&self, inquiry: &Inquiry) -> Findings {
        let questions = inquiry.renewal_questions.iter().map(|certificate| async {
            let settings = self.cluster.state().ingress_settings();
            Some((certificate.id, acme::renewal_time(certificate, &settings).await?))
        });
        let assessment = async {
            let renewals = inquiry.problems.then(|| self.controllers.borrow().renewals.clone())?;
            Some(crate::backend::health::assess(&*self.cluster, renewals).await.ok()?.problems)
        };
        let past =
            inquiry.past_traffic.iter().map(|id| self.past_traffic(&inquiry.traffic.nodes, *id));
        let (usage, traffic, past, orders, times, problems, deliveries) = tokio::join!(
            self.ask(&inquiry.usage, || NodeCall::post(USAGE, &())),
            self.ask(&inquiry.traffic.nodes, || NodeCall::post(TRAFFIC, &inquiry.traffic.services)),
            join_all(past),
            acme::fulfil(&*self.cluster, &inquiry.orders),
            join_all(questions),
            assessment,
            join_all(inquiry.deliveries.iter().map(crate::webhook::deliver)),
        );
        let coverage = |it: &Secret| Some((it.id, site_certificates::parse(&it.spec.data).ok()?));
        let certificates = inquiry.certificates.iter().filter_map(|it| coverage(it)).collect();
        let renewal_times = times.into_iter().flatten().collect();
        let past_traffic = past.into_iter().collect();
        Findings {
            usage,
            traffic,
            past_traffic,
            certificates,
            renewal_times,
            orders,
            problems,
            deliveries,
        }
    }

    async fn past_traffic(
        &self,
        nodes: &BTreeSet<NodeId>,
        id: ServiceId,
    ) -> (ServiceId, Vec<(NodeId, TrafficSteps)>) {
        let query = UsageQuery { range: UsageRange::Hour, service: Some(id), slot: None };
        // Older agents ignore this, and answer in minutes.
        let mut query = serde_json::json!(query);
        query["readings"] = true.into();
        (id, self.ask(nodes, || NodeCall::post(TRAFFIC_HISTORY, &query)).await)
    }

    /// Leaves out the nodes that have no figures yet.
    async fn ask<T: DeserializeOwned>(
        &self,
        nodes: &BTreeSet<NodeId>,
        call: impl Fn() -> NodeCall,
    ) -> Vec<(NodeId, T)> {
        let state = self.cluster.state();
        let (responses, _) =
            node_call::fetch::<Option<T>>(&*self.cluster, &state, nodes.clone(), call).await;
        responses.into_iter().filter_map(|(node, response)| Some((node, response?))).collect()
    }

    fn with<T: Default>(
        &self,
        kind: ControllerKind,
        call: impl FnOnce(&mut dyn Controller) -> T,
    ) -> T {
        let mut result = T::default();
        self.controllers.send_modify(|all| result = call(all.get(kind)));
        result
    }
}
