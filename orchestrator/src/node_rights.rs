//! A manager's certificate gives a manager's rights only while the cluster's state agrees.
//!
//! The checks are repeated for each chunk of a stream, so a demotion also ends the open ones.

use std::io;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State as Shared};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use model::NodeId;
use model::spec::Role;
use orchestrator_core::State;

use crate::backend::error_response;
use crate::log::{GREETING, Log};
use crate::transport::{ManagerPeer, PeerRejection};

/// Clients recognise Docker's first sentence.
const DEMOTED: &str = "This node is not a swarm manager. It has been demoted or removed.";

/// For forwarded requests and relayed streams.
pub(crate) fn for_current_managers(router: Router, log: Log<State>) -> Router {
    router.layer(from_fn_with_state(log, admit_manager))
}

/// For Raft's messages.
pub(crate) fn for_raft_members(router: Router, log: Log<State>) -> Router {
    router.layer(from_fn_with_state(log, admit_member))
}

fn is_manager(log: &Log<State>, node: NodeId) -> bool {
    log.state().state.node(node).is_some_and(|it| it.spec.role == Role::Manager)
}

/// A demoted manager takes part until Raft has removed it. And a stale state must not lock out the
/// leader that would update it: without a leader, a worker may have been promoted meanwhile.
fn may_replicate(log: &Log<State>, node: NodeId) -> bool {
    let follows_another =
        || log.leadership().leader.is_some_and(|it| it.node != node) && log.hears_leader();
    is_manager(log, node)
        || log.members().iter().any(|member| member.node == node)
        || !(log.state().state.has_removed(node) || follows_another())
}

async fn admit_manager(
    Shared(log): Shared<Log<State>>,
    ManagerPeer(peer): ManagerPeer,
    request: Request,
    next: Next,
) -> Response {
    // It may have just been promoted.
    if !is_manager(&log, peer.node) && log.read().await.is_err() {
        return PeerRejection::Unknown.into_response();
    }
    let is_allowed = move || is_manager(&log, peer.node);
    if !is_allowed() {
        return error_response(StatusCode::SERVICE_UNAVAILABLE, DEMOTED);
    }
    let request = request.map(|body| cut_off(body, is_allowed.clone()));
    next.run(request).await.map(|body| cut_off(body, is_allowed))
}

async fn admit_member(
    Shared(log): Shared<Log<State>>,
    ManagerPeer(peer): ManagerPeer,
    request: Request,
    next: Next,
) -> Response {
    let is_allowed = move || may_replicate(&log, peer.node);
    // A conflict makes the sender greet, which is how it learns of a forced start. The log ignores
    // what a greeting from a non-member says.
    if request.uri().path() == GREETING {
        next.run(request).await
    } else if is_allowed() {
        next.run(request.map(|body| cut_off(body, is_allowed))).await
    } else {
        (StatusCode::CONFLICT, DEMOTED).into_response()
    }
}

/// A body of known length is left alone, so that a manager gets the response to its own demotion.
fn cut_off(body: Body, is_allowed: impl Fn() -> bool + Send + 'static) -> Body {
    if body.size_hint().exact().is_some() {
        return body;
    }
    Body::from_stream(body.into_data_stream().map(move |chunk| {
        if is_allowed() { chunk.map_err(io::Error::other) } else { Err(io::Error::other(DEMOTED)) }
    }))
}
