//! Decides when certificates are renewed, and which are of no more use.

mod orders;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::BASE64;
use model::object::{Secret, Version};
use model::routing::{
    CERTIFICATE_LABEL, ISSUER_LABEL, IngressSecret, IngressSettings, host_matches, is_staging,
};
use model::spec::SecretSpec;
use model::{Millis, SecretId, Timestamp};

pub use orders::{ChallengeKind, OrderAttempts, OrderOutcome};

use super::{Controller, Findings, Inquiry};
use crate::command::{AcmeChange, Batch, Command, ObjectRef};
use crate::released::level1;
use crate::{State, check};
use orders::Attempts;

/// How often certificates are looked at while nothing changes.
const RECHECK: Millis = Millis::from_secs(60);
/// How often the authority is asked when to renew a certificate, if that lives four times as long.
const ADVICE_INTERVAL: Millis = Millis::from_secs(6 * 3_600);
/// Such questions in one round.
const MAX_QUESTIONS: usize = 16;

/// A certificate that the cluster has.
#[derive(Clone, Debug)]
pub struct Coverage {
    pub hosts: Vec<String>,
    pub valid_from: Timestamp,
    pub valid_to: Timestamp,
}

/// A certificate to obtain.
#[derive(Clone, Debug)]
pub struct CertificateOrder {
    pub host: String,
    pub challenge: ChallengeKind,
    pub settings: IngressSettings,
    /// The certificate that the authority has advised to renew, which exempts the order from limits.
    pub replaces: Option<Arc<Secret>>,
}

impl CertificateOrder {
    /// The command that stores the issued chain and its key. `nonce` is random.
    #[must_use]
    pub fn store(&self, pem: &str, nonce: u32) -> Command {
        let labels = [(CERTIFICATE_LABEL, "true"), (ISSUER_LABEL, &self.settings.acme_directory)];
        let spec = SecretSpec {
            // The name of a secret has at most 64 characters.
            name: format!("acme-{:.50}-{nonce:08x}", self.host.replace('*', "_")),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            data: BASE64.encode(pem.as_bytes()),
            ..SecretSpec::default()
        };
        Command::CreateSecret { spec: Box::new(spec) }
    }
}

/// What the authority has said about renewing a certificate (ARI, RFC 9773).
#[derive(Clone, Copy, Debug)]
struct Advice {
    asked_at: Timestamp,
    /// `None` if it has never answered.
    renew_at: Option<Timestamp>,
}

/// The leader's memory of its orders and of the cluster's certificates.
#[derive(Clone, Debug, Default)]
pub struct Renewals {
    attempts: Attempts,
    /// The data of a secret never changes. `None` if it is not a certificate.
    parsed: BTreeMap<SecretId, Option<Coverage>>,
    advice: BTreeMap<SecretId, Advice>,
    /// What the last look at the routes was based on, and when the next is due regardless.
    settings: Option<IngressSettings>,
    versions: Vec<Version>,
    again_at: Timestamp,
    is_retry_requested: bool,
}

impl Controller for Renewals {
    fn interval(&self) -> Millis {
        Millis::from_secs(2)
    }

    fn due_at(&self, state: &State, now: Timestamp) -> Option<Timestamp> {
        let clean_up = || stored_challenges(state).next().map(|_| now);
        active_settings(state).map(|_| self.again_at).or_else(clean_up)
    }

    fn inquire(&mut self, state: &State, now: Timestamp) -> Inquiry {
        if std::mem::take(&mut self.is_retry_requested) {
            (self.attempts, self.again_at) = (Attempts::default(), now);
        }
        let Some(settings) = active_settings(state) else { return Inquiry::default() };
        if self.settings.as_ref() != Some(&settings) {
            // A corrected setting takes effect at once.
            *self = Renewals { settings: Some(settings.clone()), ..Renewals::default() };
        }
        self.parsed.retain(|id, _| state.secret(*id).is_some());
        self.advice.retain(|id, _| state.secret(*id).is_some());
        let new = certificates(state).filter(|secret| !self.parsed.contains_key(&secret.id));
        let new: Vec<_> = new.cloned().collect();
        if !new.is_empty() {
            self.again_at = now;
            return Inquiry { certificates: new, ..Inquiry::default() };
        }
        let secrets = state.ingress_secrets().map(|secret| secret.meta.version);
        let versions: Vec<Version> =
            state.routed_services().map(|service| service.meta.version).chain(secrets).collect();
        if versions == self.versions && now < self.again_at {
            return Inquiry::default();
        }
        self.versions = versions;
        let renewal_questions = self.questions(state, &settings, now);
        if !renewal_questions.is_empty() {
            self.again_at = now;
            return Inquiry { renewal_questions, ..Inquiry::default() };
        }
        let orders = self.orders(state, &settings, now);
        let retries = self.attempts.0.values().map(|it| it.retry_at);
        self.again_at = retries.fold(now + RECHECK, Ord::min);
        Inquiry { orders, ..Inquiry::default() }
    }

    fn decide(
        &mut self,
        state: &State,
        inquiry: &Inquiry,
        findings: Findings,
        now: Timestamp,
    ) -> Vec<Batch> {
        self.parsed.extend(inquiry.certificates.iter().map(|secret| (secret.id, None)));
        self.parsed.extend(findings.certificates.into_iter().map(|(id, it)| (id, Some(it))));
        for id in inquiry.renewal_questions.iter().map(|secret| secret.id) {
            let earlier = self.advice.get(&id).and_then(|advice| advice.renew_at);
            let renew_at = findings.renewal_times.get(&id).copied().or(earlier);
            self.advice.insert(id, Advice { asked_at: now, renew_at });
        }
        for (order, outcome) in inquiry.orders.iter().zip(findings.orders) {
            self.attempts.ended(order.host.clone(), outcome);
            self.again_at = now;
        }
        let commands = match active_settings(state) {
            Some(_) => self.obsolete(state, now),
            None => stored_challenges(state).map(remove_challenge).collect(),
        };
        Vec::from_iter((!commands.is_empty()).then_some(Batch { commands, base: None }))
    }
}

impl Renewals {
    /// The failed orders for a host, or for the wildcard that stands for it.
    #[must_use]
    pub fn attempts(&self, host: &str) -> Option<&OrderAttempts> {
        let wildcard = || self.attempts.0.get(&format!("*.{}", host.split_once('.')?.1));
        self.attempts.0.get(host).or_else(wildcard)
    }

    /// Ends all pauses with the next round. Returns the names whose orders have failed.
    pub fn request_retry(&mut self) -> Vec<String> {
        self.is_retry_requested = true;
        let failed = self.attempts.0.iter().filter(|(_, attempts)| attempts.error.is_some());
        failed.map(|(host, _)| host.clone()).collect()
    }

    /// Whether a round is due although the state has not changed.
    #[must_use]
    pub fn is_retry_requested(&self) -> bool {
        self.is_retry_requested
    }

    /// A new certificate is not asked about, so wrong advice cannot renew it over and over.
    fn questions(
        &self,
        state: &State,
        settings: &IngressSettings,
        now: Timestamp,
    ) -> Vec<Arc<Secret>> {
        let due = self.valid(state).filter(|(secret, coverage)| {
            let asked_at =
                self.advice.get(&secret.id).map_or(secret.meta.created_at, |it| it.asked_at);
            let interval = ADVICE_INTERVAL.min(Millis(life(coverage).0 / 4));
            issuer(secret) == Some(&settings.acme_directory)
                && now < coverage.valid_to
                && now.since(asked_at) >= interval.max(RECHECK)
        });
        due.map(|(secret, _)| secret.clone()).take(MAX_QUESTIONS).collect()
    }

    fn orders(
        &mut self,
        state: &State,
        settings: &IngressSettings,
        now: Timestamp,
    ) -> Vec<CertificateOrder> {
        // A change of the authority orders everything again, but one to staging only what is missing.
        let usable = self.valid(state).filter(|(secret, _)| {
            is_staging(&settings.acme_directory)
                || issuer(secret).is_none_or(|from| from == settings.acme_directory)
        });
        let (fresh, old): (Vec<_>, Vec<_>) =
            usable.partition(|(secret, coverage)| now < self.renew_at(secret, coverage));
        let advised = old.into_iter().filter(|(secret, _)| self.advised_time(secret).is_some());
        let advised: BTreeMap<Vec<String>, Arc<Secret>> =
            advised.map(|(secret, it)| (it.hosts.clone(), secret.clone())).collect();
        let table = state.route_table();
        let mut needed = orders::wanted(&table, settings.acme_dns_provider.is_some());
        let covered = || fresh.iter().flat_map(|(_, coverage)| &coverage.hosts);
        needed.retain(|host| !covered().any(|name| host_matches(name, host)));
        let due = self.attempts.due(&needed, &challenges(state, settings), now);
        let order = |(host, challenge): (String, _)| CertificateOrder {
            replaces: advised.get(std::slice::from_ref(&host)).cloned(),
            host,
            challenge,
            settings: settings.clone(),
        };
        due.into_iter().map(order).collect()
    }

    fn advised_time(&self, secret: &Secret) -> Option<Timestamp> {
        self.advice.get(&secret.id)?.renew_at
    }

    /// After two thirds of its life, or when the authority advises, but with a tenth left.
    fn renew_at(&self, secret: &Secret, coverage: &Coverage) -> Timestamp {
        let after = |thirtieths| coverage.valid_from + Millis(life(coverage).0 / 30 * thirtieths);
        self.advised_time(secret).map_or(after(20), |advised| advised.min(after(27)))
    }

    /// Challenges, because no order is in progress, and ordered certificates that are long expired or
    /// have a newer one from their own authority.
    fn obsolete(&self, state: &State, now: Timestamp) -> Vec<Command> {
        let is_unused = |id: &SecretId| state.users_of(ObjectRef::Secret(*id)).next().is_none();
        let mut ordered: Vec<_> =
            self.valid(state).filter(|(secret, _)| issuer(secret).is_some()).collect();
        ordered
            .sort_by_key(|(secret, it)| std::cmp::Reverse((it.valid_from, secret.meta.created_at)));
        let mut seen = BTreeSet::new();
        ordered.retain(|&(secret, it)| {
            !seen.insert((&it.hosts, issuer(secret))) || now.since(it.valid_to) > life(it)
        });
        let certificates = ordered.iter().map(|(secret, _)| secret.id).filter(is_unused);
        let challenges = state.acme_challenges().filter(is_unused);
        challenges
            .map(remove_challenge)
            .chain(certificates.map(|id| Command::RemoveSecret { id }))
            .collect()
    }

    fn valid<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = (&'a Arc<Secret>, &'a Coverage)> {
        certificates(state)
            .filter_map(|secret| Some((secret, self.parsed.get(&secret.id)?.as_ref()?)))
    }
}

fn life(certificate: &Coverage) -> Millis {
    certificate.valid_to.since(certificate.valid_from)
}

/// Users cannot remove these, so they go even when ordering has been turned off.
fn stored_challenges(state: &State) -> impl Iterator<Item = SecretId> {
    state.cluster().into_iter().flat_map(|cluster| cluster.acme.challenges.keys().copied())
}

fn remove_challenge(id: SecretId) -> Command {
    Command::Acme(Box::new(AcmeChange::RemoveChallenge(id)))
}

/// The settings, if certificates can be ordered.
fn active_settings(state: &State) -> Option<IngressSettings> {
    let settings = state.ingress_settings();
    let is_active = !level1::ignores_automation(state)
        && settings.acme_email.is_some()
        && !challenges(state, &settings).is_empty();
    is_active.then_some(settings)
}

/// The kinds that may succeed, in the order in which they are tried.
fn challenges(state: &State, settings: &IngressSettings) -> Vec<ChallengeKind> {
    let is_free = |port| check::port_holder(state, port).is_none();
    let mut kinds = Vec::from_iter(settings.acme_dns_provider.as_ref().map(|_| ChallengeKind::Dns));
    // While another proxy has the ports, nothing reaches ours.
    if is_free(settings.http_port) || is_free(settings.https_port) {
        kinds.extend([ChallengeKind::Http, ChallengeKind::TlsAlpn]);
    }
    kinds
}

/// The secrets that the ingress uses as certificates.
pub fn certificates(state: &State) -> impl Iterator<Item = &Arc<Secret>> {
    state
        .ingress_secrets()
        .filter(|secret| IngressSecret::of(&secret.spec.labels) == Some(IngressSecret::Certificate))
}

/// The directory of the authority from which a certificate was ordered.
#[must_use]
pub fn issuer(certificate: &Secret) -> Option<&str> {
    certificate.spec.labels.get(ISSUER_LABEL).map(String::as_str)
}
