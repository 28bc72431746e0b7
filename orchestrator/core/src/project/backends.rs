//! A service as last sent, and its delta, computed once for all nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::TaskId;
use model::object::{Audience, AutomationStatus};
use model::wire::orders::{Backend, Backends, BackendsDelta, MapDelta, ServiceOrder};

use super::node_counts::{NodeChanges, NodeCounts};
use super::parts;
use crate::State;

/// A service as last sent.
#[derive(Clone, Debug)]
pub(super) struct SentService {
    /// Shared by the orders of all its nodes.
    pub(super) order: Arc<ServiceOrder>,
    /// How many backends each node has.
    nodes: NodeCounts,
}

/// The change to one service.
pub(super) struct RenewedService {
    /// The value held by nodes that received all earlier changes.
    pub(super) before: Arc<ServiceOrder>,
    /// Present if only its backends changed.
    pub(super) backends: Option<Arc<BackendsDelta>>,
    pub(super) nodes: NodeChanges,
}

impl SentService {
    pub(super) fn new(order: Arc<ServiceOrder>) -> SentService {
        let mut nodes = NodeCounts::default();
        nodes.update(parts::backend_nodes(&order), []);
        SentService { order, nodes }
    }

    /// Takes a rebuilt order. The cost grows with the number of backends.
    pub(super) fn replace(&mut self, new: Arc<ServiceOrder>) -> RenewedService {
        let before = std::mem::replace(&mut self.order, new);
        let backends = BackendsDelta::between(&before, &self.order).map(Arc::new);
        let (added, removed) = (parts::backend_nodes(&self.order), parts::backend_nodes(&before));
        let nodes = self.nodes.update(added, removed);
        RenewedService { before, backends, nodes }
    }

    /// Updates the entries of these tasks, if any differs. The service itself must be unchanged and
    /// have no canary, whose backends a [`BackendsDelta`] cannot express.
    pub(super) fn patch(
        &mut self,
        state: &State,
        tasks: &BTreeSet<TaskId>,
    ) -> Option<RenewedService> {
        let before = self.order.clone();
        let service = state.service(before.id)?;
        let status = AutomationStatus::in_force(service);
        let mut delta = BackendsDelta::default();
        for id in tasks {
            let task = state.task(*id);
            let task = task.filter(|t| status.audience(service, t.template) == Audience::Everyone);
            let backend = task.and_then(|task| parts::backend(state, task));
            note(&mut delta.backends, &before.backends, *id, backend);
            let not_ready = task.and_then(|task| parts::not_ready(state, task));
            note(&mut delta.not_ready, &before.not_ready, *id, not_ready);
        }
        if delta == BackendsDelta::default() {
            return None;
        }
        let added = delta.backends.set.values().map(|backend| backend.node);
        let removed = delta.backends.overwritten(&before.backends).map(|backend| backend.node);
        let nodes = self.nodes.update(added, removed);
        Arc::make_mut(&mut self.order).take(&delta);
        Some(RenewedService { before, backends: Some(Arc::new(delta)), nodes })
    }
}

fn note(delta: &mut MapDelta<TaskId, Backend>, old: &Backends, task: TaskId, new: Option<Backend>) {
    match new {
        new if old.get(&task) == new.as_ref() => {}
        Some(new) => drop(delta.set.insert(task, new)),
        None => drop(delta.gone.insert(task)),
    }
}
