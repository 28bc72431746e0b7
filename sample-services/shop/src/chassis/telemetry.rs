//! Traces over OTLP, and JSON log lines that carry the trace's id.
//!
//! The standard `OTEL_*` variables choose the receiver, its credentials and the sampling.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{TraceContextExt as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{SpanExporter, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use serde_json::{Value, json};
use tracing::{Level, Span, Subscriber};
use tracing_opentelemetry::OpenTelemetrySpanExt as _;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::{JsonFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;

use super::{Error, Result, client};

/// The header of W3C Trace Context, in requests and in messages.
pub const TRACEPARENT: &str = "traceparent";

/// Spans queue up meanwhile, and are dropped when the SDK's queue is full.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(3);

pub fn start(service: &'static str, version: &str) -> Result<SdkTracerProvider> {
    let resource = Resource::builder()
        .with_service_name(service)
        .with_attribute(KeyValue::new("service.version", version.to_owned()));
    let mut provider = SdkTracerProvider::builder().with_resource(resource.build());
    if std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_some() {
        let client = ExportClient {
            http: client::new(EXPORT_TIMEOUT)?,
            runtime: tokio::runtime::Handle::current(),
        };
        let exporter = SpanExporter::builder().with_http().with_http_client(client).build();
        provider = provider.with_batch_exporter(exporter.map_err(Error::setup("OTLP"))?);
    }
    let provider = provider.build();
    let spans = tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("shop"))
        .with_location(false)
        .with_target(false)
        .with_threads(false)
        .with_tracked_inactivity(false);
    let lines = LogLines { service, version: version.to_owned() };
    tracing_subscriber::registry()
        .with(Targets::new().with_default(Level::WARN).with_target("shop", Level::INFO))
        .with(spans)
        .with(tracing_subscriber::fmt::layer().event_format(lines))
        .init();
    Ok(provider)
}

pub fn trace_id() -> Option<String> {
    let context = Context::current();
    context.has_active_span().then(|| context.span().span_context().trace_id().to_string())
}

/// Names the current span, for work that continues in another process or later.
pub fn traceparent() -> String {
    let mut fields = HashMap::new();
    TraceContextPropagator::new().inject_context(&Span::current().context(), &mut fields);
    fields.remove(TRACEPARENT).unwrap_or_default()
}

/// Call before `span` is entered. With an invalid `traceparent` it starts a trace of its own.
pub fn continue_trace(span: &Span, traceparent: &str) {
    let fields = HashMap::from([(TRACEPARENT.to_owned(), traceparent.to_owned())]);
    // Fails only where tracing is off, as in the tools.
    let _ = span.set_parent(TraceContextPropagator::new().extract(&fields));
}

/// One flat object for each line, which is what `swarmctl logs --field` searches.
struct LogLines {
    service: &'static str,
    version: String,
}

impl<S, N> FormatEvent<S, N> for LogLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &tracing::Event<'_>,
    ) -> fmt::Result {
        let mut fields = String::new();
        JsonFields::new().format_fields(Writer::new(&mut fields), event)?;
        let mut line: Value = serde_json::from_str(&fields).map_err(|_| fmt::Error)?;
        line["level"] = json!(event.metadata().level().as_str().to_lowercase());
        line["service"] = json!(self.service);
        line["version"] = json!(self.version);
        if let Some(id) = trace_id() {
            line["trace_id"] = json!(id);
        }
        writeln!(writer, "{line}")
    }
}

/// The SDK exports from a thread of its own, which has no runtime.
#[derive(Debug)]
struct ExportClient {
    http: reqwest::Client,
    runtime: tokio::runtime::Handle,
}

#[async_trait::async_trait]
impl HttpClient for ExportClient {
    async fn send_bytes(
        &self,
        request: http::Request<Bytes>,
    ) -> Result<http::Response<Bytes>, HttpError> {
        let client = self.http.clone();
        let send = async move {
            let response = client.execute(request.try_into()?).await?;
            Ok(http::Response::builder().status(response.status()).body(response.bytes().await?)?)
        };
        self.runtime.spawn(send).await?
    }
}
