//! A service's progress towards its desired state. Computed by
//! [`crate::progress`], rendered here.

use model::api::{CanaryProgress, CanaryState, FailedTask, Progress, Verdict, WaitingTask};
use model::object::{
    AnswerBaseline, AnswerVerdict, AutomationStatus, OperationKind, OperationPhase, RollbackCause,
    Rollout, RolloutKind, RolloutState, Service, Task, Trial,
};
use model::{Millis, NodeId, Timestamp};

use super::explain::{host, waiting, words_of};
use super::{describe, ports, tunnels};
use crate::State;
use crate::port_check::{self, evidence};
use crate::progress::{created_directories, judge, warnings};
use crate::volumes::unclean_stops;

/// The most failures reported.
const MAX_FAILURES: usize = 5;

/// For so long after a deploy, its client may still ask what it has found.
const REPORT_TIME: Millis = Millis::from_secs(10);

/// A long grace period must not make scaling down time out.
const MAX_STOP_WAIT: Millis = Millis::from_secs(60);

/// The most lagging nodes that are named.
const MAX_LAGGING: usize = 5;

/// The progress of a service. `notes` is what the controller of its trial has measured.
pub fn report(state: &State, service: &Service, notes: Vec<String>, now: Timestamp) -> Progress {
    let check = port_check::of(state, service);
    let with_port = |task: &Task| match evidence(check.as_ref(), task).problem() {
        Some(text) if state.serves(task) => {
            WaitingTask { text, not_ready: true, ..waiting(state, task) }
        }
        Some(_) | None => waiting(state, task),
    };
    let has_ingress = state.is_routed(&service.spec)
        || service.endpoint.ports.iter().any(|port| !port.publish_mode.is_host());
    let mut judged = judge(state, service, now);
    let blocked = crate::dependencies::blocked(state, service);
    if let Some(blocked) = blocked.as_ref().filter(|blocked| blocked.has_failed()) {
        judged.verdict = Verdict::Paused;
        judged.failed = super::dependencies::failures(state, blocked, now);
    }
    let mut surplus = None;
    if judged.verdict == Verdict::Converged
        && let count @ 1.. = stopping_replicas(state, service)
    {
        if now.since(service.meta.updated_at) < MAX_STOP_WAIT {
            (judged.verdict, judged.outdated) = (Verdict::Waiting, count);
        } else {
            surplus = Some(format!("still stopping: {}", crate::english::counted(count, "task")));
        }
    }
    let routed = check.iter().filter(|check| !check.is_passive);
    let failed = judged.failed.iter().take(MAX_FAILURES);
    let has_timed_out = service.has_timed_out(service.iteration());
    Progress {
        id: service.id.to_string(),
        name: service.spec.name.clone(),
        version: service.meta.version.into(),
        template: Some(service.template.0),
        routed_ports: routed.flat_map(|check| &check.ports).copied().collect(),
        revision: (has_ingress && judged.verdict == Verdict::Converged)
            .then_some(state.revision().0),
        lagging_nodes: Vec::new(),
        verdict: judged.verdict,
        done: judged.done,
        wanted: judged.wanted,
        completed: judged.completed,
        outdated: judged.outdated,
        is_job: service.job.is_some(),
        is_scheduled: service.settings.is_scheduled,
        stable_for_ms: judged.stable_for.0,
        monitor_ms: state.monitor_time(service, &service.spec.effective_update()).0,
        is_unrecorded: judged.verdict == Verdict::Converged
            && crate::outcomes::is_unrecorded(state, service, now),
        is_excused: crate::outcomes::is_excused(state, service, now),
        is_short_of_nodes: judged.verdict == Verdict::Waiting
            && service.outcomes.has_served
            && is_change_applied(service)
            && crate::outcomes::is_short_of_nodes(state, service),
        answers: answers(state, service),
        update: own_rollout(service).map(describe::update_status),
        canary: canary(service, notes),
        blocked: blocked
            .map(|blocked| match super::dependencies::past_lost_node(state, service, &blocked) {
                Some(remedy) => format!("{blocked}. {remedy}"),
                None => blocked.to_string(),
            })
            .or_else(|| {
                let (why, remedy) = super::dependencies::quorum(state, service)?;
                Some(format!("{why}. {remedy}"))
            })
            .or_else(|| ports::awaited(state, service)),
        waiting: judged.waiting.iter().copied().map(with_port).collect(),
        failures: failed.map(|task| failure(state, task)).collect(),
        lacks_changes: state
            .wanted_tasks(service.id)
            .any(|task| task.status.container.as_ref().is_some_and(|it| it.lacks_changes)),
        warnings: [
            warnings(state, service),
            if is_of_last_deploy(state, service) {
                created_directories(state, service)
            } else {
                Vec::new()
            },
            unclean_stops::warnings(state, service, now),
            tunnels::between_tasks(state, service),
            ports::unchecked(state, service),
            Vec::from_iter(surplus),
            Vec::from_iter((service.has_open_rollout() && state.is_lost(service)).then(|| {
                "its new version is untried, and starts when its node returns".to_owned()
            })),
            Vec::from_iter(ports::unused(state, service)),
            Vec::from_iter(route_warning(state, service, now)),
            Vec::from_iter(has_timed_out.then(|| "the last run timed out".to_owned())),
        ]
        .concat(),
    }
}

/// Whether the last deploy of its stack has changed it, and was no mere repetition.
fn is_of_last_deploy(state: &State, service: &Service) -> bool {
    let Some(stack) = service.spec.stack() else { return true };
    state.stack(stack).and_then(|it| it.newest()).is_none_or(|revision| {
        let kind = state.last_deploy(stack, revision.number).map(|it| &it.spec.kind);
        revision.at <= service.meta.updated_at
            && !matches!(kind, Some(OperationKind::Deploy(it)) if it.is_repeated)
    })
}

/// The replicas that were scaled away and still run. Whoever has stopped them may copy their files next.
fn stopping_replicas(state: &State, service: &Service) -> u64 {
    if service.spec.mode.replicated.is_none()
        || crate::released::level3::judges_by_convergence(state)
    {
        return 0;
    }
    let is_unwanted = |it: &Task| it.desired > model::Desired::Running;
    let stopping = state.tasks_of(service.id).filter(|it| {
        is_unwanted(it)
            && it.status.running_since.is_some()
            && !it.status.state.is_terminal()
            && state.node_of(it).is_some_and(|node| node.status.takes_orders())
            && state.tasks_in(service.id, it.slot).all(|it| is_unwanted(it))
    });
    stopping.count() as u64
}

/// Whether the last change was rolled out, or needed no new task. Scaling needs all of its replicas.
fn is_change_applied(service: &Service) -> bool {
    match &service.rollout {
        Some(it) => it.ended_at.is_some_and(|end| end >= service.meta.updated_at),
        None => service.previous_spec.as_ref().is_some_and(|it| it.mode == service.spec.mode),
    }
}

/// Says that the service's route has passed a deploy without good answers, unless an update says so.
fn route_warning(state: &State, service: &Service, now: Timestamp) -> Option<String> {
    let stack = service.spec.stack()?;
    let revision = state.stack(stack)?.newest()?;
    let is_unfinished = !revision.terms.routes.is_empty()
        && revision.terms.changed.contains(&service.spec.name)
        && runs_unawaited(state, service);
    if !is_unfinished && !state.is_routed(&service.spec) {
        return None;
    }
    state
        .last_deploy(stack, revision.number)
        .filter(|it| it.step.phase == OperationPhase::Done && now.since(it.since) < REPORT_TIME)?;
    if is_unfinished {
        return Some("it still runs, so its result was not judged; to wait for it, give it `deploy.mode: replicated-job`".to_owned());
    }
    let measured = |it: &Service| {
        let rollout = it.rollout.as_ref().filter(|it| it.started_at >= revision.at)?;
        Some(rollout.answers.as_deref().cloned().unwrap_or_default())
    };
    let route = revision.terms.routes.get(&service.spec.name);
    let Some(route) = route.filter(|it| it.answers.verdict != AnswerVerdict::Doubtful) else {
        let has_note = service.meta.created_at >= revision.at
            || crate::specs::replicas(&service.spec) == Some(0)
            || measured(service)
                .is_some_and(|it| it.requests > 0 || answers(state, service).is_some());
        return (!has_note).then(|| {
            "its answers were not judged; `swarmctl status` reports server errors".to_owned()
        });
    };
    let says_so = |it: &Service| {
        measured(it).is_some_and(|it| {
            (it.verdict, it.errors > 0) == (route.answers.verdict, route.answers.errors > 0)
        }) && answers(state, it).is_some()
    };
    (matches!(route.answers.verdict, AnswerVerdict::Poor | AnswerVerdict::Unobserved)
        && (route.answers.baseline == AnswerBaseline::Inherited
            || !state.siblings(service).chain([service]).any(says_so)))
    .then(|| route.to_string())
}

/// Whether it seems to run once and has yet to end. Servers use `on-failure` too, but never complete.
fn runs_unawaited(state: &State, service: &Service) -> bool {
    let never_restarts =
        service.task().restart_policy.as_ref().is_some_and(|it| it.condition == "none");
    let has_completed =
        || state.tasks_of(service.id).any(|it| it.status.state == model::TaskState::Complete);
    crate::one_shot::stays_complete(service)
        && !service.settings.is_scheduled
        && !state.is_routed(&service.spec)
        && (never_restarts || has_completed())
        && state
            .wanted_tasks(service.id)
            .any(|it| !it.status.state.is_terminal() && !state.is_out_of_reach(it))
}

fn answers(state: &State, service: &Service) -> Option<String> {
    let Some(rollout) = &service.rollout else {
        let newest = service.spec.stack().and_then(|it| state.stack(it)?.newest());
        let route = newest.and_then(|it| it.terms.routes.get(&service.spec.name));
        let is_first = route.is_none_or(|it| it.answers.verdict == AnswerVerdict::Doubtful)
            && service.previous_spec.is_none()
            && state.is_routed(&service.spec);
        return is_first.then(|| "the answers of a first deploy are not judged; `swarmctl status` reports server errors".to_owned());
    };
    let stack = service.spec.stack();
    let is_public = |it: &Service| state.is_routed(&it.spec) || !it.endpoint.ports.is_empty();
    let has_visitors = is_public(service)
        || !service.settings.is_scheduled
            && !state.is_awaited(service)
            && state.siblings(service).any(is_public);
    let revision =
        stack.and_then(|it| state.stack(it)?.newest()).filter(|it| it.at == rollout.started_at);
    let is_seen_by_routes =
        revision.is_some_and(|it| it.terms.routes.values().any(|it| it.answers.requests > 0));
    let is_expected = state.judges_answers(service)
        || (has_visitors
            && !is_seen_by_routes
            && rollout.kind == RolloutKind::Update
            && service.settings.canary.is_none());
    let answers = rollout.answers.as_deref().cloned().or(is_expected.then(Default::default))?;
    (answers.verdict != AnswerVerdict::Good || answers.has_new_errors())
        .then(|| state.describe_answers(service, &answers))
}

/// A stack's rollback goes on through later scaling, whose client must not take it for its own.
fn own_rollout(service: &Service) -> Option<&Rollout> {
    service.rollout.as_ref().filter(|it| {
        it.cause != Some(RollbackCause::Stack)
            || it.state == RolloutState::Paused
            || it.started_at >= service.meta.updated_at
    })
}

/// Adds the nodes that have not applied a converged service. An agent that was stopped on purpose may
/// stay away for long, so it is not waited for.
pub fn add_lagging(progress: &mut Progress, state: &State, nodes: &[NodeId]) {
    let nodes = || nodes.iter().filter_map(|id| state.node(*id));
    for node in nodes().filter(|node| node.status.absence.is_none()).take(MAX_LAGGING) {
        progress.lagging_nodes.push(node.description.hostname.clone());
    }
    for node in nodes().filter(|node| node.status.absence.is_some()).take(MAX_LAGGING) {
        let host = &node.description.hostname;
        progress.warnings.push(format!("{host} keeps its old routes until its agent is back"));
    }
}

fn canary(service: &Service, sentences: Vec<String>) -> Option<CanaryProgress> {
    let Some(trial) = Trial::of(service) else {
        let status = AutomationStatus::of(service);
        // A later rollback may have restored the status.
        let is_last =
            service.previous_spec.is_some() && status.at > AutomationStatus::previous(service).at;
        status.trial_end.filter(|end| end.aborted && is_last)?;
        let sentences = vec![format!("It {}.", status.message)];
        return Some(CanaryProgress { state: CanaryState::Aborted, percent: 0, sentences });
    };
    let state = match trial {
        Trial { paused: true, .. } => CanaryState::Paused,
        Trial { passed: true, .. } => CanaryState::Passed,
        _ => CanaryState::Running,
    };
    Some(CanaryProgress { state, percent: trial.percent, sentences })
}

fn failure(state: &State, task: &Task) -> FailedTask {
    FailedTask {
        task_id: task.id.to_string(),
        name: describe::task_name(state, task),
        node: host(state, task),
        state: task.status.state.name().to_owned(),
        at: task.status.since.into(),
        text: if task.status.error.is_empty() {
            words_of(state, task)
        } else {
            task.status.error.clone()
        },
        exit_code: task.status.container.as_ref().and_then(|c| c.exit_code).unwrap_or(0),
    }
}
