//! What there is to announce now: problems, and recent failures.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::{IncidentKind, Notice, NoticeCause};
use model::{Millis, ServiceId, Timestamp};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{causes, failures};
use crate::State;
use crate::released::level3;

/// An effect that begins this long after its cause was announced gets a notice of its own.
pub(super) const LATE_EFFECT: Millis = Millis::from_secs(120);
/// So do a service's incidents and crashes that outlast their cause by this long.
const AFTERMATH: Millis = Millis::from_secs(60);
/// Characters of a remedy, and of a summary before it only names further incidents.
pub(super) const MAX_TEXT: usize = 600;

/// The notice that tells of an incident.
#[derive(Debug)]
pub(super) struct Told {
    pub key: String,
    /// When the cause that the notice names was last seen.
    seen_at: Timestamp,
    /// It has been less than critical.
    was_mild: bool,
}

/// The notices that the present problems and failures call for.
#[derive(Default)]
pub(super) struct Current {
    /// By key.
    pub notices: BTreeMap<String, Notice>,
    /// The keys of notices that need no announcement, but have not ended if they are open.
    pub ongoing: BTreeSet<String>,
    /// By the key of each incident, and of crashes that are an effect.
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
    // A failed update outlasts the requests for which it has failed, so it has a record of its own.
    let mut updates = Vec::new();
    for (_, effects) in groups.iter_mut().filter(|it| it.0.topic == ProblemTopic::Requests) {
        updates.extend(effects.extract_if(.., |it| it.since.is_none()));
    }
    groups.extend(updates.into_iter().map(|it| (it, Vec::new())));
    // An update that is undone is over, and has been announced as a failure.
    groups.retain(|(it, _)| {
        it.severity >= ClusterHealth::Warning && it.topic != ProblemTopic::UndoneUpdate
    });
    let of_causes = BTreeSet::from_iter(groups.iter().map(|(it, _)| key_of(it)));
    for (cause, effects) in groups {
        let members = || [cause].into_iter().chain(effects.iter().copied());
        // Either end of a cut, any layer and any proxy of an app may be the first to notice it.
        let is_view = |it: &ClusterProblem| {
            it.topic == ProblemTopic::Cut || [it.topic, cause.topic] == [ProblemTopic::Requests; 2]
        };
        let mut views = vec![cause];
        views.extend(
            effects.iter().copied().filter(|it| is_view(it) && it.severity == cause.severity),
        );
        let is_of_cause = |it: &Notice| {
            it.kind == cause.kind
                && (it.kind != "service" || views.iter().any(|view| view.name == it.name))
        };
        // An incident stays with the notice that told of it, unless it has become worse.
        let telling = |problem: &ClusterProblem| {
            // Repeated crashes are critical only by their effects, which are announced themselves.
            if let Some(warning) =
                open.get(&key_at(problem, false)).filter(|_| is_of_crashes(problem))
            {
                return Some(warning);
            }
            let last = told.get(&problem.key)?;
            let notice = announced(&last.key, problem)
                .filter(|it| is_of_cause(it) || now.since(last.seen_at) < AFTERMATH);
            notice.filter(|it| !is_escalation(state, open, told, it, problem))
        };
        let of_cause = telling(cause)
            .or_else(|| views.iter().copied().find_map(|it| announced(&key_of(it), it)));
        // A service's warnings share their key, so one that goes on beside this cause is another.
        let first = of_cause.or_else(|| {
            members()
                .filter(|it| it.id == cause.id || it.since.is_some())
                .flat_map(|it| [key_at(it, false), key_at(it, true)])
                .filter(|key| has_record && !of_causes.contains(key))
                .find_map(|key| open.get(&key).filter(|it| it.escalates.is_none()))
        });
        for problem in members() {
            let key = match (telling(problem), of_cause) {
                (Some(notice), _) => notice.key.clone(),
                (None, Some(notice)) if is_news(notice, problem) => {
                    current.add(problem, problem, cause_of(problem), None, now)
                }
                (None, Some(notice)) if is_escalation(state, open, told, notice, problem) => {
                    current.add(problem, problem, cause_of(problem), first, now)
                }
                (None, Some(notice)) => notice.key.clone(),
                (None, None) => current.add(cause, problem, cause_of(cause), first, now),
            };
            let is_crash = problem.topic == ProblemTopic::Tasks && problem.task_id.is_some();
            let is_effect = open.get(&key).is_some_and(|it| it.name != problem.name);
            if problem.since.is_some() || (is_crash && is_effect) {
                let is_left_over = open.get(&key).is_some_and(|it| !is_of_cause(it));
                let last = told.get(&problem.key).filter(|_| is_left_over);
                let seen_at = last.map_or(now, |it| it.seen_at);
                let was_mild = problem.severity < ClusterHealth::Critical
                    || told.get(&problem.key).is_some_and(|it| it.was_mild);
                let told = Told { key: key.clone(), seen_at, was_mild };
                current.incidents.insert(problem.key.clone(), told);
            }
            current.ongoing.extend([key, key_of(problem)]);
            // A service that was down with a crash has not recovered while it keeps crashing.
            if is_of_crashes(problem) {
                current.ongoing.insert(hashed_key(problem, "", true));
            }
        }
    }
    if has_record {
        causes::leave_to_first(&mut current.notices, open);
        current.notices.values_mut().for_each(|it| causes::name_change(it, &failed));
        let needed = failed.iter().filter(|it| causes::is_needed(it, open, now));
        let in_doubt = open.values().filter(|it| causes::awaits_verdict(state, it));
        current.ongoing.extend(needed.copied().chain(in_doubt).map(|it| it.key.clone()));
    } else {
        for notice in current.notices.values_mut() {
            (notice.services, notice.outages, notice.requests, notice.cause) = Default::default();
        }
    }
    current
}

/// Whether an effect needs a notice of its own. The loss of a node is known sooner than a share of
/// failed requests, and does not say that visitors notice it.
fn is_news(notice: &Notice, effect: &ClusterProblem) -> bool {
    effect.since.is_some_and(|it| it.0 > notice.at + LATE_EFFECT)
        || notice.kind != "service"
            && notice.cause.is_none()
            && (effect.topic, effect.severity) == (ProblemTopic::Requests, ClusterHealth::Warning)
            && service_of(effect).is_some_and(|id| !notice.requests.contains(&id))
}

/// A cause is announced again only when it becomes critical, when it first takes a route down, and
/// when a route that was only degraded goes down.
fn is_escalation(
    state: &State,
    open: &BTreeMap<String, Notice>,
    told: &BTreeMap<String, Told>,
    notice: &Notice,
    problem: &ClusterProblem,
) -> bool {
    let is_routed = |id: &ServiceId| state.service(*id).is_some_and(|it| state.is_routed(&it.spec));
    let sent = || open.values().filter(|it| it.first_key() == notice.first_key());
    let outages = || sent().flat_map(|it| &it.outages);
    let was_degraded = |id| {
        told.get(&problem.key).is_some_and(|it| it.was_mild)
            || sent().any(|it| it.services.contains(&id))
    };
    let is_new_outage = notice.name != problem.name
        && service_of(problem).filter(is_routed).is_some_and(|id| {
            outages().all(|it| *it != id) && (!outages().any(is_routed) || was_degraded(id))
        });
    problem.severity == ClusterHealth::Critical && (!notice.critical || is_new_outage)
}

fn is_of_crashes(problem: &ClusterProblem) -> bool {
    problem.since.is_some() && problem.key.ends_with(IncidentKind::Crashes.name())
}

pub(super) fn service_of(problem: &ClusterProblem) -> Option<ServiceId> {
    problem.id.parse().ok().filter(|_| problem.kind == "service")
}

impl Current {
    /// Adds the problem to the notice of `cause`, and returns the key of that. `first` has
    /// announced the same cause.
    fn add(
        &mut self,
        cause: &ClusterProblem,
        problem: &ClusterProblem,
        origin: Option<NoticeCause>,
        first: Option<&Notice>,
        at: Timestamp,
    ) -> String {
        let critical = cause.severity == ClusterHealth::Critical;
        let notice = self.notices.entry(key_of(cause)).or_insert_with_key(|key| Notice {
            key: key.clone(),
            critical,
            escalates: first.filter(|_| critical).map(|it| it.first_key().clone()),
            kind: cause.kind.clone(),
            name: cause.name.clone(),
            remedy: format!("{:.MAX_TEXT$}", cause.remedy),
            at,
            cause: origin,
            ..Notice::default()
        });
        if problem.severity == ClusterHealth::Critical {
            notice.outages.extend(service_of(problem));
        }
        if (notice.cause.is_some() || notice.kind != "service")
            && problem.topic == ProblemTopic::Requests
        {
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
    key_at(problem, problem.severity == ClusterHealth::Critical)
}

fn key_at(problem: &ClusterProblem, critical: bool) -> String {
    // A node's causes are independent, and their remedies tell them apart. A service's alternate.
    let cause = match problem.since {
        Some(_) => problem.key.as_str(),
        None if problem.kind == "service" => "",
        // What follows the first sentence changes with the data that a lost node has.
        None if !problem.key.is_empty() && problem.topic != ProblemTopic::Cut => {
            problem.remedy.split(". ").next().unwrap_or_default()
        }
        None => problem.remedy.as_str(),
    };
    hashed_key(problem, cause, critical)
}

fn hashed_key(problem: &ClusterProblem, cause: &str, critical: bool) -> String {
    let cause = xxh3_64_with_seed(cause.as_bytes(), critical.into()) as u32;
    format!("{}/{}/{cause:08x}", problem.kind, problem.id)
}
