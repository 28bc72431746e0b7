//! Tracing of task work: the steps that an order causes, and their engine calls.
//!
//! Orders carry the span that caused them (`OrdersDelta::traces`); [`Causes`] keeps that beside
//! them, in memory only. A step is caused by the order, a call to the engine by the step.

use std::collections::BTreeMap;

use agent_core::worker::TaskEffect;
use model::TaskId;
use model::wire::orders::OrdersDelta;
use parking_lot::Mutex;
use telemetry::{Span, SpanKind, TraceContext};

/// The instrumentation scope of the spans.
const SCOPE: &str = "agent";

/// The trace context of each task's latest order.
#[derive(Debug, Default)]
pub struct Causes(Mutex<BTreeMap<TaskId, TraceContext>>);

impl Causes {
    /// Records the trace contexts of a delta. An order without one clears the previous context.
    pub(crate) fn take(&self, delta: &OrdersDelta) {
        if !telemetry::is_on() {
            return;
        }
        let mut causes = self.0.lock();
        for task in delta.tasks.gone.iter().chain(delta.tasks.set.keys()) {
            causes.remove(task);
        }
        let told = delta.traces.iter().filter(|(task, _)| delta.tasks.set.contains_key(task));
        causes.extend(told.filter_map(|(task, text)| Some((*task, TraceContext::read(text)?))));
    }

    /// Begins the span of a step.
    pub(crate) fn step(&self, effect: &TaskEffect) -> Span {
        let Some(cause) = self.0.lock().get(&effect.task).copied() else { return Span::none() };
        let mut span =
            Span::of(cause, SCOPE, format!("task {}", effect.step.name()), SpanKind::Consumer);
        span.set("swarm.task.id", effect.task.to_string());
        span
    }
}

/// Begins the span of a call to the engine, in the current trace.
pub(crate) fn engine(operation: &'static str) -> Vec<Span> {
    if !telemetry::is_on() {
        return Vec::new();
    }
    Span::of_current(SCOPE, &format!("engine {operation}"), SpanKind::Client)
}
