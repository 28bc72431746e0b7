//! The notices of failed deploys, updates and runs. Each is announced, even if it leaves no problem.
//!
//! A deploy and the updates that fail in it are one failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::api::{ClusterHealth, ClusterProblem, ProblemTopic};
use model::object::{
    Answers, DeployOutcome, Notice, NoticeCause, NoticeStatus, Rollout, RolloutState,
    RunProblemKind, Service, StackHistory, StackRevision,
};
use model::{Millis, ServiceId, Timestamp};

use super::causes::{self, harmed};
use super::notices::{LATE_EFFECT, MAX_TEXT};
use crate::{State, outcomes};

/// A deploy that began earlier than this is not reported.
const RECENT: Millis = Millis::from_secs(86_400);
/// How long the tasks of a deploy may fail before it counts as failed.
const RECOVERY: Millis = Millis::from_secs(60);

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

/// Whether an update of the failure with this key is still paused.
pub(super) fn is_paused(state: &State, key: &str) -> bool {
    let Some(notice) = state.cluster().and_then(|it| it.notifications.open.get(key)) else {
        return false;
    };
    let mut rollouts = notice.services.iter().filter_map(|id| state.service(*id)?.rollout.as_ref());
    rollouts.any(|it| it.state == RolloutState::Paused && it.started_at <= notice.at)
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
        let has_failed = outcome == Some(DeployOutcome::Failed)
            || revision.terms.routes.values().any(outcomes::has_route_failed)
            || (outcome == Some(DeployOutcome::Superseded)
                && services().any(|it| bad_answers(it, revision.at).is_some()));
        if !is_undone && !has_failed && updates.is_empty() {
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
        let headline = notice.summary.len();
        for service in services() {
            // A pipeline's next deploy may have replaced the rollout already.
            let rollout =
                failed_rollout(service).filter(|_| updates.iter().any(|it| it.id == service.id));
            let answers = bad_answers(service, revision.at);
            if rollout.is_some() || answers.is_some() {
                self.add_update(&mut notice, service, rollout, answers);
            }
        }
        notice.summary += &last_error(state, changed());
        let left = self.left(is_undone);
        let troubled = BTreeSet::from_iter(left.filter_map(harmed));
        notice.services.extend(changed().map(|it| it.id).filter(|it| troubled.contains(it)));
        self.add_harm(&mut notice, revision.at, is_undone);
        let worse = revision.terms.routes.iter().filter(|(_, it)| outcomes::has_route_failed(it));
        for (name, figures) in worse {
            let id = state.service_named(name).map(|it| it.id);
            say(&mut notice, &format!("{name}: {figures}."), id);
            notice.services.extend(id);
        }
        // The reason may be a service that the deploy has not changed.
        if notice.summary.len() == headline && !is_undone {
            let own = self
                .problems
                .iter()
                .filter(|it| harmed(it).is_some() && specs().any(|spec| spec.name == it.name));
            own.for_each(|it| say(&mut notice, &it.summary, None));
        }
        notice.cause =
            Some(NoticeCause::Deploy { stack: stack.name.clone(), revision: revision.number });
        Some(shortened(notice))
    }

    fn update(&self, service: &Arc<Service>) -> Option<Notice> {
        let rollout = failed_rollout(service).filter(|it| it.started_at >= self.since)?;
        let mut notice = self.notice("service", &service.spec.name, "update", rollout.started_at);
        let began = rollout.undoes.unwrap_or(rollout.started_at);
        self.add_update(&mut notice, service, Some(rollout), bad_answers(service, began));
        notice.summary += &last_error(self.state, [service]);
        self.add_harm(&mut notice, began, rollout.undid_itself);
        notice.cause = Some(causes::of_rollout(service, rollout));
        Some(shortened(notice))
    }

    /// One notice for all failures in a row.
    fn run(&self, service: &Service) -> Option<Notice> {
        let run = service
            .run_problem()
            .filter(|it| it.at >= self.since && it.kind == RunProblemKind::Failed)?;
        let name = &service.spec.name;
        let last_success = service.last_success().unwrap_or_default();
        let mut notice = self.notice("service", name, "run", last_success);
        notice.cause = Some(NoticeCause::Runs { service: service.id, last_success });
        notice.outages.insert(service.id);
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

    /// Says what has become of the service's update, and how its tasks have answered.
    fn add_update(
        &self,
        notice: &mut Notice,
        service: &Service,
        rollout: Option<&Rollout>,
        answers: Option<Answers>,
    ) {
        let what = match rollout.map(|it| (it.undid_itself, it.state)) {
            Some((true, RolloutState::Running)) if answers.is_some() => {
                "failed and is being rolled back"
            }
            Some((true, _)) => "failed and is rolled back",
            Some((false, _)) => "is paused",
            None => "failed",
        };
        let why = answers.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
        // The errors of a few tasks in a paused update do not announce those of all.
        let tasks = || self.state.wanted_tasks(service.id);
        let new = tasks().filter(|it| service.is_current(it.template)).count();
        let is_outage = answers.is_some()
            && (rollout.is_none_or(|it| it.undid_itself) || new * 2 >= tasks().count());
        let mut outages = Vec::new();
        if is_outage {
            let guarded =
                self.state.route_links().into_iter().filter(|(_, asked)| *asked == service.id);
            outages.extend(guarded.map(|it| it.0).chain(self.state.witnesses(service)));
        }
        say(notice, &format!("An update of {} {what}{why}.", service.spec.name), outages);
        notice.services.insert(service.id);
    }

    /// The problems that a failure may have left. After a rollback, those of tasks are news.
    fn left(&self, is_undone: bool) -> impl Iterator<Item = &ClusterProblem> {
        self.problems.iter().filter(move |it| {
            !is_undone || matches!(it.topic, ProblemTopic::HaltedUpdate | ProblemTopic::Requests)
        })
    }

    /// Says how its services and those that they harm are, and notes the requests for which they have failed.
    fn add_harm(&self, notice: &mut Notice, began: Timestamp, is_undone: bool) {
        let judged = notice.services.iter().map(|id| {
            let service = self.state.service(*id)?;
            bad_answers(service, began).map(|_| self.state.witnesses(service))
        });
        let judged: Option<Vec<Vec<ServiceId>>> = judged.collect();
        notice.requests.extend(judged.unwrap_or_default().concat());
        let mut said = BTreeSet::<String>::new();
        for problem in self.left(is_undone).filter(|it| it.topic != ProblemTopic::HaltedUpdate) {
            let is_effect = !problem.cause.is_empty() && said.contains(&problem.cause);
            if let Some(id) = harmed(problem).filter(|it| is_effect || notice.services.contains(it))
            {
                said.insert(problem.key.clone());
                let is_outage = problem.severity == ClusterHealth::Critical;
                say(notice, &problem.summary, is_outage.then_some(id));
            }
        }
    }
}

/// Adds a sentence. It reports these outages only if it will not be cut off.
fn say(notice: &mut Notice, sentence: &str, outages: impl IntoIterator<Item = ServiceId>) {
    if !notice.summary.contains(sentence) {
        notice.summary =
            format!("{:.MAX_TEXT$} {sentence}", notice.summary).trim_start().to_owned();
    }
    if notice.summary.chars().count() <= MAX_TEXT {
        notice.outages.extend(outages);
    }
}

fn key(kind: &str, name: &str, event: &str, began: Timestamp) -> String {
    format!("{kind}/{name}/{event}/{}", began.0)
}

fn shortened(notice: Notice) -> Notice {
    Notice { summary: format!("{:.MAX_TEXT$}", notice.summary), ..notice }
}

/// The answers for which the update that `began` then has failed.
fn bad_answers(service: &Service, began: Timestamp) -> Option<Answers> {
    service.outcomes.rejected.clone().filter(|(at, _)| *at == began).map(|(_, answers)| answers)
}

fn failed_rollout(service: &Service) -> Option<&Rollout> {
    service.rollout.as_ref().filter(|it| it.undid_itself || it.state == RolloutState::Paused)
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
    let last = stack.revisions.iter().rev().find(|it| it.at <= rollout.undoes.unwrap_or(at));
    last.is_some_and(|it| it.number == revision.number)
        && match told {
            Some(it) => {
                at <= it.at || (at <= it.at + LATE_EFFECT && !it.services.contains(&service.id))
            }
            None => {
                rollout.undoes == Some(revision.at)
                    || revision.outcome != Some(DeployOutcome::Superseded)
            }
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
