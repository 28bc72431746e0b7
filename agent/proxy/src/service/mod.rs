//! Gets a response from some task of a service: waits for one, moves on to the next, retries.

mod by_route;
mod endpoints;
mod guards;
mod in_flight;
mod pages;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use agent_core::http::{AttemptOutcome, Balancer, Choice, HttpService, Preference};
use agent_core::net::hold::Hold;
use agent_core::net::routes::{BackendLocation, IngressBackend};
use http::header::{CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use model::wire::traffic::{RequestOutcomes, ServiceTraffic};
use model::{Millis, ServiceId, TaskId};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::body::{Reply, RequestBody, Upload, reply, unavailable};
use crate::event_stream;
use crate::headers::value;
use crate::long_polls::LongPolls;
use crate::pool::{Lease, Pool};
use crate::response_body::has_grpc_error;
use crate::shared::Shared;
use by_route::RouteCounters;
use endpoints::{Endpoints, RequestLine};
pub(crate) use in_flight::InFlight;

/// The pause after all tasks were tried; it doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_millis(400);
/// Tasks that are tried without a pause.
const MAX_ROUND: usize = 8;
/// A client that leaves after this long without a response has given up, and not changed its mind.
const STALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// After this long its request has failed even if the task serves others, though not the task.
const LONG_WAIT: Duration = Duration::from_secs(4);
/// A task that has served others during a client's wait, or this long before it, does not hang.
const RECENTLY: Millis = Millis::from_secs(5);

pub(crate) type Services = BTreeMap<ServiceId, Arc<Service>>;

pub(crate) struct Service {
    pub name: String,
    id: ServiceId,
    shared: Arc<Shared>,
    state: Mutex<ServiceState>,
    changed: Notify,
    active: AtomicU64,
}

struct ServiceState {
    balancer: Balancer,
    pools: BTreeMap<(TaskId, u16, bool), Arc<Pool>>,
    requests: u64,
    dead_ends: u64,
    forbidden: u64,
    routes: RouteCounters,
    endpoints: Endpoints,
    outcomes: RequestOutcomes,
    long_polls: LongPolls,
    /// The waits for a response or its next bytes, by their number.
    unanswered: BTreeMap<u64, Unanswered>,
    /// Requests without a response so far.
    pending: u32,
    /// Responses that their tasks' figures lack so far.
    uncounted: u64,
    /// When a body without a length last went on after a long pause, as long polls and feeds do.
    resumed_at: Option<Instant>,
    last_timed_out: bool,
    /// Requests that wait because there is no task.
    waiting: u32,
    /// For a port that a route has left: where it leads now, and since when.
    moved_ports: BTreeMap<u16, (u16, Instant)>,
}

impl ServiceState {
    /// Counts how a request has ended, for the service and for its route.
    fn count(&mut self, rule: Option<&str>, ended: RequestOutcomes) {
        self.outcomes.add(ended, None);
        self.routes.count(rule, ended);
    }
}

/// A wait for a task.
struct Unanswered {
    task: TaskId,
    since: Instant,
    grace: Duration,
    /// The task owes no answer until it has all of this.
    upload: Option<Arc<Upload>>,
}

impl Unanswered {
    fn is_overdue(&self, now: Instant) -> bool {
        let since = self.upload.as_ref().map_or(Some(self.since), |it| it.ended_at());
        since.is_some_and(|it| it + self.grace <= now)
    }
}

/// How a request is sent.
#[derive(Clone, Copy)]
pub(crate) struct SendOptions {
    pub port: u16,
    pub h2c: bool,
    pub timeout: Option<Millis>,
    pub sticky: Option<TaskId>,
    /// Otherwise `Host` is the address of the task, or of its node.
    pub passes_host: bool,
    /// The request came over plain HTTP, by a route without TLS.
    pub lacks_tls: bool,
}

impl SendOptions {
    pub fn to(port: u16) -> SendOptions {
        SendOptions {
            port,
            h2c: false,
            timeout: None,
            sticky: None,
            passes_host: true,
            lacks_tls: false,
        }
    }
}

/// One of the service's `max_requests`.
struct Slot(Arc<Service>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.active.fetch_sub(1, Relaxed);
    }
}

/// A client's wait for a response.
struct Wait<'a> {
    head: &'a Parts,
    began: Instant,
    upload: Option<Arc<Upload>>,
}

impl<'a> Wait<'a> {
    fn begin(head: &'a Parts, body: &RequestBody) -> Wait<'a> {
        Wait { head, began: Instant::now(), upload: body.upload() }
    }

    /// Whether the service may be to blame if the client leaves now.
    fn is_overdue(&self) -> bool {
        self.began.elapsed() >= STALL_TIMEOUT
            && self.upload.as_ref().is_none_or(|it| it.client_error(true).is_none())
    }
}

/// Counts a timeout if it is dropped during the wait, which happens when the client leaves.
struct PendingRequest<'a> {
    service: &'a Service,
    rule: Option<&'a str>,
    lacks_tls: bool,
    wait: Option<Wait<'a>>,
    /// The client has left a task that serves others.
    is_cancelled: AtomicBool,
    /// It has had to wait because no task took it.
    was_held: AtomicBool,
}

impl PendingRequest<'_> {
    fn finish(mut self, result: &mut Result<(Response<Incoming>, InFlight), Reply>) {
        let wait = self.wait.take();
        let mut state = self.service.state.lock();
        state.last_timed_out =
            matches!(result, Err(own) if own.status() == StatusCode::GATEWAY_TIMEOUT);
        let mut ended = RequestOutcomes::default();
        match result {
            Ok((response, _)) if is_failure(response) => ended.errors = 1,
            Ok((response, in_flight)) => {
                ended.served = u64::from(!in_flight.is_undecided);
                in_flight.rule = state.routes.key(self.rule);
                state.uncounted += u64::from(in_flight.is_undecided);
                if let Some(Wait { head, began, .. }) = &wait {
                    let port = Some(in_flight.lease.pool.backend.port);
                    let answer = pages::Answer::of(head, response, self.lacks_tls, port);
                    let is_dead_end = state.routes.count_answer(self.rule, answer);
                    state.dead_ends += u64::from(is_dead_end);
                    if !matches!(answer, pages::Answer::Refusal(_)) {
                        let request = RequestLine::of(head);
                        if in_flight.is_undecided {
                            in_flight.request = Some(request);
                        } else {
                            state.endpoints.note_served(self.rule, &request);
                        }
                    }
                    state.long_polls.learn(head, began.elapsed(), self.service.shared.now());
                }
            }
            Err(_) if state.last_timed_out => ended.timeouts = 1,
            Err(own) => ended.errors = u64::from(own.status().is_server_error()),
        }
        state.count(self.rule, ended);
        // Without a task, a failure says nothing about the endpoint.
        let lacks_task =
            matches!(result, Err(own) if own.status() == StatusCode::SERVICE_UNAVAILABLE);
        if let Some(wait) = wait.filter(|_| ended.failed() > 0 && !lacks_task) {
            state.endpoints.note_failed(self.rule, &RequestLine::of(wait.head));
        }
    }
}

impl Drop for PendingRequest<'_> {
    fn drop(&mut self) {
        let overdue = self.wait.as_ref().filter(|it| it.is_overdue());
        let mut state = self.service.state.lock();
        state.pending -= 1;
        let (serves_others, now) = (self.is_cancelled.load(Relaxed), self.service.shared.now());
        if let Some(wait) = overdue
            && (!serves_others
                || wait.began.elapsed() >= LONG_WAIT
                || state.long_polls.is_timeout(wait.began.elapsed()))
            && !state.long_polls.excuse(wait.head, wait.began.elapsed(), serves_others, now)
        {
            state.count(self.rule, RequestOutcomes { timeouts: 1, ..RequestOutcomes::default() });
            if !self.was_held.load(Relaxed) {
                state.endpoints.note_failed(self.rule, &RequestLine::of(wait.head));
            }
        }
    }
}

/// Records the attempt when dropped, which also happens when the client leaves.
struct Attempt<'a> {
    service: &'a Service,
    task: TaskId,
    wait: Wait<'a>,
    is_cancelled: &'a AtomicBool,
    was_held: bool,
    outcome: AttemptOutcome,
    number: u64,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let Attempt { service, task, mut outcome, .. } = *self;
        service.state.lock().unanswered.remove(&self.number);
        // Held requests dial again and again, all at once, and their clients have waited already.
        if self.was_held && matches!(outcome, AttemptOutcome::Unreached | AttemptOutcome::Abandoned)
        {
            return;
        }
        if outcome == AttemptOutcome::Abandoned && self.wait.is_overdue() {
            let (waited, now) = (self.wait.began.elapsed(), service.shared.now());
            let since = now - Millis::from(waited) - RECENTLY;
            if service.state.lock().balancer.has_served_since(task, since) {
                self.is_cancelled.store(true, Relaxed);
            } else if !service.state.lock().long_polls.explains(self.wait.head, waited, now) {
                outcome = AttemptOutcome::Unanswered;
            }
        }
        let milliseconds = self.wait.began.elapsed().as_secs_f64() * 1e3;
        if service.state.lock().balancer.record(task, outcome, milliseconds, service.shared.now()) {
            service.shared.metrics.ejections.add(&[&service.name], 1);
            tracing::info!(service = service.name, %task, ?outcome, "task ejected from HTTP routing");
        }
    }
}

/// Lists the service as awaited while any of these exists.
struct Waiter<'a>(&'a Service);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let Service { state, shared, id, .. } = self.0;
        let mut state = state.lock();
        state.waiting -= 1;
        shared.awaited.send_if_modified(|awaited| state.waiting == 0 && awaited.remove(id));
    }
}

enum AttemptError {
    Unsent,
    /// The task may have acted on the request.
    Broken,
    Final(Reply),
}

impl Service {
    pub fn new(shared: Arc<Shared>, id: ServiceId, config: HttpService) -> Arc<Service> {
        let name = config.name.clone();
        let balancer = Balancer::new(config, rand::random::<u16>().into(), shared.now());
        let state = Mutex::new(ServiceState {
            balancer,
            pools: BTreeMap::new(),
            requests: 0,
            dead_ends: 0,
            forbidden: 0,
            routes: RouteCounters::default(),
            endpoints: Endpoints::default(),
            outcomes: RequestOutcomes::default(),
            long_polls: LongPolls::default(),
            unanswered: BTreeMap::new(),
            pending: 0,
            uncounted: 0,
            resumed_at: None,
            last_timed_out: false,
            waiting: 0,
            moved_ports: BTreeMap::new(),
        });
        Arc::new(Service {
            name,
            id,
            shared,
            state,
            changed: Notify::new(),
            active: AtomicU64::new(0),
        })
    }

    pub fn update(&self, config: HttpService) {
        let ServiceState { balancer, pools, .. } = &mut *self.state.lock();
        if *balancer.service() != config {
            balancer.update(config, self.shared.now());
            let gone = pools.extract_if(.., |_, pool| {
                balancer.place(pool.backend.task) != Some(pool.backend.place)
            });
            let service = balancer.service();
            for (_, pool) in gone {
                if service.ends_event_streams {
                    event_stream::end_soon(&pool, service.stable.is_empty());
                }
                pool.close();
            }
            self.changed.notify_waiters();
        }
    }

    /// Takes over what the service that had one of its routes knows of the pages that work.
    pub fn inherit_endpoints(&self, former: &Service) {
        let endpoints = former.state.lock().endpoints.clone();
        self.state.lock().endpoints.inherit(endpoints);
    }

    /// Lets the requests that wait for a task follow their route to its new port.
    pub fn move_port(&self, from: u16, to: u16) {
        self.state.lock().moved_ports.insert(from, (to, Instant::now()));
        self.changed.notify_waiters();
    }

    pub fn has_tasks(&self) -> bool {
        !self.state.lock().balancer.service().stable.is_empty()
    }

    pub fn has_task(&self, task: TaskId) -> bool {
        self.state.lock().balancer.place(task).is_some()
    }

    fn note_wait(&self, task: TaskId, grace: Duration, upload: Option<Arc<Upload>>) -> u64 {
        let mut state = self.state.lock();
        let number = state.unanswered.last_key_value().map_or(0, |(last, _)| last + 1);
        state.unanswered.insert(number, Unanswered { task, since: Instant::now(), grace, upload });
        number
    }

    /// `is_routed` says whether a rule still leads here.
    pub fn traffic(&self, is_routed: impl Fn(&str) -> bool) -> ServiceTraffic {
        let mut state = self.state.lock();
        let (mut overdue, now) = (BTreeMap::<TaskId, u64>::new(), Instant::now());
        for wait in state.unanswered.values().filter(|it| it.is_overdue(now)) {
            *overdue.entry(wait.task).or_default() += 1;
        }
        ServiceTraffic {
            overdue,
            uncounted: state.uncounted + u64::from(state.pending),
            failing_for: state.balancer.failing_for(self.shared.now()),
            requests: state.requests,
            dead_ends: state.dead_ends,
            forbidden: state.forbidden,
            routes: state.routes.read(is_routed),
            endpoints: state.endpoints.read(),
            active: self.active.load(Relaxed),
            tasks: state.balancer.stats(),
            outcomes: Some(state.outcomes),
            is_stalled: state.last_timed_out && state.pending > 0,
        }
    }

    /// Gets the response, and counts how the request ends for its client.
    pub async fn send(
        self: &Arc<Self>,
        head: &Parts,
        body: RequestBody,
        options: SendOptions,
        rule: Option<&str>,
    ) -> Result<(Response<Incoming>, InFlight), Reply> {
        self.state.lock().pending += 1;
        let pending = PendingRequest {
            rule,
            service: self,
            lacks_tls: options.lacks_tls,
            wait: Some(Wait::begin(head, &body)),
            is_cancelled: AtomicBool::new(false),
            was_held: AtomicBool::new(false),
        };
        let mut result = self.try_tasks(head, body, options, &pending).await;
        pending.finish(&mut result);
        result
    }

    /// A request that reached no task goes to another. One that did is repeated only if it is
    /// idempotent and has no body.
    async fn try_tasks(
        self: &Arc<Self>,
        head: &Parts,
        mut body: RequestBody,
        mut options: SendOptions,
        pending: &PendingRequest<'_>,
    ) -> Result<(Response<Incoming>, InFlight), Reply> {
        let (slot, preference, mut hold) = self.admit(head, options.sticky)?;
        let began = Instant::now();
        let mut routed_at = began;
        let upload = body.upload();
        let can_retry = head.method.is_idempotent() && upload.is_none();
        let (mut tried, mut retries, mut pause, mut waiter) = (Vec::new(), 0, FIRST_PAUSE, None);
        loop {
            let changed = self.changed.notified();
            let Some(pool) = self.choose(preference, &tried, options)? else {
                let is_extended = self.state.lock().balancer.service().extends_hold;
                let Some(left) = hold.remaining(began.elapsed().into(), is_extended) else {
                    return Err(unavailable("no task of the service accepts requests"));
                };
                pending.was_held.store(true, Relaxed);
                waiter = waiter.or_else(|| self.wait_for_first_task());
                let _ = timeout(pause.min(Duration::from_millis(left.0)), changed).await;
                pause = MAX_PAUSE.min(pause * 2);
                tried.clear();
                let moved = self.state.lock().moved_ports.get(&options.port).copied();
                if let Some((port, since)) = moved.filter(|(_, since)| *since > routed_at) {
                    (options.port, routed_at) = (port, since);
                }
                continue;
            };
            waiter = None;
            let (task, sent_at) = (pool.backend.task, Instant::now());
            let result = self.attempt(pool, head, &mut body, can_retry, options, pending).await;
            tried.push(task);
            let mut take_retry = |needs_other: bool| {
                let balancer = &mut self.state.lock().balancer;
                retries += 1;
                can_retry
                    && (!needs_other || balancer.has_other(&tried))
                    && balancer.take_retry(retries - 1)
            };
            match result {
                Ok((response, _))
                    if matches!(response.status().as_u16(), 502..=504) && take_retry(true) => {}
                Ok((response, lease)) => {
                    upload
                        .iter()
                        .flat_map(|it| &it.continuation)
                        .for_each(|it| it.answered(response.status()));
                    let in_flight =
                        InFlight::new(&head.method, &response, lease, slot, upload, sent_at);
                    return Ok((response, in_flight));
                }
                Err(AttemptError::Unsent) => {}
                Err(AttemptError::Broken) if take_retry(false) => {}
                Err(AttemptError::Broken) => {
                    return Err(reply(StatusCode::BAD_GATEWAY, "the task sent no valid response"));
                }
                Err(AttemptError::Final(response)) => return Err(response),
            }
            self.shared.metrics.retries.add(&[&self.name], 1);
        }
    }

    fn admit(
        self: &Arc<Self>,
        head: &Parts,
        sticky: Option<TaskId>,
    ) -> Result<(Slot, Preference, Hold), Reply> {
        let (others, slot) = (self.active.fetch_add(1, Relaxed), Slot(self.clone()));
        let mut state = self.state.lock();
        state.requests += 1;
        let HttpService { upstream, canary_header, .. } = state.balancer.service();
        if others >= upstream.max_requests.into() {
            return Err(unavailable("the service has too many requests in progress"));
        }
        let hold = Hold::new(upstream.hold);
        let has_header = canary_header
            .iter()
            .any(|(name, wanted)| head.headers.get(name).is_some_and(|value| value == wanted));
        Ok((slot, state.balancer.admit(has_header, sticky), hold))
    }

    fn choose(
        &self,
        preference: Preference,
        tried: &[TaskId],
        options: SendOptions,
    ) -> Result<Option<Arc<Pool>>, Reply> {
        if tried.len() >= MAX_ROUND {
            return Ok(None);
        }
        let (SendOptions { port, h2c, .. }, mut state) = (options, self.state.lock());
        match state.balancer.choose(preference, tried, self.shared.now()) {
            Choice::Task(task, place) => {
                let new =
                    || Pool::new(self.shared.clone(), IngressBackend { task, place, port }, h2c);
                Ok(Some(state.pools.entry((task, port, h2c)).or_insert_with(new).clone()))
            }
            Choice::Exhausted => Ok(None),
            Choice::CircuitOpen => Err(unavailable("the service's circuit breaker is open")),
        }
    }

    fn wait_for_first_task(&self) -> Option<Waiter<'_>> {
        let mut state = self.state.lock();
        state.balancer.service().stable.is_empty().then(|| {
            state.waiting += 1;
            self.shared.awaited.send_if_modified(|awaited| awaited.insert(self.id));
            Waiter(self)
        })
    }

    /// Leaves the body in place if nothing was sent.
    async fn attempt(
        &self,
        pool: Arc<Pool>,
        head: &Parts,
        body: &mut RequestBody,
        can_retry: bool,
        options: SendOptions,
        pending: &PendingRequest<'_>,
    ) -> Result<(Response<Incoming>, Lease), AttemptError> {
        let (task, upload) = (pool.backend.task, body.upload());
        let mut attempt = Attempt {
            number: self.note_wait(task, STALL_TIMEOUT, body.upload()),
            service: self,
            task,
            wait: Wait::begin(head, body),
            is_cancelled: &pending.is_cancelled,
            was_held: pending.was_held.load(Relaxed),
            outcome: AttemptOutcome::Abandoned,
        };
        let mut lease = pool.lease(can_retry).await.map_err(|error| {
            tracing::debug!(%task, %error, "cannot reach a task");
            attempt.outcome = AttemptOutcome::Unreached;
            AttemptError::Unsent
        })?;
        let mut request = Request::from_parts(head.clone(), std::mem::take(body));
        if !options.passes_host {
            let address = match lease.pool.backend.place {
                BackendLocation::Here(dial) => dial.address.into(),
                BackendLocation::Node { address, .. } => address,
            };
            let host = SocketAddr::new(address, options.port).to_string();
            request.headers_mut().insert(HOST, value(&host));
        }
        let sent = lease.send(request);
        let timed_out = match unless_stalled(sent, options.timeout, upload.as_deref()).await {
            Some(Ok(response)) => {
                attempt.outcome = if is_failure(&response) {
                    AttemptOutcome::Failure
                } else if is_tunnel(&response) {
                    AttemptOutcome::Success
                } else {
                    AttemptOutcome::Begun
                };
                return Ok((response, lease));
            }
            Some(Err(Some(unsent))) => {
                *body = *unsent;
                return Err(AttemptError::Unsent);
            }
            other => other.is_none(),
        };
        if let Some(response) = upload.and_then(|upload| upload.client_error(timed_out)) {
            return Err(AttemptError::Final(response));
        }
        attempt.outcome = AttemptOutcome::Failure;
        if !timed_out {
            return Err(AttemptError::Broken);
        }
        let why = "the task did not respond within the route's timeout";
        Err(AttemptError::Final(reply(StatusCode::GATEWAY_TIMEOUT, why)))
    }
}

/// An upload may take longer than the limit, as long as it advances.
async fn unless_stalled<T>(
    response: impl Future<Output = T>,
    limit: Option<Millis>,
    upload: Option<&Upload>,
) -> Option<T> {
    let mut response = pin!(response);
    let Some(limit) = limit.map(Duration::from) else { return Some(response.await) };
    let Some(upload) = upload else { return timeout(limit, response).await.ok() };
    let (mut bytes, mut since) = (0, Instant::now());
    while since.elapsed() < limit {
        if let Ok(response) = timeout(limit / 20, &mut response).await {
            return Some(response);
        }
        if upload.bytes() > bytes {
            (bytes, since) = (upload.bytes(), Instant::now());
        }
    }
    None
}

fn is_failure(response: &Response<Incoming>) -> bool {
    response.status().is_server_error() || has_grpc_error(response.headers(), false)
}

/// It has served its client when it begins, however it ends.
fn is_tunnel(response: &Response<Incoming>) -> bool {
    response.status() == StatusCode::SWITCHING_PROTOCOLS
}

fn media_type(response: &Response<Incoming>) -> &str {
    let header = response.headers().get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    header.and_then(|it| it.split([';', ',', ' ']).next()).unwrap_or("")
}
