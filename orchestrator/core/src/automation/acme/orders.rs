//! Decides for which names certificates are ordered, with which challenge, and when after a failure.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::{RouteTable, Tls, host_matches, is_acme_host};
use model::{Millis, Timestamp};

/// The next kind of challenge is tried soon, because only one of the two ports may be reachable.
const FIRST_PAUSE: Millis = Millis::from_secs(5);
/// It doubles, which keeps a host within the five failures an hour that Let's Encrypt allows.
const SECOND_PAUSE: Millis = Millis::from_secs(300);
const MAX_DOUBLINGS: u32 = 6;
/// The longest `Retry-After` that is obeyed: the widest window of Let's Encrypt's limits.
const MAX_RETRY_AFTER: Millis = Millis::from_secs(7 * 86_400);
/// Orders at a time. Let's Encrypt takes bursts of 300 from one account.
const MAX_ORDERS: usize = 8;

/// How control of a host is proved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeKind {
    Http,
    TlsAlpn,
    Dns,
}

/// How an order ended.
#[derive(Clone, Debug, Default)]
pub struct OrderOutcome {
    pub at: Timestamp,
    pub error: Option<String>,
    /// How long the authority has asked us to wait.
    pub retry_after: Option<Millis>,
}

/// The orders for one host that have not led to a usable certificate.
#[derive(Clone, Debug, Default)]
pub struct OrderAttempts {
    count: u32,
    pub retry_at: Timestamp,
    pub error: Option<String>,
}

/// The attempts of each host that needs a certificate.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts(pub BTreeMap<String, OrderAttempts>);

impl Attempts {
    /// The orders that are due among the `needed` names. Each name tries the `kinds` in turn.
    pub fn due(
        &mut self,
        needed: &BTreeSet<&str>,
        kinds: &[ChallengeKind],
        now: Timestamp,
    ) -> Vec<(String, ChallengeKind)> {
        self.0.retain(|host, _| needed.contains(host.as_str()));
        let due = needed.iter().filter_map(|host| {
            let attempts = self.0.get(*host);
            let turn = attempts.map_or(0, |attempts| attempts.count as usize);
            let mut usable = kinds
                .iter()
                .filter(|it| **it == ChallengeKind::Dns || !host.starts_with('*'))
                .cycle();
            let kind = usable.nth(turn).filter(|_| attempts.is_none_or(|it| it.retry_at <= now))?;
            Some(((*host).to_owned(), *kind))
        });
        due.take(MAX_ORDERS).collect()
    }

    /// A success counts too: by a wrong clock every new certificate may look old.
    pub fn ended(&mut self, host: String, outcome: OrderOutcome) {
        let OrderOutcome { at, error, retry_after } = outcome;
        let attempts = self.0.entry(host).or_default();
        let pause = attempts
            .count
            .checked_sub(1)
            .map_or(FIRST_PAUSE, |n| SECOND_PAUSE.doubled(n.min(MAX_DOUBLINGS)));
        let pause = pause.max(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER));
        *attempts = OrderAttempts { count: attempts.count + 1, retry_at: at + pause, error };
    }
}

/// The names whose routes ask for a certificate. With `has_dns`, a wildcard stands for its hosts.
pub(super) fn wanted(table: &RouteTable, has_dns: bool) -> BTreeSet<&str> {
    let routes =
        table.routes().iter().filter(|route| route.tls == Tls::Acme && route.errors.is_empty());
    let names = routes.flat_map(|route| {
        let domains = route.domains.iter().map(String::as_str).filter(move |_| has_dns);
        route.rule.named_hosts().into_iter().chain(domains)
    });
    let (wildcards, mut hosts): (BTreeSet<&str>, BTreeSet<&str>) =
        names.filter(|name| is_acme_host(name)).partition(|name| name.starts_with('*'));
    if has_dns {
        hosts.retain(|host| !wildcards.iter().any(|name| host_matches(name, host)));
        hosts.extend(wildcards);
    }
    hosts
}

#[cfg(test)]
mod tests {
    use super::ChallengeKind::{Dns, Http, TlsAlpn};
    use super::*;

    /// The orders of an hour in which all fail.
    fn failures(
        host: &str,
        kinds: &[ChallengeKind],
        retry_after: Option<Millis>,
    ) -> Vec<(u64, ChallengeKind)> {
        let mut attempts = Attempts::default();
        let orders = (0..3_600).filter_map(|second| {
            let at = Timestamp(second * 1_000);
            let (host, kind) = attempts.due(&[host].into(), kinds, at).pop()?;
            attempts.ended(host, OrderOutcome { at, error: Some("no".to_owned()), retry_after });
            Some((second, kind))
        });
        orders.collect()
    }

    #[test]
    fn a_failing_host_alternates_challenges_within_the_rate_limit() {
        let expected = [(0, Http), (5, TlsAlpn), (305, Http), (905, TlsAlpn), (2_105, Http)];
        assert_eq!(failures("a.org", &[Http, TlsAlpn], None), expected);
    }

    #[test]
    fn order_after_retry_after_waits_that_long() {
        let after = Some(Millis::from_secs(2_000));
        assert_eq!(failures("a.org", &[Http], after), [(0, Http), (2_000, Http)]);
    }

    #[test]
    fn wildcard_is_ordered_only_by_dns() {
        assert_eq!(failures("*.a.org", &[Http, TlsAlpn], None), []);
        assert!(failures("*.a.org", &[Dns, Http], None).iter().all(|(_, kind)| *kind == Dns));
    }

    #[test]
    fn many_hosts_are_ordered_several_at_a_time() {
        let hosts: Vec<String> = (0..20).map(|n| format!("h{n}.org")).collect();
        let needed = hosts.iter().map(String::as_str).collect();
        assert_eq!(Attempts::default().due(&needed, &[Http], Timestamp(0)).len(), MAX_ORDERS);
    }
}
