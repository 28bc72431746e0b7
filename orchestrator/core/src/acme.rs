//! Decides which certificate the leader orders next, and with which challenge.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::{RouteTable, Tls, host_matches, is_acme_host};
use model::{Millis, Timestamp};

/// The other kind of challenge is tried soon, because only one of the two ports may be reachable.
const FIRST_PAUSE: Millis = Millis::from_secs(5);
/// It doubles, which keeps a host within the five failures an hour that Let's Encrypt allows.
const SECOND_PAUSE: Millis = Millis::from_secs(300);
const MAX_DOUBLINGS: u32 = 6;

/// A certificate that the cluster has.
#[derive(Clone, Copy, Debug)]
pub struct Coverage<'a> {
    pub hosts: &'a [String],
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

/// The leader's memory of its orders.
#[derive(Clone, Debug, Default)]
pub struct Renewals(BTreeMap<String, OrderAttempts>);

impl Renewals {
    /// The next order. A certificate is renewed after two thirds of its life.
    pub fn next(
        &mut self,
        hosts: &BTreeSet<&str>,
        certificates: &[Coverage<'_>],
        now: Timestamp,
    ) -> Option<(String, ChallengeKind)> {
        let fresh = certificates
            .iter()
            .filter(|c| c.valid_to.since(now).0 > c.valid_to.since(c.valid_from).0 / 3);
        let covered: Vec<&String> = fresh.flat_map(|certificate| certificate.hosts).collect();
        let is_needed = |host: &str| !covered.iter().any(|name| host_matches(name, host));
        self.0.retain(|host, _| hosts.contains(host.as_str()) && is_needed(host));
        let is_due = |host: &str| self.0.get(host).is_none_or(|attempts| attempts.retry_at <= now);
        let host = hosts.iter().find(|host| is_due(host) && is_needed(host))?;
        let count = self.0.get(*host).map_or(0, |attempts| attempts.count);
        Some((
            (*host).to_owned(),
            if count.is_multiple_of(2) { ChallengeKind::Http } else { ChallengeKind::TlsAlpn },
        ))
    }

    /// A success counts too: by a wrong clock every new certificate may look old.
    pub fn ended(&mut self, host: String, error: Option<String>, now: Timestamp) {
        let attempts = self.0.entry(host).or_default();
        let pause = attempts
            .count
            .checked_sub(1)
            .map_or(FIRST_PAUSE, |n| Millis(SECOND_PAUSE.0 << n.min(MAX_DOUBLINGS)));
        *attempts = OrderAttempts { count: attempts.count + 1, retry_at: now + pause, error };
    }

    #[must_use]
    pub fn attempts(&self, host: &str) -> Option<&OrderAttempts> {
        self.0.get(host)
    }

    /// When the first pause ends.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.0.values().map(|attempts| attempts.retry_at).min()
    }
}

/// The hosts whose routes ask for a certificate.
#[must_use]
pub fn hosts(table: &RouteTable) -> BTreeSet<&str> {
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
            hosts: &["*.a.org".to_owned()],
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
