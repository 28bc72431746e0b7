//! Decides which container events require an inspection, and when. No I/O, no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use model::TaskId;

use crate::engine::ContainerEvent;

/// The time that an engine needs to record a health check's result.
const HEALTH_UPDATE_DELAY: Duration = Duration::from_millis(200);
/// If `docker restart` starts a stopped container within this time, the task continues.
const RESTART_WINDOW: Duration = Duration::from_secs(2);
/// The signal after which nothing is started again (`docker kill`).
const KILL: i64 = 9;
/// The stop signals of images: INT, QUIT, TERM, and Apache's WINCH.
const TERMINATING: [i64; 4] = [2, 3, 15, 28];

/// State from earlier events that affects later ones.
#[derive(Debug, Default)]
pub(super) struct EventFilter {
    /// Tasks whose containers are being stopped externally, with the last signal.
    stopped: BTreeMap<TaskId, Option<i64>>,
}

impl EventFilter {
    /// The delay before inspecting the container; `None` if the event changes nothing. `at_work`: a
    /// step of ours is under way for the task. `failing`: as far as is known, its last health check
    /// has failed.
    pub(super) fn take(
        &mut self,
        happened: &ContainerEvent,
        at_work: bool,
        failing: bool,
    ) -> Option<Duration> {
        let task = happened.task;
        match happened.action.as_str() {
            "kill" => {
                if happened.signal != Some(KILL) && !at_work {
                    self.stopped.insert(task, happened.signal);
                }
                None
            }
            "die" if self.stopped.remove(&task).is_some() => Some(RESTART_WINDOW),
            // The engine reports no failed check until too many have failed in a row.
            "exec_die" => {
                let failed = happened.exit_code.is_some_and(|code| code != 0);
                (failed != failing).then_some(HEALTH_UPDATE_DELAY)
            }
            // The start step inspects the container itself.
            "create" | "start" => {
                self.stopped.remove(&task);
                (!at_work).then_some(Duration::ZERO)
            }
            "die" | "destroy" | "pause" | "unpause" | "rename" => Some(Duration::ZERO),
            other => other.starts_with("health_status").then_some(Duration::ZERO),
        }
    }

    /// Whether someone else has asked the task's container to terminate.
    pub(super) fn is_terminating(&self, task: TaskId) -> bool {
        matches!(self.stopped.get(&task), Some(Some(signal)) if TERMINATING.contains(signal))
    }

    /// The engine disconnected: forget its pending operations.
    pub(super) fn forget(&mut self) {
        self.stopped.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn happened(action: &str, exit_code: Option<i64>, signal: Option<i64>) -> ContainerEvent {
        ContainerEvent { task: TaskId::default(), action: action.to_owned(), exit_code, signal }
    }

    #[test]
    fn a_container_that_is_told_to_stop_may_be_started_again_and_a_killed_one_is_not() {
        for (signal, at_work, wait) in
            [(15, false, RESTART_WINDOW), (9, false, Duration::ZERO), (15, true, Duration::ZERO)]
        {
            let mut news = EventFilter::default();
            assert_eq!(news.take(&happened("kill", None, Some(signal)), at_work, false), None);
            let wait = Some(wait);
            assert_eq!(news.take(&happened("die", None, None), at_work, false), wait, "{signal}");
            assert_eq!(news.take(&happened("die", None, None), false, false), Some(Duration::ZERO));
        }
    }

    #[test]
    fn a_health_check_is_looked_at_when_it_changes_what_is_known() {
        let mut news = EventFilter::default();
        for (code, failing, inspects) in
            [(0, false, false), (1, false, true), (1, true, false), (0, true, true)]
        {
            let wait = news.take(&happened("exec_die", Some(code), None), false, failing);
            assert_eq!(wait.is_some(), inspects, "{code} {failing}");
        }
    }
}
