//! `/login` and `/access/session`: from a credential to an identity or a session.
//!
//! A session is a token of the cluster, so it works with every client and without the provider.

use std::sync::Arc;

use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use model::Millis;
use model::access::{ApiToken, Identity, IdentityProvider, LoginOption, LoginProof, LoginResult};
use model::api::Moment;
use orchestrator_core::access::identity;
use orchestrator_core::command::{AccessChange, Command};
use orchestrator_core::{State, admission};
use serde_json::Value;
use transport::jwt::{self, JwtError};

use super::access::{digest, issue};
use super::request::JsonBody;
use super::response::{ApiError, ApiResult, ok};
use super::{Api, caller, write};
use crate::host::clock;
use crate::oidc::{self, OidcError};

impl From<OidcError> for ApiError {
    fn from(error: OidcError) -> ApiError {
        let status = match error {
            OidcError::Unavailable { .. } => StatusCode::BAD_GATEWAY,
            OidcError::Busy => StatusCode::SERVICE_UNAVAILABLE,
            OidcError::Unsupported(_) => StatusCode::BAD_REQUEST,
            OidcError::Refused { .. } | OidcError::Token(_) | OidcError::Nonce => {
                StatusCode::UNAUTHORIZED
            }
        };
        ApiError::new(status, error.to_string())
    }
}

fn unauthorized(message: String) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, message)
}

fn bearer(headers: &HeaderMap) -> &str {
    let value = headers.get(header::AUTHORIZATION);
    value.and_then(|it| it.to_str().ok()?.strip_prefix("Bearer ")).unwrap_or_default()
}

/// Reads the leader's state, so that a revocation holds on all managers as soon as it is acknowledged.
pub(super) async fn authenticate(api: Api, headers: HeaderMap) -> ApiResult {
    let (state, token) = (api.read().await?, bearer(&headers));
    let identity = if jwt::unverified_claims(token).is_some() {
        let provider = provider_of(&state, token)?;
        identity::of_claims(&provider, &api.0.issuers.verify(&provider.spec, token).await?)
    } else {
        identity::of_token(&state, &digest(token), clock())
    };
    ok(&identity.map_err(unauthorized)?)
}

/// The provider that a token claims to be from and for.
fn provider_of(state: &State, token: &str) -> ApiResult<Arc<IdentityProvider>> {
    let claims = jwt::unverified_claims(token).ok_or(OidcError::Token(JwtError::Malformed))?;
    let audiences =
        claims["aud"].as_array().map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
    let mut of_issuer = state.providers().filter(|it| claims["iss"] == it.spec.issuer).peekable();
    let (error, claim) = if of_issuer.peek().is_some() {
        (JwtError::Audience, "aud")
    } else {
        (JwtError::Issuer, "iss")
    };
    let found = of_issuer.find(|it| audiences.iter().any(|audience| *audience == it.spec.audience));
    let (error, value) = (OidcError::Token(error), claims[claim].to_string());
    found.cloned().ok_or_else(|| unauthorized(format!("{error} ({claim} is {value:.100})")))
}

async fn interactive(api: &Api, name: &str) -> ApiResult<Arc<IdentityProvider>> {
    let found = api.read().await?.provider(name).filter(|it| it.spec.interactive).cloned();
    found.ok_or_else(|| ApiError::not_found("provider", name))
}

pub(super) async fn options(api: Api) -> ApiResult {
    let state = api.read().await?;
    let options = state.providers().map(|it| &it.spec).map(|spec| LoginOption {
        provider: spec.name.clone(),
        interactive: spec.interactive,
        audience: spec.audience.clone(),
        // Enterprises append their name, and their own servers have this path.
        github: spec.issuer.starts_with("https://token.actions.")
            || spec.issuer.ends_with("/_services/token"),
    });
    ok(&Vec::from_iter(options))
}

/// The page adds its address, state, nonce and PKCE challenge.
pub(super) async fn authorization_url(api: Api, Path(name): Path<String>) -> ApiResult {
    let spec = &interactive(&api, &name).await?.spec;
    ok(&oidc::authorization_url(&api.0.issuers, spec).await?)
}

pub(super) async fn start_device_flow(api: Api, Path(name): Path<String>) -> ApiResult {
    let spec = &interactive(&api, &name).await?.spec;
    ok(&oidc::start_device_flow(&api.0.issuers, spec).await?)
}

pub(super) async fn exchange(api: Api, JsonBody(proof): JsonBody<LoginProof>) -> ApiResult {
    let provider = match &proof {
        LoginProof::IdentityToken(token) => provider_of(&*api.read().await?, token)?,
        LoginProof::DeviceCode { provider, .. }
        | LoginProof::AuthorizationCode { provider, .. } => interactive(&api, provider).await?,
    };
    let result = match oidc::claims(&api.0.issuers, &provider.spec, &proof).await {
        Err(OidcError::Refused { code, .. }) if code == "authorization_pending" => {
            LoginResult::Pending
        }
        Err(OidcError::Refused { code, .. }) if code == "slow_down" => LoginResult::SlowDown,
        claims => open_session(&api, &provider, &claims?).await?,
    };
    ok(&result)
}

async fn open_session(
    api: &Api,
    provider: &IdentityProvider,
    claims: &Value,
) -> ApiResult<LoginResult> {
    let (Identity { user, roles, .. }, now) =
        (identity::of_claims(provider, claims).map_err(unauthorized)?, clock());
    let (issued, creation) = issue(ApiToken {
        name: format!("session-{:012x}", rand::random::<u64>() >> 16),
        user,
        roles,
        created_at: Moment(now),
        expires_at: Some(Moment(now + Millis::from_secs(provider.spec.session_seconds.into()))),
        revoked_at: None,
        provider: Some(provider.spec.name.clone()),
    })?;
    change_own_session(api, creation).await.map(|()| LoginResult::Session(issued))
}

async fn change_own_session(api: &Api, change: AccessChange) -> ApiResult<()> {
    let (admitted, _) =
        admission::admit(&*api.read().await?, Command::from(change).into(), write::context())?;
    api.commit_authorized(admitted).await?.responses.first().cloned().transpose()?;
    Ok(())
}

pub(super) async fn whoami(api: Api, headers: HeaderMap) -> ApiResult {
    let (caller, state) = (caller::current(), api.cluster().state());
    let expires_at = state.token(&digest(bearer(&headers))).and_then(|it| it.expires_at);
    let user = caller.name.clone().unwrap_or_default();
    ok(&Identity { user, roles: caller.permissions.clone(), expires_at })
}

/// A token that an admin created stays valid, since others may use it too.
pub(super) async fn logout(api: Api, headers: HeaderMap) -> ApiResult<StatusCode> {
    let state = api.read().await?;
    if let Some(session) = state.token(&digest(bearer(&headers))).filter(|it| it.provider.is_some())
    {
        change_own_session(&api, AccessChange::RevokeToken { name: session.name.clone() }).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}
