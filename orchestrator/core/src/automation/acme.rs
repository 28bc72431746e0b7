//! Decides which certificate the leader orders next, and which are of no more use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::BASE64;
use model::object::{Secret, Version};
use model::routing::{
    CERTIFICATE_LABEL, IngressSecret, IngressSettings, RouteTable, Tls, host_matches, is_acme_host,
};
use model::spec::SecretSpec;
use model::{FeatureLevel, Millis, SecretId, Timestamp};

use super::{Controller, Findings, Inquiry};
use crate::command::{AcmeChange, Batch, Command, ObjectRef};
use crate::{State, check};

/// On a certificate that the managers ordered: the directory of its authority.
const ISSUER_LABEL: &str = "swarmctl.acme.directory";
/// How often certificates are looked at while nothing changes.
const RECHECK: Millis = Millis::from_secs(60);

/// The other kind of challenge is tried soon, because only one of the two ports may be reachable.
const FIRST_PAUSE: Millis = Millis::from_secs(5);
/// It doubles, which keeps a host within the five failures an hour that Let's Encrypt allows.
const SECOND_PAUSE: Millis = Millis::from_secs(300);
const MAX_DOUBLINGS: u32 = 6;

/// A certificate that the cluster has.
#[derive(Clone, Debug)]
pub struct Coverage {
    pub hosts: Vec<String>,
    pub valid_from: Timestamp,
    pub valid_to: Timestamp,
}

/// How control of a host is proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeKind {
    Http,
    TlsAlpn,
}

/// The orders for one host that have not led to a usable certificate.
#[derive(Clone, Debug, Default)]
pub struct OrderAttempts {
    count: u32,
    pub retry_at: Timestamp,
    pub error: Option<String>,
}

/// A certificate to obtain.
#[derive(Clone, Debug)]
pub struct CertificateOrder {
    pub host: String,
    pub challenge: ChallengeKind,
    pub settings: IngressSettings,
}

impl CertificateOrder {
    /// The command that stores the issued chain and its key. `nonce` is random.
    #[must_use]
    pub fn store(&self, pem: &str, nonce: u32) -> Command {
        let labels = [(CERTIFICATE_LABEL, "true"), (ISSUER_LABEL, &self.settings.acme_directory)];
        let spec = SecretSpec {
            // The name of a secret has at most 64 characters.
            name: format!("acme-{:.50}-{nonce:08x}", self.host),
            labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            data: BASE64.encode(pem.as_bytes()),
            ..SecretSpec::default()
        };
        Command::CreateSecret { spec: Box::new(spec) }
    }
}

/// How an order ended.
#[derive(Clone, Debug)]
pub struct OrderOutcome {
    pub at: Timestamp,
    pub error: Option<String>,
}

/// The leader's memory of its orders and of the cluster's certificates.
#[derive(Clone, Debug, Default)]
pub struct Renewals {
    attempts: BTreeMap<String, OrderAttempts>,
    /// The data of a secret never changes. `None` if it is not a certificate.
    parsed: BTreeMap<SecretId, Option<Coverage>>,
    /// What the last look at the routes was based on, and when the next is due regardless.
    settings: Option<IngressSettings>,
    versions: Vec<Version>,
    again_at: Timestamp,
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
        let Some(settings) = active_settings(state) else { return Inquiry::default() };
        if self.settings.as_ref() != Some(&settings) {
            // A corrected setting takes effect at once.
            *self = Renewals { settings: Some(settings.clone()), ..Renewals::default() };
        }
        self.parsed.retain(|id, _| state.secret(*id).is_some());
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
        // After a change from a staging authority to the real one, everything is ordered again.
        let usable = self.valid(state).filter(|(secret, _)| {
            issuer(secret).is_none_or(|from| from == settings.acme_directory)
        });
        let usable: Vec<Coverage> = usable.map(|(_, coverage)| coverage.clone()).collect();
        let next = self.next(&hosts(&state.route_table()), &usable, now);
        self.again_at = self.attempts.values().map(|it| it.retry_at).fold(now + RECHECK, Ord::min);
        let order = next.map(|(host, challenge)| CertificateOrder { host, challenge, settings });
        Inquiry { order, ..Inquiry::default() }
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
        if let Some((order, outcome)) = inquiry.order.as_ref().zip(findings.order) {
            self.ended(order.host.clone(), outcome.error, outcome.at);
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
    /// The next order. A certificate is renewed after two thirds of its life.
    fn next(
        &mut self,
        hosts: &BTreeSet<&str>,
        certificates: &[Coverage],
        now: Timestamp,
    ) -> Option<(String, ChallengeKind)> {
        let fresh = certificates
            .iter()
            .filter(|c| c.valid_to.since(now).0 > c.valid_to.since(c.valid_from).0 / 3);
        let covered: Vec<&String> = fresh.flat_map(|certificate| &certificate.hosts).collect();
        let is_needed = |host: &str| !covered.iter().any(|name| host_matches(name, host));
        self.attempts.retain(|host, _| hosts.contains(host.as_str()) && is_needed(host));
        let is_due =
            |host: &str| self.attempts.get(host).is_none_or(|attempts| attempts.retry_at <= now);
        let host = hosts.iter().find(|host| is_due(host) && is_needed(host))?;
        let count = self.attempts.get(*host).map_or(0, |attempts| attempts.count);
        Some((
            (*host).to_owned(),
            if count.is_multiple_of(2) { ChallengeKind::Http } else { ChallengeKind::TlsAlpn },
        ))
    }

    /// A success counts too: by a wrong clock every new certificate may look old.
    fn ended(&mut self, host: String, error: Option<String>, now: Timestamp) {
        let attempts = self.attempts.entry(host).or_default();
        let pause = attempts
            .count
            .checked_sub(1)
            .map_or(FIRST_PAUSE, |n| Millis(SECOND_PAUSE.0 << n.min(MAX_DOUBLINGS)));
        *attempts = OrderAttempts { count: attempts.count + 1, retry_at: now + pause, error };
    }

    #[must_use]
    pub fn attempts(&self, host: &str) -> Option<&OrderAttempts> {
        self.attempts.get(host)
    }

    /// Challenges, because no order is in progress, and ordered certificates that are replaced or long expired.
    fn obsolete(&self, state: &State, now: Timestamp) -> Vec<Command> {
        let is_unused = |id: &SecretId| state.users_of(ObjectRef::Secret(*id)).next().is_none();
        let mut ordered: Vec<_> =
            self.valid(state).filter(|(secret, _)| issuer(secret).is_some()).collect();
        ordered.sort_by_key(|(secret, _)| std::cmp::Reverse(secret.meta.created_at));
        let mut seen = BTreeSet::new();
        ordered.retain(|&(_, it)| {
            !seen.insert(&it.hosts) || now.since(it.valid_to) > it.valid_to.since(it.valid_from)
        });
        let certificates = ordered.iter().map(|(secret, _)| secret.id).filter(is_unused);
        let challenges = state.acme_challenges().filter(is_unused);
        challenges
            .map(remove_challenge)
            .chain(certificates.map(|id| Command::RemoveSecret { id }))
            .collect()
    }

    fn valid<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (&'a Secret, &'a Coverage)> {
        certificates(state)
            .filter_map(|secret| Some((&**secret, self.parsed.get(&secret.id)?.as_ref()?)))
    }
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
    // While another proxy has the ports, no challenge could succeed.
    let is_free = |port| check::port_holder(state, port).is_none();
    let is_active = state.level() > FeatureLevel::V1
        && settings.acme_email.is_some()
        && (is_free(settings.http_port) || is_free(settings.https_port));
    is_active.then_some(settings)
}

/// The secrets that the ingress uses as certificates.
pub fn certificates(state: &State) -> impl Iterator<Item = &Arc<Secret>> {
    state
        .ingress_secrets()
        .filter(|secret| IngressSecret::of(&secret.spec.labels) == Some(IngressSecret::Certificate))
}

/// The directory of the authority from which the managers ordered a certificate.
#[must_use]
pub fn issuer(certificate: &Secret) -> Option<&str> {
    certificate.spec.labels.get(ISSUER_LABEL).map(String::as_str)
}

/// The hosts whose routes ask for a certificate.
fn hosts(table: &RouteTable) -> BTreeSet<&str> {
    let routes =
        table.routes().iter().filter(|route| route.tls == Tls::Acme && route.errors.is_empty());
    routes
        .filter_map(|route| route.rule.hosts())
        .flatten()
        .filter(|host| is_acme_host(host))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::ChallengeKind::{Http, TlsAlpn};
    use super::*;

    #[test]
    fn a_failing_host_alternates_challenges_within_the_rate_limit() {
        let mut renewals = Renewals::default();
        let orders = (0..3_600).filter_map(|second| {
            let now = Timestamp(second * 1_000);
            let (host, kind) = renewals.next(&["a.org"].into(), &[], now)?;
            renewals.ended(host, Some("no DNS record".to_owned()), now);
            Some((second, kind))
        });
        assert!(orders.eq([(0, Http), (5, TlsAlpn), (305, Http), (905, TlsAlpn), (2_105, Http)]));
    }

    #[test]
    fn a_certificate_is_renewed_after_two_thirds_of_its_life() {
        let have = [Coverage {
            hosts: vec!["*.a.org".to_owned()],
            valid_from: Timestamp(0),
            valid_to: Timestamp(90),
        }];
        let is_due =
            |host, now| Renewals::default().next(&[host].into(), &have, Timestamp(now)).is_some();
        assert_eq!(
            [is_due("w.a.org", 59), is_due("w.a.org", 60), is_due("a.org", 0)],
            [false, true, true]
        );
    }
}
