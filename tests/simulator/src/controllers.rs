//! Drives the leader's controllers, and plays the certificate authority for them.

use std::collections::BTreeMap;

use model::object::{AcmeAccount, PendingChallenge};
use model::routing::{AcmeChallenge, IngressSecret};
use model::wire::agent_call::NodeUsage;
use model::wire::traffic::NodeTraffic;
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::automation::acme::{CertificateOrder, Coverage, OrderOutcome};
use orchestrator_core::automation::{ControllerKind, Controllers, Findings, Inquiry};
use orchestrator_core::command::AcmeChange;
use orchestrator_core::{Batch, Command, State};

use super::managers::Origin;
use super::world::SimCluster;

/// The pause between two calls of [`SimCluster::control`].
pub(super) const TICK: Millis = Millis::from_secs(2);
/// The one host that needs a certificate.
pub(super) const TLS_HOST: &str = "tried.localhost";
/// Short, so that a run sees renewals.
pub(super) const CERTIFICATE_LIFE: Millis = Millis::from_secs(60);

/// The controllers of one term.
#[derive(Default)]
pub struct SimControllers {
    all: Controllers,
    not_before: BTreeMap<ControllerKind, Timestamp>,
    /// Rounds that wait for the authority to validate a challenge.
    waiting: BTreeMap<ControllerKind, Inquiry>,
}

impl SimCluster {
    /// Runs the rounds that are due. Nodes that have a session respond with `usage` and `traffic`.
    pub(super) fn control(
        &mut self,
        usage: impl Fn(&State, NodeId) -> NodeUsage,
        traffic: impl Fn(NodeId) -> NodeTraffic,
    ) {
        let Some(leader) = &mut self.managers.leader else { return };
        let state = self.managers.replicas[leader.manager].state.clone();
        let (now, connected) = (self.now + leader.ahead, leader.sessions.clone());
        let mut own = std::mem::take(&mut leader.controllers);
        for kind in ControllerKind::ALL {
            let controller = own.all.get(kind);
            let is_early = own.not_before.get(&kind).is_some_and(|at| now < *at);
            if is_early || controller.due_at(&state, now).is_none() {
                continue;
            }
            own.not_before.insert(kind, now + controller.interval());
            let is_new = !own.waiting.contains_key(&kind);
            let inquiry =
                own.waiting.remove(&kind).unwrap_or_else(|| controller.inquire(&state, now));
            if is_new && !inquiry.orders.is_empty() {
                inquiry.orders.iter().for_each(|order| self.present_challenge(&state, order));
                own.waiting.insert(kind, inquiry);
                continue;
            }
            let responds = |node: &&NodeId| connected.contains_key(node);
            let coverage = |valid_from| Coverage {
                hosts: vec![TLS_HOST.to_owned()],
                valid_from,
                valid_to: valid_from + CERTIFICATE_LIFE,
            };
            let findings = Findings {
                usage: inquiry
                    .usage
                    .iter()
                    .filter(responds)
                    .map(|&n| (n, usage(&state, n)))
                    .collect(),
                traffic: inquiry
                    .traffic
                    .nodes
                    .iter()
                    .filter(responds)
                    .map(|&n| (n, traffic(n)))
                    .collect(),
                certificates: inquiry
                    .certificates
                    .iter()
                    .map(|it| (it.id, coverage(it.meta.created_at)))
                    .collect(),
                orders: inquiry.orders.iter().map(|order| self.issue(order, now)).collect(),
                ..Findings::default()
            };
            for batch in controller.decide(&state, &inquiry, findings, now) {
                self.propose_as_leader(batch);
            }
        }
        if let Some(leader) = &mut self.managers.leader {
            leader.controllers = own;
        }
    }

    fn present_challenge(&mut self, state: &State, order: &CertificateOrder) {
        let account = AcmeAccount {
            id: "account".to_owned(),
            key_pkcs8: "key".to_owned(),
            directory: order.settings.acme_directory.clone(),
        };
        let account = state
            .acme_account(0)
            .is_none()
            .then_some(AcmeChange::AddAccount { digest: 0, account });
        let challenge = AcmeChange::AddChallenge(PendingChallenge {
            nonce: self.elapsed_ms() as u32,
            host: order.host.clone(),
            response: AcmeChallenge::TlsAlpn { pem: "proof".to_owned() },
        });
        let commands = account.into_iter().chain([challenge]).map(|it| Command::Acme(Box::new(it)));
        self.propose_as_leader(Batch { commands: commands.collect(), base: None });
    }

    /// The authority issues a certificate if some host presents a challenge.
    fn issue(&mut self, order: &CertificateOrder, at: Timestamp) -> OrderOutcome {
        let is_presented = self
            .hosts
            .iter()
            .flat_map(|host| &host.orders)
            .flat_map(|orders| orders.secrets.values())
            .any(|file| file.ingress == Some(IngressSecret::Challenge));
        if !is_presented {
            let error = Some("no host presents the challenge".to_owned());
            return OrderOutcome { at, error, retry_after: None };
        }
        let commands = vec![order.store("chain and key", self.elapsed_ms() as u32)];
        self.propose_as_leader(Batch { commands, base: None });
        OrderOutcome { at, ..OrderOutcome::default() }
    }

    /// A controller's decision needs no admission.
    fn propose_as_leader(&mut self, batch: Batch) {
        let number = self.client.next_number();
        self.propose(batch, Origin::Client(number));
    }
}
