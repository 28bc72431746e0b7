//! `/access`: tokens, grants and identity providers.

use axum::extract::Path;
use axum::http::StatusCode;
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use model::Millis;
use model::access::{
    ApiToken, ClaimMapping, GrantsUpdate, IdentityProvider, IssuedToken, Permissions, ProviderSpec,
    TOKEN_PREFIX, TokenRequest,
};
use model::api::Moment;
use orchestrator_core::access::ownership;
use orchestrator_core::command::{AccessChange, Command};
use orchestrator_core::{State, admission};
use sha2::{Digest as _, Sha256};

use super::request::JsonBody;
use super::response::{ApiError, ApiResult, json, ok};
use super::{Api, caller, write};
use crate::host::{clock, random};
use crate::oidc::Issuer;

/// A token has 256 random bits, so a fast hash is enough.
pub(super) fn digest(token: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(token))
}

/// A new value for a token, and the change that stores its digest.
pub(super) fn issue(token: ApiToken) -> ApiResult<(IssuedToken, AccessChange)> {
    let mut bytes = [0; 32];
    random(&mut bytes).map_err(|error| ApiError::unavailable(error.to_string()))?;
    let issued = IssuedToken {
        token: format!("{TOKEN_PREFIX}{}", BASE64URL_NOPAD.encode(&bytes)),
        identity: token.identity(),
    };
    let digest = digest(&issued.token);
    Ok((issued, AccessChange::CreateToken { digest, token }))
}

async fn change(api: &Api, change: AccessChange) -> ApiResult<StatusCode> {
    api.propose(change.into()).await.map(|_| StatusCode::NO_CONTENT)
}

/// Without the sessions that have expired.
pub(super) fn listed_tokens(state: &State) -> impl Iterator<Item = &ApiToken> {
    let now = Some(Moment(clock()));
    state.tokens().filter(move |it| it.provider.is_none() || it.expires_at > now)
}

pub(super) async fn tokens(api: Api) -> ApiResult {
    let state = api.read().await?;
    let mut tokens = Vec::from_iter(listed_tokens(&state));
    tokens.sort_by_key(|it| (&it.provider, &it.user, it.created_at));
    ok(&tokens)
}

pub(super) async fn create_token(api: Api, JsonBody(request): JsonBody<TokenRequest>) -> ApiResult {
    let (TokenRequest { name, binding, expires_in }, now) = (request, clock());
    let (issued, creation) = issue(ApiToken {
        user: format!("token:{name}"),
        name,
        roles: Permissions(vec![binding]),
        created_at: Moment(now),
        expires_at: (expires_in > 0).then(|| Moment(now + Millis::from_secs(expires_in.into()))),
        ..ApiToken::default()
    })?;
    change(&api, creation).await?;
    Ok(json(StatusCode::CREATED, &issued))
}

pub(super) async fn revoke_token(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    change(&api, AccessChange::RevokeToken { name }).await
}

pub(super) async fn grants(api: Api) -> ApiResult {
    let (state, caller) = (api.read().await?, caller::current());
    let visible =
        state.grants().filter(|it| ownership::sees_grants_of(&caller.permissions, &it.stack));
    ok(&Vec::from_iter(visible))
}

pub(super) async fn update_grants(
    api: Api,
    JsonBody(update): JsonBody<GrantsUpdate>,
) -> ApiResult<StatusCode> {
    change(&api, AccessChange::UpdateGrants(update)).await
}

pub(super) fn without_secret(provider: &IdentityProvider) -> IdentityProvider {
    let mut shown = provider.clone();
    shown.spec.client_secret.clear();
    shown
}

pub(super) async fn providers(api: Api) -> ApiResult {
    let providers = Vec::from_iter(api.read().await?.providers().map(|it| without_secret(it)));
    ok(&providers)
}

/// Stores a provider once its keys could be fetched.
pub(super) async fn set_provider(
    api: Api,
    JsonBody(mut spec): JsonBody<ProviderSpec>,
) -> ApiResult<StatusCode> {
    let command = Command::from(AccessChange::SetProvider(spec.clone()));
    let _ = admission::admit(&*api.read().await?, command.into(), write::context())?;
    let issuer =
        Issuer::discover(&spec).await.map_err(|error| ApiError::bad_request(error.to_string()))?;
    spec.issuer = issuer.metadata.issuer;
    change(&api, AccessChange::SetProvider(spec)).await
}

pub(super) async fn remove_provider(api: Api, Path(name): Path<String>) -> ApiResult<StatusCode> {
    change(&api, AccessChange::RemoveProvider { name }).await
}

pub(super) async fn map(
    api: Api,
    Path(provider): Path<String>,
    JsonBody(mapping): JsonBody<ClaimMapping>,
) -> ApiResult<StatusCode> {
    change(&api, AccessChange::AddMapping { provider, mapping }).await
}

pub(super) async fn unmap(
    api: Api,
    Path(provider): Path<String>,
    JsonBody(mapping): JsonBody<ClaimMapping>,
) -> ApiResult<StatusCode> {
    change(&api, AccessChange::RemoveMapping { provider, mapping }).await
}
