//! Lists, retries and discards the messages that no service could handle.

use anyhow::Result;
use async_nats::HeaderMap;
use async_nats::header::NATS_MESSAGE_ID;
use async_nats::jetstream::message::StreamMessage;
use async_nats::jetstream::stream::{RawMessageErrorKind, Stream};

use crate::broker::{self, Broker, DEAD_LETTERS, DEAD_PREFIX, REASON};
use crate::chassis::Settings;
use crate::chassis::telemetry::TRACEPARENT;

#[derive(clap::Subcommand)]
pub enum Action {
    /// Print each with its reason
    List,
    /// Send each to its service again, after a repair
    Retry,
    /// Discard all
    Purge,
    /// Send payments a message that it cannot read, to try the alert
    Provoke,
}

pub async fn run(settings: &Settings, action: Action) -> Result<()> {
    let context = Broker::new(settings)?.connect().await?;
    let stream = context.get_stream(DEAD_LETTERS).await?;
    match action {
        Action::List => {
            for letter in letters(&stream).await? {
                let reason = letter.headers.get(REASON).map_or("", |reason| reason.as_str());
                println!(
                    "{}: {}\n  {reason}",
                    letter.subject,
                    String::from_utf8_lossy(&letter.payload)
                );
            }
        }
        Action::Retry => {
            for letter in letters(&stream).await? {
                // With its old id, the broker would drop it as a repeat.
                let mut headers = new_id();
                if let Some(parent) = letter.headers.get(TRACEPARENT) {
                    headers.insert(TRACEPARENT, parent.clone());
                }
                let subject = letter.subject.trim_start_matches(DEAD_PREFIX);
                broker::publish(&context, subject.to_owned(), headers, letter.payload).await?;
                stream.delete_message(letter.sequence).await?;
                println!("sent again to {subject}");
            }
        }
        Action::Purge => println!("discarded {}", stream.purge().await?.purged),
        Action::Provoke => {
            broker::publish(&context, broker::subject("payments"), new_id(), "not JSON".into())
                .await?;
        }
    }
    Ok(())
}

async fn letters(stream: &Stream) -> Result<Vec<StreamMessage>> {
    let state = &stream.cached_info().state;
    let mut letters = Vec::new();
    for sequence in state.first_sequence.max(1)..=state.last_sequence {
        match stream.get_raw_message(sequence).await {
            Ok(letter) => letters.push(letter),
            Err(error) if error.kind() == RawMessageErrorKind::NoMessageFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(letters)
}

fn new_id() -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(NATS_MESSAGE_ID, uuid::Uuid::new_v4().to_string());
    headers
}
