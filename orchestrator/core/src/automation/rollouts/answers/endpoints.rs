//! Finds a method and path that was served before a change, and has only failed since.
//!
//! An error rate misses that: the endpoint may get few of the requests, or another may have failed before.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{AnswerVerdict, Answers};
use model::wire::traffic::{EndpointTraffic, OUTAGE_ERRORS, ServiceTraffic};
use model::{Millis, Timestamp};

use super::{RECENT, SLOW_START};
use crate::State;
use crate::automation::traffic::DEAD_ROUTE;

/// Fewer failures in a row may be one visitor's retries.
const BROKEN: u64 = 5;
/// Failures that are closer together may be those of one page view.
const SPREAD: Millis = Millis::from_secs(5);
/// The longest wait for a further request to a failing endpoint, from the start of the newest task.
const MAX_DOUBT: Millis = Millis::from_secs(150);

/// The ages in two rounds give times that differ by up to this.
const JITTER: Millis = Millis::from_secs(1);

/// The route and the name of an endpoint.
type Key = (String, String);

#[derive(Debug, Default)]
pub(super) struct Endpoints {
    /// Of those whose last requests have failed.
    streaks: BTreeMap<Key, Streak>,
    /// The last success, and how many failures in a row other nodes had when it became known. Those
    /// nodes go on counting.
    ended: BTreeMap<Key, (Timestamp, u64)>,
}

/// The failures of an endpoint on all nodes, since any of them last served it.
#[derive(Debug)]
struct Streak {
    served_at: Timestamp,
    first: Timestamp,
    last: Timestamp,
    failures: u64,
    /// How many it had when it was first read.
    found_with: u64,
    is_flaky: bool,
    /// With its route, if there are several.
    name: String,
}

/// What an endpoint's failures are held against.
pub(super) struct Change {
    /// Failures that began earlier are not its fault.
    pub(super) began: Timestamp,
    /// The start of its newest task.
    pub(super) start: Timestamp,
    /// Since when only new tasks answer, and have had their warm-up.
    pub(super) warm_at: Option<Timestamp>,
    /// A service that the endpoint may need lacks a replica for want of a node.
    pub(super) has_lost_neighbour: bool,
    /// It has failed by its answers before, and is judged again.
    pub(super) is_retried: bool,
}

impl Endpoints {
    pub(super) fn read(&mut self, counted: &[&ServiceTraffic], now: Timestamp) {
        let mut reports = Vec::from_iter(counted.iter().flat_map(|it| &it.endpoints));
        reports.sort_by_key(|it| it.unserved_for);
        let (mut served, mut streaks) = (BTreeMap::new(), BTreeMap::<_, Streak>::new());
        let key = |it: &EndpointTraffic| (it.rule.clone(), it.name.clone());
        let flaky = BTreeSet::from_iter(reports.iter().filter(|it| it.is_flaky).map(|it| key(it)));
        let is_shared = counted.iter().map(|it| it.routes.len()).sum::<usize>() > 1;
        let mut overlapping = BTreeMap::<_, u64>::new();
        for report in &reports {
            let served_at = *served.entry(key(report)).or_insert(now - report.unserved_for);
            let (first, last) = (now - report.failing_for, now - report.idle_for);
            if report.failures == 0 {
                continue;
            }
            let is_flaky = flaky.contains(&key(report));
            let EndpointTraffic { name, rule, .. } = report;
            let name = if is_shared { format!("{name} of {rule}") } else { name.clone() };
            if first < served_at {
                let count = overlapping.entry(key(report)).or_default();
                *count = report.failures.saturating_add(*count);
            }
            let first = first.max(served_at);
            let new = Streak { served_at, first, last, failures: 0, found_with: 0, is_flaky, name };
            let sum = streaks.entry(key(report)).or_insert(new);
            (sum.first, sum.last) = (sum.first.min(first), sum.last.max(last));
            sum.failures = report.failures.saturating_add(sum.failures);
        }
        let before = std::mem::take(&mut self.ended);
        for (name, count) in overlapping {
            let Some(streak) = streaks.get_mut(&name) else { continue };
            let known = before.get(&name).filter(|it| it.0 + JITTER >= streak.served_at);
            let ended = known.copied().unwrap_or((streak.served_at, count));
            streak.failures = streak.failures.saturating_sub(ended.1.min(count));
            self.ended.insert(name, ended);
        }
        streaks.retain(|_, it| it.failures > 0);
        for (name, new) in &mut streaks {
            new.found_with = self.streaks.get(name).map_or(new.failures, |old| old.found_with);
        }
        self.streaks = streaks;
    }

    /// `answers`, which are those of all requests, unless one endpoint is worse.
    pub(super) fn judge(
        &self,
        state: &State,
        answers: Answers,
        change: &Change,
        now: Timestamp,
    ) -> Answers {
        let judged = self.streaks.values().filter_map(|it| {
            // One failure before the change says nothing, unless most requests failed then.
            let is_stray = it.first < change.began
                && it.found_with == 1
                && 2 * answers.old_errors < answers.old_requests;
            let changed =
                || state.nodes().map(|it| &it.status).filter(|node| node.since >= it.served_at);
            let is_excused = change.has_lost_neighbour && changed().any(|it| !it.takes_orders());
            let is_new = (it.first >= change.began || is_stray) && !is_excused;
            let restarted_at = changed().map(|it| it.since + SLOW_START).fold(it.first, Ord::max);
            let has_lasted =
                change.warm_at.is_some_and(|at| at.max(restarted_at) + SPREAD <= it.last);
            let expects_more = now < (it.last + RECENT).min(change.start + MAX_DOUBT);
            // Where requests have failed before, a few in a row may be chance, so more are awaited.
            let enough = if is_stray || it.is_flaky && expects_more { DEAD_ROUTE } else { BROKEN };
            // The failures of the last attempt stand until the endpoint is served.
            let stands = change.is_retried && is_new && it.failures >= BROKEN;
            let verdict = if is_new && has_lasted && it.failures >= enough
                || stands && now >= change.start + RECENT
            {
                AnswerVerdict::Worse
            } else if stands || is_new && expects_more {
                AnswerVerdict::Doubtful
            } else {
                let goes_on = if is_new {
                    change.warm_at.is_some_and(|at| at < it.last)
                } else {
                    it.last > change.start
                };
                (goes_on && it.failures >= OUTAGE_ERRORS).then_some(AnswerVerdict::Poor)?
            };
            Some((verdict, it.failures, &it.name))
        });
        let worst = judged.max_by_key(|(verdict, failures, _)| (severity(*verdict), *failures));
        let Some((verdict, errors, name)) =
            worst.filter(|(verdict, ..)| severity(*verdict) > severity(answers.verdict))
        else {
            return answers;
        };
        Answers { verdict, requests: errors, errors, endpoint: Some(name.clone()), ..answers }
    }
}

fn severity(verdict: AnswerVerdict) -> u8 {
    match verdict {
        AnswerVerdict::Unobserved | AnswerVerdict::Good => 0,
        AnswerVerdict::Poor => 1,
        AnswerVerdict::Doubtful => 2,
        AnswerVerdict::Worse => 3,
    }
}
