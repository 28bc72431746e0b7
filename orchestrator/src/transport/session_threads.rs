//! The runtime that serves the agents' sessions.
//!
//! On the main runtime a heartbeat would wait behind long API requests, and would wake a second
//! worker that finds nothing to do.

use std::num::NonZero;

use tokio::runtime::{Builder, Handle, Runtime};

/// The other processors are left to Raft, the leader loop and the API.
const PROCESSORS_PER_THREAD: usize = 2;

/// Dropping it does not wait for its threads, so that it can be dropped from within a task.
pub(super) struct SessionThreads {
    pub(super) handle: Handle,
    runtime: Option<Runtime>,
}

impl SessionThreads {
    pub(super) fn start() -> std::io::Result<SessionThreads> {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        let runtime = Builder::new_multi_thread()
            .worker_threads(processors.div_ceil(PROCESSORS_PER_THREAD))
            .thread_name("sessions")
            .enable_all()
            .build()?;
        Ok(SessionThreads { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }
}

impl Drop for SessionThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
