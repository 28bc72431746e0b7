//! Decides what the log keeps of a node's report on WireGuard.

use model::NodeId;
use model::object::NodeDescription;

use crate::State;

/// Corrects the report in a description that `node` has sent.
pub(super) fn admit(state: &State, node: NodeId, description: &mut NodeDescription) {
    let reported = description.mesh.take();
    let Some(mesh) = state.mesh().filter(|_| description.supports_mesh()) else { return };
    let stored = state.node(node).and_then(|node| node.description.mesh.as_ref());
    let Some(mut report) = reported else {
        // An agent that has just started has not heard from its data plane, which still has the keys.
        description.mesh = stored.cloned();
        return;
    };
    report.keys.retain(|generation, _| mesh.order.generations().any(|it| it == *generation));
    if stored.is_none_or(|stored| stored.keys != report.keys) {
        // WireGuard knows a peer by its key, so a copy would cut the owner off.
        let others = state.nodes().filter(|other| other.id != node);
        for other in others.filter_map(|other| other.description.mesh.as_ref()) {
            report.keys.retain(|generation, key| other.keys.get(generation) != Some(key));
        }
    }
    description.mesh = Some(report);
}
