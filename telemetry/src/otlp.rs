//! Spans as OTLP's JSON: <https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding>.
//!
//! Ids are hexadecimal, 64-bit numbers are strings, enumerations are numbers: as the specification
//! requires.

use std::time::{SystemTime, UNIX_EPOCH};

use data_encoding::HEXLOWER;
use serde_json::{Value as Json, json};

use crate::data::{AttributeValue, SpanData};

/// OTLP's code for a status that is an error.
const ERROR: u8 = 2;

/// The body of one `POST /v1/traces`.
pub(crate) fn body(resource: &[(&'static str, String)], spans: &[SpanData]) -> Json {
    let mut scopes: Vec<(&'static str, Vec<Json>)> = Vec::new();
    for recorded in spans {
        match scopes.iter_mut().find(|(name, _)| *name == recorded.scope) {
            Some((_, spans)) => spans.push(span(recorded)),
            None => scopes.push((recorded.scope, vec![span(recorded)])),
        }
    }
    let version = env!("CARGO_PKG_VERSION");
    let scopes: Vec<Json> = scopes
        .into_iter()
        .map(|(name, spans)| json!({"scope": {"name": name, "version": version}, "spans": spans}))
        .collect();
    let resource: Vec<Json> =
        resource.iter().map(|(key, text)| pair(key, &AttributeValue::Text(text.clone()))).collect();
    json!({"resourceSpans": [{"resource": {"attributes": resource}, "scopeSpans": scopes}]})
}

fn span(recorded: &SpanData) -> Json {
    let attributes: Vec<Json> =
        recorded.attributes.iter().map(|(key, value)| pair(key, value)).collect();
    let mut span = json!({
        "traceId": HEXLOWER.encode(&recorded.context.trace),
        "spanId": HEXLOWER.encode(&recorded.context.span),
        "name": recorded.name,
        "kind": recorded.kind as u8,
        "startTimeUnixNano": nanoseconds(recorded.began),
        "endTimeUnixNano": nanoseconds(recorded.ended),
        "attributes": attributes,
    });
    if let Some(parent) = recorded.parent {
        span["parentSpanId"] = json!(HEXLOWER.encode(&parent));
    }
    if let Some(why) = &recorded.error {
        span["status"] = json!({"code": ERROR, "message": why});
    }
    span
}

fn pair(key: &str, value: &AttributeValue) -> Json {
    let value = match value {
        AttributeValue::Text(text) => json!({"stringValue": text}),
        AttributeValue::Number(number) => json!({"intValue": number.to_string()}),
    };
    json!({"key": key, "value": value})
}

fn nanoseconds(at: SystemTime) -> String {
    at.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos()).to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
        let body =
            body(&[("service.name", "swarmctl-agent".to_owned())], &[recorded.clone(), recorded]);
        let scope = &body["resourceSpans"][0]["scopeSpans"];
        assert_eq!(scope.as_array().map(Vec::len), Some(1), "spans of one scope stand together");
        assert_eq!(
            body["resourceSpans"][0]["resource"]["attributes"][0],
            json!({"key": "service.name", "value": {"stringValue": "swarmctl-agent"}})
        );
        assert_eq!(
            scope[0]["spans"][1],
            json!({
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
            })
        );
    }
}
