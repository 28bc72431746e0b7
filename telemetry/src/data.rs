//! Spans and log lines as they are queued for export.

use std::time::SystemTime;

use crate::context::TraceContext;

/// On which side of a call a span is. The numbers are OTLP's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    Internal = 1,
    /// An incoming request.
    Server = 2,
    /// An outgoing request.
    Client = 3,
    /// Sends work that is processed later.
    Producer = 4,
    Consumer = 5,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttributeValue {
    Text(String),
    Number(i64),
}

impl From<String> for AttributeValue {
    fn from(text: String) -> AttributeValue {
        AttributeValue::Text(text)
    }
}

impl From<&str> for AttributeValue {
    fn from(text: &str) -> AttributeValue {
        AttributeValue::Text(text.to_owned())
    }
}

impl From<u64> for AttributeValue {
    fn from(number: u64) -> AttributeValue {
        AttributeValue::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SpanData {
    /// Which part of the program it is of.
    pub scope: &'static str,
    pub context: TraceContext,
    pub parent: Option<[u8; 8]>,
    pub name: String,
    pub kind: SpanKind,
    pub began: SystemTime,
    pub ended: SystemTime,
    pub attributes: Vec<(&'static str, AttributeValue)>,
    pub error: Option<String>,
}

/// Lines of one container.
#[derive(Debug)]
pub struct LogBatch {
    /// The attributes that name it.
    pub resource: Vec<(&'static str, String)>,
    pub records: Vec<LogRecord>,
}

/// One line.
#[derive(Debug)]
pub struct LogRecord {
    /// Since 1970.
    pub nanos: u64,
    pub stderr: bool,
    pub text: String,
}
