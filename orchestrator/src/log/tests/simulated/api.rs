//! The API of a simulated manager: as the real one, it reads and writes through the log, and requests
//! find the leader by [`crate::forward`].

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use http_body_util::BodyExt as _;
use tower::ServiceExt as _;

use super::super::toy::{Toy, put};
use super::history::Asked;
use crate::attempt;
use crate::log::Log;

/// The message for a write with an unknown outcome, as in [`crate::forward`].
const PERHAPS: &str = "may have been";

/// The outcome that a client sees.
pub(super) enum ClientOutcome {
    /// The value, or the one before.
    Value(Option<u64>),
    /// It may have taken effect, now or later.
    Unknown,
    /// It has had no effect.
    Nothing,
}

/// Answers where the manager of `log` leads.
pub(super) fn api(log: Log<Toy>) -> Router {
    Router::new().route("/{key}", get(read).put(write)).with_state(log)
}

async fn read(State(log): State<Log<Toy>>, Path(key): Path<String>) -> Response {
    let read = log.read().await;
    attempt::note_read(&read);
    match read {
        Ok(read) => axum::Json(read.state.values.get(&key)).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()).into_response(),
    }
}

async fn write(State(log): State<Log<Toy>>, Path(key): Path<String>, value: String) -> Response {
    let written = log.propose(put(key, value.parse().expect("a number"))).await;
    attempt::note_write(&written);
    match written {
        Ok(done) => axum::Json(*done.applied).into_response(),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()).into_response(),
    }
}

/// Sends a request to a manager's local API.
pub(super) async fn ask(local: Router, key: &str, asked: Asked) -> ClientOutcome {
    let path = format!("/{key}");
    let request = match asked {
        Asked::Swap(value) => Request::put(path).body(Body::from(value.to_string())),
        Asked::Read => Request::get(path).body(Body::empty()),
    };
    let response = local.oneshot(request.expect("a request")).await.expect("it answers");
    let status = response.status();
    let Ok(body) = response.into_body().collect().await else { return ClientOutcome::Unknown };
    let body = body.to_bytes();
    match status {
        StatusCode::OK => ClientOutcome::Value(serde_json::from_slice(&body).expect("a value")),
        _ if String::from_utf8_lossy(&body).contains(PERHAPS) => ClientOutcome::Unknown,
        _ => ClientOutcome::Nothing,
    }
}
