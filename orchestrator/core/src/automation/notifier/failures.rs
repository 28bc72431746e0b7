//! The notices of failed deploys, updates and runs. Each is announced, even if it leaves no problem.
//!
//! A deploy and the updates that fail in it are one failure. A failure and the problem that it
//! leaves are one cause, and the first to be known tells of it. No outage goes unreported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::{
    Answers, DeployOutcome, Incident, IncidentEvidence, IncidentKind, Notice, NoticeStatus,
    Rollout, RolloutKind, RolloutState, RunProblemKind, Service, StackHistory, StackRevision,
};
use model::{Millis, ServiceId, Timestamp};

use super::notices::{LATE_EFFECT, MAX_TEXT, service_of};
use crate::{State, outcomes};

/// A deploy that began earlier than this is not reported.
const RECENT: Millis = Millis::from_secs(86_400);
/// How long the tasks of a deploy may fail before it counts as failed.
const RECOVERY: Millis = Millis::from_secs(60);
/// A failure tells of the problems that are due this soon. None can end and return in that time.
const SAME_CAUSE: Millis = Millis::from_secs(60);
/// Requests are counted at most this long after they have ended.
const COUNTING: Millis = Millis::from_secs(10);
/// What a notice says of an undone update. A colon and its answers follow if they were the reason.
const UNDONE: &str = "failed and is rolled back";

/// The recent failures, each as it was announced if it is open.
pub(super) fn recent(
    state: &State,
    problems: &[ClusterProblem],
    open: &BTreeMap<String, Notice>,
    now: Timestamp,
) -> Vec<Notice> {
    let since = state.channels().map(|it| it.created_at).min().unwrap_or(now).max(now - RECENT);
    let search = Search { state, problems, open, since, now };
    let (mut found, mut of_deploys) = (Vec::new(), BTreeSet::new());
    for stack in state.stacks() {
        for revision in stack.revisions.iter() {
            found.extend(search.deploy(stack, revision, &mut of_deploys));
        }
    }
    for service in state.live_services() {
        if !of_deploys.contains(&service.id) {
            found.extend(search.update(service));
        }
        found.extend(search.run(service));
    }
    found.into_iter().map(|it| open.get(&it.key).cloned().unwrap_or(it)).collect()
}

/// The key of the failure that tells of the problem. What is wrong after a rollback or another
/// update is news.
pub(super) fn told_by(
    state: &State,
    failures: &[Notice],
    open: &BTreeMap<String, Notice>,
    problem: &ClusterProblem,
    now: Timestamp,
) -> Option<String> {
    let service = state.service(harmed(problem)?)?;
    let tells = |notice: &&Notice| {
        let is_of_run = notice.key.rsplit('/').nth(1) == Some("run");
        if problem.severity == ClusterHealth::Critical && !is_of_run {
            return !open.contains_key(&notice.key) && notice.summary.contains(&problem.summary);
        }
        // A pause can outlast the outage with which it was told.
        now.since(notice.at) < SAME_CAUSE
            || (problem.topic == ProblemTopic::HaltedUpdate
                && open.values().any(|it| it.told_by.as_ref() == Some(&notice.key)))
    };
    let is_undone = service.rollout.as_ref().is_some_and(|it| it.undid_itself);
    sent_for(service, failures).find(tells).filter(|_| !is_undone).map(|it| it.key.clone())
}

/// The service's failures that channels have heard of since its rollout began.
fn sent_for<'a>(service: &'a Service, failures: &'a [Notice]) -> impl Iterator<Item = &'a Notice> {
    failures.iter().filter(move |notice| {
        notice.told_by.is_none()
            && notice.services.contains(&service.id)
            && service.rollout.as_ref().is_none_or(|it| it.started_at <= notice.at)
    })
}

/// Whether these are failed requests that the notice of an update has reported, or soon may.
pub(super) fn is_left_to_update(
    state: &State,
    failures: &[Notice],
    problem: &ClusterProblem,
    now: Timestamp,
) -> bool {
    let Some(service) = service_of(problem).and_then(|id| state.service(id)) else { return false };
    let incident = state.incident((service.id.0, IncidentKind::Errors));
    let Some((rollout, incident)) = service.rollout.as_ref().zip(incident) else { return false };
    let is_of_rollout = accounts_for(rollout, incident, now)
        && (!rollout.undid_itself || sent_for(service, failures).next().is_some());
    problem.key.ends_with(IncidentKind::Errors.name())
        && (is_of_rollout || failures.iter().any(|it| was_told_before(service, it, incident)))
}

/// Whether the notice of a rollback has reported these requests, and their figures are from before
/// the next update. If requests go on failing, the figures are renewed within a minute.
pub(super) fn was_told_before(service: &Service, notice: &Notice, incident: &Incident) -> bool {
    let IncidentEvidence::Requests { at, .. } = incident.evidence else { return false };
    let next = service.rollout.as_ref().filter(|it| it.kind == RolloutKind::Update);
    next.is_some_and(|it| at <= it.started_at + COUNTING)
        && at.since(incident.since) < SAME_CAUSE
        && incident.since <= notice.at
        && notice.told_by.is_none()
        && notice.summary.contains(&format!(" {} {UNDONE}:", service.spec.name))
}

/// Whether the update may yet be rolled back for these requests, or was, and none has failed since.
pub(super) fn accounts_for(rollout: &Rollout, incident: &Incident, now: Timestamp) -> bool {
    let IncidentEvidence::Requests { at, .. } = incident.evidence else { return false };
    if rollout.kind == RolloutKind::Update {
        return rollout.state == RolloutState::Running
            && rollout.started_at <= incident.since
            && now.since(incident.since) < SAME_CAUSE;
    }
    // The figures are renewed each minute while requests fail, so a slow rollback hides nothing.
    undone_for(rollout).is_some()
        && rollout.state != RolloutState::Paused
        && at.since(incident.since) < SAME_CAUSE
        && rollout.ended_at.is_none_or(|end| at <= end + COUNTING)
}

/// The answers for which the update has rolled itself back.
fn undone_for(rollout: &Rollout) -> Option<&Answers> {
    rollout.answers.as_deref().filter(|it| rollout.undid_itself && it.are_worse())
}

/// Whether an update of the failure with this key is still paused.
pub(super) fn is_paused(state: &State, key: &str) -> bool {
    let Some(notice) = state.cluster().and_then(|it| it.notifications.open.get(key)) else {
        return false;
    };
    let mut rollouts = notice.services.iter().filter_map(|id| state.service(*id)?.rollout.as_ref());
    rollouts.any(|it| it.state == RolloutState::Paused && it.started_at <= notice.at)
}

/// The problem's service, if a failure can leave such a problem.
pub(super) fn harmed(problem: &ClusterProblem) -> Option<ServiceId> {
    let is_harm = matches!(problem.topic, ProblemTopic::Tasks | ProblemTopic::HaltedUpdate);
    service_of(problem).filter(|_| is_harm || problem.since.is_some())
}

struct Search<'a> {
    state: &'a State,
    problems: &'a [ClusterProblem],
    open: &'a BTreeMap<String, Notice>,
    /// What began earlier is not announced.
    since: Timestamp,
    now: Timestamp,
}

impl Search<'_> {
    /// Adds the services whose failed updates it tells of to `covered`.
    fn deploy(
        &self,
        stack: &StackHistory,
        revision: &StackRevision,
        covered: &mut BTreeSet<ServiceId>,
    ) -> Option<Notice> {
        let Search { state, open, since, now, .. } = *self;
        let mut notice = self.notice("stack", &stack.name, "deploy", revision.at);
        let told = open.get(&notice.key);
        if told.is_none() && (revision.at < since || revision.may_have_served()) {
            return None;
        }
        let specs = || revision.request.services.iter();
        // A leader of an earlier release has announced the update instead.
        let former =
            specs().find_map(|it| open.get(&key("service", &it.name, "update", revision.at)));
        if told.is_none() && former.is_some() {
            return former.cloned();
        }
        let services = || specs().filter_map(|it| state.service_named(&it.name));
        let updates =
            Vec::from_iter(services().filter(|it| has_failed_in(it, stack, revision, told)));
        covered.extend(updates.iter().map(|it| it.id));
        if told.is_some() {
            return told.filter(|_| revision.at >= since || !updates.is_empty()).cloned();
        }
        let may_recover = now.since(revision.at) < RECOVERY;
        let outcome = if may_recover {
            revision.outcome
        } else {
            outcomes::of_revision(state, revision, now)
        };
        let is_undone = outcome == Some(DeployOutcome::RolledBack);
        if !is_undone && outcome != Some(DeployOutcome::Failed) && updates.is_empty() {
            return None;
        }
        let changed = || services().filter(|it| it.meta.updated_at >= revision.at);
        let mut rollouts = updates.iter().filter_map(|it| it.rollout.as_ref());
        let what = match (is_undone, rollouts.any(|it| it.state == RolloutState::Running)) {
            (true, true) => "is being rolled back",
            (true, false) => "was rolled back",
            (false, _) => "failed",
        };
        let by = revision.author.as_ref().map(|it| format!(" by {it}")).unwrap_or_default();
        notice.summary =
            format!("The deploy of {} (revision {}{by}) {what}.", stack.name, revision.number);
        for service in updates {
            notice.summary = format!("{} {}", notice.summary, update_sentence(service));
            notice.services.insert(service.id);
        }
        notice.summary += &last_error(state, changed());
        let left =
            self.problems.iter().filter(|it| !is_undone || it.topic == ProblemTopic::HaltedUpdate);
        let troubled = BTreeSet::from_iter(left.filter_map(harmed));
        notice.services.extend(changed().map(|it| it.id).filter(|it| troubled.contains(it)));
        if !is_undone {
            self.add_harm(&mut notice, revision.at);
        }
        Some(shortened(notice))
    }

    fn update(&self, service: &Arc<Service>) -> Option<Notice> {
        let rollout = failed_rollout(service).filter(|it| it.started_at >= self.since)?;
        let mut notice = self.notice("service", &service.spec.name, "update", rollout.started_at);
        notice.summary = update_sentence(service) + &last_error(self.state, [service]);
        notice.services.insert(service.id);
        if !rollout.undid_itself {
            self.add_harm(&mut notice, rollout.started_at);
        }
        Some(shortened(notice))
    }

    /// One notice for all failures in a row.
    fn run(&self, service: &Service) -> Option<Notice> {
        let run = service
            .run_problem()
            .filter(|it| it.at >= self.since && it.kind == RunProblemKind::Failed)?;
        let name = &service.spec.name;
        let mut notice =
            self.notice("service", name, "run", service.last_success().unwrap_or_default());
        notice.summary = format!("A run of {name} failed: {}.", run.detail);
        notice.services.insert(service.id);
        Some(shortened(notice))
    }

    fn notice(&self, kind: &str, name: &str, event: &str, began: Timestamp) -> Notice {
        let command = if kind == "stack" { "stack history" } else { "explain" };
        Notice {
            key: key(kind, name, event, began),
            status: NoticeStatus::Failed,
            critical: true,
            kind: kind.to_owned(),
            name: name.to_owned(),
            remedy: format!("See `swarmctl {command} {name}`."),
            at: self.now,
            ..Notice::default()
        }
    }

    /// Says how its services are, and notes if their outage has been announced since it `began`.
    fn add_harm(&self, notice: &mut Notice, began: Timestamp) {
        for problem in self.problems.iter().filter(|it| it.topic != ProblemTopic::HaltedUpdate) {
            if harmed(problem).is_some_and(|it| notice.services.contains(&it)) {
                notice.summary = format!("{:.MAX_TEXT$} {}", notice.summary, problem.summary);
            }
        }
        let outages = notice.services.iter().map(|id| {
            let mut sent = self.open.values().filter(|it| it.told_by.is_none() && it.at >= began);
            sent.find(|it| it.critical && it.kind == "service" && it.services.contains(id))
        });
        let outages: Option<Vec<&Notice>> = outages.collect();
        notice.told_by = outages.and_then(|all| all.first().map(|it| it.key.clone()));
    }
}

fn key(kind: &str, name: &str, event: &str, began: Timestamp) -> String {
    format!("{kind}/{name}/{event}/{}", began.0)
}

fn shortened(notice: Notice) -> Notice {
    Notice { summary: format!("{:.MAX_TEXT$}", notice.summary), ..notice }
}

fn failed_rollout(service: &Service) -> Option<&Rollout> {
    service.rollout.as_ref().filter(|it| it.undid_itself || it.state == RolloutState::Paused)
}

fn update_sentence(service: &Service) -> String {
    let is_undone = service.rollout.as_ref().is_some_and(|it| it.undid_itself);
    let what = if is_undone { UNDONE } else { "is paused" };
    let answers = service.rollout.as_ref().and_then(undone_for);
    let why = answers.map(|it| format!(": {it}"));
    format!("An update of {} {what}{}.", service.spec.name, why.unwrap_or_default())
}

/// Whether the service's update has failed as a part of this deploy, whose notice may be `told`.
fn has_failed_in(
    service: &Service,
    stack: &StackHistory,
    revision: &StackRevision,
    told: Option<&Notice>,
) -> bool {
    let Some(rollout) = failed_rollout(service) else { return false };
    let at = rollout.started_at;
    if !rollout.undid_itself {
        return at == revision.at;
    }
    // A rollback has its own start, and a service's second one belongs to another update.
    let last = stack.revisions.iter().rev().find(|it| it.at <= at);
    last.is_some_and(|it| it.number == revision.number)
        && match told {
            Some(it) => {
                at <= it.at || (at <= it.at + LATE_EFFECT && !it.services.contains(&service.id))
            }
            None => revision.outcome != Some(DeployOutcome::Superseded),
        }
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
