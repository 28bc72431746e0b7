//! Judges an update without a trial by the answers of its new tasks. The planner acts on the verdict.
//!
//! The old tasks may be gone before the first round, so the nodes' history stands in for them.

use std::collections::BTreeMap;

use model::object::{AnswerBaseline, AnswerVerdict, Answers, RolloutState, Service};
use model::wire::traffic::{RequestStats, TrafficSteps};
use model::{Millis, NodeId, ServiceId, Timestamp};

use super::analysis::{Finding, error_rate, test};
use crate::State;
use crate::automation::traffic::Traffic;
use crate::command::{Batch, Command};

/// What may be added to the old error rate. Wider than a canary's, because nobody has chosen it.
const MARGIN: f64 = 0.05;
/// A younger task may still be starting, so its errors only raise a doubt.
const WARM_UP: Millis = Millis::from_secs(5);
/// How long a doubt may hold an update after the start of its newest task.
const MAX_DOUBT: Millis = Millis::from_secs(30);
/// So many requests describe a version.
const SAMPLE: u64 = 20;
/// Fewer errors of the old tasks excuse nothing.
const MIN_OLD_ERRORS: u64 = 3;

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
}

/// The updates that are being judged, each with its start.
pub(super) fn updates(state: &State) -> impl Iterator<Item = (&Service, Timestamp)> {
    state.routable().filter_map(move |id| {
        let service: &Service = state.live_service(id)?;
        let rollout = service.rollout.as_ref().filter(|it| it.state == RolloutState::Running)?;
        let has_failed = service.answers().is_some_and(Answers::are_worse);
        (state.judges_answers(service) && !has_failed).then_some((service, rollout.started_at))
    })
}

impl Updates {
    /// The services whose history is still needed.
    pub(super) fn unknown(&self, state: &State) -> Vec<ServiceId> {
        let keys = updates(state).map(|(service, started_at)| (service.id, started_at));
        let unknown = keys.filter(|key| self.0.get(key).is_none_or(|it| it.past.is_none()));
        unknown.map(|(id, _)| id).collect()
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
            let stored = service.answers().copied().unwrap_or_default();
            if let Some(nodes) = past.get(&service.id).filter(|it| !it.is_empty()) {
                window.past = Some(last_requests(nodes, stored.baseline, started_at));
            }
            window.measure(state, service, traffic, now);
            let answers = window.judge(state, service, traffic, now);
            let gist = |it: Answers| (it.verdict, it.has_only_errors());
            if gist(answers) != gist(stored) {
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
    nodes: &[(NodeId, TrafficSteps)],
    baseline: AnswerBaseline,
    until: Timestamp,
) -> RequestStats {
    let (mut steps, mut sum) = (TrafficSteps::new(), RequestStats::default());
    for (start, stats) in nodes.iter().flat_map(|(_, it)| it.range(..=until.0 / 1_000)) {
        steps.entry(*start).or_default().add(stats, None);
    }
    if let AnswerBaseline::Since(since) = baseline {
        steps.retain(|start, _| *start >= since.0 / 1_000);
    }
    for stats in steps.values().rev() {
        if sum.requests < SAMPLE {
            sum.add(stats, None);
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

impl Window {
    fn measure(&mut self, state: &State, service: &Service, traffic: &Traffic, now: Timestamp) {
        let mut old = RequestStats::default();
        for (task, stats) in traffic.of_tasks(state, service.id) {
            if !service.is_current(task.template) {
                old.add(stats, None);
                continue;
            }
            self.new.add(stats, None);
            if task.status.running_since.is_some_and(|it| it + WARM_UP + traffic.span <= now) {
                self.warm.add(stats, None);
            }
        }
        self.old.add(&old, None);
        if error_rate(&old) >= 0.5 {
            self.outage.add(&old, None);
        }
    }

    /// The larger sample of the old version, unless its tasks have done worse during the update.
    fn baseline(&self, stored: Answers) -> RequestStats {
        if stored.baseline == AnswerBaseline::Inherited {
            let (requests, errors) = (stored.old_requests, stored.old_errors);
            return RequestStats { requests, errors, ..RequestStats::default() };
        }
        let past = self.past.as_ref().filter(|it| it.requests > self.old.requests);
        let mut worst = past.unwrap_or(&self.old);
        for it in [&self.old, &self.outage] {
            if it.errors >= MIN_OLD_ERRORS && error_rate(it) > error_rate(worst) {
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
        let stored = service.answers().copied().unwrap_or_default();
        let old = &self.baseline(stored);
        let [all, warm] =
            [&self.new, &self.warm].map(|it| test(it, it.errors as f64, allowed(old)));
        let tasks = state.wanted_tasks(service.id).filter(|it| service.is_current(it.template));
        let newest = tasks.filter_map(|it| it.status.running_since).max();
        let has_time = newest.is_some_and(|it| now < it.max(self.began) + MAX_DOUBT);
        let may_hang = self.new.requests == 0
            && traffic.services.get(&service.id).is_some_and(|it| it.active > 0);
        let is_suspect =
            all.max(warm) != Finding::Fine || may_hang || stored.verdict == AnswerVerdict::Doubtful;
        let is_cleared = warm == Finding::Fine && self.warm.requests >= SAMPLE;
        let has_recovered = self.warm.requests > self.warm.errors;
        let new = if has_recovered { &self.warm } else { &self.new };
        let answers = Answers {
            requests: new.requests,
            errors: new.errors,
            old_requests: old.requests,
            old_errors: old.errors,
            ..stored
        };
        // Tasks that hang end too few requests for the test.
        let never_answers =
            answers.has_only_errors() && self.warm.errors > 0 && error_rate(old) < 0.5;
        let verdict = match warm {
            Finding::Worse => AnswerVerdict::Worse,
            _ if is_suspect && !is_cleared && has_time => AnswerVerdict::Doubtful,
            _ if never_answers => AnswerVerdict::Worse,
            _ if new.requests == 0 => AnswerVerdict::Unobserved,
            _ if error_rate(new) <= MARGIN => AnswerVerdict::Good,
            _ => AnswerVerdict::Poor,
        };
        Answers { verdict, ..answers }
    }
}
