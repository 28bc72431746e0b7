//! The device flow and the authorization code flow. The managers talk to the provider, so clients
//! need neither its certificate nor the client secret.

use data_encoding::BASE64URL_NOPAD;
use model::access::{DeviceAuthorization, LoginProof, ProviderSpec};
use serde::Deserialize;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::{Issuers, OidcError, http};

/// Anybody can begin a login.
static CONCURRENT: Semaphore = Semaphore::const_new(16);

/// The client carries the verifier of PKCE after its device code, so that any leader can go on.
const VERIFIER_MARK: &str = "~verifier~";

#[derive(Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    access_token: String,
}

fn scope(spec: &ProviderSpec) -> String {
    spec.scopes
        .iter()
        .filter(|it| *it != "openid")
        .fold("openid".to_owned(), |all, it| all + " " + it)
}

fn endpoint<'a>(url: Option<&'a str>, purpose: &str) -> Result<&'a str, OidcError> {
    let url = url.ok_or_else(|| {
        OidcError::Unsupported(format!("the identity provider does not offer {purpose}"))
    })?;
    http::check_url(url).map(|()| url)
}

pub(crate) async fn authorization_url(
    issuers: &Issuers,
    spec: &ProviderSpec,
) -> Result<String, OidcError> {
    let issuer = issuers.get(spec).await?;
    let url = endpoint(issuer.metadata.authorization_endpoint.as_deref(), "logins in a browser")?;
    let query = http::form(&[
        ("response_type", "code"),
        ("client_id", &spec.audience),
        ("scope", &scope(spec)),
    ]);
    Ok(format!("{url}{}{query}", if url.contains('?') { '&' } else { '?' }))
}

pub(crate) async fn start_device_flow(
    issuers: &Issuers,
    spec: &ProviderSpec,
) -> Result<DeviceAuthorization, OidcError> {
    let _permit = CONCURRENT.try_acquire().map_err(|_| OidcError::Busy)?;
    let issuer = issuers.get(spec).await?;
    let url =
        endpoint(issuer.metadata.device_authorization_endpoint.as_deref(), "the device flow")?;
    let scope = scope(spec);
    match http::post(&issuer, spec, url, &[("scope", &scope)]).await {
        // No standard has PKCE in this flow, but Keycloak demands it if the dashboard has to use it.
        Err(OidcError::Refused { description, .. }) if description.contains("code_challenge") => {}
        result => return result,
    }
    let verifier = BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>());
    let challenge = BASE64URL_NOPAD.encode(&Sha256::digest(&verifier));
    let fields =
        [("scope", &*scope), ("code_challenge", &challenge), ("code_challenge_method", "S256")];
    let mut flow: DeviceAuthorization = http::post(&issuer, spec, url, &fields).await?;
    flow.device_code += &format!("{VERIFIER_MARK}{verifier}");
    Ok(flow)
}

/// The verified claims of the user who has this proof.
pub(crate) async fn claims(
    issuers: &Issuers,
    spec: &ProviderSpec,
    proof: &LoginProof,
) -> Result<Value, OidcError> {
    match proof {
        LoginProof::IdentityToken(token) => issuers.verify(spec, token).await,
        LoginProof::DeviceCode { code, .. } => {
            let mut grant = vec![("grant_type", "urn:ietf:params:oauth:grant-type:device_code")];
            grant.extend(
                ["device_code", "code_verifier"].into_iter().zip(code.split(VERIFIER_MARK)),
            );
            redeem(issuers, spec, &grant, None).await
        }
        LoginProof::AuthorizationCode { code, verifier, nonce, redirect_uri, .. } => {
            let grant = [
                ("grant_type", "authorization_code"),
                ("code", code),
                ("code_verifier", verifier),
                ("redirect_uri", redirect_uri),
            ];
            redeem(issuers, spec, &grant, Some(nonce)).await
        }
    }
}

async fn redeem(
    issuers: &Issuers,
    spec: &ProviderSpec,
    grant: &[(&str, &str)],
    nonce: Option<&str>,
) -> Result<Value, OidcError> {
    let _permit = CONCURRENT.try_acquire().map_err(|_| OidcError::Busy)?;
    let issuer = issuers.get(spec).await?;
    let tokens: TokenResponse = http::post(
        &issuer,
        spec,
        endpoint(issuer.metadata.token_endpoint.as_deref(), "logins")?,
        grant,
    )
    .await?;
    let missing = || {
        OidcError::Unsupported("the identity provider sent no ID token; allow the scope openid for this client and user".to_owned())
    };
    let mut claims = issuers.verify(spec, &tokens.id_token.ok_or_else(missing)?).await?;
    if nonce.is_some_and(|nonce| claims["nonce"] != nonce) {
        return Err(OidcError::Nonce);
    }
    // Many providers name groups only there. Without it the user merely has fewer claims.
    if let Some(url) = &issuer.metadata.userinfo_endpoint
        && let Ok(mut more) =
            http::get::<Map<String, Value>>(spec, url, Some(&tokens.access_token)).await
        && more.get("sub") == claims.get("sub")
        && let Value::Object(signed) = &mut claims
    {
        more.append(signed);
        *signed = more;
    }
    Ok(claims)
}
