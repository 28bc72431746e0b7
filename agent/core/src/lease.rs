//! Leases on a host: what the agent asks for, what it tells a container's init, and what that does.
//!
//! All times are the host's uptime (`CLOCK_BOOTTIME`), which nobody can set and which counts a
//! suspend.

use std::collections::BTreeSet;

use model::lease::{self, Renewal};
use model::wire::orders::Orders;
use model::{Millis, TaskId};

// For the init, which depends on this crate alone.
pub use model::Timestamp;
pub use model::lease::EXPIRED_EXIT_CODE;

/// Where a task's lease directory is mounted, read only.
pub const DIRECTORY: &str = "/.swarmctl-lease";
/// Holds a [`Deadline`].
pub const DEADLINE_FILE: &str = "deadline";
/// Holds the container's stop signal. It exists only while the program may be started.
pub const SIGNAL_FILE: &str = "stop-signal";
/// Exists if the container has no cluster network to wait for.
pub const NO_NETWORK_FILE: &str = "no-network";
/// Names the boot that an uptime belongs to.
pub const BOOT_ID_PATH: &str = "/proc/sys/kernel/random/boot_id";

/// The pause between two requests.
pub const RENEW_INTERVAL: Millis = Millis::from_secs(1);
/// How long a new container waits for its first renewal.
pub const START_TIMEOUT: Millis = Millis::from_secs(30);

/// The request for all tasks that need a lease. The leader knows which of them hold one.
#[must_use]
pub fn request(orders: &Orders, now: Timestamp) -> Option<Renewal> {
    let leased = orders.tasks.values().filter(|order| lease::of(&order.spec).is_some());
    let tasks: BTreeSet<TaskId> = leased.map(|order| order.id).collect();
    (!tasks.is_empty()).then_some(Renewal { sent_at: now, tasks })
}

/// The deadlines that follow from the leader's answer.
#[must_use]
pub fn deadlines(orders: &Orders, renewal: &Renewal) -> Vec<(TaskId, Deadline)> {
    let deadline = |task: &TaskId| {
        let spec = &orders.tasks.get(task)?.spec;
        let grace = model::exclusive::stop_grace_period(spec);
        Some((*task, Deadline::new(renewal.sent_at, lease::of(spec)?, grace)))
    };
    renewal.tasks.iter().filter_map(deadline).collect()
}

/// When a program gets its stop signal, and when it is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deadline {
    pub stop_at: Timestamp,
    pub kill_at: Timestamp,
}

impl Deadline {
    /// The grace period gets a third of the lease at most; the rest is for outages of the managers.
    fn new(sent_at: Timestamp, lease: Millis, grace: Millis) -> Deadline {
        let kill_at = sent_at + lease;
        Deadline { stop_at: kill_at - grace.min(Millis(lease.0 / 3)), kill_at }
    }

    /// The text of [`DEADLINE_FILE`]. Containers outlive an upgrade, so fields may only be appended.
    #[must_use]
    pub fn encode(self, boot_id: &str) -> String {
        format!("{} {} {}\n", boot_id.trim(), self.stop_at.0, self.kill_at.0)
    }

    /// `None` if the text is damaged or of another boot.
    #[must_use]
    pub fn decode(text: &str, boot_id: &str) -> Option<Deadline> {
        let mut fields = text.split_whitespace();
        fields.next().filter(|id| *id == boot_id.trim())?;
        let mut time = || fields.next()?.parse().ok().map(Timestamp);
        Some(Deadline { stop_at: time()?, kill_at: time()? })
    }
}

/// What a container's init does to its program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchdogAction {
    Stop,
    Kill,
}

/// Enforces the lease of one program.
#[derive(Clone, Copy, Debug)]
pub struct Watchdog {
    deadline: Deadline,
    has_fired: bool,
}

impl Watchdog {
    /// `None` if the program must not start.
    #[must_use]
    pub fn start(deadline: Deadline, now: Timestamp) -> Option<Watchdog> {
        (now < deadline.stop_at).then_some(Watchdog { deadline, has_fired: false })
    }

    /// Takes the deadline on file. A renewal after the stop signal comes too late: a program that
    /// hangs in its shutdown would keep the lease forever.
    pub fn check(&mut self, latest: Option<Deadline>, now: Timestamp) -> Option<WatchdogAction> {
        if let Some(latest) = latest.filter(|_| !self.has_fired) {
            self.deadline = self.deadline.max(latest);
        }
        if now < self.deadline.stop_at {
            return None;
        }
        let is_first = !std::mem::replace(&mut self.has_fired, true);
        if now >= self.deadline.kill_at {
            return Some(WatchdogAction::Kill);
        }
        is_first.then_some(WatchdogAction::Stop)
    }

    /// Whether the program's exit is due to the lease.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        self.has_fired
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent_at(time: u64) -> Deadline {
        Deadline::new(Timestamp(time), Millis(30), Millis(60))
    }

    #[test]
    fn renewal_counts_only_before_stop_signal() {
        assert!(Watchdog::start(sent_at(0), Timestamp(20)).is_none());
        let mut watchdog = Watchdog::start(sent_at(0), Timestamp(1)).expect("valid");
        assert_eq!(watchdog.check(Some(sent_at(10)), Timestamp(20)), None);
        assert_eq!(watchdog.check(Some(sent_at(0)), Timestamp(29)), None);
        assert_eq!(watchdog.check(None, Timestamp(30)), Some(WatchdogAction::Stop));
        assert_eq!(watchdog.check(Some(sent_at(35)), Timestamp(39)), None);
        assert_eq!(watchdog.check(Some(sent_at(35)), Timestamp(40)), Some(WatchdogAction::Kill));
    }

    #[test]
    fn deadline_of_another_boot_is_ignored() {
        let text = sent_at(5).encode("a\n");
        assert_eq!(Deadline::decode(&text, "a\n"), Some(sent_at(5)));
        assert_eq!(Deadline::decode(&text, "b\n"), None);
        assert_eq!(Deadline::decode("a 25", "a"), None);
    }
}
