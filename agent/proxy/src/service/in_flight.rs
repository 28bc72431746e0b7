//! Counts a response for its service and its task, by what becomes of its body.

use std::sync::Arc;
use std::time::Duration;

use agent_core::http::AttemptOutcome;
use http::Response;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use model::wire::traffic::RequestOutcomes;
use tokio::time::Instant;
use transport::client::{BoxError, HttpBody};

use super::{LONG_WAIT, PATIENCE, Slot, is_failure, is_stream, media_type};
use crate::body::Upload;
use crate::pool::Lease;
use crate::response_body::{BodyEvent, ResponseBody};

/// A body that has been flowing may pause for this long before it is overdue.
const LONG_PAUSE: Duration = Duration::from_secs(15);
/// An older body without a length is a stream, which has to end somehow.
const STREAM_AGE: Duration = Duration::from_secs(15);

/// What a response occupies until its end.
pub(crate) struct InFlight {
    pub lease: Lease,
    slot: Slot,
    upload: Option<Arc<Upload>>,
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
    /// Its number among the unanswered, during a stall.
    number: Option<u64>,
}

impl InFlight {
    pub(super) fn new(
        response: &Response<Incoming>,
        lease: Lease,
        slot: Slot,
        upload: Option<Arc<Upload>>,
        sent_at: Instant,
    ) -> InFlight {
        let is_undecided = !is_failure(response) && !is_stream(response);
        InFlight {
            lease,
            slot,
            upload,
            is_undecided,
            is_uncounted: is_undecided,
            latency: sent_at.elapsed().as_secs_f64() * 1e3,
            sent_at,
            has_length: response.body().size_hint().lower() > 0,
            is_document: matches!(media_type(response), "text/html" | "application/json"),
            number: None,
        }
    }

    /// The response's body, which keeps this and `guard` alive until it has been sent or dropped.
    pub fn pass_on(mut self, body: Incoming, guard: impl Send + Sync + 'static) -> HttpBody {
        let patience = self.is_undecided.then_some(PATIENCE);
        let report = move |event: BodyEvent| {
            let _guard = &guard;
            self.note(event);
        };
        ResponseBody::new(body, patience, report)
            .map_err(|error| -> BoxError { error.into() })
            .boxed()
    }

    fn note(&mut self, event: BodyEvent) {
        let (service, task) = (&self.slot.0, self.lease.pool.backend.task);
        if let Some(number) = self.number.take() {
            service.state.lock().unanswered.remove(&number);
        }
        match event {
            BodyEvent::Stalled if (self.has_length || self.is_document) && self.is_up_to_task() => {
                let grace = if self.is_uncounted { Duration::ZERO } else { LONG_PAUSE };
                self.number = Some(service.note_wait(task, grace));
            }
            BodyEvent::Stalled | BodyEvent::Flowing => self.count(AttemptOutcome::Success),
            BodyEvent::Ended { is_broken: false, stall: None } => {}
            BodyEvent::Ended { .. } if !self.is_up_to_task() => {}
            BodyEvent::Ended { is_broken, stall }
                if is_broken || (self.has_length && stall >= Some(LONG_WAIT)) =>
            {
                let (errors, timeouts) = (u64::from(is_broken), u64::from(!is_broken));
                service
                    .state
                    .lock()
                    .outcomes
                    .add(RequestOutcomes { served: 0, errors, timeouts }, None);
                self.is_undecided = false;
                if !self.is_uncounted && (self.has_length || self.sent_at.elapsed() < STREAM_AGE) {
                    service.state.lock().balancer.count_late_error(task);
                }
                self.count(AttemptOutcome::Failure);
            }
            BodyEvent::Ended { .. } => self.count(AttemptOutcome::Unfinished),
        }
    }

    /// A task may wait for an upload, and cuts its endless responses when it has left the routing.
    fn is_up_to_task(&self) -> bool {
        self.is_undecided
            && self.upload.as_ref().is_none_or(|it| it.client_error(true).is_none())
            && self.slot.0.has_task(self.lease.pool.backend.task)
    }

    fn count(&mut self, outcome: AttemptOutcome) {
        if std::mem::take(&mut self.is_uncounted) {
            let (service, task) = (&self.slot.0, self.lease.pool.backend.task);
            service.state.lock().balancer.count(task, outcome, self.latency, service.shared.now());
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.upload.iter().flat_map(|it| &it.continuation).for_each(|it| it.close());
        self.count(AttemptOutcome::Success);
        self.slot.0.state.lock().outcomes.served += u64::from(self.is_undecided);
    }
}
