//! Decides when the probes of one container run, and what their outcomes mean.
//!
//! Input: outcomes and the time. Output: the probes that are due, and a [`ProbeStatus`] for the
//! worker. Only failures that were observed count: time in which nothing was probed, because the
//! agent was down or could not probe, changes no verdict.

pub mod grpc;
pub mod ports;

use std::collections::{BTreeMap, BTreeSet};

use model::probe::{Probe, ProbeKind, Probes};
use model::{Millis, Timestamp};
use serde::{Deserialize, Serialize};

/// Until a probe first passes, the pause between attempts grows from the one to the other.
const FIRST_PAUSE: Millis = Millis(100);
const MAX_START_PAUSE: Millis = Millis::from_secs(1);
/// Single faults are expected: a namespace is gone before the engine reports its container's end.
const FAULTS_BEFORE_WARNING: u32 = 3;

/// How one attempt ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    Passed,
    /// The task gave a bad answer, or none.
    Failed(String),
    /// The agent could not ask, which says nothing about the task.
    Fault(String),
}

/// What the probes say about a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeVerdict {
    /// Not every probe has passed yet.
    Starting(String),
    Ready,
    /// It was ready, and gets no traffic until it is again.
    Unready(String),
    /// It is to be replaced. Final.
    Failed(String),
}

/// The state of probing that survives a restart of the agent. It holds no counters or times, so it
/// stays the same while the outcomes do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeStatus {
    pub verdict: ProbeVerdict,
    /// The probes that have had their first success.
    pub passed: BTreeSet<ProbeKind>,
    /// Why the agent cannot probe.
    pub fault: Option<String>,
}

impl ProbeStatus {
    /// For a process that has just started.
    #[must_use]
    pub fn starting() -> ProbeStatus {
        let verdict = ProbeVerdict::Starting(String::from("waiting for its probes to pass"));
        ProbeStatus { verdict, passed: BTreeSet::new(), fault: None }
    }

    /// For a process that already gets traffic, because an agent without probes started it.
    #[must_use]
    pub fn serving() -> ProbeStatus {
        let passed = BTreeSet::from([ProbeKind::Readiness]);
        ProbeStatus { verdict: ProbeVerdict::Ready, passed, fault: None }
    }
}

/// The recent attempts of one probe.
#[derive(Debug, Default)]
struct Attempts {
    due: Timestamp,
    in_flight_since: Option<Timestamp>,
    /// These three count outcomes in a row.
    successes: u32,
    failures: u32,
    faults: u32,
    /// The time that failed attempts and the pauses before them took, in milliseconds.
    failed_for: u64,
    pause: Millis,
}

/// Schedules and judges the probes of one process.
#[derive(Debug)]
pub struct Prober {
    probes: BTreeMap<ProbeKind, (Probe, Attempts)>,
    status: ProbeStatus,
}

impl Prober {
    /// Continues from `status`, with all counts at zero.
    #[must_use]
    pub fn new(probes: Probes, status: ProbeStatus) -> Prober {
        let probes = probes.into_iter().map(|(kind, probe)| (kind, (probe, Attempts::default())));
        Prober { probes: probes.collect(), status }
    }

    #[must_use]
    pub fn status(&self) -> &ProbeStatus {
        &self.status
    }

    /// A probe to run now. It counts as in flight until [`Prober::finish`].
    pub fn take_due(&mut self, now: Timestamp) -> Option<(ProbeKind, Probe)> {
        let (kind, _) = self.scheduled().find(|(_, due)| *due <= now)?;
        let (probe, attempts) = self.probes.get_mut(&kind)?;
        attempts.in_flight_since = Some(now);
        Some((kind, probe.clone()))
    }

    /// When the next probe is due.
    #[must_use]
    pub fn wake_at(&self) -> Option<Timestamp> {
        self.scheduled().map(|(_, due)| due).min()
    }

    /// Takes the outcome of a probe in flight.
    pub fn finish(&mut self, kind: ProbeKind, outcome: ProbeOutcome, now: Timestamp) {
        let Some((probe, attempts)) = self.probes.get_mut(&kind) else { return };
        let Some(began) = attempts.in_flight_since.take() else { return };
        match outcome {
            ProbeOutcome::Passed => {
                let successes = attempts.successes.saturating_add(1);
                *attempts = Attempts { successes, ..Attempts::default() };
                self.judge_success(kind);
            }
            ProbeOutcome::Failed(why) => {
                (attempts.successes, attempts.faults) = (0, 0);
                attempts.failures = attempts.failures.saturating_add(1);
                // Capped, so that a jump of the clock uses up no time.
                attempts.failed_for += attempts.pause.0 + now.since(began).min(probe.timeout).0;
                self.judge_failure(kind, &why);
            }
            ProbeOutcome::Fault(why) => {
                attempts.faults = attempts.faults.saturating_add(1);
                if attempts.faults == FAULTS_BEFORE_WARNING {
                    self.status.fault = Some(why);
                }
            }
        }
        if self.probes.values().all(|(_, attempts)| attempts.faults == 0) {
            self.status.fault = None;
        }
        self.schedule(kind, now);
    }

    /// The startup probe until it passes, then the others.
    fn scheduled(&self) -> impl Iterator<Item = (ProbeKind, Timestamp)> {
        let in_startup = self.first_pending() == Some(ProbeKind::Startup);
        let idle = self.probes.iter().filter(|(_, (_, it))| it.in_flight_since.is_none());
        idle.map(|(kind, (_, attempts))| (*kind, attempts.due)).filter(move |(kind, _)| {
            !self.has_failed() && (*kind == ProbeKind::Startup) == in_startup
        })
    }

    fn first_pending(&self) -> Option<ProbeKind> {
        self.probes.keys().copied().find(|kind| !self.status.passed.contains(kind))
    }

    fn has_failed(&self) -> bool {
        matches!(self.status.verdict, ProbeVerdict::Failed(_))
    }

    fn schedule(&mut self, kind: ProbeKind, now: Timestamp) {
        let Some((probe, attempts)) = self.probes.get_mut(&kind) else { return };
        let pause = if self.status.passed.contains(&kind) {
            probe.interval
        } else if attempts.faults > 0 {
            MAX_START_PAUSE
        } else {
            Millis(attempts.failed_for / 4).clamp(FIRST_PAUSE, MAX_START_PAUSE)
        };
        attempts.pause = pause.min(probe.interval);
        attempts.due = now + attempts.pause;
    }

    fn judge_success(&mut self, kind: ProbeKind) {
        self.status.passed.insert(kind);
        let (probe, attempts) = &self.probes[&kind];
        let is_ready = match self.status.verdict {
            ProbeVerdict::Starting(_) => self.first_pending().is_none(),
            ProbeVerdict::Unready(_) => {
                kind == ProbeKind::Readiness && attempts.successes >= probe.successes
            }
            ProbeVerdict::Ready | ProbeVerdict::Failed(_) => false,
        };
        if is_ready {
            self.status.verdict = ProbeVerdict::Ready;
        }
    }

    fn judge_failure(&mut self, kind: ProbeKind, why: &str) {
        if self.has_failed() {
            return;
        }
        let (probe, attempts) = &self.probes[&kind];
        let failure = format!("{kind} probe failed: {why} ({probe})");
        let too_often = attempts.failures >= probe.retries;
        let is_fatal = match kind {
            ProbeKind::Startup => attempts.failed_for >= probe.start_period.0,
            ProbeKind::Readiness => false,
            ProbeKind::Liveness if self.status.passed.contains(&kind) => too_often,
            // The quick first attempts must not shorten the time that the settings give.
            ProbeKind::Liveness => {
                too_often && attempts.failed_for >= probe.interval.0 * u64::from(probe.retries)
            }
        };
        if is_fatal {
            self.status.verdict = ProbeVerdict::Failed(failure);
        } else if matches!(self.status.verdict, ProbeVerdict::Starting(_)) {
            if kind == ProbeKind::Readiness {
                self.status.passed.remove(&kind);
            }
            // Two failing probes would take turns, and each change is an entry in the Raft log.
            if self.first_pending() == Some(kind) {
                self.status.verdict = ProbeVerdict::Starting(format!(
                    "{kind} probe has not passed yet: {why} ({probe})"
                ));
            }
        } else if kind == ProbeKind::Readiness && too_often {
            self.status.verdict = ProbeVerdict::Unready(failure);
        }
    }
}

#[cfg(test)]
mod tests;
