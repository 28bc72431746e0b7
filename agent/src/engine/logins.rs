//! Tries a service's registry logins, newest first.

use data_encoding::BASE64URL;
use model::registry::StoredLogins;

use super::EngineResult;
use super::image::{ImageRequest, is_refusal};

/// Pulls, and once more with the older login if the registry refuses. The first error is reported.
pub(super) async fn with_each_login<F>(
    request: ImageRequest,
    pull: impl Fn(ImageRequest) -> F,
) -> EngineResult<()>
where
    F: Future<Output = EngineResult<()>>,
{
    let Err(error) = pull(request.clone()).await else { return Ok(()) };
    match older_login(&request).filter(|_| is_refusal(&error)) {
        Some(auth) => pull(ImageRequest { auth: Some(auth), ..request }).await.or(Err(error)),
        None => Err(error),
    }
}

fn older_login(request: &ImageRequest) -> Option<String> {
    let bytes = BASE64URL.decode(request.auth.as_ref()?.as_bytes()).ok()?;
    let stored: StoredLogins = serde_json::from_slice(&bytes).ok()?;
    Some(BASE64URL.encode(&serde_json::to_vec(stored.older_login_for(&request.image)?).ok()?))
}
