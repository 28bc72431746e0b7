//! The names, counts and phrases that lists, explanations and the history share.

use std::sync::Arc;

use model::TaskState;
use model::api::{ServiceStatus, UpdateStatus};
use model::object::{self, RolloutKind, RolloutState};
use model::reason::{Objection, Reason};
use model::spec::{ModeKind, ServiceSpec};

pub use crate::english::slot_name;
use crate::node_filter::devices;
use crate::state::State;
use crate::volumes;

/// `service.slot.id`, which is also the container's name.
pub fn task_name(state: &State, task: &object::Task) -> String {
    format!("{}.{}", slot_name(state, task), task.id)
}

/// The name of the task's state; `unreachable` in place of one that may be out of date.
pub fn state_name(state: &State, task: &object::Task) -> &'static str {
    if state.is_unreachable(task) { "unreachable" } else { task.status.state.name() }
}

/// Why the state of an unreachable task is unknown.
pub fn unreachable(state: &State, task: &object::Task) -> Option<String> {
    let node = state.node(task.node.filter(|_| state.is_unreachable(task))?)?;
    let (host, last) = (&node.description.hostname, task.status.state);
    Some(format!("node {host} is down; the task was last reported as {last}"))
}

/// Why a task ended, in readable form: `exit code 2` instead of Docker's `task: non-zero exit (2)`.
pub fn failure(task: &object::Task) -> String {
    match own_exit(task) {
        Some((code, rest)) => format!("exit code {code}{rest}"),
        None if task.status.state == TaskState::Complete => "exit code 0".to_owned(),
        None => task.status.error.trim().to_owned(),
    }
}

/// The exit code and the details of a process that failed by itself. Docker's API fixes the format.
pub(super) fn own_exit(task: &object::Task) -> Option<(&str, &str)> {
    task.status.error.trim().strip_prefix("task: non-zero exit (")?.split_once(')')
}

/// One line with what a task waits for and, after failures, the last error.
pub fn why(state: &State, task: &object::Task, reason: &Reason) -> String {
    if let Some(command) = super::disruption::way_out(state, task) {
        return format!("{reason}; to stop it anyway: {command}");
    }
    let text = super::exclusive::waits_for(state, task, reason)
        .unwrap_or_else(|| reason_text(state, task, reason));
    match old_agents(state, task, reason) {
        Some(note) => format!("{text}; {note}"),
        None => text,
    }
}

/// Names the nodes that are not available to a task because their agents are too old.
pub(super) fn old_agents(state: &State, task: &object::Task, reason: &Reason) -> Option<String> {
    let Reason::NoSuitableNode { objections, .. } = reason else { return None };
    let service =
        state.service(task.service).filter(|_| objections.contains_key(&Objection::NotActive))?;
    crate::upgrade::excluded_nodes(state, &service.spec)
}

fn reason_text(state: &State, task: &object::Task, reason: &Reason) -> String {
    if let Some(text) = volumes::waiting_text(state, task, reason) {
        return text;
    }
    if let Reason::NoAddress { network } = reason
        && let Some(network) = state.network(*network)
    {
        return format!("network {} has no free address", network.spec.name);
    }
    if let Reason::NodeSilent { node, until } = reason
        && let Some(node) = state.node(*node)
    {
        let (hour, minute, second) = until.time_of_day();
        let host = &node.description.hostname;
        return format!("waiting for node {host} until {hour:02}:{minute:02}:{second:02} UTC");
    }
    if let Reason::NoSuitableNode { objections, volumes_on: None } = reason
        && objections.contains_key(&Objection::Resources)
        && let Some(template) = state.template_of(task)
        && let Some(missing) = devices::missing(state, template)
    {
        return format!("{reason}: {missing}");
    }
    if *reason == Reason::OldTaskStopping && task.is_staged && task.status.state < TaskState::Ready
    {
        return "getting its image; the old task runs until then".to_owned();
    }
    if let Reason::RestartsExhausted { attempts } = reason
        && let Some(service) = state.service(task.service)
        && crate::one_shot::is_migration(state, service)
    {
        return format!("given up at attempt {}; the next deploy tries again", attempts + 1);
    }
    if *reason == Reason::OldTaskStopping
        && let Some(lease) = state.service(task.service).and_then(|it| state.lease(&it.spec.name))
    {
        let duration = lease.duration;
        return format!(
            "waiting until the previous task has stopped or its lease of {duration} has expired"
        );
    }
    let Reason::BackOff { .. } = reason else { return reason.to_string() };
    let slot = state.tasks_in(task.service, task.slot);
    let last = slot.take_while(|other| other.id != task.id).last();
    match last.map(|last| last.status.error.as_str()) {
        Some(error) if !error.is_empty() => format!("{error}; {reason}"),
        _ => reason.to_string(),
    }
}

/// The reason, with the constraints that are to blame if any are.
pub fn with_constraints(
    why: String,
    reason: &Reason,
    unmet: impl FnOnce() -> Option<String>,
) -> String {
    match reason {
        Reason::NoSuitableNode { objections, .. }
            if objections.contains_key(&Objection::Constraint) =>
        {
            unmet().map_or_else(|| why.clone(), |unmet| format!("{why}: {unmet}"))
        }
        _ => why,
    }
}

/// The constraints of a task that no node meets.
pub fn unmet_constraints(state: &State, task: &object::Task) -> Option<String> {
    let constraints = &state.template_of(task)?.task.placement.as_ref()?.constraints;
    model::constraint::unmet(constraints, &state.nodes().map(AsRef::as_ref).collect::<Vec<_>>())
}

/// Fills in the fields that clients require and Docker's engine always shows: the mode's counts,
/// and the defaults of unset values in the sections present.
pub fn complete(spec: &ServiceSpec) -> Arc<ServiceSpec> {
    let mut spec = crate::specs::with_defaults(spec);
    crate::check::fill_in_mode(&mut spec.mode);
    Arc::new(spec)
}

/// The progress of the last update.
pub fn update_status(rollout: &object::Rollout) -> UpdateStatus {
    let kind = if rollout.kind == RolloutKind::Update { "update" } else { "rollback" };
    let message = match rollout.state {
        _ if !rollout.message.is_empty() => rollout.message.clone(),
        RolloutState::Running => format!("{kind} in progress"),
        RolloutState::Completed => format!("{kind} completed"),
        RolloutState::Paused => format!("{kind} paused"),
    };
    UpdateStatus {
        state: rollout.docker_state().to_owned(),
        started_at: Some(rollout.started_at.into()),
        completed_at: rollout.ended_at.map(Into::into),
        message,
    }
}

/// The service's task counts.
pub fn service_status(state: &State, service: &object::Service) -> ServiceStatus {
    let counts = state.task_counts(service);
    let desired = match service.spec.mode.kind() {
        _ if crate::plan::awaits_run(service) => 0,
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { at_once, .. } => at_once,
        ModeKind::Global => counts.wanted.into(),
        // Clients add the completed tasks themselves.
        ModeKind::GlobalJob => (counts.wanted - counts.wanted_completed).into(),
    };
    let finishes = service.job.is_none() && crate::one_shot::stays_complete(service);
    ServiceStatus {
        running_tasks: counts.serving.into(),
        desired_tasks: desired,
        completed_tasks: counts.completed.into(),
        finished_tasks: if finishes { counts.wanted_completed.into() } else { 0 },
    }
}
