//! Authenticates callers by their certificate, and authorises them by role.

use std::sync::Arc;

use axum::Router;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_extractor, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use model::spec::Role;
use model::{ClusterId, NodeId};

/// The host at the other end of a connection. Its certificate has been verified: signed by this
/// cluster's root, valid now, of this cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthenticatedPeer {
    pub node: NodeId,
    /// The role in its certificate, as of signing.
    pub role: Role,
    pub cluster: ClusterId,
}

/// A peer whose certificate is a manager's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ManagerPeer(pub AuthenticatedPeer);

/// Why a peer is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRejection {
    #[error("a certificate of this cluster is needed")]
    NoCertificate,
    #[error("only managers may make this request")]
    NotManager,
    #[error("the node has been removed from the cluster")]
    Removed,
    /// Retry, here or at another manager.
    #[error("this manager cannot find out now whether the node is in the cluster")]
    Unknown,
}

/// Checks a peer against the current cluster state, in addition to its certificate.
pub type Admission =
    Arc<dyn Fn(AuthenticatedPeer) -> BoxFuture<'static, Result<(), PeerRejection>> + Send + Sync>;

/// Admits every peer on its certificate alone.
#[must_use]
pub fn anybody() -> Admission {
    Arc::new(|_| Box::pin(std::future::ready(Ok(()))))
}

impl IntoResponse for PeerRejection {
    fn into_response(self) -> Response {
        let status = match self {
            PeerRejection::NoCertificate => StatusCode::UNAUTHORIZED,
            PeerRejection::NotManager => StatusCode::FORBIDDEN,
            PeerRejection::Removed => StatusCode::GONE,
            PeerRejection::Unknown => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, self.to_string()).into_response()
    }
}

impl<S: Sync> FromRequestParts<S> for AuthenticatedPeer {
    type Rejection = PeerRejection;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, PeerRejection> {
        parts.extensions.get::<AuthenticatedPeer>().copied().ok_or(PeerRejection::NoCertificate)
    }
}

impl<S: Sync> FromRequestParts<S> for ManagerPeer {
    type Rejection = PeerRejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, PeerRejection> {
        let peer = AuthenticatedPeer::from_request_parts(parts, state).await?;
        match peer.role {
            Role::Manager => Ok(ManagerPeer(peer)),
            Role::Worker => Err(PeerRejection::NotManager),
        }
    }
}

/// `router` for hosts of the cluster only: those with a certificate that `admission` accepts.
pub fn for_nodes(router: Router, admission: Admission) -> Router {
    router.layer(from_fn_with_state(admission, admit_node))
}

/// `router` for managers only.
pub fn for_managers(router: Router, admission: Admission) -> Router {
    for_nodes(router, admission).layer(from_extractor::<ManagerPeer>())
}

async fn admit_node(
    State(admission): State<Admission>,
    peer: AuthenticatedPeer,
    request: Request,
    next: Next,
) -> Result<Response, PeerRejection> {
    admission(peer).await?;
    Ok(next.run(request).await)
}
