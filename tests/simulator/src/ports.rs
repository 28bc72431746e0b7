//! Answers the workers' checks of routed ports, through the real [`PortChecker`].

use agent_core::probes::ports::{PortChecker, PortScan};
use agent_core::worker::{Worker, WorkerPlan};
use model::spec::TaskSpec;
use model::wire::orders::Orders;
use model::{Millis, Timestamp};

/// In the environment of a version that never opens its routed port.
pub(super) const WRONG_PORT: &str = "PORT=3000";

/// How long a check takes at most.
const CHECK_TIME: Millis = Millis(300);

pub(super) fn has_wrong_port(spec: &TaskSpec) -> bool {
    spec.container_spec.iter().flat_map(|container| &container.env).any(|it| it == WRONG_PORT)
}

/// Ends the checks that the last plan began, and plans again.
pub(super) fn check_and_plan(worker: &mut Worker, orders: &Orders, now: Timestamp) -> WorkerPlan {
    let begun = worker.ports_to_check().filter(|(.., record)| record.status.is_none());
    let begun: Vec<_> = begun.map(|(task, _, record)| (task, record.query.clone())).collect();
    for (task, query) in begun {
        let mut scan = PortScan::default();
        if orders.tasks.get(&task).is_some_and(|order| has_wrong_port(&order.spec)) {
            scan.closed.clone_from(&query.ports);
        }
        let mut checker = PortChecker::new(&query, None);
        let mut attempts = std::iter::from_fn(|| checker.finish(Ok(scan.clone())));
        if let Some(status) = attempts.find(|it| it.closed.is_empty() || it.timed_out) {
            worker.ports_checked(task, &query, status);
        }
    }
    let mut plan = worker.plan(orders, now);
    if worker.ports_to_check().any(|(.., record)| record.status.is_none()) {
        plan.wake_at = plan.wake_at.into_iter().chain([now + CHECK_TIME]).min();
    }
    plan
}
