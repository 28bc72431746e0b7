//! Watches the engine and notifies the worker of connects, disconnects and container events.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::sync::mpsc::UnboundedSender;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;

use super::WorkerEvent;
use crate::engine::Docker;

/// Before the engine is asked again.
pub(super) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Runs until `stop`.
pub(super) async fn run(
    engine: Arc<Docker>,
    events: UnboundedSender<WorkerEvent>,
    stop: CancellationToken,
) {
    let mut backoff = BACKOFF;
    loop {
        let round = async {
            let mut happened = match engine.watch().await {
                Ok(happened) => happened,
                Err(error) => return error.to_string(),
            };
            backoff.reset();
            if events.send(WorkerEvent::EngineHere).is_err() {
                return String::new();
            }
            while let Some(one) = happened.next().await {
                if events.send(WorkerEvent::Happened(one)).is_err() {
                    break;
                }
            }
            String::from("its stream of events ended")
        };
        let why = tokio::select! {
            () = stop.cancelled() => return,
            why = round => why,
        };
        if events.send(WorkerEvent::EngineGone(why)).is_err() {
            return;
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = backoff.pause() => {}
        }
    }
}
