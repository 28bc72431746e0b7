//! `/dashboard/`: the web page, embedded at build time.
//!
//! The page fetches its data from the sibling API paths. Without Node at build time there is no
//! page; a placeholder then explains how to build one. Read `dashboard/README.md` for the page
//! itself.

use std::time::Duration;

use axum::Json;
use axum::extract::Path;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use model::access::AccessRole;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::request::Params;
use super::response::{ApiError, ApiResult};
use super::{Api, caller};

/// How long another manager has to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Path and content of each file; empty when the page was not built.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/dashboard.rs"));

/// Only this origin's code runs. The terminal emulator needs inline styles.
const POLICY: &str = "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; \
    style-src 'self' 'unsafe-inline'; base-uri 'none'; form-action 'none'";

const NOT_BUILT: &str = "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
    <title>swarmctl</title><h1>The dashboard is not built in</h1><p>This program was built without \
    Node. <code>make web build</code> in its repository builds the page and puts it in. Everything \
    else works: <code>docker node ls</code>, <code>docker service ls</code>, <code>swarmctl ps</code>.\
    </p></html>\n";

/// Without the trailing slash the page's relative URLs would break.
pub(super) async fn to_page() -> Redirect {
    Redirect::permanent("dashboard/")
}

pub(super) async fn index(headers: HeaderMap) -> Response {
    match content("index.html") {
        Some(content) => file("index.html", content, &headers),
        None => (about("index.html", "no-store"), NOT_BUILT).into_response(),
    }
}

/// The page's permissions, which are those of its user. This is served without a leader too, so
/// with `managers=1` it also says who is missing then.
pub(super) async fn settings(api: Api, params: Params) -> Json<Value> {
    let caller = caller::current();
    let mut settings = json!({
        "api": "../",
        "readOnly": !caller.permissions.has_role(AccessRole::Deployer),
        "roles": caller.permissions,
        "user": caller.name.as_deref().unwrap_or_default(),
        "logs": true,
        "details": true,
    });
    if params.flag("managers") {
        let silent = silent_managers(&api).await;
        settings["silentManagers"] = json!(silent);
    }
    Json(settings)
}

/// Only a leader tracks which managers answer, so their ports are tried.
async fn silent_managers(api: &Api) -> Vec<String> {
    let (state, me) = (api.cluster().state(), api.cluster().node());
    let mut attempts = Vec::new();
    for node in state.managers().filter(|node| node.id != me) {
        let Some(address) = node.manager_address.clone() else { continue };
        let name = node.description.hostname.clone();
        attempts.push(async move {
            let attempt = transport::resolve::connect(&address);
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, attempt).await;
            (!matches!(connected, Ok(Ok(_)))).then_some(name)
        });
    }
    futures_util::future::join_all(attempts).await.into_iter().flatten().collect()
}

pub(super) async fn asset(Path(path): Path<String>, headers: HeaderMap) -> ApiResult {
    Ok(file(&path, content(&path).ok_or_else(ApiError::no_such_page)?, &headers))
}

fn content(path: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|(known, _)| *known == path).map(|(_, content)| *content)
}

/// Serves the file, or 304 if the browser's copy is current.
fn file(path: &str, content: &'static [u8], headers: &HeaderMap) -> Response {
    let tag = format!("\"{}\"", data_encoding::HEXLOWER.encode(&Sha256::digest(content)[..8]));
    // File names in `assets` contain a content hash.
    let kept = path.starts_with("assets/");
    let about = about(path, if kept { "max-age=31536000, immutable" } else { "no-cache" });
    let known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known == tag.as_str());
    let tag = [(header::ETAG, tag)];
    if known {
        return (StatusCode::NOT_MODIFIED, about, tag).into_response();
    }
    (about, tag, content).into_response()
}

fn about(path: &str, cache: &'static str) -> [(HeaderName, &'static str); 4] {
    let kind = match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("json") => "application/json",
        _ => "application/octet-stream",
    };
    [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, cache),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ]
}
