//! A drain with data: moves what services have on the nodes, one move at a time, then drains them.
//!
//! The nodes stay active meanwhile, so that a service whose move fails can start there again. Data
//! that arrives in that time is moved too.

use std::sync::Arc;

use model::api::{DrainRequest, ImpactKind, MoveRequest};
use model::object::{Node, Operation, OperationKind, OperationPhase, OperationSpec};
use model::spec::{Availability, NodeSpec};
use model::storage::VolumeName;
use model::wire::volumes::JobError;
use model::{NodeId, Timestamp};

use super::{Facts, Pending, Step, begin_child, check_attempts, converged, record};
use crate::admission::Refusal;
use crate::command::{Command, StepResult, VolumeChange};
use crate::diagnosis::impact::of_drain;
use crate::volumes::operations::{describe, is_ready};
use crate::volumes::{catalog, requests};
use crate::{Batch, State};

/// The operation for a request.
///
/// # Errors
/// If it names no node, or one that is unknown.
pub fn spec(state: &State, request: &DrainRequest) -> Result<OperationSpec, Refusal> {
    let named = request.nodes.iter().map(|name| requests::named_node(state, name));
    let mut nodes = named.collect::<Result<Vec<_>, _>>()?;
    nodes.sort();
    nodes.dedup();
    let node = *nodes.first().ok_or_else(|| Refusal::Invalid("name at least one node".into()))?;
    let kind = OperationKind::Drain { nodes };
    Ok(OperationSpec { kind, node, source: None, volumes: Vec::new() })
}

/// The moves that take all data off the nodes.
///
/// # Errors
/// With all that cannot be moved, one a line.
pub fn plan(state: &State, nodes: &[NodeId], facts: &Facts) -> Step<Vec<OperationSpec>> {
    let tasks = nodes.iter().flat_map(|it| state.tasks_on(*it));
    moves(state, nodes, facts.image_volumes(state, tasks)?.err())
}

/// `anonymous` is the data that no move can take along.
fn moves(state: &State, nodes: &[NodeId], anonymous: Option<JobError>) -> Step<Vec<OperationSpec>> {
    // A node that has just been lost may return, or another take its place.
    let is_transient = anonymous.as_ref().map_or_else(
        || state.nodes().any(|it| !is_ready(state, it.id)),
        |error| error.is_transient,
    );
    let mut problems = Vec::from_iter(anonymous.map(|it| it.message));
    let mut moves = Vec::<OperationSpec>::new();
    for node in nodes.iter().filter(|it| state.node(**it).is_some()) {
        for (_, copy) in catalog::list(state, "", &node.to_string())? {
            let name = VolumeName(copy.name);
            let covers = |it: &OperationSpec| {
                it.source == Some(*node) && it.volumes.iter().any(|it| it.contains(&name))
            };
            if !copy.claimed || copy.shared || copy.services.is_empty() || moves.iter().any(covers)
            {
                continue;
            }
            let running = state.active_operations().map(|it| &it.spec);
            if let Some(spec) = running.filter(|it| it.kind.relocates()).find(|it| covers(it)) {
                moves.push(spec.clone());
                continue;
            }
            let avoid = nodes.iter().map(ToString::to_string).collect();
            let request = MoveRequest {
                name: name.0.clone(),
                from: node.to_string(),
                avoid,
                ..MoveRequest::default()
            };
            match requests::to_move(state, &request) {
                Ok(spec) => moves.extend(spec),
                Err(_) if !is_ready(state, *node) => {
                    problems.push(format!("{}: {} is not ready", name.0, copy.node));
                }
                Err(refusal) => problems.push(format!("{}: {refusal}", name.0)),
            }
        }
    }
    if problems.is_empty() {
        Ok(moves)
    } else {
        Err(JobError { message: problems.join("\n"), is_transient }.into())
    }
}

pub(super) fn step(
    state: &State,
    operation: &Operation,
    nodes: &[NodeId],
    facts: &Facts,
    now: Timestamp,
) -> Step<()> {
    let hosts = Vec::from_iter(nodes.iter().filter_map(|it| state.node(*it)));
    let mut undrained = hosts.iter().filter(|it| it.spec.availability != Availability::Drain);
    if operation.step.phase == OperationPhase::Moving {
        move_data(state, operation, nodes, facts, now)?;
        // In one entry, so that a drain that was cancelled drains nothing.
        let Batch { mut commands, .. } = record(operation, StepResult::Done(Default::default()));
        commands.extend(undrained.map(|it| drain(it)));
        return Err(Pending::Propose(vec![Batch { commands, base: Some(state.revision()) }]));
    }
    if let Some(node) = undrained.next() {
        let host = &node.description.hostname;
        return Err(JobError::permanent(format!("{host} is no longer set to drain")).into());
    }
    move_data(state, operation, nodes, facts, now)?;
    hosts.into_iter().try_for_each(|it| emptied(state, it))
}

fn drain(node: &Node) -> Command {
    let spec = Box::new(NodeSpec { availability: Availability::Drain, ..node.spec.clone() });
    Command::UpdateNode { id: node.id, version: node.meta.version, spec }
}

/// Returns once no data is left. A service runs again before the next one is stopped.
fn move_data(
    state: &State,
    operation: &Operation,
    nodes: &[NodeId],
    facts: &Facts,
    now: Timestamp,
) -> Step<()> {
    let children = Vec::from_iter(state.child_operations(operation.number));
    if let Some(last) = children.last() {
        if !last.step.phase.is_final() {
            return Err(Pending::Wait(None));
        }
        if last.step.phase != OperationPhase::Done {
            check_attempts(state, &attempts(&children, &last.spec)).map_err(JobError::permanent)?;
        } else if last.since >= operation.since {
            converged(state, &describe::stopped_services(state, &last.spec), last.since, now)?;
        }
    }
    let mut arriving = state.active_operations().filter(|it| it.spec.kind.relocates());
    if let Some(other) = arriving.find(|it| nodes.contains(&it.spec.node)) {
        return Err(Pending::Wait(Some(format!(
            "operation {} is bringing data there",
            other.number
        ))));
    }
    let is_drained = operation.step.phase == OperationPhase::Draining;
    let left = if is_drained { moves(state, nodes, None)? } else { plan(state, nodes, facts)? };
    let Some(next) = left.into_iter().next() else { return Ok(()) };
    if let Some(other) = state.active_operations().find(|it| it.spec == next) {
        return Err(Pending::Wait(Some(format!("operation {} goes first", other.number))));
    }
    check_attempts(state, &attempts(&children, &next)).map_err(JobError::permanent)?;
    requests::check(state, &VolumeChange::Begin(next.clone()))?;
    Err(begin_child(operation, next))
}

fn attempts<'a>(children: &[&'a Arc<Operation>], of: &OperationSpec) -> Vec<&'a Arc<Operation>> {
    let is_same = |it: &OperationSpec| it.source == of.source && it.volumes == of.volumes;
    children.iter().copied().filter(|it| is_same(&it.spec)).collect()
}

fn emptied(state: &State, node: &Node) -> Step<()> {
    if state.tasks_on(node.id).all(|it| it.status.state.is_terminal()) {
        return Ok(());
    }
    let mut impacts = of_drain(state, node).into_iter();
    let blocker =
        impacts.find(|it| matches!(it.kind, ImpactKind::HeldByBudget | ImpactKind::RunningJob));
    Err(Pending::Wait(blocker.map(|it| it.summary)))
}
