//! The queue of reports for the leader: the latest of each task, kept until it is acknowledged.

use std::collections::BTreeMap;

use model::TaskId;
use model::wire::session::TaskReport;

/// The pending task reports of a node.
#[derive(Clone, Debug, Default)]
pub struct ReportQueue {
    /// With the number of the frame that carried it first; 0 before it was sent.
    unacknowledged: BTreeMap<TaskId, (TaskReport, u64)>,
    /// The latest of every task that has been reported, acknowledged or not.
    all: BTreeMap<TaskId, TaskReport>,
    seq: u64,
}

impl ReportQueue {
    /// Newer reports; each takes the place of an older one of its task.
    pub fn put(&mut self, reports: Vec<TaskReport>) {
        for report in reports {
            self.all.insert(report.task, report.clone());
            self.unacknowledged.insert(report.task, (report, 0));
        }
    }

    /// Drops tasks that are no longer in the orders.
    pub fn retain(&mut self, ordered: impl Fn(TaskId) -> bool) {
        self.all.retain(|task, _| ordered(*task));
        self.unacknowledged.retain(|task, _| ordered(*task));
    }

    /// A new leader: everything is to be sent again.
    pub fn start_over(&mut self) {
        let all = self.all.iter();
        self.unacknowledged = all.map(|(task, report)| (*task, (report.clone(), 0))).collect();
    }

    /// Everything not acknowledged, under a new number; nothing when there is nothing.
    #[must_use]
    pub fn batch(&mut self) -> Option<(u64, Vec<TaskReport>)> {
        if self.unacknowledged.is_empty() {
            return None;
        }
        self.seq += 1;
        let mut reports = Vec::with_capacity(self.unacknowledged.len());
        for (report, sent) in self.unacknowledged.values_mut() {
            // With the number of each repeat, a late acknowledgement would never cover it.
            if *sent == 0 {
                *sent = self.seq;
            }
            reports.push(report.clone());
        }
        Some((self.seq, reports))
    }

    /// The leader has everything up to that number. Returns whether it is that of the last batch.
    pub fn acknowledged(&mut self, seq: u64) -> bool {
        self.unacknowledged.retain(|_, (_, sent)| *sent == 0 || *sent > seq);
        seq >= self.seq
    }

    /// The latest of a task, acknowledged or not.
    #[must_use]
    pub fn latest(&self, task: TaskId) -> Option<&TaskReport> {
        self.all.get(&task)
    }
}

#[cfg(test)]
mod tests {
    use model::lifecycle::TaskState;
    use model::{Id, Timestamp};

    use super::*;

    fn report(n: u128, state: TaskState) -> TaskReport {
        TaskReport {
            task: TaskId(Id(n)),
            state,
            at: Timestamp(1),
            message: String::new(),
            not_ready: None,
            error: String::new(),
            container: None,
            ports: Vec::new(),
        }
    }

    #[test]
    fn only_the_latest_of_a_task_is_sent_and_again_until_it_is_acknowledged() {
        let mut reports = ReportQueue::default();
        reports.put(vec![report(1, TaskState::Accepted), report(2, TaskState::Accepted)]);
        reports.put(vec![report(1, TaskState::Ready)]);
        let (first, batch) = reports.batch().expect("a batch");
        assert_eq!(batch, [report(1, TaskState::Ready), report(2, TaskState::Accepted)]);
        reports.put(vec![report(1, TaskState::Running)]);
        reports.acknowledged(first);
        let (second, batch) = reports.batch().expect("what came meanwhile");
        assert_eq!(batch, [report(1, TaskState::Running)]);
        let (third, batch) = reports.batch().expect("not acknowledged yet");
        assert!(third > second);
        assert_eq!(batch, [report(1, TaskState::Running)]);
        assert!(!reports.acknowledged(second));
        assert_eq!(reports.batch(), None, "the earlier frame carried it too");
    }

    #[test]
    fn a_new_leader_is_told_everything_that_is_still_ordered() {
        let mut reports = ReportQueue::default();
        reports.put(vec![report(1, TaskState::Running), report(2, TaskState::Failed)]);
        let (seq, _) = reports.batch().expect("a batch");
        reports.acknowledged(seq);
        reports.retain(|task| task == TaskId(Id(1)));
        reports.start_over();
        assert_eq!(reports.batch().expect("a batch").1, [report(1, TaskState::Running)]);
    }
}
