//! The steps that turn encryption on and off and rotate keys, each when the nodes are ready for it.
//!
//! On: check the paths, send encrypted, refuse clear text. Off: accept clear text, send it. Rotation:
//! add the next keys, drop the old ones. Nodes that are down are not waited for.
//!
//! Encryption is in force once clear text is refused. If traffic stops before that, the steps halt,
//! and the failure of the change's operation takes the nodes back.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use model::object::{Cluster, Network, Node, NodeState, OperationKind};
use model::spec::{EncryptionScope, NetworkEncryption};
use model::wire::mesh::{Coverage, Generation, Mesh, MeshOrder, MeshPhase, MeshReport, SUBNET};
use model::{Millis, NetworkId, NodeId, Timestamp};

use crate::State;
use crate::command::Command;
use crate::released::{Lower, level3};
use crate::state::transaction::Transaction;

/// How long WireGuard runs on with nothing to encrypt, for the connections that still use it.
const LINGER: Millis = Millis::from_secs(3_600);
/// How long tasks wait for the keys of other nodes than their own.
const KEY_WAIT: Millis = Millis::from_secs(20);
/// The addresses for nodes.
const ADDRESSES: u32 = 65_534;

impl State {
    /// Present while nodes run WireGuard.
    #[must_use]
    pub fn mesh(&self) -> Option<&Mesh> {
        self.cluster.as_ref()?.mesh.as_ref()
    }

    /// For a forecast on a copy, to which no node reports its keys.
    pub(crate) fn forget_mesh(&mut self) {
        if let Some(cluster) = &mut self.cluster {
            std::sync::Arc::make_mut(cluster).mesh = None;
        }
    }

    /// Whether a network asks for encryption and lacks it, as one from before the upgrade does.
    pub(crate) fn lacks_encryption(&self, network: &Network) -> bool {
        network.spec.requests_encryption()
            && self.mesh().is_none_or(|mesh| !mesh.order.enforced.covers([network.id]))
    }

    /// Whether the mesh's current step waits for this node.
    #[must_use]
    pub fn mesh_awaits(&self, node: &Node) -> bool {
        self.mesh().is_some_and(|mesh| awaits(&mesh.order, node))
    }

    /// The nodes that have switched to encryption that is not in force yet, and do not reach another.
    pub(crate) fn cut_off_by_switch(&self) -> impl Iterator<Item = &Node> {
        let mesh = self.mesh().filter(|it| {
            !level3::omits_watched_changes(self)
                && it.order.encrypted.includes(&it.wanted)
                && !it.order.enforced.includes(&it.wanted)
        });
        let is_ready =
            move |id: NodeId| self.node(id).is_some_and(|it| it.status.state == NodeState::Ready);
        mesh.into_iter().flat_map(move |mesh| {
            self.nodes().filter_map(move |node| {
                let report = node.description.mesh.as_deref()?;
                let is_cut_off = report.step == mesh.order.step
                    && report.unreachable.iter().copied().any(is_ready);
                (is_cut_off && is_ready(node.id)).then_some(&**node)
            })
        })
    }

    /// Whether the operation is for the setting of encryption that the cluster has now.
    pub(in crate::state) fn is_current_encryption(&self, kind: &OperationKind) -> bool {
        let settings = self.cluster().and_then(|it| it.spec.network_encryption);
        let current = settings.unwrap_or_default().scope;
        matches!(kind, OperationKind::Encryption { scope, .. } if *scope == current)
    }

    /// Whether nodes are about to report their first keys. Encrypted tasks wait for that, or the
    /// quickest node would get them all.
    pub(in crate::state) fn expects_keys(&self) -> bool {
        let mesh = self.mesh().filter(|it| !it.is_settled && self.clock < it.stepped_at + KEY_WAIT);
        mesh.is_some_and(|mesh| {
            let has_reported = |it: &MeshReport| {
                it.error.is_some() || it.keys.contains_key(&mesh.order.generation)
            };
            let mut able = self
                .nodes()
                .filter(|it| it.status.takes_orders() && it.description.supports_mesh());
            able.any(|node| !node.description.mesh.as_deref().is_some_and(has_reported))
        })
    }

    /// Starts a rotation that is due, or ends an unused mesh. The update changes no setting: it only
    /// brings the time into the log.
    #[must_use]
    pub fn mesh_maintenance(&self, now: Timestamp) -> Option<Command> {
        let (cluster, mesh) = (self.cluster()?, self.mesh()?);
        (mesh.is_settled && due_at(cluster, mesh) <= now)
            .then(|| Command::update_cluster(cluster.meta.version, cluster.spec.clone()))
    }

    /// Derived from the id, so that a removed node's address is not given out next.
    pub(super) fn free_mesh_address(&self, node: NodeId) -> Option<Ipv4Addr> {
        let taken: BTreeSet<Ipv4Addr> = self.nodes().filter_map(|it| it.mesh_address).collect();
        let first = u32::try_from(node.0.0 % u128::from(ADDRESSES)).ok()?;
        (first..first + ADDRESSES)
            .filter_map(|number| SUBNET.nth(1 + number % ADDRESSES))
            .find(|address| !taken.contains(address))
    }
}

impl Transaction<'_> {
    /// Encrypts from the start what has had no traffic yet, and so needs no steps.
    pub(in crate::state) fn encrypt_new(&mut self, add: impl Fn(&mut Coverage)) {
        let mut mesh = self.mesh_or_new();
        coverages(&mut mesh).into_iter().for_each(add);
        self.put_mesh(Some(mesh));
    }

    pub(in crate::state) fn forget_encrypted(&mut self, network: NetworkId) {
        let mesh = self.state.mesh().filter(|mesh| mesh.wanted.networks.contains(&network));
        let Some(mut mesh) = mesh.cloned() else { return };
        for coverage in coverages(&mut mesh) {
            coverage.networks.remove(&network);
        }
        self.put_mesh(Some(mesh));
    }

    /// Follows the cluster's spec, which had the settings `old`.
    pub(super) fn configure_mesh(&mut self, old: NetworkEncryption) {
        let Some(cluster) = self.state.cluster() else { return };
        let settings = cluster.spec.network_encryption.unwrap_or_default();
        let mut mesh = self.mesh_or_new();
        let mut networks = mesh.order.encrypted.networks.clone();
        if settings.scope != EncryptionScope::New {
            let requesting = self.state.networks().filter(|it| it.spec.requests_encryption());
            networks.extend(requesting.map(|it| it.id));
        }
        mesh.wanted = Coverage { everything: settings.scope == EncryptionScope::All, networks };
        let is_due = mesh.is_settled && due_at(cluster, &mesh) <= self.now;
        if is_unused(&mesh) && (is_due || cluster.mesh.is_none()) {
            return self.put_mesh(None);
        }
        if is_due || settings.force_rotate > old.force_rotate {
            mesh.wants_rotation = true;
            self.report_through(OperationKind::KeyRotation { requests: settings.force_rotate });
        }
        if settings.scope != old.scope {
            self.report_through(OperationKind::Encryption {
                scope: settings.scope,
                previous: old.scope,
            });
        }
        mesh.is_settled &= !mesh.wants_rotation && mesh.wanted == mesh.order.enforced;
        self.put_mesh(Some(mesh));
        self.advance_mesh();
    }

    /// Returns to the encryption that is in force. That takes one step, because all nodes still
    /// accept the other traffic in the clear.
    pub(in crate::state) fn roll_back_encryption(&mut self, previous: EncryptionScope) {
        // A scope that was never reached would begin another switch.
        let is_in_force = previous == EncryptionScope::Requested
            && !self.state.networks().any(|it| self.state.lacks_encryption(it));
        let scope = if is_in_force { previous } else { EncryptionScope::New };
        let Some(cluster) = self.state.cluster() else { return };
        let mut cluster = Cluster::clone(cluster);
        let Some(mesh) = &mut cluster.mesh else { return };
        mesh.wanted = mesh.order.enforced.clone();
        mesh.order.encrypted = mesh.order.enforced.clone();
        mesh.order.step += 1;
        mesh.stepped_at = self.now;
        cluster.spec.network_encryption.get_or_insert_default().scope = scope;
        self.written(&mut cluster.meta);
        self.put_cluster(cluster);
    }

    /// Takes the next step if no node is awaited.
    pub(super) fn advance_mesh(&mut self) {
        let Some(mesh) = self.state.mesh().filter(|mesh| !mesh.is_settled) else { return };
        // A closed port may hold up either for good, so both give way to a new setting.
        let is_withdrawn = match mesh.order.phase {
            MeshPhase::Steady => false,
            MeshPhase::Checking => mesh.order.encrypted.includes(&mesh.wanted),
            MeshPhase::Rotating => mesh.order.encrypted != mesh.wanted,
        };
        let is_acknowledged = self.state.nodes().any(|node| node.status.state == NodeState::Ready)
            && !self.state.nodes().any(|node| awaits(&mesh.order, node));
        let mut mesh = mesh.clone();
        if is_withdrawn {
            mesh.wants_rotation |= std::mem::take(&mut mesh.order.phase) == MeshPhase::Rotating;
        } else if is_acknowledged && self.state.cut_off_by_switch().next().is_none() {
            step(&mut mesh, self.now);
        } else {
            return;
        }
        if !mesh.is_settled {
            mesh.order.step += 1;
            mesh.stepped_at = self.now;
        }
        self.put_mesh(Some(mesh));
    }

    /// A new mesh counts from the position in the log, so nothing of an earlier one passes for its.
    fn mesh_or_new(&self) -> Mesh {
        self.state.mesh().cloned().unwrap_or_else(|| Mesh {
            order: MeshOrder {
                step: self.revision.0,
                generation: Generation(self.revision.0 * 2),
                ..MeshOrder::default()
            },
            stepped_at: self.now,
            rotated_at: self.now,
            ..Mesh::default()
        })
    }

    fn put_mesh(&mut self, mesh: Option<Mesh>) {
        let mesh = mesh.lowered(self.state);
        if let Some(cluster) = self.state.cluster().filter(|cluster| cluster.mesh != mesh) {
            self.put_cluster(Cluster { mesh, ..Cluster::clone(cluster) });
        }
    }
}

/// Moves on from a step that all nodes have acknowledged.
fn step(mesh: &mut Mesh, now: Timestamp) {
    let Mesh { order, wanted, .. } = mesh;
    if order.phase != MeshPhase::Steady {
        if order.phase == MeshPhase::Checking {
            order.encrypted = wanted.clone();
        }
        (order.phase, order.generation) = (MeshPhase::Steady, order.generation.next());
        mesh.rotated_at = now;
    } else if !order.encrypted.includes(wanted) {
        order.phase = MeshPhase::Checking;
    } else if order.enforced != *wanted {
        order.enforced = wanted.clone();
    } else if order.encrypted != *wanted {
        order.encrypted = wanted.clone();
    } else if std::mem::take(&mut mesh.wants_rotation) {
        order.phase = MeshPhase::Rotating;
    } else {
        mesh.is_settled = true;
    }
}

/// A node without WireGuard fails the check, but holds up nothing else.
fn awaits(order: &MeshOrder, node: &Node) -> bool {
    let report = node.description.mesh.as_deref();
    let is_unable = !node.description.supports_mesh()
        || report.is_some_and(|report| report.error.is_some() && report.keys.is_empty());
    node.status.state == NodeState::Ready
        && report.is_none_or(|report| report.step != order.step)
        && (!is_unable || order.phase == MeshPhase::Checking)
}

fn coverages(mesh: &mut Mesh) -> [&mut Coverage; 3] {
    [&mut mesh.wanted, &mut mesh.order.encrypted, &mut mesh.order.enforced]
}

fn is_unused(mesh: &Mesh) -> bool {
    mesh.wanted.is_empty() && mesh.order.encrypted.is_empty()
}

fn due_at(cluster: &Cluster, mesh: &Mesh) -> Timestamp {
    if is_unused(mesh) {
        return mesh.stepped_at + LINGER;
    }
    mesh.rotated_at + cluster.spec.network_encryption.unwrap_or_default().rotation_period()
}
