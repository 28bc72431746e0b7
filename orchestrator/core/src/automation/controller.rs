//! The interface of the control loops that need facts from outside the state.
//!
//! A driver, in the manager or in the simulator, creates [`Controllers`] when a term of leadership begins
//! and drops them when it ends. In each round it takes a controller's [`Inquiry`], carries that out,
//! passes the [`Findings`] back, and proposes the batches that result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::ClusterProblem;
use model::object::Secret;
use model::wire::agent_call::NodeUsage;
use model::wire::traffic::{NodeTraffic, TrafficSteps};
use model::{Millis, NodeId, SecretId, ServiceId, Timestamp};

use super::acme::{CertificateOrder, Coverage, OrderOutcome, Renewals};
use super::notifier::{Delivery, DeliveryError, Notifier};
use super::rollouts::Trials;
use super::{Autoscaler, HotNodes, Incidents, TrafficQuery};
use crate::released::level3;
use crate::{Batch, State};

/// One control loop.
pub trait Controller {
    /// The least time between the starts of two rounds.
    fn interval(&self) -> Millis;

    /// When it needs its next round if the state stays as it is; `None` if never.
    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp>;

    /// Begins a round.
    fn inquire(&mut self, state: &State, now: Timestamp) -> Inquiry;

    /// Ends the round that began at `now`. The state may have changed since.
    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch>;
}

/// What a round needs from outside.
#[derive(Debug, Default)]
pub struct Inquiry {
    /// The nodes to ask for their resource usage.
    pub usage: BTreeSet<NodeId>,
    pub traffic: TrafficQuery,
    /// The services for whose last hour the same nodes are asked.
    pub past_traffic: Vec<ServiceId>,
    /// Certificates to parse.
    pub certificates: Vec<Arc<Secret>>,
    /// Certificates for which the authority is asked when to renew them.
    pub renewal_questions: Vec<Arc<Secret>>,
    /// Certificates to obtain and store.
    pub orders: Vec<CertificateOrder>,
    /// Whether to assess the cluster, as `status` does.
    pub problems: bool,
    pub deliveries: Vec<Delivery>,
}

/// The results of an [`Inquiry`]. Nodes that did not respond and invalid certificates are left out.
#[derive(Debug, Default)]
pub struct Findings {
    pub usage: Vec<(NodeId, NodeUsage)>,
    pub traffic: Vec<(NodeId, NodeTraffic)>,
    pub past_traffic: BTreeMap<ServiceId, Vec<(NodeId, TrafficSteps)>>,
    pub certificates: Vec<(SecretId, Coverage)>,
    pub renewal_times: BTreeMap<SecretId, Timestamp>,
    /// One for each order, in their order.
    pub orders: Vec<OrderOutcome>,
    pub problems: Option<Vec<ClusterProblem>>,
    /// One for each delivery, in their order.
    pub deliveries: Vec<Result<(), DeliveryError>>,
}

/// Names one of the [`Controllers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ControllerKind {
    Autoscaler,
    Trials,
    HotNodes,
    Renewals,
    Incidents,
    Notifier,
}

impl ControllerKind {
    /// Every controller.
    pub const ALL: [ControllerKind; 6] = [
        Self::Autoscaler,
        Self::Trials,
        Self::HotNodes,
        Self::Renewals,
        Self::Incidents,
        Self::Notifier,
    ];
}

/// The controllers of one term.
#[derive(Debug, Default)]
pub struct Controllers {
    pub autoscaler: Autoscaler,
    pub trials: Trials,
    pub hot_nodes: HotNodes,
    pub renewals: Renewals,
    pub incidents: Switched<Incidents>,
    pub notifier: Notifier,
}

impl Controllers {
    /// One of them.
    pub fn get(&mut self, kind: ControllerKind) -> &mut dyn Controller {
        match kind {
            ControllerKind::Autoscaler => &mut self.autoscaler,
            ControllerKind::Trials => &mut self.trials,
            ControllerKind::HotNodes => &mut self.hot_nodes,
            ControllerKind::Renewals => &mut self.renewals,
            ControllerKind::Incidents => &mut self.incidents,
            ControllerKind::Notifier => {
                self.notifier.failing = self.incidents.controller.failing();
                &mut self.notifier
            }
        }
    }
}

/// A controller that rests until the cluster's upgrade is finalized.
#[derive(Debug, Default)]
pub struct Switched<C> {
    controller: C,
    /// The last round began before that.
    has_rested: bool,
}

impl<C: Controller> Controller for Switched<C> {
    fn interval(&self) -> Millis {
        self.controller.interval()
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        let due = if self.has_rested { Some(now) } else { self.controller.due_at(state, now) };
        due.filter(|_| !level3::omits_incidents(state))
    }

    fn inquire(&mut self, state: &State, now: Timestamp) -> Inquiry {
        self.has_rested = level3::omits_incidents(state);
        if self.has_rested { Inquiry::default() } else { self.controller.inquire(state, now) }
    }

    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        if self.has_rested {
            Vec::new()
        } else {
            self.controller.decide(state, inquiry, findings, now)
        }
    }
}
