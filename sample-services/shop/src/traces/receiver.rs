//! Receives spans as OTLP over HTTP with protobuf, and keeps the newest in PostgreSQL.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::routing::post;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use http::{StatusCode, header};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, status};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio_postgres::types::Json;

use crate::chassis::Result;
use crate::chassis::database::Database;
use crate::chassis::process::Process;
use crate::chassis::server::Problem;

/// Those of a few thousand orders.
const MAX_SPANS: i64 = 300_000;
const PRUNE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Serialize, Deserialize)]
pub struct Span {
    trace_id: String,
    id: String,
    /// Empty for a root.
    parent: String,
    service: String,
    name: String,
    /// Since 1970. JavaScript's numbers cannot hold nanoseconds.
    start_us: u64,
    end_us: u64,
    failed: bool,
    pub attributes: BTreeMap<String, String>,
}

pub fn start(process: &mut Process, address: SocketAddr, database: Database) -> Result<()> {
    process.repeat("retention", PRUNE_INTERVAL, database.clone(), prune);
    process.serve(address, Router::new().route("/v1/traces", post(receive)).with_state(database))
}

async fn receive(
    State(database): State<Database>,
    body: Bytes,
) -> Result<impl IntoResponse, Problem> {
    let request = ExportTraceServiceRequest::decode(body)
        .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    let spans: Vec<_> = request.resource_spans.into_iter().flat_map(flatten).collect();
    let sql = "INSERT INTO spans (trace_id, id, span)
               SELECT span ->> 'trace_id', span ->> 'id', span FROM jsonb_array_elements($1) span
               ON CONFLICT DO NOTHING";
    database.query(sql, &[&Json(spans)]).await?;
    // An empty message means that all were accepted.
    Ok([(header::CONTENT_TYPE, "application/x-protobuf")])
}

async fn prune(database: Database) -> Result<()> {
    let sql = "DELETE FROM spans WHERE position <= (SELECT max(position) FROM spans) - $1";
    database.query(sql, &[&MAX_SPANS]).await.map(drop)
}

fn flatten(group: ResourceSpans) -> impl Iterator<Item = Span> {
    let mut resource = scalars(group.resource.unwrap_or_default().attributes);
    let service = resource.remove("service.name").unwrap_or_default();
    group.scope_spans.into_iter().flat_map(|scope| scope.spans).map(move |span| Span {
        trace_id: HEXLOWER.encode(&span.trace_id),
        id: HEXLOWER.encode(&span.span_id),
        parent: HEXLOWER.encode(&span.parent_span_id),
        service: service.clone(),
        name: span.name,
        start_us: span.start_time_unix_nano / 1000,
        end_us: span.end_time_unix_nano / 1000,
        failed: span.status.is_some_and(|status| status.code() == status::StatusCode::Error),
        attributes: scalars(span.attributes),
    })
}

fn scalars(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    let as_text = |attribute: KeyValue| {
        let text = match attribute.value?.value? {
            any_value::Value::StringValue(text) => text,
            any_value::Value::IntValue(number) => number.to_string(),
            any_value::Value::DoubleValue(number) => number.to_string(),
            any_value::Value::BoolValue(flag) => flag.to_string(),
            _ => return None,
        };
        Some((attribute.key, text))
    };
    attributes.into_iter().filter_map(as_text).collect()
}
