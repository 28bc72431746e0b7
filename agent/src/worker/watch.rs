//! Watches the engine and notifies the worker of connects, disconnects and container events.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::sync::mpsc::UnboundedSender;
use transport::backoff::Backoff;

use super::WorkerEvent;
use crate::engine::Docker;

/// Before the engine is asked again.
pub(super) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Runs until the worker has ended.
pub(super) async fn run(engine: Arc<Docker>, events: UnboundedSender<WorkerEvent>) -> Option<()> {
    let mut backoff = BACKOFF;
    loop {
        let why = match engine.watch().await {
            Ok(mut happened) => {
                backoff.reset();
                events.send(WorkerEvent::EngineHere).ok()?;
                while let Some(one) = happened.next().await {
                    events.send(WorkerEvent::Happened(one)).ok()?;
                }
                String::from("its stream of events ended")
            }
            Err(error) => error.to_string(),
        };
        events.send(WorkerEvent::EngineGone(why)).ok()?;
        backoff.pause().await;
    }
}
