//! Traces: what one request led to, from the API to the engines, exported to a collector over OTLP/HTTP.
//!
//! A [`Span`] starts from its parent ([`TraceContext`]) and is exported when it is dropped. Inside
//! one program the cause travels with the task ([`within`], [`current`]); between programs as W3C's
//! `traceparent`. Nothing is recorded while no collector is configured ([`start`]), and nothing
//! here ever waits for one: spans go into a bounded queue, and overflow is counted and dropped.
//!
//! Read `context` for propagation, `data` and `span` for what is exported, `otlp` for the encoding,
//! `collector` and `export` for sending, which containers' logs use too. `logging` sets up a program's
//! own log, and `version` names its build.
//!
//! Deliberately absent: sampling (the caller decides, by the flag in `traceparent`), and metrics over
//! OTLP (Prometheus scrapes).

mod collector;
mod context;
mod data;
mod export;
mod log_filter;
mod logging;
mod otlp;
mod span;
mod version;

pub use collector::{Collector, CollectorEndpoint, EndpointError};
pub use context::{SamplingDecision, TRACEPARENT, TraceContext};
pub use data::{AttributeValue, LogBatch, LogRecord, SpanKind};
pub use export::{LOG_LINES, SPANS, export_logs, flush, is_on, start, start_logs};
pub use logging::{JOURNAL_VARIABLE, is_journal, log_to_stderr};
pub use span::{Span, current, within};
pub use version::{set_version, version};
