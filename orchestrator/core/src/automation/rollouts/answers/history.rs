//! Reads from the nodes' history how a service answered before a change.

use std::collections::BTreeMap;

use model::object::{AnswerBaseline, IncidentKind, Service};
use model::wire::traffic::{OUTAGE_ERRORS, RequestStats, TrafficSteps};
use model::{Millis, ServiceId, Timestamp};

use super::{GAP, LONG_POLL, SAMPLE, WARM_UP, error_rate};
use crate::State;

/// Rare errors need so many requests.
pub(super) const LARGE_SAMPLE: u64 = 100;
/// Errors that began so shortly before a change, and that `status` does not report, may be over.
/// The history is too coarse to tell, so they excuse nothing.
const BLIP: Millis = Millis::from_secs(60);

/// When each version of the service, or of another in its stack, began to run before `until`.
fn version_starts(
    state: &State,
    service: &Service,
    until: Timestamp,
) -> Vec<(ServiceId, Timestamp)> {
    let mut firsts = BTreeMap::<_, Timestamp>::new();
    let related = state
        .siblings(service)
        .chain([service])
        .filter(|it| it.job.is_none() && !it.settings.is_scheduled);
    for task in related.flat_map(|it| state.tasks_of(it.id)).filter(|it| it.restarts.in_window == 0)
    {
        if let Some(start) = task.status.running_since.filter(|it| *it < until) {
            let first = firsts.entry((task.service, task.template)).or_insert(start);
            *first = start.min(*first);
        }
    }
    firsts.into_iter().map(|((id, _), start)| (id, start)).collect()
}

/// The old version's last requests outside any gap, and how many were served at other times.
/// No more steps than make a sample: a good hour must not hide the outage that the update is to end.
pub(super) fn last_requests(
    state: &State,
    service: &Service,
    nodes: &[&TrafficSteps],
    baseline: AnswerBaseline,
    until: Timestamp,
) -> (RequestStats, u64) {
    let (mut steps, mut sum, mut served) = (TrafficSteps::new(), RequestStats::default(), 0);
    for (start, stats) in nodes.iter().flat_map(|it| it.range(..=until.0 / 1_000)) {
        steps.entry(*start).or_default().add(&strictly(stats), None);
    }
    let since = match baseline {
        AnswerBaseline::Since(end) => end + WARM_UP,
        AnswerBaseline::Recent | AnswerBaseline::Inherited => Timestamp::default(),
    };
    let is_clean = |it: &RequestStats| it.errors + it.overdue == 0 && it.exceeded_by(0) < LONG_POLL;
    let incident = state.incident((service.id.0, IncidentKind::Errors));
    let is_brief = incident.is_none_or(|it| it.since >= until);
    let gaps =
        Vec::from_iter(version_starts(state, service, until).into_iter().map(|(id, start)| {
            let clean = steps
                .range(start.0 / 1_000 + 1..)
                .find(|(_, it)| is_clean(it) && !it.latency.is_empty());
            let end = clean.map_or(start + GAP, |(seconds, _)| Timestamp(seconds * 1_000));
            // Errors that `status` reports have outlasted the gap.
            let lasting = incident.map(|it| it.since.max(start) + WARM_UP).filter(|it| *it < until);
            (id, start, end.min(start + GAP).min(lasting.unwrap_or(end)))
        }));
    for (seconds, stats) in steps.iter().rev() {
        let at = Timestamp(seconds * 1_000);
        let is_steady = gaps
            .iter()
            .all(|&(id, start, end)| end <= at || (id != service.id && at + GAP < start));
        let are_rare = sum.errors.max(stats.errors) < OUTAGE_ERRORS;
        if at < since || !is_steady {
            // A version that has mostly failed must not look better than its hotfix.
            served += if error_rate(stats) < 0.5 { stats.requests - stats.errors } else { 0 };
        } else if is_better(&sum, stats) && is_brief && until.since(at) <= BLIP {
            sum = stats.clone();
        } else if is_better(stats, &sum) || is_better(&sum, stats) {
            break;
        } else if sum.requests < if are_rare { LARGE_SAMPLE } else { SAMPLE } {
            sum.add(stats, None);
        }
    }
    // Retries count as errors, but not as requests.
    sum.errors = sum.errors.min(sum.requests);
    (sum, served)
}

pub(super) fn requests_before(
    nodes: &[&TrafficSteps],
    until: Timestamp,
    span: Millis,
) -> RequestStats {
    let (from, mut sum) = (until.0.saturating_sub(span.0), RequestStats::default());
    for (_, stats) in nodes.iter().flat_map(|it| it.range(from / 1_000..=until.0 / 1_000)) {
        sum.add(stats, None);
    }
    sum
}

/// Whether `stats` lacks most of the errors that the rate of `than` would predict. Single errors
/// predict nothing.
pub(super) fn is_better(than: &RequestStats, stats: &RequestStats) -> bool {
    than.errors >= OUTAGE_ERRORS
        && error_rate(than) * stats.requests as f64 >= (2 * stats.errors + OUTAGE_ERRORS) as f64
}

/// Between two versions, an unfinished response counts as an error: pauses that are meant cancel out.
pub(super) fn strictly(stats: &RequestStats) -> RequestStats {
    RequestStats { errors: stats.errors + stats.unfinished, ..stats.clone() }
}
