//! Admits changes on a copy of the state, to tell what they would cost.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use model::api::{ImpactReply, ProposedChange};
use model::object::NodeState;

use super::{Context, HostIpFrom, Refusal, Request, UpdateOptions, admit};
use crate::State;
use crate::command::{Command, Force, ServiceChange};
use crate::diagnosis::impact::{Scope, assess};
use crate::state::Lookup;

/// Assesses the changes together, up to the first that would be refused.
#[must_use]
pub fn preview(state: &State, changes: Vec<ProposedChange>, context: Context) -> ImpactReply {
    let (mut after, mut scope, mut reply) =
        (state.clone(), Scope::default(), ImpactReply::default());
    for change in changes {
        let accepts_data_loss = matches!(
            change,
            ProposedChange::UpdateService { accept_data_loss: true, .. }
                | ProposedChange::RollBackService { accept_data_loss: true, .. }
        );
        let options = UpdateOptions {
            host_ip_from: HostIpFrom::Spec,
            accepts_data_loss,
            ..UpdateOptions::default()
        };
        let request = command(&after, change, &mut scope).map(|it| Request::Write(it, options));
        match request.and_then(|it| apply(&mut after, it, context)) {
            Ok(warnings) => reply.warnings.extend(warnings),
            Err(refusal) => {
                reply.refusal = Some(refusal.to_string());
                break;
            }
        }
    }
    reply.impacts = assess(state, after, &scope, context.now);
    reply
}

/// Returns admission's warnings.
fn apply(state: &mut State, request: Request, context: Context) -> Result<Vec<String>, Refusal> {
    let (admitted, warnings) = admit(state, request, context)?;
    let applied = state.apply_next(context.now, admitted.into_batch());
    applied.responses.into_iter().next().transpose()?;
    Ok(warnings)
}

fn command(state: &State, change: ProposedChange, scope: &mut Scope) -> Result<Command, Refusal> {
    let Scope { nodes, services, .. } = scope;
    let mut find_node = |name: &str| {
        let node = found("node", name, state.find_node(name))?;
        nodes.insert(node.id);
        Ok::<_, Refusal>((node.id, node.meta.version))
    };
    let mut update = |name: &str, change: ServiceChange| {
        let service = found("service", name, state.find_service(name))?;
        services.insert(service.id);
        Ok::<_, Refusal>(Command::update_service(service, change))
    };
    Ok(match change {
        ProposedChange::UpdateNode { node, spec } => {
            let (id, version) = find_node(&node)?;
            Command::UpdateNode { id, version, spec }
        }
        ProposedChange::RemoveNode { node, force } => {
            let force = if force { Force::Yes } else { Force::No };
            Command::RemoveNode { id: find_node(&node)?.0, force }
        }
        ProposedChange::Leave { node } => Command::NodeStatus {
            node: find_node(&node)?.0,
            state: NodeState::Disconnected,
            message: String::new(),
            back_within: None,
        },
        ProposedChange::UpdateService { service, spec, .. } => {
            update(&service, ServiceChange::Spec(spec))?
        }
        ProposedChange::RollBackService { service, .. } => {
            update(&service, ServiceChange::Rollback)?
        }
    })
}

fn found<'a, T>(kind: &str, name: &str, lookup: Lookup<'a, T>) -> Result<&'a Arc<T>, Refusal> {
    match lookup {
        Lookup::One(object) => Ok(object),
        Lookup::None => Err(Refusal::NotFound(format!("{kind} {name} not found"))),
        Lookup::Several => Err(Refusal::Invalid(format!("{kind} {name} is ambiguous"))),
    }
}
