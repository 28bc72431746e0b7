//! One task's log, from wherever its container is.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use model::log_stream::{LogLine, Splitter};
use model::object::Task;
use model::{NodeId, TaskId};
use tokio::sync::mpsc;
use transport::backoff::Backoff;

use super::{ClientGone, LogQuery, engine_time};
use crate::api::Api;
use crate::api::node_call::NodeCall;
use crate::api::response::ApiResult;
use crate::backend::NodeStream;
use crate::host::clock;

/// Before an interrupted log is requested again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// An item of one task's log.
pub(super) enum LogItem {
    Line(LogLine),
    /// A message explaining why all or part of the log is missing. Sent once.
    Missing(String),
}

/// Where a task's log is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LogSource {
    pub(super) task: TaskId,
    pub(super) node: NodeId,
    pub(super) container: String,
    pub(super) terminal: bool,
}

impl LogSource {
    /// None while the task has no container.
    pub(super) fn of(task: &Arc<Task>, terminal: bool) -> Option<LogSource> {
        let container = task.status.container.as_ref().map(|c| c.id.clone());
        let container = container.filter(|id| !id.is_empty())?;
        Some(LogSource { task: task.id, node: task.node?, container, terminal })
    }

    /// Reads the log into `items` until it ends or the client disconnects.
    ///
    /// When following, an interrupted log is resumed as long as the task may still run, so an
    /// unreachable node does not end the stream.
    pub(super) async fn read(self, api: Api, mut query: LogQuery, items: mpsc::Sender<LogItem>) {
        let mut reported = false;
        let mut backoff = BACKOFF;
        loop {
            let mut may_recover = true;
            let broke = match self.open(&api, &query).await {
                Ok(stream) => {
                    if query.tail == "0" {
                        // From here on nothing is past, also if no line arrives before a break.
                        (query.since, query.tail) = (engine_time(clock()), "all".to_owned());
                    }
                    let before = query.since.clone();
                    let Ok(false) = self.forward(stream.body, &mut query.since, &items).await
                    else {
                        return;
                    };
                    // Otherwise the same request is repeated, with its limit on past lines.
                    if query.since != before {
                        backoff.reset();
                        query.tail = "all".to_owned();
                    }
                    "the connection to its engine ended".to_owned()
                }
                // The container no longer exists, so no more lines can arrive.
                Err(error) if error.status == StatusCode::NOT_FOUND => return,
                Err(error) => {
                    // Its logging driver keeps nothing to read.
                    may_recover = error.status != StatusCode::NOT_IMPLEMENTED;
                    error.message
                }
            };
            if !reported && items.send(LogItem::Missing(broke)).await.is_err() {
                return;
            }
            reported = true;
            if !query.follow || !may_recover || !self.may_run(&api) {
                return;
            }
            tokio::select! {
                () = backoff.pause() => {}
                () = items.closed() => return,
            }
        }
    }

    /// Whether more of the log may come.
    fn may_run(&self, api: &Api) -> bool {
        let state = api.cluster().state();
        state.task(self.task).is_some_and(|t| !t.status.state.is_terminal())
    }

    async fn open(&self, api: &Api, query: &LogQuery) -> ApiResult<NodeStream> {
        let [stdout, stderr, follow] = [query.stdout, query.stderr, query.follow].map(u8::from);
        let mut path = format!(
            "/containers/{}/logs?stdout={stdout}&stderr={stderr}&follow={follow}&timestamps=1&tail={}",
            self.container, query.tail
        );
        if !query.since.is_empty() {
            path += &format!("&since={}", query.since);
        }
        NodeCall::get(&path).open(api.cluster(), self.node).await
    }

    /// Forwards lines; true when the log ended normally.
    async fn forward(
        &self,
        mut body: BoxStream<'static, std::io::Result<Bytes>>,
        after: &mut String,
        items: &mpsc::Sender<LogItem>,
    ) -> Result<bool, ClientGone> {
        let mut splitter = if self.terminal { Splitter::plain() } else { Splitter::framed() };
        loop {
            let next = tokio::select! {
                next = body.next() => next,
                () = items.closed() => return Err(ClientGone),
            };
            let (lines, ended) = match next {
                Some(Ok(bytes)) => match splitter.push(&bytes) {
                    Ok(lines) => (lines, None),
                    Err(_) => return Ok(false),
                },
                Some(Err(_)) => {
                    (std::mem::replace(&mut splitter, Splitter::framed()).finish(), Some(false))
                }
                None => (std::mem::replace(&mut splitter, Splitter::framed()).finish(), Some(true)),
            };
            for line in lines {
                if let Some(next) = just_after(&line.time) {
                    *after = next;
                }
                items.send(LogItem::Line(line)).await.map_err(|_| ClientGone)?;
            }
            if let Some(in_order) = ended {
                return Ok(in_order);
            }
        }
    }
}

/// The engine's `since` for what comes after a line of this time: one nanosecond later.
fn just_after(time: &str) -> Option<String> {
    let moment: model::api::Moment = time.parse().ok()?;
    let decimals = time.split_once('.').map_or("0", |(_, d)| d.trim_end_matches('Z'));
    let nanos: u64 = format!("{decimals:0<9}").get(..9)?.parse().ok()?;
    let secs = moment.0.0 / 1_000;
    let (secs, nanos) = if nanos == 999_999_999 { (secs + 1, 0) } else { (secs, nanos + 1) };
    Some(format!("{secs}.{nanos:09}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_taken_up_one_nanosecond_later() {
        let after = |time| just_after(time).expect("a time");
        assert_eq!(after("2026-11-21T09:41:14.574573899Z"), "1795254074.574573900");
        assert_eq!(after("2026-11-21T09:41:14.999999999Z"), "1795254075.000000000");
    }
}
