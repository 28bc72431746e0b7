//! Spans: a timed operation with its parent and its outcome.

use std::time::SystemTime;

use crate::context::TraceContext;
use crate::data::{AttributeValue, SpanData, SpanKind};
use crate::export;

tokio::task_local! {
    /// The trace contexts of this task's work; several if the work is batched.
    static CAUSES: Vec<TraceContext>;
}

/// The current trace contexts; empty if the work is not traced.
#[must_use]
pub fn current() -> Vec<TraceContext> {
    CAUSES.try_with(Clone::clone).unwrap_or_default()
}

/// Does the work as caused by these.
pub async fn within<F: Future>(causes: Vec<TraceContext>, work: F) -> F::Output {
    if causes.is_empty() { work.await } else { CAUSES.scope(causes, work).await }
}

/// Something that takes time; exported when it is dropped. Does nothing while no collector is configured.
#[derive(Debug)]
#[must_use]
pub struct Span(Option<Box<SpanData>>);

impl Span {
    /// A span that is never exported.
    pub fn none() -> Span {
        Span(None)
    }

    /// Begins a trace.
    pub fn root(scope: &'static str, name: impl Into<String>, kind: SpanKind) -> Span {
        begin(scope, name, kind, None)
    }

    /// Starts a child span of `cause`.
    pub fn of(
        cause: TraceContext,
        scope: &'static str,
        name: impl Into<String>,
        kind: SpanKind,
    ) -> Span {
        begin(scope, name, kind, Some(cause))
    }

    /// Starts a child span for each current trace context.
    #[must_use]
    pub fn of_current(scope: &'static str, name: &str, kind: SpanKind) -> Vec<Span> {
        current().into_iter().map(|cause| Span::of(cause, scope, name, kind)).collect()
    }

    /// This span's trace context; none if it is not exported.
    #[must_use]
    pub fn context(&self) -> Option<TraceContext> {
        self.0.as_ref().map(|recorded| recorded.context)
    }

    /// This span's context in the form that [`within`] takes.
    #[must_use]
    pub fn causes(&self) -> Vec<TraceContext> {
        self.context().into_iter().collect()
    }

    /// It began then, not when it was created.
    pub fn began(&mut self, at: SystemTime) {
        if let Some(recorded) = &mut self.0 {
            recorded.began = at;
        }
    }

    /// Sets an attribute.
    pub fn set(&mut self, key: &'static str, value: impl Into<AttributeValue>) {
        if let Some(recorded) = &mut self.0 {
            recorded.attributes.push((key, value.into()));
        }
    }

    /// It went wrong, and how.
    pub fn fail(&mut self, why: impl Into<String>) {
        if let Some(recorded) = &mut self.0 {
            recorded.error = Some(why.into());
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(mut recorded) = self.0.take() {
            // A clock that was set back makes a span short, not negative.
            recorded.ended = SystemTime::now().max(recorded.began);
            export::put(*recorded);
        }
    }
}

fn begin(
    scope: &'static str,
    name: impl Into<String>,
    kind: SpanKind,
    cause: Option<TraceContext>,
) -> Span {
    if !export::is_on() {
        return Span::none();
    }
    let (Some(span), Some(trace)) = (random(), cause.map_or_else(random, |c| Some(c.trace))) else {
        return Span::none();
    };
    let now = SystemTime::now();
    Span(Some(Box::new(SpanData {
        scope,
        context: TraceContext { trace, span },
        parent: cause.map(|cause| cause.span),
        name: name.into(),
        kind,
        began: now,
        ended: now,
        attributes: Vec::new(),
        error: None,
    })))
}

/// A new id; none when the system has no randomness, and then there is no span.
fn random<const N: usize>() -> Option<[u8; N]> {
    let mut id = [0; N];
    getrandom::fill(&mut id).ok()?;
    Some(id)
}
