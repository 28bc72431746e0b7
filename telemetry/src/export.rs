//! Exports spans and containers' logs without ever blocking the caller.
//!
//! Each has one bounded queue and one sender. If the collector is unreachable, a batch is retried a
//! few times and then discarded; what is new is dropped once the queue is full. Both losses are counted.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use model::metrics::Counters;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::collector::Collector;
use crate::data::{LogBatch, SpanData};
use crate::otlp;

/// Spans that may wait: some 2 MB. A deployment of a thousand tasks is about 8,000 spans in its burst,
/// of which each host has its own share.
const QUEUE_SIZE: usize = 8_192;
/// Spans in one request, OpenTelemetry's own default.
const BATCH_SIZE: usize = 512;
/// How long a span may wait for others to go with it.
const BATCH_DELAY: Duration = Duration::from_secs(1);
/// Attempts for one request. Those for logs span a minute, and so a restart of the collector.
const SPAN_ATTEMPTS: u32 = 5;
const LOG_ATTEMPTS: u32 = 8;
/// The bytes of logs that may wait, and that end a request.
const LOG_QUEUE_BYTES: usize = 16 << 20;
const LOG_REQUEST_BYTES: usize = 1 << 20;

/// Lines of containers' logs by destination and outcome.
pub static LOG_LINES: Counters = Counters::new();
static LOG_QUEUE: OnceLock<mpsc::UnboundedSender<(LogBatch, SemaphorePermit<'static>)>> =
    OnceLock::new();
/// Bounds [`LOG_QUEUE`].
static LOG_ROOM: Semaphore = Semaphore::const_new(LOG_QUEUE_BYTES);

/// Spans by program and outcome (`sent`, `dropped`, `failed`).
pub static SPANS: Counters = Counters::new();

static EXPORTER: OnceLock<Exporter> = OnceLock::new();

struct Exporter {
    program: &'static str,
    queue: mpsc::Sender<ExportItem>,
}

enum ExportItem {
    Span(Box<SpanData>),
    /// Answered once everything before it has been sent or discarded.
    Flush(oneshot::Sender<()>),
}

/// Starts the exporter as `program` on this host. Call once per process, inside a Tokio runtime.
pub fn start(collector: Collector, program: &'static str) {
    let (queue, mut items) = mpsc::channel(QUEUE_SIZE);
    if EXPORTER.set(Exporter { program, queue }).is_err() {
        return;
    }
    for outcome in ["sent", "dropped", "failed"] {
        SPANS.add(&[program, outcome], 0);
    }
    tracing::info!(endpoint = %collector.endpoint, "exporting traces");
    let resource = vec![
        ("service.name", format!("swarmctl-{program}")),
        ("service.version", crate::version::version().to_owned()),
        ("host.name", hostname()),
    ];
    tokio::spawn(async move {
        let mut sender =
            Sender { collector, path: "/v1/traces", attempts: SPAN_ATTEMPTS, is_away: false };
        while let Some(first) = items.recv().await {
            let (spans, flush) = gather(first, &mut items).await;
            if !spans.is_empty() {
                let body = otlp::traces(&resource, &spans, sender.collector.takes_json_traces);
                let outcome = if sender.send(body).await.is_some() { "sent" } else { "failed" };
                SPANS.add(&[program, outcome], spans.len() as u64);
            }
            if let Some(done) = flush {
                // The caller may have stopped waiting.
                let _ = done.send(());
            }
        }
    });
}

/// Starts the exporter of logs. Call once per process, inside a Tokio runtime.
pub fn start_logs(collector: Collector) {
    let (queue, mut waiting) = mpsc::unbounded_channel();
    if LOG_QUEUE.set(queue).is_err() {
        return;
    }
    LOG_LINES.add(&["otlp", "dropped"], 0);
    tracing::info!(endpoint = %collector.endpoint, "exporting the logs of tasks");
    tokio::spawn(async move {
        let mut sender =
            Sender { collector, path: "/v1/logs", attempts: LOG_ATTEMPTS, is_away: false };
        while let Some((first, mut room)) = waiting.recv().await {
            let mut batches = vec![first];
            while room.num_permits() < LOG_REQUEST_BYTES
                && let Ok((batch, more)) = waiting.try_recv()
            {
                batches.push(batch);
                room.merge(more);
            }
            let lines: u64 = batches.iter().map(|batch| batch.records.len() as u64).sum();
            let response = sender.send(otlp::logs(&hostname(), batches)).await;
            let dropped = response.map_or(lines, |body| otlp::rejected_logs(&body).min(lines));
            LOG_LINES.add(&["otlp", "written"], lines - dropped);
            LOG_LINES.add(&["otlp", "dropped"], dropped);
            drop(room);
            if waiting.is_empty() || sender.is_away {
                sleep(BATCH_DELAY / 2).await;
            }
        }
    });
}

/// Queues lines, if logs are exported.
pub fn export_logs(batch: impl FnOnce() -> LogBatch) {
    let Some(queue) = LOG_QUEUE.get() else { return };
    let batch = batch();
    // The constants stand for the attributes.
    let bytes = 512 + batch.records.iter().map(|it| it.text.len() + 64).sum::<usize>();
    match LOG_ROOM.try_acquire_many(bytes.try_into().unwrap_or(u32::MAX)) {
        Ok(room) => drop(queue.send((batch, room))),
        Err(_) => LOG_LINES.add(&["otlp", "dropped"], batch.records.len() as u64),
    }
}

fn hostname() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Whether traces are exported at all.
#[must_use]
pub fn is_on() -> bool {
    EXPORTER.get().is_some()
}

pub(crate) fn put(recorded: SpanData) {
    let Some(exporter) = EXPORTER.get() else { return };
    if exporter.queue.try_send(ExportItem::Span(Box::new(recorded))).is_err() {
        SPANS.add(&[exporter.program, "dropped"], 1);
    }
}

/// Waits, up to the timeout, until all queued spans and lines are exported. Call before exit.
pub async fn flush(limit: Duration) {
    let (done, flushed) = oneshot::channel();
    let spans = async {
        if let Some(exporter) = EXPORTER.get()
            && exporter.queue.send(ExportItem::Flush(done)).await.is_ok()
        {
            // An error means that the sender has ended; then there is nothing to wait for.
            let _ = flushed.await;
        }
    };
    let all = async { tokio::join!(spans, LOG_ROOM.acquire_many(LOG_QUEUE_BYTES as u32)) };
    // What is not sent by then is lost at exit.
    let _ = timeout(limit, all).await;
}

/// Sends the requests of one signal.
struct Sender {
    collector: Collector,
    path: &'static str,
    attempts: u32,
    /// The last request failed; logged once, not for each.
    is_away: bool,
}

impl Sender {
    async fn send(&mut self, body: (&str, Bytes)) -> Option<Bytes> {
        let response = self.collector.send(self.path, body, self.attempts).await;
        let (endpoint, path) = (&self.collector.endpoint, self.path);
        match (&response, std::mem::replace(&mut self.is_away, response.is_err())) {
            (Ok(_), true) => tracing::info!(%endpoint, path, "the collector accepts data again"),
            (Err(why), false) => {
                tracing::warn!(%endpoint, path, why, "cannot export to the collector")
            }
            _ => {}
        }
        response.ok()
    }
}

/// The spans of one request, and the callers waiting for it.
async fn gather(
    first: ExportItem,
    items: &mut mpsc::Receiver<ExportItem>,
) -> (Vec<SpanData>, Option<oneshot::Sender<()>>) {
    let mut spans = Vec::new();
    let until = Instant::now() + BATCH_DELAY;
    let mut next = Some(first);
    loop {
        match next.take() {
            Some(ExportItem::Span(recorded)) => spans.push(*recorded),
            Some(ExportItem::Flush(done)) => return (spans, Some(done)),
            None => return (spans, None),
        }
        if spans.len() >= BATCH_SIZE {
            return (spans, None);
        }
        next = timeout_at(until, items.recv()).await.unwrap_or(None);
    }
}
