//! From a stored token, or the verified claims of a provider's token, to an identity.

use model::Timestamp;
use model::access::{Identity, IdentityProvider, Permissions, matches_pattern};
use model::api::Moment;
use serde_json::Value;

use crate::State;

/// Characters of a user's name, and of the claims in a refusal.
const MAX_NAME: usize = 100;

/// The holder of the token with this digest.
///
/// # Errors
/// Why it is not accepted, for its holder and the audit log.
pub fn of_token(state: &State, digest: &str, now: Timestamp) -> Result<Identity, String> {
    let token = state.token(digest).ok_or("unknown token")?;
    let ended = match (token.revoked_at, token.expires_at) {
        (Some(at), _) => format!("was revoked at {}", at.for_people()),
        (None, Some(at)) if at.0 <= now => format!("expired at {}", at.for_people()),
        (None, _) => return Ok(token.identity()),
    };
    Err(match token.provider {
        Some(_) => format!("the session of {} {ended}; log in again", token.user),
        None => format!("token {} {ended}", token.name),
    })
}

/// The user that verified claims describe, with the roles of all mappings that match.
///
/// # Errors
/// When no mapping does.
pub fn of_claims(provider: &IdentityProvider, claims: &Value) -> Result<Identity, String> {
    let names = [&provider.spec.username_claim, "preferred_username", "email", "sub"];
    let name = names.into_iter().flat_map(|name| values(claims, name)).next().unwrap_or_default();
    let user = format!("{}:{name:.MAX_NAME$}", provider.spec.name).replace(char::is_control, "");
    let has = |(name, pattern): (&String, &String)| {
        values(claims, name).iter().any(|it| matches_pattern(pattern, it))
    };
    let mut roles = Vec::new();
    for mapping in provider.mappings.iter().filter(|it| it.claims.iter().all(has)) {
        if !roles.contains(&mapping.binding) {
            roles.push(mapping.binding.clone());
        }
    }
    if roles.is_empty() {
        let tested = std::collections::BTreeSet::from_iter(
            provider.mappings.iter().flat_map(|it| it.claims.keys()),
        );
        let found = tested
            .iter()
            .map(|name| format!(", {name}=[{:.MAX_NAME$}]", values(claims, name).join(" ")));
        return Err(format!(
            "no role is mapped to {user}{}; an admin can add one with `swarmctl oidc map`",
            String::from_iter(found)
        ));
    }
    let expires_at =
        claims["exp"].as_u64().map(|seconds| Moment(Timestamp(seconds.saturating_mul(1_000))));
    Ok(Identity { user, roles: Permissions(roles), expires_at })
}

/// The value of a claim, or the items of a list.
fn values(claims: &Value, name: &str) -> Vec<String> {
    // At many providers users may enter any address.
    if name == "email" && values(claims, "email_verified") == ["false"] {
        return Vec::new();
    }
    let value =
        claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |it, key| &it[key]));
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let text = |item: &Value| match item {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(item.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    items.iter().filter_map(text).collect()
}
