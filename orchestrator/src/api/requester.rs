//! Who made the request that is being served, so that the log entries it causes can name them.

use axum::http::HeaderMap;
use model::api::USER_HEADER;

/// Characters of a name that are recorded.
const MAX_NAME: usize = 128;

tokio::task_local! {
    static REQUESTER: Option<String>;
}

/// The name that the agent wrote into a request. Older agents write none.
pub(super) fn of(headers: &HeaderMap) -> Option<String> {
    let name = String::from_utf8_lossy(headers.get(USER_HEADER)?.as_bytes());
    Some(name.chars().take(MAX_NAME).collect())
}

/// Serves a request on behalf of `name`.
pub(super) async fn scope<F: Future>(name: Option<String>, request: F) -> F::Output {
    REQUESTER.scope(name, request).await
}

pub(super) fn current() -> Option<String> {
    REQUESTER.try_with(Clone::clone).ok().flatten()
}
