//! Decides whether a request may pass: its token, its rate and its role.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use http::{HeaderValue, StatusCode, header};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

use super::login;
use super::provider::Provider;
use crate::chassis::identity::{Identity, Role, bearer_token};
use crate::chassis::process::Process;
use crate::chassis::server::Problem;

/// How often the limiter forgets idle clients.
const SWEEP: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq, Hash)]
enum Client {
    User(String),
    Address(Option<HeaderValue>),
}

pub struct Admission {
    provider: Arc<Provider>,
    limiter: DefaultKeyedRateLimiter<Client>,
}

impl Admission {
    pub fn start(
        process: &mut Process,
        provider: Arc<Provider>,
        per_second: NonZeroU32,
    ) -> Arc<Self> {
        let limiter = RateLimiter::keyed(Quota::per_second(per_second));
        let admission = Arc::new(Self { provider, limiter });
        process.repeat("rate limits", SWEEP, Arc::clone(&admission), |admission| async move {
            admission.limiter.retain_recent();
            Ok(())
        });
        admission
    }

    fn count(&self, client: &Client) -> Result<(), Problem> {
        self.limiter
            .check_key(client)
            .map_err(|_| Problem::new(StatusCode::TOO_MANY_REQUESTS, "too many requests"))
    }
}

/// Who is asking, or the response for a route that needs to know.
#[derive(Clone)]
pub struct Caller(pub Result<Identity, Problem>);

/// Applies the rate limit, and adds the [`Caller`] to the request.
pub async fn admit(
    State(admission): State<Arc<Admission>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let headers = request.headers();
    let token = bearer_token(headers).or_else(|| login::session_token(headers));
    let token = token.ok_or_else(|| Problem::new(StatusCode::UNAUTHORIZED, "log in first"));
    let caller = token.and_then(|token| admission.provider.authenticate(token));
    if let Ok(user) = &caller {
        tracing::Span::current().set_attribute("enduser.id", user.subject.clone());
        admission.count(&Client::User(user.subject.clone()))?;
    } else {
        // The ingress sets this header, and drops a client's own.
        admission.count(&Client::Address(headers.get("x-real-ip").cloned()))?;
    }
    request.extensions_mut().insert(Caller(caller));
    let mut response = next.run(request).await;
    response
        .headers_mut()
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Refuses a request without a valid token, or without `role`.
pub async fn require(
    State(role): State<Option<Role>>,
    axum::Extension(Caller(caller)): axum::Extension<Caller>,
    request: Request,
) -> Result<Request, Problem> {
    let user = caller?;
    role.map_or(Ok(()), |role| user.require(role))?;
    Ok(request)
}
