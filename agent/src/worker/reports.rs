//! The queue of reports for the leader, filled by the worker and drained by the session.

use std::sync::Arc;

use agent_core::session;
use model::wire::session::TaskReport;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// The latest of each task, kept until it is acknowledged.
#[derive(Clone, Debug, Default)]
pub struct SharedReports {
    shared: Arc<(Mutex<session::ReportQueue>, Notify)>,
    /// Has the host's volumes listed again, because the worker has seen or made a change there.
    pub(crate) rescan: Arc<Notify>,
}

impl SharedReports {
    /// Newer reports; each takes the place of an older one of its task.
    pub fn put(&self, reports: Vec<TaskReport>) {
        if reports.is_empty() {
            return;
        }
        self.lock().put(reports);
        self.shared.1.notify_one();
    }

    /// Returns when something new has been put. One may wait at a time.
    pub async fn changed(&self) {
        self.shared.1.notified().await;
    }

    /// Not to be held across an await.
    pub fn lock(&self) -> MutexGuard<'_, session::ReportQueue> {
        self.shared.0.lock()
    }
}
