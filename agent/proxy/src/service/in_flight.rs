//! Counts a response for its service, its route and its task, by what becomes of its body.

use std::sync::Arc;
use std::time::Duration;

use agent_core::http::AttemptOutcome;
use http::{Method, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use model::wire::traffic::RequestOutcomes;
use tokio::time::Instant;
use transport::client::{BoxError, HttpBody};

use super::endpoints::RequestLine;
use super::{LONG_WAIT, STALL_TIMEOUT, Slot, is_failure, is_tunnel, media_type};
use crate::body::Upload;
use crate::pool::Lease;
use crate::response_body::{BodyEvent, ResponseBody};

/// A body that still flows at this age is a download or a stream.
const LONG_BODY: Duration = Duration::from_secs(15);
/// A body that has been flowing may pause for this long before it is overdue.
const LONG_PAUSE: Duration = Duration::from_secs(15);
/// For so long after a body has resumed, the pauses of its service count as meant.
const MEMORY: Duration = Duration::from_secs(600);

/// What a response occupies until its end.
pub(crate) struct InFlight {
    pub lease: Lease,
    slot: Slot,
    upload: Option<Arc<Upload>>,
    /// That of its route, if the route is counted.
    pub(super) rule: Option<Arc<str>>,
    /// Set if the outcome counts for its endpoint.
    pub(super) request: Option<RequestLine>,
    /// The end of the body decides whether the request was served.
    pub(super) is_undecided: bool,
    /// The task's figures get the attempt when its body ends or proves to be long.
    is_uncounted: bool,
    /// The milliseconds until the headers.
    latency: f64,
    sent_at: Instant,
    /// Without a length, a body may be a stream that has nothing to say. HTML or JSON rarely is.
    has_length: bool,
    is_document: bool,
    is_html: bool,
    /// A stream has served its client once it lasts, however it ends.
    is_stream: bool,
    /// A call has had no message yet. Until then it is no stream: it may only be slow.
    awaits_message: bool,
    has_flowed: bool,
    /// Its number among the unanswered, during a stall.
    number: Option<u64>,
}

impl InFlight {
    pub(super) fn new(
        method: &Method,
        response: &Response<Incoming>,
        lease: Lease,
        slot: Slot,
        upload: Option<Arc<Upload>>,
        sent_at: Instant,
    ) -> InFlight {
        let is_undecided = !is_failure(response) && !is_tunnel(response);
        let is_grpc = media_type(response).starts_with("application/grpc");
        let has_events = media_type(response) == "text/event-stream";
        InFlight {
            lease,
            slot,
            upload,
            rule: None,
            request: None,
            is_undecided,
            is_uncounted: is_undecided,
            latency: sent_at.elapsed().as_secs_f64() * 1e3,
            sent_at,
            has_length: response.body().size_hint().lower() > 0,
            is_document: matches!(media_type(response), "text/html" | "application/json"),
            is_html: media_type(response) == "text/html",
            // The events that answer a POST, as of a chat, have an end.
            is_stream: is_grpc || (has_events && method.is_safe()),
            awaits_message: is_grpc || (has_events && !method.is_safe()),
            has_flowed: false,
            number: None,
        }
    }

    /// The response's body, which keeps this and `guard` alive until it has been sent or dropped.
    pub fn pass_on(mut self, body: Incoming, guard: impl Send + Sync + 'static) -> HttpBody {
        let stall_timeout = self.is_undecided.then_some(STALL_TIMEOUT);
        let report = move |event: BodyEvent| {
            let _guard = &guard;
            self.note(event);
        };
        ResponseBody::new(body, stall_timeout, report)
            .map_err(|error| -> BoxError { error.into() })
            .boxed()
    }

    fn note(&mut self, event: BodyEvent) {
        let (service, task) = (&self.slot.0, self.lease.pool.backend.task);
        if let Some(number) = self.number.take_if(|_| !matches!(event, BodyEvent::Hung)) {
            service.state.lock().unanswered.remove(&number);
        }
        match event {
            BodyEvent::Began => self.awaits_message = false,
            BodyEvent::Stalled | BodyEvent::Flowing { .. }
                if self.is_stream && !self.awaits_message =>
            {
                self.serve();
            }
            BodyEvent::Hung if self.is_stream => self.serve(),
            BodyEvent::Stalled if (self.has_length || self.is_document) && self.is_up_to_task() => {
                let grace = if self.has_flowed { LONG_PAUSE } else { Duration::ZERO };
                self.number = Some(service.note_wait(task, grace, None));
            }
            BodyEvent::Stalled => self.count(AttemptOutcome::Success),
            BodyEvent::Flowing { stall } => {
                self.has_flowed = true;
                if self.is_document && !self.is_html && !self.has_length && stall >= Some(LONG_WAIT)
                {
                    service.state.lock().resumed_at = Some(Instant::now());
                }
                if self.sent_at.elapsed() >= LONG_BODY {
                    self.count(AttemptOutcome::Success);
                }
            }
            BodyEvent::Hung if self.owes_bytes() && self.is_up_to_task() => self.fail(false),
            BodyEvent::Failed if service.has_task(task) => {
                self.fail(true);
                self.count(AttemptOutcome::Failure);
            }
            BodyEvent::Hung
            | BodyEvent::Failed
            | BodyEvent::Ended { is_broken: false, stall: None } => {}
            BodyEvent::Ended { .. } if !self.is_up_to_task() => {}
            BodyEvent::Ended { is_broken, stall }
                if is_broken || (stall >= Some(LONG_WAIT) && self.owes_bytes()) =>
            {
                self.fail(is_broken);
                self.count(AttemptOutcome::Failure);
            }
            BodyEvent::Ended { .. } if self.has_flowed => {}
            BodyEvent::Ended { .. } => self.count(AttemptOutcome::Unfinished),
        }
    }

    /// Whether a long silence is a failure. JSON that comes in parts may be a feed, but such a page
    /// is being rendered.
    fn owes_bytes(&self) -> bool {
        let is_usual =
            || self.slot.0.state.lock().resumed_at.is_some_and(|it| it.elapsed() < MEMORY);
        self.has_length
            || self.is_html
            || (self.is_document && !self.has_flowed && !is_usual())
            || (self.awaits_message && !self.is_stream)
    }

    fn serve(&mut self) {
        self.count(AttemptOutcome::Success);
        if std::mem::take(&mut self.is_undecided) {
            let served = RequestOutcomes { served: 1, ..RequestOutcomes::default() };
            let mut state = self.slot.0.state.lock();
            state.count(self.rule.as_deref(), served);
            if let Some(request) = self.request.take() {
                state.endpoints.note_served(self.rule.as_deref(), &request);
            }
        }
    }

    fn fail(&mut self, is_broken: bool) {
        if std::mem::take(&mut self.is_undecided) {
            let mut state = self.slot.0.state.lock();
            let (errors, timeouts) = (u64::from(is_broken), u64::from(!is_broken));
            state.count(self.rule.as_deref(), RequestOutcomes { served: 0, errors, timeouts });
            if let Some(request) = self.request.take() {
                state.endpoints.note_failed(self.rule.as_deref(), &request);
            }
            // A stream has to end somehow.
            if !self.is_uncounted && (self.has_length || self.sent_at.elapsed() < LONG_BODY) {
                state.balancer.count_late_error(self.lease.pool.backend.task);
            }
        }
    }

    /// A task may wait for an upload, and cuts its endless responses when it has left the routing.
    fn is_up_to_task(&self) -> bool {
        (self.is_undecided || self.is_uncounted)
            && self.upload.as_ref().is_none_or(|it| it.client_error(true).is_none())
            && self.slot.0.has_task(self.lease.pool.backend.task)
    }

    fn count(&mut self, outcome: AttemptOutcome) {
        if std::mem::take(&mut self.is_uncounted) {
            let (service, task) = (&self.slot.0, self.lease.pool.backend.task);
            let mut state = service.state.lock();
            state.uncounted -= 1;
            state.balancer.count(task, outcome, self.latency, service.shared.now());
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.upload.iter().flat_map(|it| &it.continuation).for_each(|it| it.close());
        self.serve();
    }
}
