//! What one node has been sent, as the leader remembers it.

use std::collections::BTreeMap;

use model::wire::orders::Orders;
use model::wire::session::Capabilities;
use model::{NodeId, TaskId};

use super::task::{SharedSpecs, TaskSource};

#[derive(Clone, Debug, Default)]
pub(super) struct SentOrders {
    /// Without the tasks.
    pub(super) orders: Orders,
    pub(super) tasks: BTreeMap<TaskId, TaskSource>,
    /// The other nodes that the orders name, with how many of their parts do.
    pub(super) named: BTreeMap<NodeId, u32>,
    pub(super) capabilities: Capabilities,
}

impl SentOrders {
    pub(super) fn to_orders(&self) -> Orders {
        let order = |source: &TaskSource| source.order(&mut SharedSpecs::new());
        let tasks = self.tasks.iter().map(|(id, source)| (*id, order(source))).collect();
        Orders { tasks, ..self.orders.clone() }
    }
}
