//! `POST /rejoin`: a new certificate for a node whose own has expired, or is from a wrong clock.
//!
//! The old key says which node it is. A token is needed too, or else a stolen key would never expire.

use std::sync::Arc;

use axum::extract::{self, DefaultBodyLimit};
use axum::routing::post;
use axum::{Json, Router};
use model::spec::Role;
use model::wire::join::{Certificate, RejoinRequest};
use orchestrator_core::State;
use orchestrator_core::diagnosis::managers::AgentRefusal;
use transport::certificate::proven_holder;

use crate::ca::{Authority, check_token};
use crate::enrolment::{EnrolmentError, MAX_REQUEST, read, recertify};
use crate::log::Log;
use crate::sessions::Sessions;
use crate::transport::PeerRejection;

pub(crate) fn routes(log: Log<State>, sessions: Arc<Sessions>) -> Router {
    Router::new()
        .route("/rejoin", post(rejoin))
        .layer(DefaultBodyLimit::max(MAX_REQUEST))
        .with_state((log, sessions))
}

async fn rejoin(
    extract::State((log, sessions)): extract::State<(Log<State>, Arc<Sessions>)>,
    Json(request): Json<RejoinRequest>,
) -> Result<Json<Certificate>, EnrolmentError> {
    let state = &read(&log).await?.state;
    let cluster = state.cluster().ok_or(EnrolmentError::NoCluster)?;
    let authority = Authority::of(cluster)?;
    let holder = proven_holder(&request.cert_pem, &request.csr_pem, authority.roots_pem());
    let node = holder.filter(|it| it.cluster == cluster.id).ok_or(EnrolmentError::Unproven)?.node;
    let role = state.node(node).ok_or(PeerRejection::Removed)?.spec.role;
    let granted = request
        .token
        .map(|token| check_token(&token, authority.digest(), &cluster.tokens))
        .transpose()?;
    if granted != Some(role) && granted != Some(Role::Manager) {
        sessions.refuse(node, AgentRefusal::Certificate);
        return Err(EnrolmentError::NeedsToken(role.name()));
    }
    let certificate = recertify(&log, state, node, &request.csr_pem)?;
    tracing::info!(%node, "renewed a node's invalid certificate for a join token");
    Ok(Json(certificate))
}

#[cfg(test)]
mod tests {
    use model::{Millis, Timestamp};

    use super::*;
    use crate::ca::{Subject, new_request, new_root};

    #[test]
    fn expired_certificate_counts_only_with_its_key_and_our_root() -> anyhow::Result<()> {
        let long_ago = Timestamp(1_000_000_000);
        let (ours, other) = (new_root(long_ago)?, new_root(long_ago)?);
        let subject =
            Subject { node: Default::default(), role: Role::Worker, cluster: Default::default() };
        let (_, request) = new_request()?;
        let issued = Authority::new(&ours)?.sign(&request, subject, long_ago, Millis(1_000))?;
        assert_eq!(proven_holder(&issued, &request, &ours.cert_pem), Some(subject));
        assert_eq!(proven_holder(&issued, &new_request()?.1, &ours.cert_pem), None);
        assert_eq!(proven_holder(&(issued + &ours.cert_pem), &request, &other.cert_pem), None);
        Ok(())
    }
}
