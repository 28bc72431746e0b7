//! Logs a browser in by the authorization code flow with PKCE (RFC 7636).
//!
//! All state is in cookies that scripts cannot read, so any replica can take the next request.
//! Other sites cannot order with them: they are `SameSite`, and an order is a `PUT`.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use cookie::time::Duration;
use cookie::{Cookie, SameSite};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderMap, HeaderName, StatusCode, header};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::admission::Caller;
use super::provider::{CLIENT_ID, Provider};
use crate::chassis::identity::RESOURCE;
use crate::chassis::server::Problem;

/// Holds the access token.
const SESSION: &str = "shop_session";
/// Holds the state, nonce and PKCE verifier of a login in progress.
const ATTEMPT: &str = "shop_login";
/// The provider's own, on the same host. It would log the user in again without a password.
const PROVIDER_SESSION: &str = "shop_provider";
/// That of an access token.
const LIFETIME: Duration = Duration::HOUR;

#[derive(Clone)]
struct Login {
    provider: Arc<Provider>,
    origin: String,
}

#[derive(serde::Deserialize)]
struct Callback {
    state: Option<String>,
    code: Option<String>,
}

pub fn routes(provider: Arc<Provider>, url: &reqwest::Url) -> Router {
    Router::new()
        .route("/login", get(begin))
        .route("/callback", get(finish))
        .route("/session", get(session).delete(log_out))
        .with_state(Login { provider, origin: url.origin().ascii_serialization() })
}

pub fn session_token(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, SESSION)
}

async fn begin(State(login): State<Login>) -> Result<Response, Problem> {
    let [state, nonce, verifier] =
        rand::random::<[[u8; 32]; 3]>().map(|bytes| BASE64URL_NOPAD.encode(&bytes));
    let url = login.provider.authorization_url(&[
        ("response_type", "code"),
        ("client_id", CLIENT_ID),
        ("redirect_uri", &login.redirect_uri()),
        // The provider grants those that the user has.
        ("scope", "openid customer clerk"),
        ("resource", RESOURCE),
        ("state", &state),
        ("nonce", &nonce),
        ("code_challenge", &BASE64URL_NOPAD.encode(&Sha256::digest(&verifier))),
        ("code_challenge_method", "S256"),
    ])?;
    let attempt = login.set_cookie(ATTEMPT, &format!("{state}.{nonce}.{verifier}"), LIFETIME);
    Ok(([attempt], Redirect::to(url.as_str())).into_response())
}

async fn finish(
    State(login): State<Login>,
    headers: HeaderMap,
    Query(callback): Query<Callback>,
) -> Response {
    let Some(token) = login.redeem(&headers, callback).await else {
        return Redirect::to("/#/login-failed").into_response();
    };
    let cookies = [
        login.set_cookie(SESSION, &token, LIFETIME),
        login.set_cookie(ATTEMPT, "", Duration::ZERO),
    ];
    (AppendHeaders(cookies), Redirect::to("/")).into_response()
}

/// Every node serves the page, but a login must begin on the host to which the provider returns.
async fn session(State(login): State<Login>, Extension(caller): Extension<Caller>) -> Json<Value> {
    Json(json!({"user": caller.0.ok(), "login_url": format!("{}/auth/login", login.origin)}))
}

async fn log_out(State(login): State<Login>) -> impl IntoResponse {
    let expired =
        [SESSION, PROVIDER_SESSION].map(|name| login.set_cookie(name, "", Duration::ZERO));
    (StatusCode::NO_CONTENT, AppendHeaders(expired))
}

impl Login {
    async fn redeem(&self, headers: &HeaderMap, callback: Callback) -> Option<String> {
        let attempt: Vec<_> = cookie(headers, ATTEMPT)?.split('.').collect();
        let [state, nonce, verifier] = attempt.try_into().ok()?;
        if callback.state? != state {
            return None;
        }
        let form = [
            ("grant_type", "authorization_code"),
            ("code", &callback.code?),
            ("redirect_uri", &self.redirect_uri()),
            ("code_verifier", verifier),
        ];
        let token = self.provider.redeem(&form, nonce).await;
        token.inspect_err(|problem| tracing::warn!(reason = problem.detail, "login failed")).ok()
    }

    fn redirect_uri(&self) -> String {
        format!("{}/auth/callback", self.origin)
    }

    fn set_cookie(&self, name: &str, value: &str, lifetime: Duration) -> (HeaderName, String) {
        let cookie = Cookie::build((name, value))
            .path("/")
            .http_only(true)
            .same_site(SameSite::Lax)
            .secure(self.origin.starts_with("https:"))
            .max_age(lifetime);
        (header::SET_COOKIE, cookie.to_string())
    }
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(Cookie::split_parse).flatten().find(|cookie| cookie.name() == name)?.value_raw()
}
