//! Refuses to remove a node with the only copy of a service's data, unless that is forced.

use model::NodeId;
use model::object::NodeState;
use model::spec::Role;

use crate::State;
use crate::command::{CommandError, Force};
use crate::diagnosis::impact::{only_copies_on, restore_commands};

pub(super) fn check(state: &State, id: NodeId, force: Force) -> Result<(), CommandError> {
    // The state refuses the others, in Docker's words.
    let node = state
        .node(id)
        .filter(|node| node.spec.role == Role::Worker && node.status.state != NodeState::Ready);
    let (Some(node), Force::No) = (node, force) else { return Ok(()) };
    let Some(data) = only_copies_on(state, id) else { return Ok(()) };
    let restore = restore_commands(state, id).map(|it| format!(" run {it},")).unwrap_or_default();
    let message = format!(
        "node {} has the only copy of the data of {data}; bring the host back,{restore} or use \
         --force to give the data up and start empty elsewhere",
        node.description.hostname
    );
    Err(CommandError::precondition(message))
}
