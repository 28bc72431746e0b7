//! What all services of the proxy use.

use std::collections::BTreeSet;
use std::io;
use std::time::Instant;

use agent_core::http::AccessLog;
use agent_core::net::routes::IngressBackend;
use futures_util::future::BoxFuture;
use model::metrics::{Counters, Histograms};
use model::{Millis, ServiceId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;
use transport::Connection;

/// Connects to tasks.
pub trait Dialer: Send + Sync + 'static {
    /// Fails within seconds; with [`io::ErrorKind::TimedOut`] if the task's node does not respond.
    fn dial<'a>(
        &'a self,
        backend: &'a IngressBackend,
    ) -> BoxFuture<'a, io::Result<Box<dyn Connection>>>;
}

/// By the name of the service, which is empty for requests without a route.
#[derive(Debug, Default)]
pub struct ProxyMetrics {
    /// Also by status.
    pub responses: Counters,
    pub durations: Histograms,
    pub retries: Counters,
    pub ejections: Counters,
}

pub(crate) struct Shared {
    pub dialer: Box<dyn Dialer>,
    pub metrics: ProxyMetrics,
    /// Services without a task for which requests wait.
    pub awaited: watch::Sender<BTreeSet<ServiceId>>,
    pub access_log: Mutex<AccessLog>,
    pub started: Instant,
}

impl Shared {
    /// A monotonic clock.
    pub fn now(&self) -> Timestamp {
        Timestamp(Millis::from(self.started.elapsed()).0)
    }
}
