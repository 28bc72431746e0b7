//! What there is to announce now: problems, and recent failures.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::{Notice, NoticeCause};
use model::{Millis, ServiceId, Timestamp};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{causes, failures};
use crate::State;
use crate::released::level3;

/// An effect that begins this long after its cause was announced gets a notice of its own.
pub(super) const LATE_EFFECT: Millis = Millis::from_secs(120);
/// So does a service's incident that outlasts its cause by this long.
const AFTERMATH: Millis = Millis::from_secs(60);
/// Characters of a remedy, and of a summary before it only names further incidents.
pub(super) const MAX_TEXT: usize = 600;

/// The notice that tells of an incident.
#[derive(Debug)]
pub(super) struct Told {
    pub key: String,
    /// When the cause that the notice names was last seen.
    seen_at: Timestamp,
}

/// The notices that the present problems and failures call for.
#[derive(Default)]
pub(super) struct Current {
    /// By key.
    pub notices: BTreeMap<String, Notice>,
    /// The keys of notices that need no announcement, but have not ended if they are open.
    pub ongoing: BTreeSet<String>,
    /// By the key of each incident.
    pub incidents: BTreeMap<String, Told>,
}

/// `problems` come worst first. `told` is the last assessment's [`Current::incidents`].
pub(super) fn current(
    state: &State,
    problems: &[ClusterProblem],
    open: &BTreeMap<String, Notice>,
    told: &BTreeMap<String, Told>,
    now: Timestamp,
) -> Current {
    let recent = failures::recent(state, problems, open, now);
    let failed = causes::failures(open, &recent);
    let cause_of = |it: &ClusterProblem| causes::of_problem(state, &failed, open, it, now);
    // Requests that outlast the failure that told of them count as unannounced.
    let announced = |key: &String, problem: &ClusterProblem| {
        open.get(key).filter(|it| {
            it.told_by.is_none()
                || problem.topic != ProblemTopic::Requests
                || it.cause == cause_of(problem)
        })
    };
    let notices = recent.iter().map(|it| (it.key.clone(), it.clone())).collect();
    let mut current = Current { notices, ..Current::default() };
    // Without a record of what a notice has told, each problem needs its own.
    let has_record = !level3::omits_incidents(state);
    let mut groups = if has_record {
        ClusterProblem::grouped(problems)
    } else {
        problems.iter().map(|it| (it, Vec::new())).collect()
    };
    // An update that is undone is over, and has been announced as a failure.
    groups.retain(|(it, _)| {
        it.severity >= ClusterHealth::Warning && it.topic != ProblemTopic::UndoneUpdate
    });
    for (cause, effects) in groups {
        let is_of_cause =
            |it: &Notice| it.kind == cause.kind && (it.kind != "service" || it.name == cause.name);
        // An incident stays with the notice that told of it, unless it has become worse.
        let telling = |problem: &ClusterProblem| {
            let last = told.get(&problem.key)?;
            let notice = announced(&last.key, problem)
                .filter(|it| is_of_cause(it) || now.since(last.seen_at) < AFTERMATH);
            notice.filter(|it| {
                (it.critical || problem.severity < ClusterHealth::Critical) && !hides(it, problem)
            })
        };
        // Either end of a cut, and any layer, may be the first to notice it.
        let cuts = effects
            .iter()
            .filter(|it| it.topic == ProblemTopic::Cut && it.severity == cause.severity);
        let mut views = [cause].into_iter().chain(cuts.copied());
        let of_cause = telling(cause).or_else(|| views.find_map(|it| announced(&key_of(it), it)));
        for problem in [cause].into_iter().chain(effects.iter().copied()) {
            let is_news = of_cause.is_some_and(|notice| {
                problem.since.is_some_and(|since| since.0 > notice.at + LATE_EFFECT)
                    || hides(notice, problem)
                    || (problem.id != cause.id
                        && service_of(problem).is_some_and(|it| !notice.services.contains(&it)))
            });
            let key = match (telling(problem), of_cause) {
                (Some(notice), _) => notice.key.clone(),
                _ if is_news => current.add(problem, problem, cause_of(problem), now),
                (None, Some(notice)) => notice.key.clone(),
                (None, None) => current.add(cause, problem, cause_of(cause), now),
            };
            if problem.since.is_some() {
                let is_left_over = open.get(&key).is_some_and(|it| !is_of_cause(it));
                let last = told.get(&problem.key).filter(|_| is_left_over);
                let seen_at = last.map_or(now, |it| it.seen_at);
                current.incidents.insert(problem.key.clone(), Told { key: key.clone(), seen_at });
            }
            current.ongoing.extend([key, key_of(problem)]);
        }
    }
    if has_record {
        causes::leave_to_first(&mut current.notices, open);
        current.notices.values_mut().for_each(|it| causes::name_change(it, &failed));
        let needed = failed.iter().filter(|it| causes::is_needed(it, open, now));
        current.ongoing.extend(needed.map(|it| it.key.clone()));
    } else {
        for notice in current.notices.values_mut() {
            (notice.services, notice.outages, notice.cause) = Default::default();
        }
    }
    current
}

/// Whether the problem is an outage that the notice of another service has not reported.
fn hides(notice: &Notice, problem: &ClusterProblem) -> bool {
    problem.severity == ClusterHealth::Critical
        && notice.kind == "service"
        && notice.name != problem.name
        && service_of(problem).is_some_and(|it| !notice.outages.contains(&it))
}

pub(super) fn service_of(problem: &ClusterProblem) -> Option<ServiceId> {
    problem.id.parse().ok().filter(|_| problem.kind == "service")
}

impl Current {
    /// Adds the problem to the notice of `cause`, and returns the key of that.
    fn add(
        &mut self,
        cause: &ClusterProblem,
        problem: &ClusterProblem,
        origin: Option<NoticeCause>,
        at: Timestamp,
    ) -> String {
        let notice = self.notices.entry(key_of(cause)).or_insert_with_key(|key| Notice {
            key: key.clone(),
            critical: cause.severity == ClusterHealth::Critical,
            kind: cause.kind.clone(),
            name: cause.name.clone(),
            remedy: format!("{:.MAX_TEXT$}", cause.remedy),
            at,
            cause: origin,
            ..Notice::default()
        });
        if cause.kind == "service" && problem.severity == ClusterHealth::Critical {
            notice.outages.extend(service_of(problem));
        }
        if notice.cause.is_some() && problem.topic == ProblemTopic::Requests {
            notice.requests.extend(service_of(problem));
        }
        notice.services.extend(service_of(problem));
        let whole = [&*notice.summary, &problem.summary].join(" ");
        let fits = notice.summary.is_empty() || whole.chars().count() <= MAX_TEXT;
        // A lost node may take more services' tasks than a notice can list, but incidents must be named.
        if !fits && problem.since.is_some() {
            let what = match (problem.topic, problem.severity) {
                (ProblemTopic::Requests, ClusterHealth::Critical) => "fails most requests",
                (ProblemTopic::Requests, _) => "fails some requests",
                _ => "keeps failing",
            };
            notice.summary = format!("{} {} {what}.", notice.summary, problem.name);
        } else if notice.summary.chars().count() < MAX_TEXT {
            notice.summary = format!("{:.MAX_TEXT$}", whole.trim());
        }
        notice.key.clone()
    }
}

fn key_of(problem: &ClusterProblem) -> String {
    // A lasting warning must not hide the beginning or the end of an outage.
    let critical = problem.severity == ClusterHealth::Critical;
    // A node's causes are independent, and their remedies tell them apart. A service's alternate.
    let cause = match problem.since {
        Some(_) => problem.key.as_str(),
        None if problem.kind == "service" => "",
        None => problem.remedy.as_str(),
    };
    let cause = xxh3_64_with_seed(cause.as_bytes(), critical.into()) as u32;
    format!("{}/{}/{cause:08x}", problem.kind, problem.id)
}
