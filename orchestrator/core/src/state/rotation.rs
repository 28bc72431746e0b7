//! Certificate authority rotation: its start, the nodes that it waits for, and its completion.
//!
//! There is one phase. Nodes get certificates from the new CA and trust both. Each such certificate
//! comes with the new root cross-signed by the current one, so nodes unaware of the rotation trust
//! it too. Once every node has such a certificate and trusts the new CA, the old one is dropped.
//! Until then nodes depend only on the current CA, so a rotation can be replaced or cancelled at
//! any time.
//!
//! Deliberately absent: creating and parsing certificates. Those come in as text, with the trust
//! that nodes will report ([`NodeTrust`]).

use model::object::{Cluster, Node, NodeState, NodeTrust, RootRotation};
use model::spec::Role;

use super::State;
use super::released::level3;
use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, Response, RootChange};

/// The node reports the required trust.
fn is_of(reported: Option<&NodeTrust>, wanted: &NodeTrust) -> bool {
    reported.is_some_and(|reported| {
        reported.issuer == wanted.issuer && reported.roots.is_superset(&wanted.roots)
    })
}

/// The node is of the new authority: its agent is and, on a manager, the orchestrator's process
/// is, too, which takes a new certificate into use a moment later.
fn has_followed(node: &Node, wanted: &NodeTrust) -> bool {
    is_of(node.description.trust.as_ref(), wanted)
        && (node.spec.role == Role::Worker || is_of(node.manager_trust.as_ref(), wanted))
}

impl State {
    /// The nodes that the rotation of the authority waits for; none when there is no rotation.
    pub fn awaited(&self) -> impl Iterator<Item = &Node> {
        let rotation = self.cluster().and_then(|cluster| cluster.rotation.as_ref());
        rotation.into_iter().flat_map(|rotation| {
            let nodes = self.nodes().map(AsRef::as_ref);
            nodes.filter(|node| {
                self.needs_certificate(node) && !has_followed(node, &rotation.wanted)
            })
        })
    }

    /// A node that has left can only join again, which gives it a new one.
    pub(crate) fn needs_certificate(&self, node: &Node) -> bool {
        node.status.state != NodeState::Disconnected || level3::awaits_departed_nodes(self)
    }

    /// The rotation, if it waits for no node and can complete.
    pub(crate) fn finished_rotation(&self) -> Option<&RootRotation> {
        let rotation = self.cluster()?.rotation.as_ref()?;
        self.awaited().next().is_none().then_some(rotation)
    }
}

/// Starts, replaces or cancels a rotation.
pub(super) fn change_root(cluster: &mut Cluster, change: &RootChange) {
    match change {
        RootChange::Rotate(rotation) => cluster.rotation = Some((**rotation).clone()),
        RootChange::Keep { present } => {
            if cluster.rotation.take().is_some() {
                // Some nodes may have followed it: they come back.
                cluster.trust = Some(present.clone());
            }
        }
    }
}

impl Transaction<'_> {
    /// Ends the rotation towards `wanted`.
    pub(super) fn finish_rotation(&mut self, wanted: &NodeTrust) -> CommandResult {
        let outdated = || CommandError::outdated("the rotation of the authority");
        let rotation = self.state.finished_rotation().cloned().ok_or_else(outdated)?;
        let Some(cluster) = self.state.cluster().filter(|_| rotation.wanted == *wanted) else {
            return Err(outdated());
        };
        let mut cluster = (**cluster).clone();
        cluster.ca = rotation.ca;
        cluster.trust = Some(rotation.wanted);
        cluster.tokens = rotation.tokens;
        cluster.rotation = None;
        self.written(&mut cluster.meta);
        self.put_cluster(cluster);
        Ok(Response::Done)
    }

    /// Notes which certificate a manager's process uses.
    pub(super) fn manager_trust(&mut self, id: model::NodeId, trust: &NodeTrust) -> CommandResult {
        let mut node = self.known_node(id)?;
        if node.spec.role == Role::Manager && node.manager_trust.as_ref() != Some(trust) {
            node.manager_trust = Some(trust.clone());
            node.meta.updated_at = self.now;
            self.put_node(node);
        }
        Ok(Response::Done)
    }
}
