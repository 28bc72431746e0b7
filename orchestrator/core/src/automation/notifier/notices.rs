//! What there is to announce now: problems, and recent failures.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::{ClusterHealth, ClusterProblem};
use model::object::{
    DeployOutcome, Notice, NoticeStatus, RolloutState, RunProblemKind, Service, StackRevision,
};
use model::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{State, outcomes};

/// A deploy that began earlier than this is not reported.
const RECENT: Millis = Millis::from_secs(86_400);
/// How long the tasks of a deploy may fail before it counts as failed.
const RECOVERY: Millis = Millis::from_secs(60);
/// An effect that begins this long after its cause was announced gets a notice of its own.
const LATE_EFFECT: Millis = Millis::from_secs(120);
/// So does a service's incident that outlasts its cause by this long.
const AFTERMATH: Millis = Millis::from_secs(60);
/// Characters of a summary, and of a remedy.
const MAX_TEXT: usize = 600;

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
    let notices = failures(state, open, now).into_iter().map(|it| (it.key.clone(), it)).collect();
    let mut current = Current { notices, ..Current::default() };
    let groups = ClusterProblem::grouped(problems).into_iter();
    for (cause, effects) in groups.filter(|(it, _)| it.severity >= ClusterHealth::Warning) {
        let is_of_cause =
            |it: &Notice| it.kind == cause.kind && (it.kind != "service" || it.name == cause.name);
        // An incident stays with the notice that told of it, unless it has become worse.
        let telling = |problem: &ClusterProblem| {
            let last = told.get(&problem.key)?;
            let notice = open
                .get(&last.key)
                .filter(|it| is_of_cause(it) || now.since(last.seen_at) < AFTERMATH);
            notice.filter(|it| it.critical || problem.severity < ClusterHealth::Critical)
        };
        // Either end of a cut, and any layer, may be the first to notice it.
        let cuts = effects.iter().filter(|it| is_cut(it) && it.severity == cause.severity);
        let mut views = [cause].into_iter().chain(cuts.copied());
        let of_cause = telling(cause).or_else(|| views.find_map(|it| open.get(&key_of(it))));
        for problem in [cause].into_iter().chain(effects.iter().copied()) {
            let is_news = of_cause.is_some_and(|notice| {
                problem.since.is_some_and(|since| since.0 > notice.at + LATE_EFFECT)
                    || (problem.kind == "service"
                        && problem.id != cause.id
                        && omits(notice, problem))
            });
            let key = match (telling(problem), of_cause) {
                (Some(notice), _) => notice.key.clone(),
                _ if is_news => current.add(problem, problem, now),
                (None, Some(notice)) => notice.key.clone(),
                (None, None) => current.add(cause, problem, now),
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
    current
}

/// Whether the problem is one of the path between nodes.
pub(crate) fn is_cut(problem: &ClusterProblem) -> bool {
    problem.key.contains("/cut-")
}

/// Whether the notice of a cause says nothing about the service of this effect.
fn omits(notice: &Notice, effect: &ClusterProblem) -> bool {
    // A lost node may take more services' tasks than a notice can list.
    let may_be_cut_off = effect.since.is_none() && notice.summary.chars().count() >= MAX_TEXT;
    let mentions = [": ", " has crashed "].map(|rest| format!(" {}{rest}", effect.name));
    !may_be_cut_off && !mentions.iter().any(|it| notice.summary.contains(it.as_str()))
}

impl Current {
    /// Adds the problem to the notice of `cause`, and returns the key of that.
    fn add(&mut self, cause: &ClusterProblem, problem: &ClusterProblem, at: Timestamp) -> String {
        let notice = self.notices.entry(key_of(cause)).or_insert_with_key(|key| Notice {
            key: key.clone(),
            critical: cause.severity == ClusterHealth::Critical,
            kind: cause.kind.clone(),
            name: cause.name.clone(),
            remedy: format!("{:.MAX_TEXT$}", cause.remedy),
            at,
            ..Notice::default()
        });
        notice.summary =
            format!("{:.MAX_TEXT$}", [&*notice.summary, &problem.summary].join(" ").trim());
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

/// Each is announced, even if its problem is over before anyone would be told. A failed deploy and
/// the updates that it has left paused are one failure, and the first to be known tells of it.
fn failures(state: &State, open: &BTreeMap<String, Notice>, now: Timestamp) -> Vec<Notice> {
    let since = state.channels().map(|it| it.created_at).min().unwrap_or(now).max(now - RECENT);
    let mut found = Vec::new();
    let mut add = |kind: &str, name: &str, event: String, summary: String| {
        let command = if kind == "stack" { "stack history" } else { "explain" };
        found.push(Notice {
            key: format!("{kind}/{name}/{event}"),
            status: NoticeStatus::Failed,
            critical: true,
            kind: kind.to_owned(),
            name: name.to_owned(),
            summary: format!("{summary:.MAX_TEXT$}"),
            remedy: format!("See `swarmctl {command} {name}`."),
            at: now,
        });
    };
    let (mut standing, mut covered) = (Vec::new(), BTreeSet::new());
    for stack in state.stacks() {
        for revision in stack.revisions.iter().filter(|it| it.at >= since) {
            let Some((outcome, mut summary)) = failed_deploy(state, &stack.name, revision, now)
            else {
                continue;
            };
            let names = || revision.request.services.iter().map(|it| &it.name);
            let told =
                names().find_map(|it| open.get(&format!("service/{it}/update/{}", revision.at.0)));
            if let Some(told) = told.filter(|_| outcome == DeployOutcome::Failed) {
                standing.push(told.clone());
                continue;
            }
            for service in names().filter_map(|it| state.service_named(it)) {
                let rollout = service.rollout.as_ref().filter(|it| it.started_at == revision.at);
                if rollout.is_some_and(|it| it.state == RolloutState::Paused && !it.undid_itself) {
                    summary = format!("{summary} The update of {} is paused.", service.spec.name);
                    covered.insert(service.id);
                }
            }
            add("stack", &stack.name, format!("deploy/{}", revision.at.0), summary);
        }
    }
    for service in state.live_services() {
        let name = &service.spec.name;
        if let Some(rollout) = service.rollout.as_ref().filter(|it| it.started_at >= since)
            && !covered.contains(&service.id)
            && (rollout.undid_itself || rollout.state == RolloutState::Paused)
        {
            let what = if rollout.undid_itself { "failed and is rolled back" } else { "is paused" };
            let summary = format!("An update of {name} {what}.{}", last_error(state, [service]));
            add("service", name, format!("update/{}", rollout.started_at.0), summary);
        }
        if let Some(run) =
            service.run_problem().filter(|it| it.at >= since && it.kind == RunProblemKind::Failed)
        {
            // One notice for all failures in a row.
            let event = format!("run/{}", service.last_success().unwrap_or_default().0);
            add("service", name, event, format!("A run of {name} failed: {}.", run.detail));
        }
    }
    found.extend(standing);
    found
}

fn failed_deploy(
    state: &State,
    stack: &str,
    revision: &StackRevision,
    now: Timestamp,
) -> Option<(DeployOutcome, String)> {
    let may_recover = now.since(revision.at) < RECOVERY;
    let outcome =
        if may_recover { revision.outcome } else { outcomes::of_revision(state, revision, now) }?;
    let what = match outcome {
        DeployOutcome::Failed => "failed",
        DeployOutcome::RolledBack => "was rolled back",
        DeployOutcome::Pending | DeployOutcome::Served | DeployOutcome::Superseded => return None,
    };
    let by = revision.author.as_ref().map(|it| format!(" by {it}")).unwrap_or_default();
    let services = revision.request.services.iter().filter_map(|it| state.service_named(&it.name));
    let cause = last_error(state, services.filter(|it| it.meta.updated_at >= revision.at));
    let summary =
        format!("The deploy of {stack} (revision {}{by}) {what}.{cause}", revision.number);
    Some((outcome, summary))
}

/// A sentence to append, or nothing.
pub(crate) fn last_error<'a>(
    state: &State,
    services: impl IntoIterator<Item = &'a Arc<Service>>,
) -> String {
    let failed = services.into_iter().filter_map(|service| {
        // An exit with 0 outdates earlier errors, unless the tasks are meant to complete.
        let last = state.last_failure(service.id);
        last.filter(|it| {
            service.job.is_some()
                || state.last_exit(service.id).is_some_and(|exit| exit.id == it.id)
        })
    });
    let last = failed.max_by_key(|it| it.status.since);
    last.map(|it| format!(" Last error: {}.", it.status.error.trim())).unwrap_or_default()
}
