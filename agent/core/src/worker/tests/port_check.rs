//! Tests of what the worker makes of routed ports that are open or closed.

use model::object::{PortStatus, TemplateVersion};
use model::wire::orders::OnListenTimeout::{self, Fail, Run, Wait};
use model::wire::orders::{PortCheck, ServiceOrder};

use super::*;
use crate::net::names::tests::orders as names_orders;

impl One {
    /// The task's own template is 0.
    fn route(&mut self, port: u16, gated: u64, on_timeout: OnListenTimeout) -> TaskState {
        let mut service =
            ServiceOrder::clone(names_orders().services.values().next().expect("one"));
        let (ports, gated) = ([port].into(), Some(TemplateVersion(gated)));
        service.backends.clear();
        service.port_check = Some(PortCheck {
            ports,
            timeout: Millis::from_secs(120),
            gated,
            on_timeout,
            is_passive: false,
        });
        self.orders.services.insert(ServiceId::default(), Arc::new(service));
        self.state()
    }

    fn find_ports(&mut self, status: PortStatus) -> Option<TaskStep> {
        let query = self.worker.ports_to_check().next().expect("a check").2.query.clone();
        self.worker.ports_checked(task(1), &query, status);
        self.step()
    }
}

fn started() -> One {
    One::started(running(ContainerHealth::Unchecked))
}

fn closed(timed_out: bool) -> PortStatus {
    PortStatus { closed: [80].into(), timed_out, ..PortStatus::default() }
}

#[test]
fn new_task_runs_once_it_accepts() {
    let mut one = started();
    assert_eq!(one.route(80, 0, Fail), TaskState::Starting);
    one.find_ports(closed(false));
    assert!(one.report().message.contains("port 80"));
    one.find_ports(PortStatus::default());
    assert_eq!((one.state(), one.report().not_ready), (TaskState::Running, None));
    assert_eq!(one.worker.ports_to_check().count(), 0);
}

#[test]
fn timeout_stops_only_the_new_task_of_an_update() {
    for (gated, on_timeout, stops, state) in [
        (0, Fail, true, TaskState::Starting),
        (0, Wait, false, TaskState::Starting),
        (0, Run, false, TaskState::Running),
        (1, Fail, false, TaskState::Running),
    ] {
        let mut one = started();
        one.route(80, gated, on_timeout);
        assert_eq!((one.find_ports(closed(true)).is_some(), one.state()), (stops, state));
    }
}

#[test]
fn running_task_survives_a_wrong_route() {
    let mut one = started();
    one.route(81, 0, Fail);
    one.find_ports(PortStatus::default());
    one.route(80, 0, Fail);
    let time_left = one.worker.ports_to_check().next().expect("a check").2.query.time_left;
    assert_eq!(time_left, Millis::from_secs(10));
    assert_eq!(one.find_ports(closed(true)), None);
    assert_eq!((one.state(), one.report().not_ready), (TaskState::Running, None));
}

#[test]
fn overtaken_task_keeps_waiting() {
    let mut one = started();
    one.route(80, 0, Fail);
    assert_eq!(one.route(80, 1, Run), TaskState::Starting);
}

#[test]
fn check_begins_after_the_health_check() {
    let mut one = One::started(running(ContainerHealth::Starting));
    one.route(80, 0, Fail);
    assert_eq!(one.worker.ports_to_check().count(), 0);
    one.see(running(ContainerHealth::Healthy));
    assert_eq!((one.state(), one.worker.ports_to_check().count()), (TaskState::Starting, 1));
}
