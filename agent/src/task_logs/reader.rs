//! Follows one container's log, across restarts of the engine and the agent.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use log_store::{Line, LogSource, TaskWriter};
use model::log_stream::{LogLine, Splitter};
use telemetry::{LOG_LINES, LogBatch, LogRecord};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use transport::backoff::Backoff;
use transport::client::{BoxError, full};

use super::{Shared, now};

/// Lines are written after this time, or when they have this many bytes.
const BATCH_DELAY: Duration = Duration::from_millis(200);
const BATCH_BYTES: usize = 256 << 10;
/// Only sealed segments expire, so those of quiet tasks are sealed by time.
const SEAL_INTERVAL: Duration = Duration::from_secs(6 * 3_600);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(4));
const INSPECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The log of one container.
pub(super) struct Reader {
    pub shared: Arc<Shared>,
    pub source: LogSource,
    pub container: String,
    pub has_terminal: bool,
}

/// How far the log has been read.
struct Progress {
    /// Absent while a thread writes.
    writer: Option<TaskWriter>,
    /// Of the last line, in nanoseconds.
    last: u64,
    seal_at: Instant,
    has_failed: bool,
}

impl Reader {
    /// Returns when the container has ended and its log is stored, or cannot be read.
    pub async fn run(self, mut is_running: bool) {
        self.shared.recovered.wait().await;
        let (store, source) = (self.shared.store.clone(), self.source.clone());
        let Ok(writer) = spawn_blocking(move || TaskWriter::resume(store, source, now())).await
        else {
            return;
        };
        let oldest = Duration::from_nanos(now()).saturating_sub(self.shared.retention.max_age);
        let mut progress = Progress {
            last: writer.last().max(oldest.as_nanos() as u64),
            writer: Some(writer),
            seal_at: Instant::now() + SEAL_INTERVAL,
            has_failed: false,
        };
        let (mut backoff, path) = (BACKOFF, format!("/containers/{}/json", self.container));
        // Engines may end a followed log before its last lines, so the last read does not follow.
        loop {
            let read = self.read(is_running, &mut progress).await;
            if matches!(read, Ok(false)) {
                break;
            }
            match self.shared.engine.get(&path, INSPECT_TIMEOUT).await {
                Ok(container) => is_running = container["State"]["Running"] == true,
                Err(error) if error.is_not_found() => break,
                Err(_) => {}
            }
            if is_running || read.is_err() {
                backoff.pause().await;
            }
        }
        progress.seal_at = Instant::now();
        self.write(Vec::new(), &mut progress).await;
    }

    /// Returns whether more lines may come.
    async fn read(&self, follow: bool, progress: &mut Progress) -> Result<bool, BoxError> {
        let since = Duration::from_nanos(progress.last.min(now()) + 1);
        let path = format!(
            "/containers/{}/logs?stdout=1&stderr=1&timestamps=1&follow={follow}&since={}.{:09}",
            self.container,
            since.as_secs(),
            since.subsec_nanos()
        );
        let request = Request::get(path).header("host", "engine").body(full(""))?;
        let response = self.shared.engine.send(request).await?;
        match response.status() {
            StatusCode::OK => {}
            // It is being removed, or its logging driver keeps nothing to read.
            StatusCode::NOT_FOUND | StatusCode::CONFLICT | StatusCode::NOT_IMPLEMENTED => {
                return Ok(false);
            }
            _ => return Ok(follow),
        }
        let mut splitter = if self.has_terminal { Splitter::plain() } else { Splitter::framed() };
        let mut body = response.into_body();
        loop {
            let (mut lines, mut bytes, mut due) = (Vec::new(), 0, progress.seal_at);
            while bytes < BATCH_BYTES
                && let Ok(frame) = timeout_at(due, body.frame()).await
            {
                // After an error the next read brings these lines again.
                let Some(frame) = frame.transpose()? else {
                    lines.extend(splitter.finish());
                    self.write(lines, progress).await;
                    return Ok(follow);
                };
                let data = frame.into_data().unwrap_or_default();
                lines.extend(splitter.push(&data)?);
                (bytes, due) = (bytes + data.len(), due.min(Instant::now() + BATCH_DELAY));
            }
            self.write(lines, progress).await;
        }
    }

    async fn write(&self, lines: Vec<LogLine>, progress: &mut Progress) {
        let lines: Vec<Line> = lines.into_iter().filter_map(stored).collect();
        let (count, must_seal) = (lines.len() as u64, progress.seal_at <= Instant::now());
        if must_seal {
            progress.seal_at = Instant::now() + SEAL_INTERVAL;
        }
        if let Some(last) = lines.iter().map(|line| line.nanos).max() {
            progress.last = last;
            telemetry::export_logs(|| self.batch(&lines));
            self.shared.note_written(lines.iter().map(|line| line.text.len() as u64 + 8).sum());
        }
        let Some(mut writer) = progress.writer.take() else { return };
        let written = spawn_blocking(move || {
            let result =
                writer.append(&lines).and_then(|()| if must_seal { writer.seal() } else { Ok(()) });
            (writer, result)
        });
        let Ok((writer, result)) = written.await else { return };
        LOG_LINES.add(&["disk", if result.is_ok() { "written" } else { "dropped" }], count);
        if let (Err(error), false) = (&result, progress.has_failed) {
            tracing::warn!(service = self.source.service, %error, "cannot store a task's log");
        }
        (progress.writer, progress.has_failed) = (Some(writer), result.is_err());
    }

    fn batch(&self, lines: &[Line]) -> LogBatch {
        let record = |line: &Line| LogRecord {
            nanos: line.nanos,
            stderr: line.stderr,
            text: String::from_utf8_lossy(&line.text).into_owned(),
        };
        let LogSource { stack, service, slot, task } = self.source.clone();
        let resource = vec![
            ("service.instance.id", format!("{service}.{slot}")),
            ("service.name", service),
            ("service.namespace", stack),
            ("swarm.task.id", task.to_string()),
            ("container.id", self.container.clone()),
        ];
        LogBatch { resource, records: lines.iter().map(record).collect() }
    }
}

/// `None` for the engine's own messages, which have no time.
fn stored(LogLine { stream, time, mut text }: LogLine) -> Option<Line> {
    text.pop();
    text.pop_if(|last| *last == b'\r');
    let nanos = time.parse::<jiff::Timestamp>().ok()?.as_nanosecond().try_into().ok()?;
    Some(Line { nanos, stderr: stream == 2, text })
}
