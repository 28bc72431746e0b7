//! Runs this node's part of the WireGuard mesh; `agent_core::net::mesh` decides.
//!
//! It is a task of its own, so that a long pass of the reconcile loop delays no probe. [`running`]
//! holds the [`devices`] and the [`socket`] for probes and relayed packets, [`store`] the keys, and
//! [`control`] answers other processes.

pub mod control;
mod devices;
mod running;
mod socket;
mod store;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use agent_core::net::mesh::data_port::Findings;
use agent_core::net::mesh::{Device, Probe};
use model::wire::mesh::{MeshPath, MeshReport};
use model::wire::orders::Orders;
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tracing::warn;

use super::kernel::links::Links;
use super::{ask, update};
use running::{Outcome, RunningMesh};
use store::Store;

/// What the mesh follows.
#[derive(Clone, Debug, Default)]
struct MeshInput {
    pub orders: Arc<Orders>,
    /// That of the devices.
    pub mtu: u32,
    /// The step that overlay, rules and ingress follow.
    pub applied_step: Option<u64>,
    pub findings: Findings,
}

/// What the task's sockets pass on to it.
enum Event {
    Probe {
        device: Device,
        from: Ipv4Addr,
        probe: Probe,
        at: Instant,
    },
    Describe(oneshot::Sender<Vec<MeshPath>>),
    /// A successor waits for this connection to close.
    Release(UnixStream),
}

/// Controls the task, which goes on without it until a successor takes the devices.
#[derive(Clone, Debug)]
pub struct Mesh {
    input: watch::Sender<MeshInput>,
    clear: mpsc::Sender<oneshot::Sender<()>>,
}

impl Mesh {
    /// Touches nothing before the first orders. `report` is closed when the task ends.
    #[must_use]
    pub fn start(
        links: Links,
        directory: Option<PathBuf>,
        report: watch::Sender<Option<MeshReport>>,
    ) -> Mesh {
        let (input, inputs) = watch::channel(MeshInput::default());
        let (clear, clears) = mpsc::channel(1);
        // An agent that names no directory is too old to pass on orders for a mesh.
        if let Some(directory) = directory {
            tokio::spawn(run(links, Store { directory }, inputs, clears, report));
        }
        Mesh { input, clear }
    }

    /// Wakes the task only if the orders concern it. Without a mesh in them, it removes its own.
    pub fn follow(&self, orders: &Arc<Orders>, mtu: u32) {
        self.input.send_if_modified(|input| {
            let old = std::mem::replace(&mut input.orders, orders.clone());
            std::mem::replace(&mut input.mtu, mtu) != mtu
                || old.cluster.mesh != orders.cluster.mesh
                || !(old.mesh.ptr_eq(&orders.mesh) || old.mesh == orders.mesh)
        });
    }

    /// The rest of the data plane follows these orders.
    pub fn acknowledge(&self, orders: &Orders) {
        let step = orders.cluster.mesh.as_ref().map(|mesh| mesh.step);
        self.input
            .send_if_modified(|input| std::mem::replace(&mut input.applied_step, step) != step);
    }

    /// The orders that it follows, and the step that the rest of the data plane has applied.
    pub(super) fn followed(&self) -> (Arc<Orders>, Option<u64>) {
        let input = self.input.borrow();
        (input.orders.clone(), input.applied_step)
    }

    /// Takes the results of the probes of the data path port.
    pub(super) fn learn(&self, findings: Findings) {
        self.input.send_if_modified(|input| {
            std::mem::replace(&mut input.findings, findings) != input.findings
        });
    }

    /// Removes devices, routes and keys.
    pub async fn clear(&self) {
        self.input.send_replace(MeshInput::default());
        ask(&self.clear, |done| done).await;
    }
}

async fn run(
    links: Links,
    store: Store,
    mut inputs: watch::Receiver<MeshInput>,
    mut clears: mpsc::Receiver<oneshot::Sender<()>>,
    report: watch::Sender<Option<MeshReport>>,
) {
    loop {
        tokio::select! {
            // A request to clear is answered after the input that came with it.
            biased;
            Ok(()) = inputs.changed() => {}
            Some(done) = clears.recv() => {
                let _ = done.send(());
                continue;
            }
            else => return,
        }
        control::release(&store.directory).await;
        let input = inputs.borrow_and_update().clone();
        if input.orders.cluster.mesh.is_some() {
            let mesh = RunningMesh::new(links.clone(), store.clone(), input).await;
            if mesh.run(&mut inputs, &report).await == Outcome::Released {
                return;
            }
        }
        update(&report, None);
        if let Err(error) = devices::remove_all(&links).await.and(store.remove().await) {
            warn!(%error, "cannot remove what WireGuard has left");
        }
    }
}
