//! Raft's own runtime, isolated from the manager's other work.
//!
//! It has one worker thread. A write passes through a dozen short tasks, and a second worker would
//! be woken at each step. Anything slow must therefore go through [`super::time::blocking`], or it
//! delays heartbeats.

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

/// Keeps heartbeats timely on a busy host: containers, builds and other processes with default
/// niceness have lower priority.
const NICENESS: i32 = -10;

/// Raft's own runtime. Dropping it does not wait for its threads, so that it can be dropped from
/// within a task.
pub(super) struct RaftThreads {
    handle: Mutex<Option<Handle>>,
    /// `None` in a simulation, where all managers share one.
    owned: Mutex<Option<Runtime>>,
}

impl RaftThreads {
    pub(super) fn start() -> std::io::Result<RaftThreads> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("raft")
            .on_thread_start(hurry)
            .enable_all()
            .build()?;
        let handle = Mutex::new(Some(runtime.handle().clone()));
        Ok(RaftThreads { handle, owned: Mutex::new(Some(runtime)) })
    }

    /// Those of the runtime that the caller is on.
    #[cfg(test)]
    pub(super) fn lent() -> RaftThreads {
        RaftThreads { handle: Mutex::new(Some(Handle::current())), owned: Mutex::default() }
    }

    /// `None` once they have ended.
    pub(super) fn handle(&self) -> Option<Handle> {
        self.handle.lock().clone()
    }

    pub(super) fn end(&self) {
        *self.handle.lock() = None;
        let owned = self.owned.lock().take();
        if let Some(runtime) = owned {
            runtime.shutdown_background();
        }
    }
}

impl Drop for RaftThreads {
    fn drop(&mut self) {
        self.end();
    }
}

/// Raises the calling thread's priority, if permitted.
pub(super) fn hurry() {
    let _ = rustix::process::setpriority_process(None, NICENESS);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn they_may_be_dropped_within_a_task_while_they_work() {
        let threads = RaftThreads::start().expect("threads");
        let (started, waits) = tokio::sync::oneshot::channel();
        threads.handle().expect("running").spawn(async {
            let _ = started.send(());
            std::future::pending::<()>().await;
        });
        waits.await.expect("started");
        drop(threads);
    }
}
