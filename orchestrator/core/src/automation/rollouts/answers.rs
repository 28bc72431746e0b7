//! Judges an update without a trial by the answers of its new tasks. The planner acts on the verdict.
//!
//! The old tasks may be gone before the first round, so the nodes' history stands in for them.
//! This decides which update is to blame. Whether a deploy has done harm is decided in `routes`.

mod changes;
mod endpoints;
mod history;
mod losses;
pub(super) mod routes;

use std::collections::{BTreeMap, BTreeSet};

use model::object::{AnswerBaseline, AnswerVerdict, Answers, RolloutState, Service, Task};
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats, ServiceTraffic, TrafficSteps};
use model::{Millis, NodeId, ServiceId, TaskState, Timestamp};

use self::changes::{fix_time, is_retried, other_changes, partner_start, starts};
use self::endpoints::{Change, Endpoints};
use self::history::{LARGE_SAMPLE, is_better, last_requests, requests_before, strictly};
use self::losses::DependencyLoss;
use super::analysis::error_rate;
use super::evidence::{Evidence, Round, SLOW_START, WARM_UP, allowed, figures, grade};
use crate::State;
use crate::automation::traffic::Traffic;
use crate::command::{Batch, Command};

/// So many requests describe a version.
const SAMPLE: u64 = 20;
/// This close to the start of a version, requests may have been held or lost for lack of a task.
const GAP: Millis = Millis::from_secs(90);
/// After so long without a request, no answer is expected.
const QUIET: Millis = Millis::from_secs(10);
/// A route with a request this shortly before a change has visitors.
const RECENT: Millis = Millis::from_secs(30);
/// If one in a hundred old responses took so many milliseconds, open requests may be long polls.
const LONG_POLL: f64 = 10_000.0;

/// What was measured of each update, by its service and its start. A new leader measures again.
#[derive(Debug, Default)]
pub(super) struct Updates(BTreeMap<(ServiceId, Timestamp), Window>);

#[derive(Debug, Default)]
struct Window {
    began: Timestamp,
    /// The last requests before the update; `None` until the nodes were asked.
    past: Option<RequestStats>,
    /// Those of the last moments before it.
    recent: RequestStats,
    /// It had requests then and also earlier, so a visitor is likely to return.
    is_steady: bool,
    old: RequestStats,
    /// Every request has failed since before the update.
    has_outage: bool,
    /// Every request has failed since some time after its start.
    has_new_outage: bool,
    /// The old tasks answer without errors only because they never ask their lost dependency.
    hides_outage: bool,
    old_overdue_percent: u64,
    /// Requests that were served around a gap. They show that the service worked, but not how well.
    served: u64,
    /// When an old task could last have been behind the answer of another service.
    mixed_at: Option<Timestamp>,
    /// The last start of another change that the answers depend on.
    changed_at: Option<Timestamp>,
    new: Evidence,
    /// Errors from before this measuring have left the update in doubt.
    inherits_errors: bool,
    requested_at: Option<Timestamp>,
    endpoints: Endpoints,
    /// Since when only new tasks answer, and are warm.
    warm_at: Option<Timestamp>,
}

/// Whether another request is to be expected. Visitors who have come steadily get more time for it.
fn expects_requests(
    is_steady: bool,
    last: Option<Timestamp>,
    began: Timestamp,
    now: Timestamp,
) -> bool {
    last.is_some_and(|it| now.since(it) < QUIET)
        || (is_steady && now < last.unwrap_or(began).max(began) + RECENT)
}

/// What is on record for the service's update or rollback.
fn recorded(service: &Service) -> Option<Answers> {
    service.rollout.as_ref()?.answers.as_deref().cloned()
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
            let stored = recorded(service).unwrap_or_default();
            let mut window =
                before.remove(&key).unwrap_or(Window { began: now, ..Window::default() });
            let witnesses = state.witnesses(service);
            let nodes = witnesses.iter().filter_map(|it| past.get(it)).flatten();
            let nodes = Vec::from_iter(nodes.map(|(_, steps)| steps));
            let learns_past = window.past.is_none() && !nodes.is_empty();
            if learns_past {
                let (history, served) =
                    last_requests(state, service, &nodes, stored.baseline, started_at);
                window.learn(history, served, &stored);
                window.inherit_from_route(state, service, now);
                window.recent = requests_before(&nodes, started_at, RECENT);
                let longer = requests_before(&nodes, started_at, GAP);
                window.is_steady = (1..longer.requests).contains(&window.recent.requests);
            }
            window.measure(state, service, traffic, now);
            let answers = window.judge(state, service, now);
            let gist = |it: &Answers| {
                (it.verdict, it.has_only_errors(), it.has_new_errors(), it.endpoint.is_some())
            };
            // An update that replaces this one needs its baseline.
            let is_first = learns_past && state.judges_answers(service);
            // An update that is resumed starts afresh.
            if !answers.are_worse() {
                self.0.insert(key, window);
            }
            if is_first || gist(&answers) != gist(&stored) {
                commands.push(Command::RecordAnswers { service: service.id, started_at, answers });
            }
        }
        (!commands.is_empty()).then_some(Batch { commands, base: None })
    }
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
fn has_found_outage(
    counted: &ServiceTraffic,
    baseline: AnswerBaseline,
    began: Timestamp,
    now: Timestamp,
) -> bool {
    counted.failing_for > Some(now.since(began))
        && match baseline {
            AnswerBaseline::Recent => true,
            AnswerBaseline::Since(end) => counted.failing_for < Some(now.since(end)),
            AnswerBaseline::Inherited => false,
        }
}

/// The errors of a failed attempt stand until better answers are seen.
fn retried(
    verdict: AnswerVerdict,
    new: RequestStats,
    stored: &Answers,
    expected: &RequestStats,
) -> (AnswerVerdict, RequestStats) {
    let new = if new.requests == 0 { figures(stored.requests, stored.errors) } else { new };
    let stands = verdict == AnswerVerdict::Unobserved
        || (verdict == AnswerVerdict::Poor && error_rate(&new) > allowed(expected));
    (if stands { AnswerVerdict::Worse } else { verdict }, new)
}

impl Window {
    /// The figures of the last rollout stand in for a history that is too short.
    fn learn(&mut self, history: RequestStats, served: u64, stored: &Answers) {
        let is_telling =
            history.requests >= SAMPLE.min(stored.old_requests) || history.errors >= OUTAGE_ERRORS;
        let (percent, past) = if !is_telling || stored.baseline == AnswerBaseline::Inherited {
            (stored.old_overdue_percent, figures(stored.old_requests, stored.old_errors))
        } else if history.overdue == 0 && history.exceeded_by(history.requests / 100) >= LONG_POLL {
            // Older agents do not count the requests that wait.
            (100, history)
        } else {
            ((100 * history.overdue).div_ceil(history.requests + history.overdue + 1), history)
        };
        self.served = served.min(LARGE_SAMPLE);
        (self.old_overdue_percent, self.past) = (percent, Some(past));
    }

    /// A release that has lost its pages has had no errors, and must not look better than its fix.
    fn inherit_from_route(&mut self, state: &State, service: &Service, now: Timestamp) {
        let revision = service.spec.stack().and_then(|it| state.stack(it)?.newest());
        let witnesses = state.witnesses(service).into_iter().filter_map(|it| state.service(it));
        let routes =
            witnesses.filter_map(|it| Some(&revision?.terms.routes.get(&it.spec.name)?.answers));
        for route in routes.filter(|it| it.baseline == AnswerBaseline::Inherited) {
            let earlier = figures(route.old_requests, route.old_errors);
            if self.past.as_ref().is_some_and(|it| error_rate(&earlier) > error_rate(it)) {
                self.past = Some(earlier);
                self.hides_outage = losses::last_loss(state, service, now).is_some();
            }
        }
    }

    fn measure(&mut self, state: &State, service: &Service, traffic: &Traffic, now: Timestamp) {
        let (mut old, mut new) = (RequestStats::default(), Round::default());
        let stored = recorded(service).unwrap_or_default();
        let starts = Vec::from_iter(starts(state, service));
        // Which task was behind the answer of another service is unknown, so all have to be warm.
        let last_start = starts.iter().copied().max().flatten();
        let all_since = last_start.filter(|_| !starts.contains(&None));
        let witnesses = state.witnesses(service);
        let counted = Vec::from_iter(witnesses.iter().filter_map(|it| traffic.services.get(it)));
        new.open = counted.iter().map(|it| it.uncounted).sum();
        new.overdue = last_start.map_or(0, |_| overdue(state, service, &counted));
        let is_behind = !witnesses.contains(&service.id);
        let is_old = |it: &Task| {
            it.status.state == TaskState::Running
                && !service.is_current(it.template)
                && !state.is_out_of_reach(it)
        };
        // An old task may itself be waiting for the verdict.
        if is_behind
            && now < last_start.unwrap_or(self.began) + GAP
            && state.tasks_of(service.id).any(|it| is_old(it))
        {
            (self.mixed_at, self.new) = (Some(now), Evidence::default());
        }
        let is_mixed = self.mixed_at.is_some_and(|it| now <= it + traffic.span);
        self.changed_at =
            self.changed_at.max(partner_start(state, service)).max(fix_time(state, service, now));
        let partner = self.changed_at;
        self.new.note_waits(&new, now);
        self.new.is_indirect = is_behind || partner.is_some();
        let is_warm = |since: Option<Timestamp>| {
            let since = since.map(|it| it.max(partner.unwrap_or_default()));
            since.is_some_and(|it| self.new.warm_at(it) + traffic.span <= now)
        };
        new.is_warm = is_warm(all_since);
        let has_old = state.tasks_of(service.id).any(|it| is_old(it) && state.serves(it));
        self.warm_at = (new.is_warm && !has_old).then(|| self.warm_at.unwrap_or(now));
        for (task, stats) in witnesses.iter().flat_map(|it| traffic.of_tasks(state, *it)) {
            let (is_own, stats) = (task.service == service.id, &strictly(stats));
            if is_own && !service.is_current(task.template) {
                if stored.baseline == AnswerBaseline::Recent
                    || state.has_previous_version(service, task)
                {
                    old.add(stats, None);
                }
            } else if is_own || (last_start.is_some() && !is_mixed) {
                new.ended.add(stats, None);
                let since = if is_own { task.status.running_since } else { all_since };
                if is_warm(since) {
                    new.warm.add(stats, None);
                }
            }
        }
        let began = service.rollout.as_ref().map_or(now, |it| it.started_at);
        self.has_outage |=
            [&old, &self.old, &new.ended, &self.new.all].iter().all(|it| it.errors >= it.requests)
                && counted.iter().any(|it| has_found_outage(it, stored.baseline, began, now));
        self.has_new_outage |=
            counted.iter().any(|it| it.failing_for.is_some_and(|it| it < now.since(began)));
        let takes_doubt_over = stored.verdict == AnswerVerdict::Doubtful && now == self.began;
        if takes_doubt_over || counted.iter().any(|it| it.requests + it.active > 0) {
            self.requested_at = Some(now);
        }
        self.inherits_errors |= takes_doubt_over && stored.errors > 0;
        let began = last_start.unwrap_or(now).max(self.began);
        self.new.has_traffic =
            self.inherits_errors || expects_requests(self.is_steady, self.requested_at, began, now);
        // A round without figures says nothing of the requests that were open.
        if !counted.is_empty() {
            let baseline = self.expected(&self.baseline(state, service));
            self.new.add(&new, &baseline, now);
            self.endpoints.read(&counted, now);
        }
        self.old.add(&old, None);
    }

    /// What the new version is held to. Without a sample, one that worked is expected to go on so.
    fn expected(&self, old: &RequestStats) -> RequestStats {
        if old.errors == 0 { figures(old.requests.max(self.served), 0) } else { old.clone() }
    }

    /// What visitors saw before the update. The deploy itself may break the old tasks, so their later
    /// errors count only if there is no history and nothing else changes.
    fn baseline(&self, state: &State, service: &Service) -> RequestStats {
        let stored = recorded(service).unwrap_or_default();
        let mut past =
            self.past.clone().unwrap_or_else(|| figures(stored.old_requests, stored.old_errors));
        if self.has_outage && past.errors < past.requests.max(OUTAGE_ERRORS) {
            past = figures(OUTAGE_ERRORS, OUTAGE_ERRORS);
        }
        if self.hides_outage {
            return past;
        }
        // The history is too coarse to show that an outage had just ended.
        let served = self.old.requests.saturating_sub(self.old.errors);
        if error_rate(&past) >= 0.5
            && (1..=self.new.all.errors).contains(&self.new.all.requests)
            && (served > 0 || (self.has_new_outage && !self.has_outage))
        {
            return figures(served, 0);
        }
        let stands_in =
            past.requests + self.served == 0 && other_changes(state, service).next().is_none();
        let confirms =
            self.old.requests > past.requests && error_rate(&self.old) <= error_rate(&past);
        if stands_in || confirms || is_better(&past, &self.old) { self.old.clone() } else { past }
    }

    fn judge(&self, state: &State, service: &Service, now: Timestamp) -> Answers {
        let stored = recorded(service).unwrap_or_default();
        let old = self.baseline(state, service);
        let newest = starts(state, service)
            .chain([self.mixed_at, self.changed_at])
            .flatten()
            .fold(self.began, Ord::max);
        let percent =
            if self.past.is_some() { self.old_overdue_percent } else { stored.old_overdue_percent };
        let (expected, usual) = (self.expected(&old), percent as f64 / 100.0);
        let (mut verdict, mut new) = self.new.judge(&expected, usual, newest, now);
        if is_retried(service) {
            (verdict, new) = retried(verdict, new, &stored, &expected);
        }
        let began = service.rollout.as_ref().map_or(now, |it| it.started_at);
        let last_old = if self.old.requests >= OUTAGE_ERRORS { &self.old } else { &self.recent };
        let loss = DependencyLoss::of(state, service, &stored, began, now);
        if verdict == AnswerVerdict::Worse && loss.explains(&new, last_old) {
            verdict = AnswerVerdict::Poor;
        }
        // A version that keeps nobody waiting passes no such excuse on to the next.
        let is_prompt = verdict == AnswerVerdict::Good && !self.new.has_open_requests();
        let answers = Answers {
            verdict,
            // A long response may fail in a later round than it was counted in.
            requests: new.requests.max(new.errors),
            errors: new.errors,
            old_requests: old.requests.max(old.errors),
            old_errors: old.errors,
            old_overdue_percent: if is_prompt { 0 } else { percent },
            predates_loss: loss.follows_baseline && verdict != AnswerVerdict::Good,
            endpoint: None,
            ..stored
        };
        if !state.judges_answers(service) {
            return Answers { verdict: grade(&new), ..answers };
        }
        // What a version has broken that never served does not excuse the next.
        let withdrawn = service.outcomes.withdrawn.filter(|(_, until)| *until >= began);
        let began = withdrawn.map_or(began, |(from, _)| from);
        let has_lost_neighbour = losses::has_lost_neighbour(state, service);
        let (warm_at, is_retried) = (self.warm_at, is_retried(service));
        let change = Change { began, start: newest, warm_at, has_lost_neighbour, is_retried };
        self.endpoints.judge(state, answers, &change, now)
    }
}
