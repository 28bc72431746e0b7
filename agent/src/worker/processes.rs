//! Learns from the kernel that a container's process has ended, which an absent engine cannot say.

use std::collections::BTreeMap;
use std::io;

use agent_core::worker::Worker;
use model::TaskId;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::net::unix::pipe::Receiver;
use tokio::sync::mpsc::UnboundedSender;
use tokio_util::task::AbortOnDropHandle;

use super::WorkerEvent;

/// By task and pid; `None` for a process that is gone or cannot be watched.
#[derive(Default)]
pub(super) struct ProcessWatches(BTreeMap<(TaskId, i64), Option<AbortOnDropHandle<()>>>);

impl ProcessWatches {
    pub fn reconcile(&mut self, core: &mut Worker, events: &UnboundedSender<WorkerEvent>) {
        let (mut known, mut seen) = (std::mem::take(&mut self.0), Vec::new());
        for process in core.processes() {
            let (task, pid) = (process.task, process.pid);
            let watch = known.remove(&(task, pid)).unwrap_or_else(|| {
                let exit = open(pid, process.container)
                    .ok()
                    .filter(|it| it.is_some() || process.was_seen)?;
                let events = events.clone();
                seen.push(task);
                Some(AbortOnDropHandle::new(tokio::spawn(async move {
                    if let Some(exit) = exit
                        && exit.readable().await.is_err()
                    {
                        return;
                    }
                    // Fails only when the worker has ended.
                    let _ = events.send(WorkerEvent::ProcessEnded { task, pid });
                })))
            });
            self.0.insert((task, pid), watch);
        }
        seen.into_iter().for_each(|task| core.process_seen(task));
    }
}

/// A descriptor that becomes readable at the exit; `None` if that pid is not the container's.
fn open(pid: i64, container: &str) -> io::Result<Option<Receiver>> {
    let id = pid.try_into().ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    // Before the check, so that the pid cannot pass to another process after it.
    let process = pidfd_open(id, PidfdFlags::empty());
    match std::fs::read_to_string(format!("/proc/{pid}/cgroup")) {
        Ok(groups) if groups.contains(container) => {
            Receiver::from_owned_fd_unchecked(process?).map(Some)
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(None),
    }
}
