//! Chooses among the tasks of one service: canary share, round robin, outlier ejection, retry budget.

use std::collections::BTreeMap;

use model::wire::traffic::{OUTAGE_ERRORS, RequestStats};
use model::{Millis, TaskId, Timestamp};

use super::config::HttpService;
use crate::net::routes::BackendLocation;

/// One retry is earned by this many requests, so retries add a fifth to an overload at most.
const RETRY_COST: u32 = 5;
/// Enough for the requests in flight when a task crashes.
const MAX_RETRY_CREDIT: u32 = 100 * RETRY_COST;
/// Sticky clients can exceed the canary's share. This much is made up for before more of them move.
const MAX_CANARY_DEBT: i32 = 100 * 100;
/// An ejection lasts up to 16 times as long as the first.
const MAX_DOUBLINGS: u32 = 4;
/// A task without a health check is in use before it listens. For so long that is no error of its version.
const STARTUP: Millis = Millis::from_secs(30);
/// Failures that are further apart are not one outage.
const MAX_FAILURE_GAP: Millis = Millis::from_secs(60);

/// One node's view of a service.
#[derive(Debug)]
pub struct Balancer {
    service: HttpService,
    tasks: BTreeMap<TaskId, TaskHealth>,
    /// The next position among the stable tasks, and among the canaries.
    turns: [usize; 2],
    /// In hundredths of a request. Counting, unlike chance, never exceeds the share.
    canary_credit: i32,
    retry_credit: u32,
    /// The attempts that have failed in a row, at any tasks, and when they became an outage.
    failures: u64,
    outage_since: Timestamp,
    counted_at: Timestamp,
}

#[derive(Debug)]
struct TaskHealth {
    place: BackendLocation,
    is_canary: bool,
    /// `None` once it has responded.
    new_since: Option<Timestamp>,
    served_at: Option<Timestamp>,
    failures: u32,
    ejection: Option<Ejection>,
    stats: RequestStats,
}

#[derive(Clone, Copy, Debug)]
struct Ejection {
    until: Timestamp,
    doublings: u32,
}

/// Where a request should go. It is decided once, so that retries do not raise the canary's share.
#[derive(Clone, Copy, Debug)]
pub struct Preference {
    canary: bool,
    /// The request asked for the new version, and must not get an answer from the old one.
    is_explicit: bool,
    sticky: Option<TaskId>,
}

/// The result of [`Balancer::choose`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    Task(TaskId, BackendLocation),
    /// There is no task, or all were tried.
    Exhausted,
    CircuitOpen,
}

/// How one attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    Success,
    /// Good headers. The attempt is counted when more is known of its body.
    Begun,
    /// The client left during a stall of the body that may have been meant.
    Unfinished,
    /// A server error, a timeout or a broken connection.
    Failure,
    /// No connection; nothing was sent.
    Unreached,
    /// The client left first. That tells the task's latency, but not its health.
    Abandoned,
    /// The client gave up on a silent task. That is an error, but clients must not be able to eject tasks.
    Unanswered,
}

impl Balancer {
    /// `turn` keeps nodes from all beginning with the same task.
    #[must_use]
    pub fn new(service: HttpService, turn: usize, now: Timestamp) -> Balancer {
        let mut balancer = Balancer {
            service: service.clone(),
            tasks: BTreeMap::new(),
            turns: [turn; 2],
            canary_credit: 0,
            retry_credit: MAX_RETRY_CREDIT,
            failures: 0,
            outage_since: now,
            counted_at: now,
        };
        balancer.update(service, now);
        balancer
    }

    /// Tasks that stay keep their health and counters.
    pub fn update(&mut self, service: HttpService, now: Timestamp) {
        let mut before = std::mem::take(&mut self.tasks);
        for (is_canary, tasks) in [(false, &service.stable), (true, &service.canary)] {
            for &(task, place) in tasks {
                let stats = RequestStats::default();
                let new = TaskHealth {
                    place,
                    is_canary,
                    new_since: Some(now),
                    served_at: None,
                    failures: 0,
                    ejection: None,
                    stats,
                };
                let health = before.remove(&task).unwrap_or(new);
                self.tasks.insert(task, TaskHealth { place, is_canary, ..health });
            }
        }
        if service.canary_percent != self.service.canary_percent {
            self.canary_credit = 0;
        }
        self.service = service;
    }

    #[must_use]
    pub fn service(&self) -> &HttpService {
        &self.service
    }

    /// Where a task is, if it gets requests.
    #[must_use]
    pub fn place(&self, task: TaskId) -> Option<BackendLocation> {
        self.tasks.get(&task).map(|health| health.place)
    }

    #[must_use]
    pub fn stats(&self) -> BTreeMap<TaskId, RequestStats> {
        let used = self.tasks.iter().filter(|(_, health)| health.stats.requests > 0);
        used.map(|(task, health)| (*task, health.stats.clone())).collect()
    }

    /// Takes a new request. Sticky clients move to the canary while it lacks its share, and stay there.
    pub fn admit(&mut self, has_canary_header: bool, sticky: Option<TaskId>) -> Preference {
        self.retry_credit = (self.retry_credit + 1).min(MAX_RETRY_CREDIT);
        let pinned = sticky.and_then(|task| self.tasks.get(&task)).map(|health| health.is_canary);
        let canary = match self.service.canary_percent {
            _ if has_canary_header => true,
            0 => false,
            100.. => true,
            percent => {
                let credit = self.canary_credit + i32::from(percent);
                let canary = pinned == Some(true) || credit >= 100;
                self.canary_credit = (credit - 100 * i32::from(canary)).max(-MAX_CANARY_DEBT);
                canary
            }
        };
        let sticky = sticky.filter(|_| pinned == Some(canary));
        Preference { canary, is_explicit: has_canary_header, sticky }
    }

    /// The task for the next attempt. Only the canary's share falls back to the other version.
    pub fn choose(&mut self, preference: Preference, tried: &[TaskId], now: Timestamp) -> Choice {
        let is_due =
            |health: &TaskHealth| health.ejection.is_none_or(|ejection| ejection.until <= now);
        let sticky = preference
            .sticky
            .filter(|task| !tried.contains(task) && self.tasks.get(task).is_some_and(is_due));
        let breaks = self.service.upstream.circuit_breaker;
        let versions = match (preference.canary, preference.is_explicit) {
            (true, true) => &[true][..],
            (true, false) => &[true, false][..],
            (false, _) => &[false][..],
        };
        let found = sticky.or_else(|| {
            versions.iter().find_map(|canary| {
                // Without a circuit breaker, a doubtful task is better than none.
                self.next(*canary, tried, is_due).or_else(|| self.next(*canary, tried, |_| !breaks))
            })
        });
        let is_open = breaks && tried.is_empty() && !self.service.stable.is_empty();
        let Some((task, health)) = found.and_then(|task| Some((task, self.tasks.get_mut(&task)?)))
        else {
            return if is_open { Choice::CircuitOpen } else { Choice::Exhausted };
        };
        // This request is the trial. Others stay away until it succeeds.
        if let Some(ejection) = health.ejection.as_mut().filter(|ejection| ejection.until <= now) {
            ejection.doublings = (ejection.doublings + 1).min(MAX_DOUBLINGS);
            ejection.until = now + self.service.upstream.eject_for.doubled(ejection.doublings);
        }
        Choice::Task(task, health.place)
    }

    fn next(
        &mut self,
        canary: bool,
        tried: &[TaskId],
        suits: impl Fn(&TaskHealth) -> bool,
    ) -> Option<TaskId> {
        let tasks = if canary { &self.service.canary } else { &self.service.stable };
        let turn = &mut self.turns[usize::from(canary)];
        let position =
            (0..tasks.len()).map(|step| (*turn + step) % tasks.len()).find(|position| {
                let task = &tasks[*position].0;
                !tried.contains(task) && self.tasks.get(task).is_some_and(&suits)
            })?;
        *turn = position + 1;
        Some(tasks[position].0)
    }

    /// Whether the task has served a request at or after that time.
    #[must_use]
    pub fn has_served_since(&self, task: TaskId, since: Timestamp) -> bool {
        self.tasks.get(&task).is_some_and(|health| health.served_at >= Some(since))
    }

    /// Whether a stable task is left to try.
    #[must_use]
    pub fn has_other(&self, tried: &[TaskId]) -> bool {
        self.service.stable.iter().any(|(task, _)| !tried.contains(task))
    }

    /// Takes one retry from the budget, for a request that has had `retries`.
    pub fn take_retry(&mut self, retries: u32) -> bool {
        let is_allowed = retries < self.service.upstream.retries && self.retry_credit >= RETRY_COST;
        self.retry_credit -= if is_allowed { RETRY_COST } else { 0 };
        is_allowed
    }

    /// For how long the outage has lasted, if there is one.
    #[must_use]
    pub fn failing_for(&self, now: Timestamp) -> Option<Millis> {
        (self.failures >= OUTAGE_ERRORS && now.since(self.counted_at) <= MAX_FAILURE_GAP)
            .then(|| now.since(self.outage_since))
    }

    /// Adds an attempt to the figures, without an effect on the choice of tasks.
    pub fn count(
        &mut self,
        task: TaskId,
        outcome: AttemptOutcome,
        milliseconds: f64,
        now: Timestamp,
    ) {
        let Some(health) = self.tasks.get_mut(&task) else { return };
        let is_starting = health.new_since.is_some_and(|since| now.since(since) < STARTUP);
        let is_error = match outcome {
            AttemptOutcome::Begun => return,
            AttemptOutcome::Unreached if is_starting => return,
            AttemptOutcome::Success | AttemptOutcome::Abandoned | AttemptOutcome::Unfinished => {
                false
            }
            AttemptOutcome::Failure | AttemptOutcome::Unreached => true,
            // A trial judges such waits by their latency.
            AttemptOutcome::Unanswered => self.service.canary.is_empty(),
        };
        let is_unfinished = outcome == AttemptOutcome::Unfinished;
        health.stats.record(milliseconds, is_error);
        health.stats.unfinished += u64::from(is_unfinished);
        if now.since(std::mem::replace(&mut self.counted_at, now)) > MAX_FAILURE_GAP {
            self.failures = 0;
        }
        self.failures = if is_error || is_unfinished { self.failures + 1 } else { 0 };
        if self.failures == OUTAGE_ERRORS {
            self.outage_since = now;
        }
    }

    /// Turns an attempt that was counted as a success into an error.
    pub fn count_late_error(&mut self, task: TaskId) {
        self.tasks.entry(task).and_modify(|health| health.stats.errors += 1);
    }

    /// Counts an attempt. Returns whether that ejected the task.
    pub fn record(
        &mut self,
        task: TaskId,
        outcome: AttemptOutcome,
        milliseconds: f64,
        now: Timestamp,
    ) -> bool {
        self.count(task, outcome, milliseconds, now);
        let upstream = self.service.upstream;
        let Some(health) = self.tasks.get_mut(&task) else { return false };
        let is_unreached = outcome == AttemptOutcome::Unreached;
        match outcome {
            AttemptOutcome::Abandoned | AttemptOutcome::Unanswered | AttemptOutcome::Unfinished => {
                return false;
            }
            AttemptOutcome::Success | AttemptOutcome::Begun => {
                health.served_at = Some(now);
                (health.new_since, health.failures, health.ejection) = (None, 0, None);
                return false;
            }
            AttemptOutcome::Failure | AttemptOutcome::Unreached => {
                health.failures = health.failures.saturating_add(1)
            }
        }
        let (is_canary, has_failed_enough) =
            (health.is_canary, health.failures >= upstream.eject_after);
        let ejects = upstream.eject_after > 0
            && health.ejection.is_none()
            && (is_unreached
                || has_failed_enough && (upstream.circuit_breaker || self.can_spare(is_canary)));
        if let Some(health) = self.tasks.get_mut(&task).filter(|_| ejects) {
            health.ejection = Some(Ejection { until: now + upstream.eject_for, doublings: 0 });
        }
        ejects
    }

    /// Errors that all tasks return must not put the whole load on a few of them.
    fn can_spare(&self, canary: bool) -> bool {
        let peers = || self.tasks.values().filter(|health| health.is_canary == canary);
        peers().filter(|health| health.ejection.is_some()).count() < peers().count() / 2
    }
}

/// The position that the `turn`th request goes to. Steps of the golden ratio keep even a short run of
/// requests close to the weights. `None` if all weights are 0.
pub fn by_weight(weights: &[u32], turn: u64) -> Option<usize> {
    let total: u128 = weights.iter().copied().map(u128::from).sum();
    let point = (u128::from(turn.wrapping_mul(0x9e37_79b9_7f4a_7c15)) * total) >> 64;
    let mut sum = 0;
    weights.iter().position(|weight| {
        sum += u128::from(*weight);
        point < sum
    })
}
