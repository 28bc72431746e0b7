//! Delivers audit records to the leader. While there is none, they wait on this host's disk.

use std::time::{Duration, SystemTime};

use http::Method;
use model::ClusterId;
use model::access::{AuditRecord, RECORD_PATH};
use model::api::Moment;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use transport::backoff::Backoff;

use crate::disk::{self, Care};
use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;
use crate::membership::Membership;

const FILE: &str = "audit-queue.json";

/// Further records are only counted.
const MAX_WAITING: usize = 1_000;
const MAX_UNAUTHENTICATED: usize = 50;

/// How long a response waits for the delivery of its record.
const MAX_DELAY: Duration = Duration::from_secs(1);

/// Limits the entries that clients without credentials can cause.
const UNAUTHENTICATED_PAUSE: Duration = Duration::from_millis(100);

const TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

#[derive(Default)]
struct Backlog {
    records: Vec<AuditRecord>,
    dropped: u64,
}

/// The records that the leader has not confirmed.
pub(in crate::socket) struct AuditQueue {
    membership: Membership,
    backlog: Mutex<Backlog>,
    added: Notify,
    /// Whether the last delivery failed; set after each.
    is_failing: watch::Sender<bool>,
}

impl AuditQueue {
    pub(in crate::socket) fn new(membership: Membership) -> AuditQueue {
        AuditQueue {
            membership,
            backlog: Mutex::default(),
            added: Notify::new(),
            is_failing: watch::Sender::default(),
        }
    }

    /// The cluster of which this host is a manager.
    fn cluster(&self) -> Option<ClusterId> {
        let view = self.membership.parts.view.borrow();
        view.member.as_ref().filter(|_| view.is_manager()).map(|it| it.cluster)
    }

    pub(super) fn push(&self, record: AuditRecord) {
        if self.cluster().is_none() {
            return;
        }
        let mut backlog = self.backlog.lock();
        let limit = if record.user.is_empty() { MAX_UNAUTHENTICATED } else { MAX_WAITING };
        if backlog.records.len() < limit {
            backlog.records.push(record.bounded());
        } else {
            backlog.dropped += 1;
        }
        self.added.notify_one();
    }

    /// Queues a record, and waits until the leader or this host's disk has it.
    pub(super) async fn deliver(&self, record: AuditRecord) {
        let (id, is_authenticated, mut attempts) =
            (record.request_id, !record.user.is_empty(), self.is_failing.subscribe());
        self.push(record);
        let is_waiting = || self.backlog.lock().records.iter().any(|it| it.request_id == id);
        let _ =
            tokio::time::timeout(MAX_DELAY, attempts.wait_for(|failed| *failed || !is_waiting()))
                .await;
        if is_authenticated && is_waiting() {
            self.save();
        }
    }

    /// Delivers records until it is dropped.
    pub(in crate::socket) async fn run(&self) {
        loop {
            let mut view = self.membership.view();
            let _ = view.wait_for(|it| it.is_manager()).await;
            self.load();
            tokio::select! {
                () = self.send_all() => {}
                _ = view.wait_for(|it| !it.is_manager()) => {}
            }
            *self.backlog.lock() = Backlog::default();
        }
    }

    async fn send_all(&self) {
        let manager = UnixEndpoint::new(self.membership.config().manager_socket());
        let mut backoff = BACKOFF;
        loop {
            let batch = self.next_batch();
            if batch.is_empty() {
                self.added.notified().await;
                continue;
            }
            let sent = manager
                .call(Method::POST, RECORD_PATH, Some(&serde_json::json!(batch)), TIMEOUT)
                .await;
            // A cluster below feature level 3 has no audit log.
            if !matches!(sent, Ok(_) | Err(EngineError::Refused { status: 400..=499 | 501, .. })) {
                self.is_failing.send_replace(true);
                self.save();
                backoff.pause().await;
                continue;
            }
            self.backlog.lock().records.drain(..batch.len());
            self.is_failing.send_replace(false);
            backoff.reset();
            if self.membership.data_dir().join(FILE).exists() {
                self.save();
            }
            if batch.iter().all(|it| it.user.is_empty()) {
                tokio::time::sleep(UNAUTHENTICATED_PAUSE).await;
            }
        }
    }

    /// All waiting records, and one for those that were dropped.
    fn next_batch(&self) -> Vec<AuditRecord> {
        let is_failing = *self.is_failing.borrow();
        let mut backlog = self.backlog.lock();
        if backlog.dropped > 0 && !is_failing {
            let dropped = std::mem::take(&mut backlog.dropped);
            backlog.records.push(AuditRecord {
                request_id: rand::random(),
                time: Moment(SystemTime::now().into()),
                action: "audit overflow".to_owned(),
                detail: format!("{dropped} records did not fit into the queue"),
                ..AuditRecord::default()
            });
        }
        backlog.records.clone()
    }

    fn save(&self) {
        let (path, cluster) = (self.membership.data_dir().join(FILE), self.cluster());
        let backlog = self.backlog.lock();
        let saved = if backlog.records.is_empty() {
            disk::remove(&path)
        } else {
            disk::write_json(&path, &(cluster, &backlog.records), Care::Quick)
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot save the audit records that wait for a leader");
        }
    }

    fn load(&self) {
        let bytes = std::fs::read(self.membership.data_dir().join(FILE)).unwrap_or_default();
        if let Ok((cluster, records)) =
            serde_json::from_slice::<(ClusterId, Vec<AuditRecord>)>(&bytes)
            && self.cluster() == Some(cluster)
        {
            self.backlog.lock().records.splice(0..0, records);
        }
    }
}
