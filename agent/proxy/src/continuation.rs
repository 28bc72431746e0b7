//! `Expect: 100-continue`: the task decides whether the client sends its body (RFC 9110, section 10.1.1).
//!
//! The client is told to go on when the body is first read, so that waits for the task's word.

use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use http::header::EXPECT;
use http::request::Parts;
use http::{StatusCode, Version};
use parking_lot::Mutex;

/// How long a task may say nothing, because it does not know the header. curl waits as long.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);

/// Whether the client waits for `100 Continue`.
pub(crate) fn is_expected(head: &Parts) -> bool {
    let expectation = head.headers.get(EXPECT).filter(|_| head.version >= Version::HTTP_11);
    expectation.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Decision {
    #[default]
    Pending,
    Send,
    /// The task has answered without the body. Its response is still being read.
    Refused,
    /// That response has ended, and the connection cannot be used again.
    Closed,
}

/// The task's decision on one request.
#[derive(Default)]
pub(crate) struct Continuation {
    decision: Mutex<Decision>,
    waker: AtomicWaker,
}

impl Continuation {
    pub fn decision(&self) -> Decision {
        *self.decision.lock()
    }

    /// Notes the final response. A task that accepts at once may still want the body.
    pub fn answered(&self, status: StatusCode) {
        match status.as_u16() {
            200..=299 => self.step(Decision::Pending, Decision::Send),
            300.. => self.step(Decision::Pending, Decision::Refused),
            _ => {}
        }
    }

    pub fn proceed(&self) {
        self.step(Decision::Pending, Decision::Send);
    }

    pub fn close(&self) {
        self.step(Decision::Refused, Decision::Closed);
    }

    fn step(&self, from: Decision, to: Decision) {
        let mut decision = self.decision.lock();
        if *decision == from {
            *decision = to;
            self.waker.wake();
        }
    }

    /// Whether the body is to be sent.
    pub fn poll(&self, context: &Context<'_>) -> Poll<bool> {
        self.waker.register(context.waker());
        match self.decision() {
            Decision::Send => Poll::Ready(true),
            Decision::Closed => Poll::Ready(false),
            Decision::Pending | Decision::Refused => Poll::Pending,
        }
    }
}
