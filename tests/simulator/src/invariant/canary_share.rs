//! A bad version never gets more than the first share, and trying versions costs no availability.

use model::api::Verdict;
use model::object::{Audience, AutomationStatus, Service, Task, TemplateVersion};
use model::spec::Availability;
use model::wire::orders::Orders;
use model::{Desired, TaskId};
use orchestrator_core::progress::judge;
use orchestrator_core::{Command, Entry, State};

use super::super::ports::has_wrong_port;

pub(super) const DESCRIPTION: (&str, &str) = (
    "canary-share",
    "a bad version gets only the first share, or none if it does not listen, and goes back, and no planned change takes the last backend of a service with a canary",
);

/// In the environment of a version that fails every request.
pub(crate) const BAD_VERSION: &str = "VERSION=bad";

pub(crate) fn is_bad(service: &Service, template: TemplateVersion) -> bool {
    let container = service.templates.get(&template).and_then(|t| t.task.container_spec.as_ref());
    container.is_some_and(|container| container.env.iter().any(|it| it == BAD_VERSION))
}

/// Checks the orders that a host has taken in.
pub(super) fn check(state: &State, orders: &Orders) -> Result<(), String> {
    let Some(service) = state.service_named("tried") else { return Ok(()) };
    let Some(order) = orders.services.get(&service.id) else { return Ok(()) };
    let is_bad = |id: &&TaskId| state.task(**id).is_some_and(|task| is_bad(service, task.template));
    let raised = order.canary.iter().filter(|c| c.percent > 10).flat_map(|c| c.backends.keys());
    if order.canary.is_some() {
        reached!();
    }
    if let Some(task) = order.backends.keys().chain(raised).find(is_bad) {
        return Err(format!("the bad task {task} gets more than its share"));
    }
    for id in order.canary.iter().flat_map(|canary| canary.backends.keys()) {
        let template = state.task(*id).and_then(|task| service.templates.get(&task.template));
        if template.is_some_and(|template| has_wrong_port(&template.task)) {
            return Err(format!("task {id} does not listen, and gets requests"));
        }
    }
    let mut nodes = order.canary.iter().flat_map(|c| c.backends.values()).map(|b| b.node);
    match nodes
        .find(|n| *n != orders.node.id && state.node(*n).is_some() && !orders.peers.contains_key(n))
    {
        Some(node) => Err(format!("the node {node} of a canary is not among the peers")),
        None => Ok(()),
    }
}

/// Only entries that knew the whole state count: a task may fail while a plan is in flight.
pub(super) fn check_entry(before: &State, after: &State, entry: &Entry) -> Result<(), String> {
    let serves = |state: &State| {
        let service = state.service_named("tried")?;
        let status = AutomationStatus::in_force(service);
        // A drain empties its node even if no other can take the tasks.
        let has_room = state.nodes().any(|node| {
            node.status.takes_orders() && node.spec.availability == Availability::Active
        });
        if !has_room {
            return None;
        }
        // A task that this entry gives up was lost with its node, and not by a planned change.
        let is_backend = |task: &Task| {
            status.audience(service, task.template) == Audience::Everyone
                && !entry.batch.commands.contains(&Command::Orphan { task: task.id })
        };
        Some(
            state
                .tasks_of(service.id)
                .any(|t| t.desired <= Desired::Running && t.status.serves() && is_backend(t)),
        )
    };
    let stops = |command: &Command| {
        matches!(command, Command::SetDesired { desired: Desired::Draining, .. })
    };
    let is_planned =
        entry.batch.base == Some(before.revision()) && entry.batch.commands.iter().any(stops);
    let is_update = matches!(
        entry.batch.commands[..],
        [Command::UpdateService { .. } | Command::StepService(_)]
    );
    if (is_planned || is_update) && serves(before) == Some(true) && serves(after) == Some(false) {
        return Err(format!("no backend is left after {:?}", entry.batch.commands));
    }
    Ok(())
}

pub(super) fn settled(state: &State) -> Result<(), String> {
    let Some(service) = state.service_named("tried") else { return Ok(()) };
    match judge(state, service, state.clock()).verdict {
        Verdict::Converged | Verdict::Paused if !is_bad(service, service.template) => Ok(()),
        verdict => Err(format!("the service stays {verdict:?} with {:?}", service.automation)),
    }
}
