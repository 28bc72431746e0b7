//! A route that asks for a certificate has a valid one, and orders leave nothing behind.

use model::Timestamp;
use orchestrator_core::State;
use orchestrator_core::automation::acme::certificates;

use super::super::controllers::CERTIFICATE_LIFE;

pub(super) const DESCRIPTION: (&str, &str) = (
    "certificates-kept",
    "a route with ACME has exactly one valid certificate, and no challenge outlives its order",
);

pub(super) fn settled(state: &State, now: Timestamp) -> Result<(), String> {
    if state.service_named("tried").is_none() || state.ingress_settings().acme_email.is_none() {
        return Ok(());
    }
    let ages: Vec<_> =
        certificates(state).map(|secret| now.since(secret.meta.created_at)).collect();
    reached!();
    match (&ages[..], state.acme_challenges().count()) {
        ([age], 0) if *age < CERTIFICATE_LIFE => Ok(()),
        (_, challenges) => {
            Err(format!("certificates are {ages:?} old, with {challenges} challenges"))
        }
    }
}
