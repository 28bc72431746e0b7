//! The worker's part in checking routed ports: which processes are checked, and which wait for it.
//!
//! Only a new task of a rollout waits, or fails. Of every other task the result is just reported.

use model::lifecycle::{Desired, TaskState};
use model::object::PortStatus;
use model::wire::orders::{OnListenTimeout, Orders, PortCheck, ServiceOrder, TaskOrder};
use model::wire::session::TaskReport;
use model::{Millis, TaskId, Timestamp, legacy_status, probe};
use serde::{Deserialize, Serialize};

use super::task::TaskProgress;
use super::{ContainerHealth, StopReason, Worker};
use crate::probes::ProbeVerdict;
use crate::probes::ports::PortQuery;

/// The time for a process that is up already when its routes change.
const RECHECK_TIMEOUT: Millis = Millis::from_secs(10);

/// The port check of one process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRecord {
    pub query: PortQuery,
    /// Absent until the first attempt.
    pub status: Option<PortStatus>,
    /// The task does not count as running yet.
    is_gated: bool,
}

impl PortRecord {
    fn is_open(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.closed.is_empty())
    }
}

impl Worker {
    /// The processes whose ports are to be tried after a plan, each with its container's id.
    pub fn ports_to_check(&self) -> impl Iterator<Item = (TaskId, &str, &PortRecord)> {
        self.running().filter_map(|(task, container, pid)| {
            let kept = &self.tasks.get(&task)?.kept;
            let record =
                kept.port_check.as_ref().filter(|it| it.query.pid == pid && !it.is_open())?;
            let stays = kept.state <= TaskState::Running && kept.ending.is_none();
            stays.then_some((task, container.id.as_str(), record))
        })
    }

    /// Takes a status, unless it answers an earlier query.
    pub fn ports_checked(&mut self, task: TaskId, query: &PortQuery, status: PortStatus) {
        let Some(progress) = self.tasks.get_mut(&task) else { return };
        if let Some(record) = progress.kept.port_check.as_mut().filter(|it| it.query == *query) {
            progress.dirty |= record.status.as_ref() != Some(&status);
            record.status = Some(status);
        }
    }
}

impl TaskProgress {
    /// Brings the check of a running container in line with the orders.
    pub(super) fn follow_port_check(
        &mut self,
        order: Option<&TaskOrder>,
        orders: &Orders,
        health: &ContainerHealth,
        now: Timestamp,
    ) {
        let Some(order) = order.filter(|order| order.desired <= Desired::Running) else { return };
        let service = orders.services.get(&order.service);
        let Some((service, check)) = service.and_then(|it| Some((it, it.port_check.as_ref()?)))
        else {
            self.dirty |= self.kept.port_check.take().is_some();
            return;
        };
        let is_starting = self.kept.state < TaskState::Running;
        if is_starting && self.kept.port_check.is_none() && !self.is_otherwise_ready(order, health)
        {
            return;
        }
        let mut record = self.take_port_record(check, now);
        let is_new = check.gated == Some(order.template);
        // An overtaken task must not take over its slot either.
        let is_overtaken = record.is_gated && check.gated.is_some();
        let mut is_gated = is_starting
            && (is_new || is_overtaken)
            && !is_backend(service, order.id)
            && !record.is_open()
            && record.status.as_ref().is_none_or(|status| status.fault.is_none());
        let late = record.status.as_ref().filter(|status| status.timed_out && is_gated);
        match (late.and_then(PortStatus::problem), check.on_timeout) {
            (Some(problem), OnListenTimeout::Fail) if self.kept.ending.is_none() => {
                let why = format!("{problem} (waited for the listen_timeout of {})", check.timeout);
                self.kept.ending = Some(StopReason::Broken(why));
            }
            (Some(_), OnListenTimeout::Run) if is_new => is_gated = false,
            _ => {}
        }
        self.dirty |= record.is_gated != is_gated;
        record.is_gated = is_gated;
        self.kept.port_check = Some(record);
    }

    /// Health checks and probes have start periods of their own, which come first.
    fn is_otherwise_ready(&self, order: &TaskOrder, health: &ContainerHealth) -> bool {
        let mut specs = order.spec.container_spec.iter();
        let has_probes =
            specs.any(|spec| probe::parse(&spec.labels).is_ok_and(|all| !all.is_empty()));
        let verdict = self.kept.probes.as_ref().map(|record| &record.status.verdict);
        matches!(health, ContainerHealth::Unchecked | ContainerHealth::Healthy)
            && (!has_probes || verdict == Some(&ProbeVerdict::Ready))
    }

    /// The known record, or a new one if the process or the check has changed.
    fn take_port_record(&mut self, check: &PortCheck, now: Timestamp) -> PortRecord {
        let pid = self.kept.container.as_ref().map_or(0, |container| container.pid);
        let PortCheck { ref ports, timeout, is_passive, .. } = *check;
        let mut known = self.kept.port_check.take();
        let is_same = |it: &PortQuery| (it.pid, &it.ports, it.timeout) == (pid, ports, timeout);
        if let Some(record) = known.take_if(|it| is_same(&it.query)) {
            return record;
        }
        self.dirty |= known.is_some();
        let used = match &known {
            _ if self.kept.state < TaskState::Running => Millis(0),
            Some(known) if known.query.pid != pid => Millis(0),
            Some(known) if known.is_open() => timeout,
            Some(_) | None => now.since(self.kept.at),
        };
        let time_left = Millis(timeout.0.saturating_sub(used.0)).max(RECHECK_TIMEOUT.min(timeout));
        let query = PortQuery { pid, ports: ports.clone(), timeout, time_left, is_passive };
        PortRecord { query, status: None, is_gated: known.is_some_and(|known| known.is_gated) }
    }

    pub(super) fn awaits_ports(&self) -> bool {
        self.kept.port_check.as_ref().is_some_and(|record| record.is_gated)
    }

    /// Adds the check's result to a report. Like that of probes, it is not in the stored message.
    pub(super) fn with_ports(&self, mut report: TaskReport) -> TaskReport {
        let status = self.kept.port_check.as_ref().and_then(|record| record.status.as_ref());
        if !matches!(report.state, TaskState::Starting | TaskState::Running) {
            // That it has ended before it listened fails its update.
            if let Some(container) = &mut report.container {
                container.port_status =
                    status.filter(|it| !it.closed.is_empty()).cloned().map(Box::new);
            }
            return report;
        }
        if let Some(container) = &mut report.container {
            container.checks_ports = true;
            container.port_status = status.cloned().map(Box::new);
        }
        if let Some(why) = status.filter(|_| self.awaits_ports()).and_then(PortStatus::problem) {
            report.message = legacy_status::not_ready_message(&why);
            report.not_ready = Some(why);
        }
        report
    }
}

/// Then it has been running, whatever a record from before a crash says.
fn is_backend(service: &ServiceOrder, task: TaskId) -> bool {
    service.backends.contains_key(&task)
        || service.canary.as_ref().is_some_and(|canary| canary.backends.contains_key(&task))
}
