//! The worker's part in probing: which processes are probed, and the status of each.

use model::lifecycle::TaskState;
use model::spec::ContainerSpec;
use model::wire::orders::{Orders, TaskOrder};
use model::wire::session::TaskReport;
use model::{TaskId, legacy_status, probe};
use serde::{Deserialize, Serialize};

use super::task::TaskProgress;
use super::{ContainerHealth, Worker};
use crate::probes::{ProbeStatus, ProbeVerdict};

/// The probe status of one process. After `docker restart` the task has another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRecord {
    pub pid: i64,
    pub status: ProbeStatus,
}

impl Worker {
    /// The processes to probe after a plan, each with its container's id.
    pub fn to_probe(&self) -> impl Iterator<Item = (TaskId, &str, &ProbeRecord)> {
        self.tasks.iter().filter_map(|(task, progress)| {
            let kept = &progress.kept;
            let (container, pid, _) = progress.observed.running()?;
            let record = kept.probes.as_ref().filter(|record| record.pid == pid)?;
            // A program that is shutting down may fail its probes.
            let stays = kept.state <= TaskState::Running && kept.ending.is_none();
            stays.then_some((*task, container.id.as_str(), record))
        })
    }

    /// Takes a changed status, unless it is that of an earlier process.
    pub fn probed(&mut self, task: TaskId, record: ProbeRecord) {
        let Some(progress) = self.tasks.get_mut(&task) else { return };
        if let Some(known) = progress.kept.probes.as_mut().filter(|known| known.pid == record.pid) {
            let (old, new) = (&known.status, &record.status);
            progress.dirty |= old.verdict != new.verdict || old.fault != new.fault;
            *known = record;
        }
    }
}

impl TaskProgress {
    /// The verdict on the running process, if it has probes. Creates its record when it is new.
    pub(super) fn probe_verdict(&mut self, spec: &ContainerSpec) -> Option<ProbeVerdict> {
        probe::settings(&spec.labels).next()?;
        let kept = &mut self.kept;
        let pid = kept.container.as_ref()?.pid;
        if kept.probes.as_ref().is_none_or(|record| record.pid != pid) {
            let serves = kept.probes.is_none() && kept.state >= TaskState::Running;
            let status = match probe::parse(&spec.labels) {
                // A manager of another version accepted the labels. The task runs without probes.
                Err(error) => {
                    ProbeStatus { fault: Some(error.to_string()), ..ProbeStatus::serving() }
                }
                Ok(_) if serves => ProbeStatus::serving(),
                Ok(_) => ProbeStatus::starting(),
            };
            kept.probes = Some(ProbeRecord { pid, status });
            self.dirty = true;
        }
        kept.probes.as_ref().map(|record| record.status.verdict.clone())
    }

    /// Whether the managers route to a probed task whose record says that it is still starting,
    /// as after a crash with a full disk. They ignore reports of a lower state, so they would never
    /// learn that it is not ready.
    pub(super) fn has_lost_running_state(
        &self,
        order: Option<&TaskOrder>,
        orders: &Orders,
        health: &ContainerHealth,
    ) -> bool {
        let is_backend = |order: &TaskOrder| {
            orders.services.get(&order.service).is_some_and(|s| s.backends.contains_key(&order.id))
        };
        self.kept.state == TaskState::Starting
            && self.kept.probes.is_some()
            && self.kept.ending.is_none()
            && matches!(health, ContainerHealth::Unchecked | ContainerHealth::Healthy)
            && order.is_some_and(is_backend)
    }

    /// Adds what the probes say to a report. The stored message never has it: after a downgrade,
    /// an agent without probes would report the task as not ready for good.
    pub(super) fn with_probes(&self, mut report: TaskReport) -> TaskReport {
        let record = self.kept.probes.as_ref().filter(|_| report.state <= TaskState::Running);
        let Some(ProbeRecord { status, .. }) = record else { return report };
        match &status.verdict {
            ProbeVerdict::Ready => {}
            ProbeVerdict::Starting(why)
            | ProbeVerdict::Unready(why)
            | ProbeVerdict::Failed(why) => {
                report.message = legacy_status::not_ready_message(why);
                report.not_ready = Some(why.clone());
            }
        }
        if let (Some(fault), Some(container)) = (&status.fault, &mut report.container) {
            let separator = if container.warning.is_empty() { "" } else { "; " };
            container.warning += &format!("{separator}the agent cannot run probes: {fault}");
        }
        report
    }
}
