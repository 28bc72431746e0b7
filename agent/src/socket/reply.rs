//! The socket's own responses, and the headers common to all responses.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_LENGTH, PRAGMA, SERVER};
use http::{HeaderValue, Response, StatusCode};
use model::api::API_VERSION;
use model::spec::Role;
use serde::Serialize;
use serde_json::json;
use transport::client::{HttpBody, full, response};

use crate::membership::MembershipView;

/// An HTTP response.
pub(super) type Reply = Response<HttpBody>;

/// The error of a handler is a response too.
pub(super) type Handled = Result<Reply, Reply>;

const SERVER_NAME: &str = concat!("swarmctl/", env!("CARGO_PKG_VERSION"), " (linux)");

/// A JSON response.
pub(super) fn json<T: Serialize>(status: StatusCode, value: &T) -> Reply {
    // Docker's clients show the message only if the type is exactly this.
    response(status, "application/json", serde_json::to_vec(value).unwrap_or_default())
}

/// An error in Docker's format.
pub(super) fn message(status: StatusCode, text: &str) -> Reply {
    json(status, &json!({"message": text}))
}

/// A response without a body.
pub(super) fn empty(status: StatusCode) -> Reply {
    let mut response = Response::new(full(Bytes::new()));
    *response.status_mut() = status;
    response
}

/// `/_ping`: clients request it before everything else and wait two seconds at most.
pub(super) fn ping(view: &MembershipView) -> Reply {
    let mut response = response(StatusCode::OK, "text/plain; charset=utf-8", "OK");
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, no-store, must-revalidate"));
    headers.insert(PRAGMA, HeaderValue::from_static("no-cache"));
    headers.insert("Builder-Version", HeaderValue::from_static("1"));
    headers.insert("Swarm", HeaderValue::from_static(swarm_state(view)));
    response
}

fn swarm_state(view: &MembershipView) -> &'static str {
    match (&view.member, view.role) {
        (None, _) => "inactive",
        (Some(_), Role::Manager) => "active/manager",
        (Some(_), Role::Worker) => "active/worker",
    }
}

/// Adds the headers that Docker's engine sets on every response.
pub(super) fn finish(mut response: Reply) -> Reply {
    let headers = response.headers_mut();
    // The engine's own version would contradict the ping response.
    headers.insert("Api-Version", HeaderValue::from_static(API_VERSION));
    headers.entry("Ostype").or_insert(HeaderValue::from_static("linux"));
    headers.entry("Docker-Experimental").or_insert(HeaderValue::from_static("false"));
    headers.entry(SERVER).or_insert(HeaderValue::from_static(SERVER_NAME));
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    response
}
