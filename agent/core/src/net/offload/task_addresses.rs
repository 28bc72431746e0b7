//! Decides when the offloaded connections to a local task are reset.
//!
//! Their conntrack entries outlive the task, and would lead to whichever task gets its address next.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use model::TaskId;
use model::lifecycle::Desired;
use model::wire::orders::Orders;

use crate::net::LocalContainer;
use crate::net::routes::IngressRoutes;

/// The last known address of each local task.
#[derive(Debug, Default)]
pub struct TaskAddresses(BTreeMap<TaskId, Ipv4Addr>);

impl TaskAddresses {
    /// Returns the addresses of the tasks that have stopped since the last call.
    pub fn update(
        &mut self,
        routes: &IngressRoutes,
        orders: &Orders,
        containers: &[LocalContainer],
    ) -> Vec<Ipv4Addr> {
        self.0.extend(routes.local.iter().map(|(id, task)| (*id, task.dial.address)));
        // An agent that has just started may not have listed its containers yet.
        let may_run = |id: &TaskId| {
            routes.local.contains_key(id)
                || orders.tasks.get(id).is_some_and(|task| task.desired <= Desired::Draining)
                || containers.iter().any(|container| container.task == *id)
        };
        // The engine gives a free address to the next container at once.
        let is_reused = |address| routes.local.values().any(|task| task.dial.address == address);
        let stopped = self.0.extract_if(.., |id, _| !may_run(id));
        stopped.map(|(_, address)| address).filter(|address| !is_reused(*address)).collect()
    }
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::net::names::tests::orders;

    const TASK: TaskId = TaskId(Id(100));
    const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 10);

    fn with_task() -> TaskAddresses {
        let mut addresses = TaskAddresses::default();
        assert!(addresses.update(&IngressRoutes::new(&orders(), &[]), &orders(), &[]).is_empty());
        addresses
    }

    #[test]
    fn an_address_is_returned_once_when_order_and_container_are_gone() {
        let (mut addresses, no_routes) = (with_task(), IngressRoutes::default());
        let container =
            LocalContainer { task: TASK, netns: None, engine_address: None, host_network: false };
        assert!(addresses.update(&no_routes, &orders(), &[]).is_empty());
        assert!(addresses.update(&no_routes, &Orders::default(), &[container]).is_empty());
        assert_eq!(addresses.update(&no_routes, &Orders::default(), &[]), [ADDRESS]);
        assert!(addresses.update(&no_routes, &Orders::default(), &[]).is_empty());
    }

    #[test]
    fn an_address_that_another_task_has_taken_is_left_alone() {
        let mut routes = IngressRoutes::new(&orders(), &[]);
        let backend = routes.local.remove(&TASK).expect("a local task");
        routes.local.insert(TaskId(Id(999)), backend);
        assert!(with_task().update(&routes, &Orders::default(), &[]).is_empty());
    }
}
