//! The transactional outbox: a message is sent if, and only if, its transaction commits.
//!
//! The relay deletes a row after the broker has stored it. A crash between the two sends it again.

use std::sync::Arc;
use std::time::Duration;

use async_nats::HeaderMap;
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::Context;
use serde::Serialize;
use tokio::sync::Notify;
use tokio_postgres::Row;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;
use uuid::Uuid;

use super::Broker;
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::chassis::{Result, telemetry};
use crate::messages::Message;

/// How soon the rows of a replica that has died are found.
const POLL: Duration = Duration::from_secs(1);
/// Rows in one transaction.
const BATCH: i64 = 50;

pub async fn add(
    transaction: &Transaction<'_>,
    service: &str,
    order: Uuid,
    body: impl Serialize,
) -> Result<()> {
    let message = serde_json::to_value(Message { order, body })?;
    let sql = "INSERT INTO outbox (subject, message, traceparent) VALUES ($1, $2, $3)";
    transaction
        .query(sql, &[&super::subject(service), &message, &telemetry::traceparent()])
        .await?;
    Ok(())
}

pub struct Relay {
    broker: Broker,
    database: Database,
    committed: Notify,
    stopping: CancellationToken,
}

impl Relay {
    pub(super) fn start(process: &mut Process, broker: Broker, database: Database) -> Arc<Self> {
        let stopping = process.stopping.clone();
        let relay = Arc::new(Self { broker, database, committed: Notify::new(), stopping });
        process.repeat("outbox", Duration::ZERO, Arc::clone(&relay), Self::run);
        relay
    }

    /// Call after a commit, to spare its messages the wait for the next poll.
    pub fn wake(&self) {
        self.committed.notify_one();
    }

    async fn run(self: Arc<Self>) -> Result<()> {
        let context = self.broker.connect().await?;
        while !self.stopping.is_cancelled() {
            if self.send_batch(&context).await? < BATCH {
                let _ = tokio::time::timeout(POLL, self.committed.notified()).await;
            }
        }
        Ok(())
    }

    async fn send_batch(&self, context: &Context) -> Result<i64> {
        let mut connection = self.database.connection().await?;
        let transaction = connection.begin().await?;
        let sql = "DELETE FROM outbox WHERE position = ANY (ARRAY (
                       SELECT position FROM outbox ORDER BY position LIMIT $1 FOR UPDATE SKIP LOCKED))
                   RETURNING id::text, subject, message::text, traceparent";
        let rows = transaction.query(sql, &[&BATCH]).await?;
        for row in &rows {
            send(context, row).await?;
        }
        transaction.commit().await?;
        Ok(rows.len() as i64)
    }
}

async fn send(context: &Context, row: &Row) -> Result<()> {
    let (id, subject, message): (&str, String, String) =
        (row.get("id"), row.get("subject"), row.get("message"));
    let span = tracing::info_span!(
        "send",
        otel.name = format!("send {subject}"),
        otel.kind = "producer",
        messaging.system = "nats",
        messaging.message.id = id,
    );
    telemetry::continue_trace(&span, row.get("traceparent"));
    let mut headers = HeaderMap::new();
    // The broker drops a repeat within two minutes. Receivers do not rely on that.
    headers.insert(NATS_MESSAGE_ID, id);
    headers.insert(telemetry::TRACEPARENT, span.in_scope(telemetry::traceparent));
    super::publish(context, subject, headers, message.into()).instrument(span).await
}
