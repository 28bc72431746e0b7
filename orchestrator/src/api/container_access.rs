//! The requests that a deployer may make about a container of its stacks.

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, header};
use serde_json::{Map, Value};

use super::{ApiError, ApiResult, caller, middleware};

/// The fields of Docker's `ExecConfig`, without `Privileged`.
const EXEC_FIELDS: [&str; 10] = [
    "AttachStdin",
    "AttachStdout",
    "AttachStderr",
    "ConsoleSize",
    "DetachKeys",
    "Tty",
    "Env",
    "Cmd",
    "User",
    "WorkingDir",
];

/// Returns the request to forward. `action` is the path after the container.
pub(super) async fn of_container(action: &str, request: Request) -> ApiResult<Request> {
    let (caller, method) = (caller::current(), request.method());
    if caller.permissions.is_admin() {
        return Ok(request);
    }
    let is_allowed = match *method {
        Method::GET | Method::HEAD => {
            matches!(action, "json" | "logs" | "top" | "stats" | "changes" | "archive")
        }
        Method::PUT => action == "archive",
        Method::POST => matches!(action, "exec" | "attach" | "resize" | "wait" | "kill" | "stop"),
        _ => false,
    };
    caller.require(is_allowed, || {
        format!("{method} /containers/ID/{} needs the admin role", action.escape_debug())
    })?;
    if action != "exec" {
        return Ok(request);
    }
    let (mut head, body) = request.into_parts();
    let mut config: Map<String, Value> =
        serde_json::from_slice(&middleware::read_body(body).await?)
            .map_err(|error| ApiError::bad_request(format!("invalid JSON: {error}")))?;
    let is_privileged =
        config.iter().any(|(key, value)| key.eq_ignore_ascii_case("Privileged") && *value == true);
    caller.require(!is_privileged, || "a privileged exec needs the admin role".to_owned())?;
    // Written anew, because the engine matches keys more loosely than this check.
    config.retain(|key, _| EXEC_FIELDS.iter().any(|it| it.eq_ignore_ascii_case(key)));
    let body = Value::Object(config).to_string();
    head.headers.insert(header::CONTENT_LENGTH, body.len().into());
    Ok(Request::from_parts(head, Body::from(body)))
}

/// The id of an exec has 256 random bits, so only those with access to its container know it.
pub(super) fn of_exec(action: &str) -> ApiResult<()> {
    let caller = caller::current();
    caller.require(
        caller.permissions.is_admin() || matches!(action, "start" | "resize" | "json"),
        || "this request needs the admin role".to_owned(),
    )
}
