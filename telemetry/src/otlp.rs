//! Spans and log lines as OTLP's requests, each with its media type.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::logs::v1::{
    ExportLogsServiceRequest, ExportLogsServiceResponse,
};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::logs::v1::{LogRecord, ResourceLogs, ScopeLogs};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status, status};
use prost::Message as _;

use crate::data::{AttributeValue, LogBatch, SpanData};

const PROTOBUF: &str = "application/x-protobuf";

pub(crate) fn traces(
    attributes: &[(&str, String)],
    spans: &[SpanData],
    as_json: bool,
) -> (&'static str, Bytes) {
    let mut scopes: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
    spans
        .iter()
        .for_each(|recorded| scopes.entry(recorded.scope).or_default().push(span(recorded)));
    let scopes = scopes.into_iter().map(|(name, spans)| {
        let (name, version) = (name.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
        let scope = Some(InstrumentationScope { name, version, ..Default::default() });
        ScopeSpans { scope, spans, ..Default::default() }
    });
    let all = ResourceSpans {
        resource: Some(resource(attributes)),
        scope_spans: scopes.collect(),
        ..Default::default()
    };
    let request = ExportTraceServiceRequest { resource_spans: vec![all] };
    if as_json {
        return ("application/json", serde_json::to_vec(&request).unwrap_or_default().into());
    }
    (PROTOBUF, request.encode_to_vec().into())
}

pub(crate) fn logs(host: &str, batches: Vec<LogBatch>) -> (&'static str, Bytes) {
    let of_batch = |mut batch: LogBatch| {
        batch.resource.push(("host.name", host.to_owned()));
        let records = batch.records.into_iter().map(|line| LogRecord {
            time_unix_nano: line.nanos,
            observed_time_unix_nano: line.nanos,
            attributes: vec![pair(
                "log.iostream",
                if line.stderr { "stderr" } else { "stdout" }.into(),
            )],
            body: Some(value(line.text.into())),
            ..Default::default()
        });
        let scope_logs = vec![ScopeLogs { log_records: records.collect(), ..Default::default() }];
        ResourceLogs { resource: Some(resource(&batch.resource)), scope_logs, ..Default::default() }
    };
    let request =
        ExportLogsServiceRequest { resource_logs: batches.into_iter().map(of_batch).collect() };
    (PROTOBUF, request.encode_to_vec().into())
}

/// How many lines of an accepted request the collector has discarded.
pub(crate) fn rejected_logs(response: &[u8]) -> u64 {
    let partial =
        ExportLogsServiceResponse::decode(response).ok().and_then(|it| it.partial_success);
    partial.and_then(|it| it.rejected_log_records.try_into().ok()).unwrap_or(0)
}

fn span(recorded: &SpanData) -> Span {
    let attributes = recorded.attributes.iter().map(|(key, value)| pair(key, value.clone()));
    let failed = |message| Status { code: status::StatusCode::Error.into(), message };
    Span {
        trace_id: recorded.context.trace.into(),
        span_id: recorded.context.span.into(),
        parent_span_id: recorded.parent.map(Vec::from).unwrap_or_default(),
        name: recorded.name.clone(),
        kind: recorded.kind as i32,
        start_time_unix_nano: nanoseconds(recorded.began),
        end_time_unix_nano: nanoseconds(recorded.ended),
        attributes: attributes.collect(),
        status: recorded.error.clone().map(failed),
        ..Default::default()
    }
}

fn resource(attributes: &[(&str, String)]) -> Resource {
    let attributes = attributes.iter().filter(|(_, text)| !text.is_empty());
    Resource {
        attributes: attributes.map(|(key, text)| pair(key, text.clone().into())).collect(),
        ..Default::default()
    }
}

fn pair(key: &str, of_key: AttributeValue) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(value(of_key)), ..Default::default() }
}

fn value(value: AttributeValue) -> AnyValue {
    let value = match value {
        AttributeValue::Text(text) => any_value::Value::StringValue(text),
        AttributeValue::Number(number) => any_value::Value::IntValue(number),
    };
    AnyValue { value: Some(value) }
}

fn nanoseconds(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::*;
    use crate::context::TraceContext;
    use crate::data::SpanKind;

    #[test]
    fn a_span_is_written_as_the_specification_has_it() {
        let began = UNIX_EPOCH + Duration::from_nanos(1_544_712_660_000_000_001);
        let recorded = SpanData {
            scope: "agent",
            context: TraceContext { trace: [0xab; 16], span: [1; 8] },
            parent: Some([2; 8]),
            name: "engine create".to_owned(),
            kind: SpanKind::Client,
            began,
            ended: began + Duration::from_millis(5),
            attributes: vec![("swarm.task.id", "t1".into()), ("n", 3u64.into())],
            error: Some("no such image".to_owned()),
        };
        let resource = [("service.name", "swarmctl-agent".to_owned())];
        let (_, body) = traces(&resource, &[recorded.clone(), recorded], true);
        let body: Value = serde_json::from_slice(&body).expect("JSON");
        let scope = &body["resourceSpans"][0]["scopeSpans"];
        assert_eq!(scope.as_array().map(Vec::len), Some(1), "spans of one scope stand together");
        assert_eq!(
            body["resourceSpans"][0]["resource"]["attributes"][0],
            json!({"key": "service.name", "value": {"stringValue": "swarmctl-agent"}})
        );
        let expected = json!({
            "traceId": "abababababababababababababababab",
            "spanId": "0101010101010101",
            "parentSpanId": "0202020202020202",
            "name": "engine create",
            "kind": 3,
            "startTimeUnixNano": "1544712660000000001",
            "endTimeUnixNano": "1544712660005000001",
            "attributes": [
                {"key": "swarm.task.id", "value": {"stringValue": "t1"}},
                {"key": "n", "value": {"intValue": "3"}},
            ],
            "status": {"code": 2, "message": "no such image"},
        });
        for (key, value) in expected.as_object().expect("an object") {
            assert_eq!(&scope[0]["spans"][1][key], value, "{key}");
        }
    }

    #[test]
    fn log_line_carries_its_time_stream_and_host() {
        let records = vec![crate::data::LogRecord { nanos: 7, stderr: true, text: "a".into() }];
        let (_, body) = logs("w1", vec![LogBatch { resource: Vec::new(), records }]);
        let sent =
            ExportLogsServiceRequest::decode(body).expect("protobuf").resource_logs.remove(0);
        assert_eq!(sent.resource.expect("set").attributes, [pair("host.name", "w1".into())]);
        let line = &sent.scope_logs[0].log_records[0];
        assert_eq!((line.time_unix_nano, &line.body), (7, &Some(value("a".into()))));
        assert_eq!(line.attributes, [pair("log.iostream", "stderr".into())]);
    }
}
