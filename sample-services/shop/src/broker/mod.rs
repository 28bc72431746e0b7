//! Messaging over NATS JetStream: at least once, and in any order.
//!
//! Each service has one subject, and one durable consumer that its replicas share.
//! `outbox` sends and `consumer` receives.

pub mod consumer;
pub mod outbox;

use std::sync::Arc;
use std::time::Duration;

use async_nats::jetstream::stream::{Config, DiscardPolicy, RetentionPolicy};
use async_nats::jetstream::{self, Context};
use async_nats::{ConnectOptions, HeaderMap};
use bytes::Bytes;

use crate::chassis::database::Database;
use crate::chassis::process::Process;
use crate::chassis::{Error, Result, Settings};

pub const WORK: &str = "WORK";
pub const DEAD_LETTERS: &str = "DEAD_LETTERS";
/// A dead letter's subject is this, followed by its first one.
pub const DEAD_PREFIX: &str = "dead.";
/// The header that says why a message is a dead letter.
pub const REASON: &str = "Shop-Reason";

/// A full stream refuses messages, which then wait in the outboxes.
const MAX_STREAM_BYTES: i64 = 64 << 20;
/// For a connection or an acknowledgement, and between two heartbeats.
const TIMEOUT: Duration = Duration::from_secs(2);

pub fn subject(service: &str) -> String {
    format!("shop.{service}")
}

/// Sends the service's outbox, and gives its messages to `receiver`.
pub fn start(
    process: &mut Process,
    database: Database,
    receiver: impl consumer::Receiver,
) -> Result<Arc<outbox::Relay>> {
    let broker = Broker::new(&process.settings)?;
    let relay = outbox::Relay::start(process, broker.clone(), database.clone());
    consumer::start(process, broker, database, Arc::clone(&relay), receiver);
    Ok(relay)
}

#[derive(Clone)]
pub struct Broker {
    address: String,
    token: String,
}

impl Broker {
    pub fn new(settings: &Settings) -> Result<Self> {
        Ok(Self { address: settings.broker.clone(), token: settings.secret("nats_token")? })
    }

    /// Call again after a failure: the client knows only the address, and the name may have moved.
    pub async fn connect(&self) -> Result<Context> {
        let addresses = transport::resolve::addresses(&self.address).await.map_err(unavailable)?;
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let options = ConnectOptions::with_token(self.token.clone())
            .connection_timeout(TIMEOUT)
            .ping_interval(TIMEOUT)
            .max_reconnects(1);
        let mut context = jetstream::new(options.connect(addresses).await.map_err(unavailable)?);
        context.set_timeout(TIMEOUT);
        Ok(context)
    }
}

pub async fn ensure_streams(context: &Context) -> Result<()> {
    for (name, subjects, retention) in [
        (WORK, subject("*"), RetentionPolicy::WorkQueue),
        (DEAD_LETTERS, format!("{DEAD_PREFIX}>"), RetentionPolicy::Limits),
    ] {
        let config = Config {
            name: name.to_owned(),
            subjects: vec![subjects],
            retention,
            max_bytes: MAX_STREAM_BYTES,
            discard: DiscardPolicy::New,
            ..Config::default()
        };
        context.get_or_create_stream(config).await.map_err(unavailable)?;
    }
    Ok(())
}

/// Returns when the broker has stored the message.
pub async fn publish(
    context: &Context,
    subject: String,
    headers: HeaderMap,
    payload: Bytes,
) -> Result<()> {
    let stored =
        context.publish_with_headers(subject, headers, payload).await.map_err(unavailable)?;
    stored.await.map(drop).map_err(unavailable)
}

fn unavailable(error: impl Into<async_nats::Error>) -> Error {
    Error::Unavailable("the broker", error.into())
}
