//! Routes an API request to the leader: locally if this manager leads, else over the TLS port.
//!
//! HTTP requests are forwarded, not commands, so that reads, waits and streams need no second form.
//! A request that comes from another manager is never forwarded again.
//!
//! During an election a request waits for the next leader. It is retried only if it cannot have
//! written anything: it did not reach the leader, the receiving manager reports that
//! ([`UNWRITTEN`]), or it is read-only.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use tower::ServiceExt as _;
use transport::backoff::Backoff;

use crate::api::FORWARDED_PREFIX;
use crate::api::containers::is_for_engine;
use crate::attempt;
use crate::backend::{NO_LEADER, error_response};
use crate::log::time::{Instant, sleep, timeout, timeout_at};
use crate::log::{Leader, Leadership, Log, MAX_ENTRY, StateMachine, latest};
use crate::transport::{CallError, Carrier, ConnectionClass, ManagerTarget};

/// How long a request waits for a leader: longer than an election takes.
pub const LEADER_WAIT: Duration = Duration::from_secs(5);

/// The pauses between attempts to reach the leader.
pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(400));

/// The largest body that is buffered for a retry, in bytes: a full stack with its secrets and
/// configs.
const MAX_BUFFERED_BODY: usize = MAX_ENTRY;

/// Set by a manager on the response to a request that found no leader and wrote nothing.
const UNWRITTEN: HeaderName = HeaderName::from_static("swarmctl-unwritten");

/// Set by a manager on a request that it forwards.
const FORWARDED: HeaderName = HeaderName::from_static("swarmctl-handed-on");

/// This manager's own info, served even without a leader.
const INFO: &str = "/_swarm/info";

/// Each manager has the events of its own log, so a subscriber outlives a leader.
const EVENTS: &str = "/events";

/// The router for local clients: serves or forwards each request.
pub fn local<M: StateMachine>(log: Log<M>, carrier: impl Carrier, api: Router) -> Router {
    let relay = Arc::new(Forwarder::new(log, carrier, FORWARDED_PREFIX));
    Router::new().fallback(move |request: Request| {
        async move {
            // Requests for a container's node, or about this manager, need no leader. Nor do the
            // dashboard's files: the page has to open in order to say that there is none.
            let path = request.uri().path();
            if matches!(path, INFO | EVENTS)
                || path.starts_with("/dashboard")
                || is_for_engine(path)
            {
                return respond(api, request).await;
            }
            relay.respond(request, api).await
        }
    })
}

/// Forwards requests to the leader.
pub struct Forwarder<M: StateMachine> {
    log: Log<M>,
    carrier: Box<dyn Carrier>,
    /// The path prefix under which other managers accept them.
    prefix: &'static str,
}

impl<M: StateMachine> Forwarder<M> {
    pub fn new(log: Log<M>, carrier: impl Carrier, prefix: &'static str) -> Forwarder<M> {
        Forwarder { log, carrier: Box::new(carrier), prefix }
    }

    /// Serves the request with `here` if this manager leads, else forwards it.
    pub async fn respond(&self, request: Request, here: Router) -> Response {
        if let Some(why) = self.log.left_behind() {
            return unavailable(why.to_owned());
        }
        let deadline = Instant::now() + LEADER_WAIT;
        let (mut request, kept) = match keep(request).await {
            Ok(kept) => kept,
            Err(error) => return (StatusCode::BAD_REQUEST, error.to_string()).into_response(),
        };
        let mut backoff = BACKOFF;
        loop {
            let pause = backoff.next_delay();
            let in_time = Instant::now() + pause < deadline;
            let retry = kept.as_ref().filter(|_| in_time);
            let outcome = match self.find(deadline).await {
                Ok(None) => Some(lead(here.clone(), request).await),
                Ok(Some(leader)) => match self.send_to_leader(&leader, request, retry).await {
                    Ok(response) => response,
                    Err(error) if retry.is_some_and(|kept| kept.may_retry_after(&error)) => None,
                    Err(error) => return unavailable(lost(&leader, &error)),
                },
                Err(message) => return unavailable(message),
            };
            if let Some(mut response) = outcome {
                let unwritten = response.headers_mut().remove(UNWRITTEN).is_some();
                if !unwritten || retry.is_none() {
                    return response;
                }
            }
            let Some(kept) = retry else { return unavailable(NO_LEADER.to_owned()) };
            request = kept.request();
            sleep(pause).await;
        }
    }

    /// Sends `request` to the leader. Returns `None` if the leader changes and the request can be
    /// retried: a host that loses power closes no connections, and reads need not wait for the
    /// timeout.
    async fn send_to_leader(
        &self,
        leader: &Leader,
        request: Request,
        retry: Option<&RepeatableRequest>,
    ) -> Result<Option<Response>, CallError> {
        let pending = self.forward(leader, request);
        if !retry.is_some_and(RepeatableRequest::only_reads) {
            return pending.await.map(Some);
        }
        let mut leadership = self.log.watch_leadership();
        tokio::select! {
            biased;
            outcome = pending => outcome.map(Some),
            () = replaced(&mut leadership, leader) => Ok(None),
        }
    }

    /// Finds the leader and connects to it; `None` is this manager. If it is unreachable, nothing
    /// has been sent, so this waits for the next one.
    async fn find(&self, deadline: Instant) -> Result<Option<Leader>, String> {
        let mut leadership = self.log.watch_leadership();
        let (mut unreached, mut backoff) = (String::new(), BACKOFF);
        loop {
            let pause = backoff.next_delay();
            let known = |now: &Leadership| has_leader(&self.log, now);
            let Ok(Ok(now)) = timeout_at(deadline, leadership.wait_for(known)).await else { break };
            let Some(leader) = now.leader.filter(|_| !now.is_leading) else { return Ok(None) };
            let target = target(&leader);
            let reached = tokio::select! {
                biased;
                reached = timeout_at(deadline, self.carrier.reach(&target)) => reached,
                () = replaced(&mut leadership, &leader) => continue,
            };
            match reached {
                Ok(Ok(())) => return Ok(Some(leader)),
                Ok(Err(error)) => unreached = format!(" ({})", silent(&leader, &error)),
                Err(_) => break,
            }
            if Instant::now() + pause >= deadline {
                break;
            }
            // Wait for a new leader, or retry this one.
            let _ = timeout(pause, replaced(&mut leadership, &leader)).await;
        }
        // With a quorum, a new leader would have been elected by now.
        Err(format!("{NO_LEADER}{unreached}"))
    }

    async fn forward(&self, leader: &Leader, mut request: Request) -> Result<Response, CallError> {
        let path = request.uri().path_and_query().map_or("/", |p| p.as_str());
        let Ok(uri) = format!("{}{path}", self.prefix).parse::<Uri>() else {
            return Ok((StatusCode::BAD_REQUEST, "invalid path").into_response());
        };
        *request.uri_mut() = uri;
        request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));
        // HTTP/2 rejects hop-by-hop headers.
        for name in [header::CONNECTION, header::HOST, header::TRANSFER_ENCODING, header::UPGRADE] {
            request.headers_mut().remove(name);
        }
        *request.version_mut() = axum::http::Version::HTTP_2;
        let mut response = self.carrier.send(&target(leader), request).await?;
        *response.version_mut() = axum::http::Version::HTTP_11;
        Ok(response)
    }
}

/// A request that can be sent again.
struct RepeatableRequest {
    parts: Parts,
    body: Bytes,
}

/// Buffers the request for a retry, if its body is small and of known length.
async fn keep(request: Request) -> Result<(Request, Option<RepeatableRequest>), axum::Error> {
    let small =
        request.body().size_hint().upper().is_some_and(|size| size <= MAX_BUFFERED_BODY as u64);
    if !small || request.headers().contains_key(header::UPGRADE) {
        return Ok((request, None));
    }
    let (parts, body) = request.into_parts();
    let kept =
        RepeatableRequest { body: axum::body::to_bytes(body, MAX_BUFFERED_BODY).await?, parts };
    Ok((kept.request(), Some(kept)))
}

impl RepeatableRequest {
    fn request(&self) -> Request {
        Request::from_parts(self.parts.clone(), Body::from(self.body.clone()))
    }

    /// Whether a retry is safe after this error: the request did not arrive, or is read-only.
    fn may_retry_after(&self, error: &CallError) -> bool {
        matches!(error, CallError::Unreachable { .. }) || self.only_reads()
    }

    fn only_reads(&self) -> bool {
        matches!(self.parts.method, Method::GET | Method::HEAD)
    }
}

/// The router for other managers: serves a request, or reports that this is not the leader.
pub fn managers<M: StateMachine>(log: Log<M>, api: Router) -> Router {
    let leading = Router::new().fallback(move |request: Request| async move {
        respond_as_leader(&log, request, api).await
    });
    Router::new().nest_service(FORWARDED_PREFIX, leading)
}

/// Whether another manager forwarded this request to its presumed leader.
pub fn is_forwarded(request: &Request) -> bool {
    request.headers().contains_key(FORWARDED)
}

/// Serves the request with `here` if this manager leads, else reports that nothing was written.
pub async fn respond_as_leader<M: StateMachine>(
    log: &Log<M>,
    request: Request,
    here: Router,
) -> Response {
    let mut leadership = log.watch_leadership();
    let known = timeout(LEADER_WAIT, leadership.wait_for(|now| has_leader(log, now))).await;
    if matches!(known, Ok(Ok(now)) if now.is_leading) {
        lead(here, request).await
    } else {
        mark_unwritten(unavailable(NO_LEADER.to_owned()))
    }
}

/// A newly elected manager counts itself only once it has confirmed its leadership.
fn has_leader<M: StateMachine>(log: &Log<M>, now: &Leadership) -> bool {
    now.is_leading || now.leader.as_ref().is_some_and(|leader| leader.node != log.node())
}

fn target(leader: &Leader) -> ManagerTarget {
    ManagerTarget::new(leader.node, &leader.address, ConnectionClass::Api)
}

fn silent(leader: &Leader, error: &CallError) -> String {
    format!("the leading manager at {} does not answer: {error}", leader.address)
}

/// Waits until `leader` is replaced.
async fn replaced(leadership: &mut latest::Receiver<Leadership>, leader: &Leader) {
    let another = |now: &Leadership| {
        now.is_leading || now.leader.as_ref().is_some_and(|l| l.node != leader.node)
    };
    if leadership.wait_for(another).await.is_err() {
        // This manager's log has stopped, so no more updates will arrive.
        std::future::pending().await
    }
}

async fn respond(api: Router, request: Request) -> Response {
    api.oneshot(request).await.into_response()
}

/// Serves a request as the leader, and marks the response if leadership was lost.
async fn lead(api: Router, request: Request) -> Response {
    let (response, unwritten) = attempt::follow(respond(api, request)).await;
    let failed = response.status() == StatusCode::SERVICE_UNAVAILABLE;
    if unwritten && failed { mark_unwritten(response) } else { response }
}

fn mark_unwritten(mut response: Response) -> Response {
    response.headers_mut().insert(UNWRITTEN, HeaderValue::from_static("1"));
    response
}

fn lost(leader: &Leader, error: &CallError) -> String {
    match error {
        CallError::Unreachable { .. } | CallError::Refused { .. } => silent(leader, error),
        CallError::Broken { .. } | CallError::Timeout { .. } => format!(
            "the connection to the leading manager at {} broke ({error}); the request may have \
             been carried out",
            leader.address
        ),
    }
}

fn unavailable(message: String) -> Response {
    error_response(StatusCode::SERVICE_UNAVAILABLE, message)
}
