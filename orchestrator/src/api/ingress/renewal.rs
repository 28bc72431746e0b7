//! Orders certificates while this manager leads, and removes those that are of no more use.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use model::object::Version;
use model::routing::{IngressSecret, IngressSettings};
use model::{Millis, SecretId, Timestamp};
use orchestrator_core::acme::{Coverage, Renewals, hosts};
use orchestrator_core::command::Command;
use orchestrator_core::{State, check};
use tokio::time::{sleep, timeout};

use super::acme;
use super::certificates::{self, ACME_LABEL};
use crate::api::Api;
use crate::host::clock;

const INTERVAL: Duration = Duration::from_secs(2);
/// How often certificates are read while nothing changes.
const RECHECK: Millis = Millis::from_secs(60);
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);

/// What the last look was based on.
#[derive(Default)]
struct LastCheck {
    settings: Option<IngressSettings>,
    versions: Vec<Version>,
    again_at: Timestamp,
}

impl Api {
    /// Keeps the certificates of routes valid for as long as the API exists.
    pub fn start_acme(&self) {
        let api = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let mut last = LastCheck::default();
            loop {
                sleep(INTERVAL).await;
                let Some(api) = api.upgrade().map(Api) else { return };
                let due = api.work_or_change(|state| state.ingress_settings().acme_email.is_some());
                api.renew(&mut last).await;
                drop(api);
                due.await;
            }
        });
    }

    pub(super) fn renewals(&self) -> MutexGuard<'_, Renewals> {
        self.0.renewals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn renew(&self, last: &mut LastCheck) {
        let (cluster, now) = (&self.0.cluster, clock());
        let state = cluster.state();
        let settings = state.ingress_settings();
        if last.settings.as_ref() != Some(&settings) {
            // A corrected setting takes effect at once.
            *self.renewals() = Renewals::default();
            *last = LastCheck { settings: Some(settings.clone()), ..LastCheck::default() };
        }
        if settings.acme_email.is_none() || cluster.members().leader != Some(cluster.node()) {
            return;
        }
        let secrets = state.ingress_secrets().map(|secret| secret.meta.version);
        let versions: Vec<Version> =
            state.routed_services().map(|service| service.meta.version).chain(secrets).collect();
        // While another proxy has the ports, no challenge could succeed.
        let is_taken = |port| check::port_holder(&state, port).is_some();
        if versions == last.versions && now < last.again_at
            || is_taken(settings.http_port) && is_taken(settings.https_port)
        {
            return;
        }
        (last.versions, last.again_at) = (versions, now + RECHECK);
        for id in obsolete(&state, now) {
            // It fails if a service uses the secret; then it stays.
            let _ = self.propose(Command::RemoveSecret { id }).await;
        }
        let stored = certificates::all(&state);
        let coverage = stored.iter().filter_map(|(secret, parsed)| {
            // After a change from a staging authority to the real one, everything is ordered again.
            let counts = secret
                .spec
                .labels
                .get(ACME_LABEL)
                .is_none_or(|from| *from == settings.acme_directory);
            let it = parsed.as_ref().ok().filter(|_| counts)?;
            Some(Coverage { hosts: &it.hosts, valid_from: it.valid_from, valid_to: it.valid_to })
        });
        let coverage: Vec<Coverage<'_>> = coverage.collect();
        let table = state.route_table();
        let next = self.renewals().next(&hosts(&table), &coverage, now);
        let Some((host, kind)) = next else {
            last.again_at =
                self.renewals().wake_at().map_or(last.again_at, |at| at.min(last.again_at));
            return;
        };
        let ordered = timeout(ORDER_TIMEOUT, acme::order(self, &settings, &host, kind)).await;
        let error =
            ordered.unwrap_or_else(|late| Err(late.into())).err().map(|error| format!("{error:#}"));
        match &error {
            Some(error) => tracing::warn!(host, ?kind, error, "cannot get a certificate"),
            None => tracing::info!(host, ?kind, "certificate issued"),
        }
        self.renewals().ended(host, error, clock());
        last.again_at = now;
    }
}

/// Challenges, because no order is in progress, and ordered certificates that are replaced or long expired.
fn obsolete(state: &State, now: Timestamp) -> Vec<SecretId> {
    let mut ordered = certificates::all(state);
    ordered.retain(|(secret, _)| secret.spec.labels.contains_key(ACME_LABEL));
    ordered.sort_by_key(|(secret, _)| std::cmp::Reverse(secret.meta.created_at));
    let mut seen = BTreeSet::new();
    ordered.retain(|(_, parsed)| {
        parsed.as_ref().is_ok_and(|it| {
            !seen.insert(it.hosts.clone())
                || now.since(it.valid_to) > it.valid_to.since(it.valid_from)
        })
    });
    let challenges = state
        .ingress_secrets()
        .filter(|secret| state.ingress_use(secret) == Some(IngressSecret::Challenge));
    challenges.map(|secret| secret.id).chain(ordered.iter().map(|(secret, _)| secret.id)).collect()
}
