//! Judges an update without a trial by the answers of its new tasks. The planner acts on the verdict.
//!
//! The old tasks may be gone before the first round, so the nodes' history stands in for them.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{AnswerBaseline, AnswerVerdict, Answers, RolloutState, Service, Task};
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats, ServiceTraffic, TrafficSteps};
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::analysis::{Finding, error_rate, test};
use crate::State;
use crate::automation::traffic::Traffic;
use crate::command::{Batch, Command};

/// What may be added to the old error rate. Wider than a canary's, because nobody has chosen it.
const MARGIN: f64 = 0.05;
/// A younger task may still be starting, so its errors only raise a doubt.
const WARM_UP: Millis = Millis::from_secs(20);
/// If one in a hundred old responses took so many milliseconds, open requests may be long polls.
const LONG_POLL: f64 = 10_000.0;
/// How long a doubt may hold an update after the start of its newest task.
const MAX_DOUBT: Millis = Millis::from_secs(30);
/// So many requests describe a version.
const SAMPLE: u64 = 20;

/// What was measured of each update, by its service and its start. A new leader measures again.
#[derive(Debug, Default)]
pub(super) struct Updates(BTreeMap<(ServiceId, Timestamp), Window>);

#[derive(Debug, Default)]
struct Window {
    began: Timestamp,
    /// The last requests before the update; `None` until the nodes were asked.
    past: Option<RequestStats>,
    old: RequestStats,
    /// The part of `old` from rounds in which it mostly failed, as when a database is away.
    outage: RequestStats,
    new: RequestStats,
    /// The part of `new` that came after the warm-up.
    warm: RequestStats,
    /// The part of `new` since the last round with too many errors.
    streak: RequestStats,
}

/// What is on record for the service's update or rollback.
fn recorded(service: &Service) -> Option<Answers> {
    service.rollout.as_ref()?.answers.as_deref().copied()
}

/// The updates and rollbacks that are being measured, each with its start.
pub(super) fn updates(state: &State) -> impl Iterator<Item = (&Service, Timestamp)> {
    state.updating().filter_map(move |id| {
        let service: &Service = state.live_service(id)?;
        let rollout = service.rollout.as_ref().filter(|it| it.state == RolloutState::Running)?;
        let has_failed = recorded(service).is_some_and(|it| it.are_worse());
        (state.measures_answers(service) && !has_failed).then_some((service, rollout.started_at))
    })
}

impl Updates {
    /// The services whose history is still needed.
    pub(super) fn unknown(&self, state: &State) -> Vec<ServiceId> {
        let unknown = updates(state).filter(|(service, at)| {
            self.0.get(&(service.id, *at)).is_none_or(|it| it.past.is_none())
        });
        Vec::from_iter(BTreeSet::from_iter(unknown.flat_map(|(it, _)| state.witnesses(it))))
    }

    /// Records the verdicts that this round has changed.
    pub(super) fn decide(
        &mut self,
        state: &State,
        traffic: &Traffic,
        past: &BTreeMap<ServiceId, Vec<(NodeId, TrafficSteps)>>,
        now: Timestamp,
    ) -> Option<Batch> {
        let (mut before, mut commands) = (std::mem::take(&mut self.0), Vec::new());
        for (service, started_at) in updates(state) {
            let key = (service.id, started_at);
            let mut window =
                before.remove(&key).unwrap_or(Window { began: now, ..Window::default() });
            let stored = recorded(service).unwrap_or_default();
            let witnesses = state.witnesses(service);
            let nodes = witnesses.iter().filter_map(|it| past.get(it)).flatten();
            let nodes = Vec::from_iter(nodes.map(|(_, steps)| steps));
            if window.past.is_none() && !nodes.is_empty() {
                window.past = Some(last_requests(&nodes, stored.baseline, started_at));
            }
            window.measure(state, service, traffic, now);
            let answers = window.judge(state, service, traffic, now);
            let gist = |it: Answers| (it.verdict, it.has_only_errors());
            // An update that replaces this one needs its baseline.
            let is_first = recorded(service).is_none()
                && window.past.is_some()
                && state.judges_answers(service);
            if is_first || gist(answers) != gist(stored) {
                commands.push(Command::RecordAnswers { service: service.id, started_at, answers });
            }
            // An update that is resumed starts afresh.
            if !answers.are_worse() {
                self.0.insert(key, window);
            }
        }
        (!commands.is_empty()).then_some(Batch { commands, base: None })
    }
}

/// No more steps than make a sample: a good hour must not hide the outage that the update is to end.
fn last_requests(
    nodes: &[&TrafficSteps],
    baseline: AnswerBaseline,
    until: Timestamp,
) -> RequestStats {
    let (mut steps, mut sum) = (TrafficSteps::new(), RequestStats::default());
    for (start, stats) in nodes.iter().flat_map(|it| it.range(..=until.0 / 1_000)) {
        steps.entry(*start).or_default().add(stats, None);
    }
    if let AnswerBaseline::Since(since) = baseline {
        steps.retain(|start, _| *start >= since.0 / 1_000);
    }
    for stats in steps.values().rev() {
        if sum.requests < SAMPLE {
            sum.add(&strictly(stats), None);
        }
    }
    // Retries count as errors, but not as requests.
    sum.errors = sum.errors.min(sum.requests);
    sum
}

/// The highest error rate that is no worse than `old`. The fewer its requests, the more is allowed:
/// about half without any.
fn allowed(old: &RequestStats) -> f64 {
    let (errors, requests) = (old.errors as f64, old.requests as f64 + 2.0);
    let rate = (errors + 1.0) / requests;
    rate + 2.0 * (errors * (1.0 - rate).max(0.0)).sqrt() / requests + MARGIN
}

/// Since when each new task runs.
fn starts(state: &State, service: &Service) -> impl Iterator<Item = Option<Timestamp>> {
    let tasks = state
        .wanted_tasks(service.id)
        .filter(move |it| service.is_current(it.template) && !state.is_out_of_reach(it));
    tasks.map(|it| it.status.running_since)
}

/// The requests that the new version keeps waiting now.
fn overdue(state: &State, service: &Service, counted: &[&ServiceTraffic]) -> u64 {
    let is_new = |task: &Task| task.service != service.id || service.is_current(task.template);
    let open = counted.iter().flat_map(|it| &it.overdue);
    open.filter(|(id, _)| state.task(**id).is_some_and(|it| state.serves(it) && is_new(it)))
        .map(|(_, count)| *count)
        .sum()
}

/// Whether every attempt has failed since before the update. The history is too coarse to tell.
fn has_found_outage(service: &Service, counted: &ServiceTraffic, now: Timestamp) -> bool {
    let age = service.rollout.as_ref().map(|it| now.since(it.started_at));
    counted.failing_for > age
        && match recorded(service).unwrap_or_default().baseline {
            AnswerBaseline::Recent => true,
            AnswerBaseline::Since(end) => counted.failing_for < Some(now.since(end)),
            AnswerBaseline::Inherited => false,
        }
}

/// Between two versions, an unfinished response counts as an error: pauses that are meant cancel out.
fn strictly(stats: &RequestStats) -> RequestStats {
    RequestStats { errors: stats.errors + stats.unfinished, ..stats.clone() }
}

impl Window {
    fn measure(&mut self, state: &State, service: &Service, traffic: &Traffic, now: Timestamp) {
        let (mut old, mut new) = (RequestStats::default(), RequestStats::default());
        let stored = recorded(service).unwrap_or_default();
        let starts = Vec::from_iter(starts(state, service));
        // Which task was behind the answer of another service is unknown, so all have to be warm.
        let last_start = starts.iter().copied().max().flatten();
        let all_since = last_start.filter(|_| !starts.contains(&None));
        for (task, stats) in
            state.witnesses(service).into_iter().flat_map(|it| traffic.of_tasks(state, it))
        {
            let (is_own, stats) = (task.service == service.id, &strictly(stats));
            if is_own && !service.is_current(task.template) {
                if stored.baseline == AnswerBaseline::Recent
                    || state.has_previous_version(service, task)
                {
                    old.add(stats, None);
                }
            } else if is_own || last_start.is_some() {
                new.add(stats, None);
                let since = if is_own { task.status.running_since } else { all_since };
                if since.is_some_and(|it| it + WARM_UP + traffic.span <= now) {
                    self.warm.add(stats, None);
                }
            }
        }
        self.new.add(&new, None);
        self.streak.add(&new, None);
        let mut counted =
            state.witnesses(service).into_iter().filter_map(|it| traffic.services.get(&it));
        if self.outage.errors < OUTAGE_ERRORS
            && [&old, &self.old, &self.new].iter().all(|it| it.errors >= it.requests)
            && counted.any(|it| has_found_outage(service, it, now))
        {
            (self.outage.requests, self.outage.errors) = (OUTAGE_ERRORS, OUTAGE_ERRORS);
        }
        if error_rate(&new) > allowed(&self.baseline(stored)) {
            self.streak = RequestStats::default();
        }
        self.old.add(&old, None);
        if error_rate(&old) >= 0.5 {
            self.outage.add(&old, None);
        }
    }

    /// The larger sample of the old version, unless its tasks have done worse during the update.
    fn baseline(&self, stored: Answers) -> RequestStats {
        let (requests, errors) = (stored.old_requests, stored.old_errors);
        let inherited = RequestStats { requests, errors, ..RequestStats::default() };
        let past = self.past.as_ref().filter(|it| it.requests > self.old.requests);
        let mut worst = if stored.baseline == AnswerBaseline::Inherited {
            &inherited
        } else {
            past.unwrap_or(&self.old)
        };
        for it in [&self.old, &self.outage] {
            if it.errors >= OUTAGE_ERRORS && error_rate(it) > error_rate(worst) {
                worst = it;
            }
        }
        worst.clone()
    }

    fn judge(
        &self,
        state: &State,
        service: &Service,
        traffic: &Traffic,
        now: Timestamp,
    ) -> Answers {
        let stored = recorded(service).unwrap_or_default();
        let old = &self.baseline(stored);
        let [all, warm] =
            [&self.new, &self.warm].map(|it| test(it, it.errors as f64, allowed(old)));
        let newest = starts(state, service).max().flatten();
        let has_time = newest.is_some_and(|it| now < it.max(self.began) + MAX_DOUBT);
        let witnesses = state.witnesses(service);
        let counted = Vec::from_iter(witnesses.iter().filter_map(|it| traffic.services.get(it)));
        // Inherited figures have no latencies.
        let timed = self
            .past
            .as_ref()
            .filter(|it| old.latency.is_empty() && error_rate(it) < 0.5)
            .unwrap_or(old);
        let past = self.past.as_ref().filter(|_| stored.baseline != AnswerBaseline::Inherited);
        let old_overdue_percent = past.map_or(stored.old_overdue_percent, |it| {
            100 * it.overdue / (it.requests + it.overdue + 1)
        });
        let usual = old_overdue_percent as f64 / 100.0;
        let is_prompt = usual < 0.5 && timed.exceeded_by(timed.requests / 100) < LONG_POLL;
        let open =
            if is_prompt && newest.is_some() { overdue(state, service, &counted) } else { 0 };
        let begun = RequestStats {
            requests: self.new.requests + open,
            errors: self.new.errors + open,
            ..RequestStats::default()
        };
        let [hanging, overall] =
            [open, begun.errors].map(|it| test(&begun, it as f64, allowed(old) + usual));
        // The errors of the warm-up count if they go on.
        let lasting = self.warm.errors + open;
        let keeps_failing =
            overall == Finding::Worse && warm.max(hanging) != Finding::Fine && lasting > 1;
        let is_silent = self.new.requests == 0 && counted.iter().any(|it| it.active > 0);
        let is_suspect = all.max(warm).max(hanging) != Finding::Fine
            || is_silent
            || stored.verdict == AnswerVerdict::Doubtful;
        let is_cleared = warm.max(hanging) == Finding::Fine && self.streak.requests >= SAMPLE;
        let new = match hanging {
            Finding::Fine if keeps_failing && warm != Finding::Worse => &begun,
            Finding::Fine if is_cleared => &self.streak,
            Finding::Fine if self.warm.requests > self.warm.errors => &self.warm,
            _ => &begun,
        };
        let answers = Answers {
            // A long response may fail in a later round than it was counted in.
            requests: new.requests.max(new.errors),
            errors: new.errors,
            old_requests: old.requests.max(old.errors),
            old_errors: old.errors,
            old_overdue_percent,
            ..stored
        };
        // A quiet site has too few requests for the test.
        let never_answers = answers.has_only_errors() && lasting > 0 && error_rate(old) < 0.5;
        let is_in_doubt = has_time && is_suspect && !is_cleared;
        let may_fail = state.judges_answers(service);
        let verdict = match warm {
            Finding::Worse if may_fail => AnswerVerdict::Worse,
            _ if may_fail && is_in_doubt => AnswerVerdict::Doubtful,
            _ if may_fail && (never_answers || keeps_failing) => AnswerVerdict::Worse,
            _ if new.requests == 0 => AnswerVerdict::Unobserved,
            _ if error_rate(new) <= MARGIN => AnswerVerdict::Good,
            _ => AnswerVerdict::Poor,
        };
        Answers { verdict, ..answers }
    }
}
