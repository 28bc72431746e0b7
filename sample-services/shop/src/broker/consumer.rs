//! Receives a service's messages: one transaction each, retries, and dead letters.
//!
//! A message is acknowledged after the commit. A crash between the two delivers it again.

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::consumer::pull;
use async_nats::jetstream::{self, AckKind, Context};
use futures_util::{StreamExt as _, TryStreamExt as _};
use prometheus_client::metrics::gauge::Gauge;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::outbox::Relay;
use super::{Broker, DEAD_LETTERS, DEAD_PREFIX, REASON, TIMEOUT, WORK, unavailable};
use crate::chassis::database::{Database, Transaction};
use crate::chassis::process::Process;
use crate::chassis::{Error, Result, causes, telemetry};
use crate::messages::Message;

/// Messages in progress in one replica. A backlog must not take all database connections.
const CONCURRENCY: usize = 4;
/// Enough to meet another replica, which may be of another version.
const MAX_DELIVERIES: i64 = 5;
/// Doubles with each delivery, up to `MAX_DELIVERIES`.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
/// As often as Prometheus asks.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

pub trait Receiver: Send + Sync + 'static {
    type Body: DeserializeOwned + Send;

    /// Runs with the order locked. Must do no harm if it gets the same message again.
    fn receive(
        &self,
        transaction: &Transaction<'_>,
        message: Message<Self::Body>,
    ) -> impl Future<Output = Result<()>> + Send;
}

struct Consumer<R> {
    service: &'static str,
    ack_wait: Duration,
    broker: Broker,
    database: Database,
    relay: Arc<Relay>,
    receiver: R,
    dead_letters: Gauge,
    stopping: CancellationToken,
}

pub(super) fn start(
    process: &mut Process,
    broker: Broker,
    database: Database,
    relay: Arc<Relay>,
    receiver: impl Receiver,
) {
    let dead_letters = Gauge::default();
    process.metrics.register("dead_letters", "Dead letters of all services", dead_letters.clone());
    let consumer = Consumer {
        service: process.service,
        ack_wait: Duration::from_millis(process.settings.ack_wait_ms),
        broker,
        database,
        relay,
        receiver,
        dead_letters,
        stopping: process.stopping.clone(),
    };
    process.repeat("consumer", FIRST_PAUSE, Arc::new(consumer), Consumer::run);
}

impl<R: Receiver> Consumer<R> {
    async fn run(self: Arc<Self>) -> Result<()> {
        let context = self.broker.connect().await?;
        // Here and not in the migration, so that the shop survives a broker that comes back empty.
        super::ensure_streams(&context).await?;
        tokio::select! {
            ended = self.consume(&context) => ended,
            failed = self.count_dead_letters(&context) => failed,
        }
    }

    async fn consume(&self, context: &Context) -> Result<()> {
        let config = pull::Config {
            durable_name: Some(self.service.to_owned()),
            filter_subject: super::subject(self.service),
            ack_wait: self.ack_wait,
            ..pull::Config::default()
        };
        let stream = context.get_stream(WORK).await.map_err(unavailable)?;
        let consumer =
            stream.get_or_create_consumer(self.service, config).await.map_err(unavailable)?;
        let pulls = consumer
            .stream()
            .max_messages_per_batch(CONCURRENCY)
            .heartbeat(TIMEOUT)
            .expires(3 * TIMEOUT);
        let deliveries = pulls.messages().await.map_err(unavailable)?;
        deliveries
            .take_until(self.stopping.cancelled())
            .map_err(unavailable)
            .try_for_each_concurrent(CONCURRENCY, |delivery| {
                let span = span(&delivery);
                self.settle(context, delivery).instrument(span)
            })
            .await
    }

    async fn settle(&self, context: &Context, delivery: jetstream::Message) -> Result<()> {
        let deliveries = delivery.info().map_err(unavailable)?.delivered;
        let answer = match self.process(&delivery.payload).await {
            Ok(()) => AckKind::Ack,
            // An outage is not the message's fault, however long it lasts.
            Err(error)
                if matches!(error, Error::Unavailable(..)) || deliveries < MAX_DELIVERIES =>
            {
                tracing::warn!(error = causes(&error), deliveries, "message failed, will retry");
                // Keeps its place for a moment, or an outage would make it race through the backlog.
                tokio::time::sleep(FIRST_PAUSE).await;
                AckKind::Nak(Some(FIRST_PAUSE * (1 << (deliveries.clamp(1, MAX_DELIVERIES) - 1))))
            }
            Err(error) => {
                let mut headers = delivery.headers.clone().unwrap_or_default();
                // It may quote the message, and a header is one short line.
                let reason = causes(&error).replace(char::is_control, " ");
                headers.insert(REASON, format!("{reason:.500}"));
                let subject = format!("{DEAD_PREFIX}{}", delivery.subject);
                super::publish(context, subject, headers, delivery.payload.clone()).await?;
                tracing::error!(error = causes(&error), "message moved to the dead letters");
                AckKind::Ack
            }
        };
        delivery.ack_with(answer).await.map_err(unavailable)
    }

    async fn process(&self, payload: &[u8]) -> Result<()> {
        let message: Message<R::Body> = serde_json::from_slice(payload)?;
        let mut connection = self.database.connection().await?;
        let transaction = connection.begin().await?;
        transaction.lock_order(message.order).await?;
        self.receiver.receive(&transaction, message).await?;
        transaction.commit().await?;
        self.relay.wake();
        Ok(())
    }

    /// The stream's length, unlike a counter, keeps the alert firing through a restart.
    async fn count_dead_letters(&self, context: &Context) -> Result<()> {
        loop {
            let stream = context.get_stream(DEAD_LETTERS).await.map_err(unavailable)?;
            self.dead_letters.set(stream.cached_info().state.messages as i64);
            tokio::time::sleep(COUNT_INTERVAL).await;
        }
    }
}

fn span(delivery: &jetstream::Message) -> tracing::Span {
    let span = tracing::info_span!(
        "process",
        otel.name = format!("process {}", delivery.subject),
        otel.kind = "consumer",
        messaging.system = "nats",
    );
    if let Some(parent) = delivery.headers.as_ref().and_then(|all| all.get(telemetry::TRACEPARENT))
    {
        telemetry::continue_trace(&span, parent.as_str());
    }
    span
}
