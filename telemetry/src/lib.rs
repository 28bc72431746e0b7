//! Traces: what one request led to, from the API to the engines, exported to a collector over OTLP/HTTP.
//!
//! A [`Span`] starts from its parent ([`TraceContext`]) and is exported when it is dropped. Inside
//! one program the cause travels with the task ([`within`], [`current`]); between programs as W3C's
//! `traceparent`. Nothing is recorded while no collector is configured ([`start`]), and nothing
//! here ever waits for one: spans go into a bounded queue, and overflow is counted and dropped.
//!
//! Read `context` for propagation, `data` and `span` for what is exported, `otlp` for the encoding,
//! `export` for sending. `log_filter` adapts `SWARMCTL_LOG` for both programs, and `version` names
//! their build.
//!
//! Not in `model`, because it sends; not in `agent` or `orchestrator`,
//! because both need it.
//!
//! Deliberately absent: sampling (the caller decides, by the flag in `traceparent`), metrics and
//! logs over OTLP (Prometheus scrapes, journald reads), TLS (a collector on the host or its network
//! forwards).

mod context;
mod data;
mod export;
mod log_filter;
mod otlp;
mod span;
mod version;

pub use context::{SamplingDecision, TRACEPARENT, TraceContext};
pub use data::{AttributeValue, SpanKind};
pub use export::{CollectorEndpoint, EndpointError, SPANS, flush, is_on, start};
pub use log_filter::without_trace_level;
pub use span::{Span, current, within};
pub use version::{set_version, version};
