//! The members of the WireGuard mesh as last sent, and their delta, computed once for all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use model::NodeId;
use model::object::Revision;
use model::spec::Role;
use model::wire::mesh::MeshMember;
use model::wire::orders::MapDelta;

use super::parts;
use crate::State;

pub(super) type MeshMembers = OrdMap<NodeId, Arc<MeshMember>>;
type MeshDelta = MapDelta<NodeId, Arc<MeshMember>>;

/// All members.
pub(super) fn members(state: &State) -> MeshMembers {
    let nodes = state.mesh().into_iter().flat_map(|_| state.nodes());
    nodes.filter_map(|node| Some((node.id, member(state, node.id)?))).collect()
}

/// The members that the orders of all nodes share.
#[derive(Clone, Debug, Default)]
pub(super) struct SentMesh {
    members: MeshMembers,
    /// The state that they are from.
    revision: Option<Revision>,
    is_running: bool,
    /// Some node's orders are from a newer state than `members`.
    has_strays: bool,
}

/// What one update has changed.
pub(super) struct MeshChange {
    before: MeshMembers,
    after: MeshMembers,
    delta: MeshDelta,
}

impl SentMesh {
    /// The members for a new session. `state` may be ahead of what the others have been sent.
    pub(super) fn open(&mut self, state: &State) -> MeshMembers {
        if self.revision.is_none() {
            (self.members, self.is_running) = (members(state), state.mesh().is_some());
        }
        if *self.revision.get_or_insert(state.revision()) == state.revision() {
            return self.members.clone();
        }
        let members = members(state);
        if members == self.members {
            return self.members.clone();
        }
        self.has_strays = true;
        members
    }

    /// `None` if no node needs to hear of it.
    pub(super) fn update(&mut self, state: &State, nodes: &BTreeSet<NodeId>) -> Option<MeshChange> {
        self.revision = Some(state.revision());
        let before = self.members.clone();
        let mut delta = MeshDelta::default();
        if std::mem::replace(&mut self.is_running, state.mesh().is_some()) != self.is_running {
            delta = MapDelta::between(&before, &members(state));
        }
        for id in nodes.iter().filter(|_| self.is_running) {
            match member(state, *id) {
                new if new.as_ref() == before.get(id) => {}
                Some(new) => drop(delta.set.insert(*id, new)),
                None => delta.gone.extend([*id]),
            }
        }
        delta.apply_to(&mut self.members);
        (std::mem::take(&mut self.has_strays) || !delta.is_empty()).then(|| MeshChange {
            before,
            after: self.members.clone(),
            delta,
        })
    }
}

impl MeshChange {
    /// Updates one node's members, and returns its delta.
    pub(super) fn renew(&self, sent: &mut MeshMembers) -> MeshDelta {
        let old = std::mem::replace(sent, self.after.clone());
        if old.ptr_eq(&self.before) { self.delta.clone() } else { MapDelta::between(&old, sent) }
    }
}

fn member(state: &State, id: NodeId) -> Option<Arc<MeshMember>> {
    let node = state.node(id)?;
    let report = node.description.mesh.as_ref()?;
    let peer = parts::peer(node);
    Some(Arc::new(MeshMember {
        hostname: peer.hostname,
        address: node.mesh_address?,
        host: peer.address.parse().ok()?,
        keys: report.keys.clone(),
        is_relay: node.spec.role == Role::Manager,
        alive: peer.alive,
    }))
}
