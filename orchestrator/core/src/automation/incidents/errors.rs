//! Decides when a service's failed requests begin to be a problem, and when they cease to be one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::automation::AlertLimits;
use model::object::{Incident, IncidentEvidence, Service};
use model::wire::traffic::{RequestOutcomes, ServiceTraffic};
use model::{Millis, Timestamp};

use super::Observation;
use crate::automation::traffic::DEAD_ROUTE;
use crate::specs::is_stopped;

/// How long a sample counts, beyond the service's `error_duration`.
const WINDOW: Millis = Millis::from_secs(600);
/// So many samples of the present version count for a day, or a quiet site would never have enough.
const MIN_SAMPLES: usize = 100;
const DAY: Millis = Millis::from_secs(86_400);
/// So many failures in a row are no chance. Each success among them asks for one more failure.
const MIN_FAILURES: u64 = 3;
/// So many are no chance among any number of successes.
const ENOUGH_FAILURES: u64 = 10;
/// Fewer must be this close together, beyond `error_duration`: a crawler may revisit one broken page.
const CLOSE_TOGETHER: Millis = Millis::from_secs(120);
/// A recovery takes this long, and enough requests for this many failures at the former rate.
const RECOVERY: Millis = Millis::from_secs(30);
const AVOIDED_FAILURES: f64 = 4.0;
/// Errors below this part of the former rate do not interrupt a recovery.
const STRAY_SHARE: f64 = 0.1;
/// An incident also ends below this part of the limit, so that a rate at the limit is one incident.
const HYSTERESIS: f64 = 0.7;
/// Bursts of failures that are too short by themselves add up over this time.
const RELAPSE: Millis = Millis::from_secs(300);
/// In milliseconds. An attempt that a broken path ends takes longer.
const PROMPT: f64 = 1_000.0;
/// How often the figures are recorded, and the time that they cover on a busy service.
const REFRESH: Millis = Millis::from_secs(60);

/// The failures of a service, and those of each route, which a busier one would hide.
#[derive(Debug, Default)]
pub(super) struct ServiceErrors {
    pub(super) all: ErrorHistory,
    routes: BTreeMap<String, ErrorHistory>,
    /// The routes with failures since the figures were last recorded, or the failures began.
    failing_rules: BTreeSet<String>,
    /// The last failures were prompt answers of the tasks.
    pub(super) is_answered: bool,
}

/// A service whose requests are judged.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) service: &'a Service,
    /// The last change of it, or of its stack: its app may be behind it.
    pub(super) deployed_at: Timestamp,
}

impl ServiceErrors {
    /// The service's problem, or else that of a route that fails most requests.
    pub(super) fn observe(
        &mut self,
        subject: Subject<'_>,
        counted: Option<&ServiceTraffic>,
        span: Millis,
        open: Option<&Incident>,
        now: Timestamp,
    ) -> Option<Incident> {
        let service = subject.service;
        let is_stopped = is_stopped(&service.spec);
        if open.is_some_and(|it| it.is_stopped != is_stopped) {
            *self = ServiceErrors::default();
            return None;
        }
        if let Some(counted) = counted {
            self.all.add(counted, span, now);
            if let Some(outcomes) = counted.outcomes.filter(|it| it.failed() > 0) {
                let prompt = counted.tasks.values().filter(|it| it.exceeded_by(0) < PROMPT);
                self.is_answered = prompt.map(|it| it.errors).sum::<u64>() >= outcomes.failed();
            }
            let limit = AlertLimits::of(&service.spec).error_rate? * HYSTERESIS;
            let failing = counted.routes.iter().filter(|(_, it)| {
                (it.outcomes.failed() > 1 && it.outcomes.failure_rate() >= limit)
                    || it.failures >= MIN_FAILURES
            });
            self.failing_rules.extend(failing.map(|(rule, _)| rule.clone()));
        }
        if let Some((since, evidence)) =
            self.all.judge(subject, open.filter(|it| it.rule.is_none()), now)
        {
            self.routes.clear();
            let failing_rules = match open.filter(|it| it.evidence == evidence) {
                Some(open) => &open.failing_rules | &self.failing_rules,
                None => std::mem::take(&mut self.failing_rules),
            };
            return Some(Incident { failing_rules, is_stopped, ..Incident::new(since, evidence) });
        }
        if self.all.samples.is_empty() {
            self.failing_rules.clear();
        }
        let open = open.filter(|it| it.rule.is_some());
        let Some(counted) = counted else { return open.cloned() };
        let (mut before, mut worst) = (std::mem::take(&mut self.routes), None);
        for (rule, route) in counted.routes.iter().filter(|(_, it)| it.idle_for < WINDOW) {
            let open = open.filter(|it| it.rule.as_ref() == Some(rule));
            if open.is_none() && counted.routes.len() == 1 {
                continue;
            }
            let mut history = before.remove(rule).unwrap_or_default();
            history.add(
                &ServiceTraffic { outcomes: Some(route.outcomes), ..ServiceTraffic::default() },
                span,
                now,
            );
            if let Some((since, evidence)) = history.judge(subject, open, now)
                && (open.is_some() || (worst.is_none() && history.mostly_fails(now)))
            {
                worst = Some(Incident {
                    rule: Some(rule.clone()),
                    is_stopped,
                    ..Incident::new(since, evidence)
                });
            }
            self.routes.insert(rule.clone(), history);
        }
        worst
    }
}

/// The requests of one service since they began to fail; empty while all is well.
#[derive(Debug, Default)]
pub(super) struct ErrorHistory {
    /// Newest first.
    samples: VecDeque<Sample>,
    /// Since when requests have been waiting behind one that timed out.
    stalled_since: Option<Timestamp>,
    /// The samples of recent bursts that were no problem, and those since. Newest first.
    earlier: VecDeque<Sample>,
    /// The longest calm between the bursts of the present problem.
    pause: Millis,
}

/// The requests that ended in one round.
#[derive(Clone, Copy, Debug)]
struct Sample {
    outcomes: RequestOutcomes,
    span: Millis,
    at: Timestamp,
}

impl ErrorHistory {
    pub(super) fn add(&mut self, traffic: &ServiceTraffic, span: Millis, at: Timestamp) {
        let outcomes = traffic.outcomes.unwrap_or_default();
        let is_stalled = traffic.is_stalled && outcomes.served == 0;
        self.stalled_since = is_stalled.then_some(self.stalled_since.unwrap_or(at));
        if outcomes.total() > 0 {
            self.samples.push_front(Sample { outcomes, span, at });
        }
    }

    /// Whether most of the last requests have failed, over several rounds.
    fn mostly_fails(&self, now: Timestamp) -> bool {
        let mut all = RequestOutcomes::default();
        let recent = self.samples.iter().take_while(|it| now.since(it.at) <= CLOSE_TOGETHER);
        recent.zip(1..).any(|(sample, rounds): (_, u64)| {
            all.add(sample.outcomes, None);
            rounds >= MIN_FAILURES && all.failed() >= DEAD_ROUTE.max(all.served + 1)
        })
    }

    pub(super) fn first_failure(&self) -> Option<Timestamp> {
        self.samples.back().map(|it| it.at)
    }

    /// `None` if there is no problem, or the open one has ended.
    pub(super) fn judge(
        &mut self,
        subject: Subject<'_>,
        open: Option<&Incident>,
        now: Timestamp,
    ) -> Option<Observation> {
        let service = subject.service;
        let AlertLimits { error_rate, error_duration, .. } = AlertLimits::of(&service.spec);
        let limit = error_rate? * if open.is_some() { HYSTERESIS } else { 1.0 };
        let recorded = open.and_then(|it| match it.evidence {
            IncidentEvidence::Requests { outcomes, span, at } => {
                Some(Sample { outcomes, span, at })
            }
            IncidentEvidence::Occurrences(_) => None,
        });
        if self.samples.is_empty() {
            // A new leader goes on from the recorded figures.
            self.samples.extend(recorded);
        }
        // Silence is no recovery, unless the version that failed is gone.
        let newest = self.samples.front()?.at;
        let is_gone = is_replaced(service, newest) || is_stopped(&service.spec);
        let end = if open.is_some() && !is_gone { newest } else { now };
        let counts = |(index, it): &(usize, &Sample)| {
            let is_needed = *index < MIN_SAMPLES && !is_gone && !is_replaced(service, it.at);
            it.at + error_duration + if is_needed { DAY } else { WINDOW } > end
        };
        self.samples.truncate(self.samples.iter().enumerate().take_while(counts).count());
        if self.has_recovered(service, limit, open.is_some()) {
            let ended = std::mem::take(&mut self.samples);
            self.pause = Millis(0);
            if open.is_none() {
                self.remember(ended, limit, now);
            }
            return None;
        }
        let Some((open, recorded)) = open.zip(recorded) else {
            let hangs = self.stalled_since.is_some_and(|it| now.since(it) >= error_duration);
            let since = self
                .failing_since(subject.deployed_at, limit, error_duration)
                .or(hangs.then_some(newest));
            let since = since.or_else(|| self.relapsed_since(subject, limit, error_duration))?;
            self.earlier.clear();
            return Some((since, self.figures(since, limit)?));
        };
        if sum(self.samples.iter().filter(|it| it.at >= open.since)).failure_rate() < limit {
            *self = ErrorHistory::default();
            return None;
        }
        let fresh = self.figures(open.since, limit).filter(|it| {
            now.since(recorded.at) >= REFRESH || (it.is_outage() && !open.evidence.is_outage())
        });
        Some((open.since, fresh.unwrap_or_else(|| open.evidence.clone())))
    }

    fn remember(&mut self, ended: VecDeque<Sample>, limit: f64, now: Timestamp) {
        ended.into_iter().rev().for_each(|it| self.earlier.push_front(it));
        let mut requests = sum(self.earlier.iter()).total();
        while let Some(oldest) = self.earlier.back() {
            let life = if requests <= MIN_SAMPLES as u64 { DAY } else { RELAPSE };
            if oldest.outcomes.failure_rate() >= limit && now.since(oldest.at) <= life {
                break;
            }
            requests -= oldest.outcomes.total();
            self.earlier.pop_back();
        }
    }

    /// The start of bursts of one version that have lasted long enough together. They become one problem.
    fn relapsed_since(
        &mut self,
        Subject { service, deployed_at }: Subject<'_>,
        limit: f64,
        duration: Millis,
    ) -> Option<Timestamp> {
        let mut last = self.samples.front().filter(|it| it.outcomes.failure_rate() >= limit)?.at;
        let (mut all, mut failing, mut pause) = (RequestOutcomes::default(), Millis(0), Millis(0));
        let samples = self.samples.iter().chain(&self.earlier);
        let mut recent = samples
            .take_while(|it| it.at >= deployed_at && !is_replaced(service, it.at))
            .enumerate();
        let (_, first) = recent.find(|(index, sample)| {
            all.add(sample.outcomes, None);
            if sample.outcomes.failure_rate() < limit {
                return false;
            }
            (failing, pause) =
                (Millis(failing.0 + sample.span.0), pause.max(last.since(sample.at)));
            last = sample.at;
            *index >= self.samples.len()
                && failing > duration
                && all.failed() >= ENOUGH_FAILURES
                && all.failure_rate() >= limit
        })?;
        let since = first.at;
        self.pause = pause.min(RELAPSE);
        self.samples.append(&mut self.earlier);
        Some(since)
    }

    fn has_recovered(&self, service: &Service, limit: f64, is_open: bool) -> bool {
        let is_bad = |it: &Sample| it.outcomes.failure_rate() >= limit;
        let Some(last) = self.samples.iter().position(is_bad) else { return true };
        (last..self.samples.len()).filter(|it| is_bad(&self.samples[*it])).any(|end| {
            let (good, bad) = (sum(self.samples.range(..end)), sum(self.samples.range(end..)));
            let failed_at = self.samples[end].at;
            // One stray error makes a small round bad, and must not prolong an outage.
            let is_calm = good.failure_rate() < limit.min(bad.failure_rate() * STRAY_SHARE);
            // A few samples overstate an intermittent fault, whose lulls would then pass for its end.
            let may_lull = is_open
                && bad.failure_rate() < 0.5
                && self.samples[0].at < failed_at + RELAPSE
                && !is_replaced(service, failed_at);
            let rate = if may_lull { limit } else { bad.failure_rate().max(limit) };
            (end == last || (last > 0 && is_calm))
                && (is_replaced(service, failed_at)
                    || self.samples[0].at >= failed_at + self.pause + RECOVERY)
                && good.served as f64 * rate >= AVOIDED_FAILURES
        })
    }

    /// The latest start from which requests have failed long and often enough, and still do.
    fn failing_since(
        &self,
        deployed_at: Timestamp,
        limit: f64,
        duration: Millis,
    ) -> Option<Timestamp> {
        let newest = self.samples.front().filter(|it| it.outcomes.failure_rate() >= limit)?;
        let (mut all, mut bad_rounds) = (RequestOutcomes::default(), 0);
        // What came before the present bad rounds must be bad by itself, or a stray error would
        // date an outage back to an innocent deploy, and dilute it.
        let mut earlier = RequestOutcomes::default();
        for sample in &self.samples {
            // Errors that had paused before an update are not those of the new version.
            if earlier.total() > 0 && sample.at < deployed_at {
                break;
            }
            all.add(sample.outcomes, None);
            let is_bad = sample.outcomes.failure_rate() >= limit;
            bad_rounds += u64::from(is_bad);
            if !is_bad || earlier.total() > 0 {
                earlier.add(sample.outcomes, None);
            }
            if is_bad
                && (earlier.total() == 0 || earlier.failure_rate() >= limit)
                && bad_rounds >= MIN_FAILURES
                && newest.at.since(sample.at) >= duration
                && (all.failed() >= ENOUGH_FAILURES
                    || newest.at <= sample.at + duration + CLOSE_TOGETHER)
                && all.failure_rate() >= limit
                && all.failed() >= all.served.saturating_add(MIN_FAILURES).min(ENOUGH_FAILURES)
            {
                return Some(sample.at);
            }
        }
        None
    }

    /// Those of the last minute, or of as much more as shows the problem. `None` during a recovery.
    fn figures(&self, since: Timestamp, limit: f64) -> Option<IncidentEvidence> {
        let at = self.samples.front().filter(|it| it.outcomes.failure_rate() >= limit)?.at;
        let (mut outcomes, mut span) = (RequestOutcomes::default(), Millis(0));
        for sample in self.samples.iter().take_while(|it| it.at >= since) {
            outcomes.add(sample.outcomes, None);
            span = at.since(sample.at - sample.span);
            let is_telling =
                outcomes.failed() >= ENOUGH_FAILURES && outcomes.failure_rate() >= limit;
            if span >= REFRESH && is_telling {
                break;
            }
        }
        Some(IncidentEvidence::Requests { outcomes, span, at })
    }
}

fn is_replaced(service: &Service, after: Timestamp) -> bool {
    service.rollout.as_ref().and_then(|it| it.ended_at) > Some(after)
}

fn sum<'a>(samples: impl Iterator<Item = &'a Sample>) -> RequestOutcomes {
    let mut all = RequestOutcomes::default();
    samples.for_each(|it| all.add(it.outcomes, None));
    all
}
