//! Tests of what the worker makes of the verdicts of probes.

use model::wire::orders::ServiceOrder;

use super::*;
use crate::net::names::tests::orders as names_orders;
use crate::probes::{ProbeStatus, ProbeVerdict};

impl One {
    fn with_probe(mut self, port: &str) -> One {
        let spec = Arc::make_mut(&mut self.order().spec).container_spec.as_mut().expect("a spec");
        spec.labels.insert("swarmctl.probe.readiness.tcp".into(), port.into());
        self.state();
        self
    }

    fn judge(&mut self, verdict: ProbeVerdict) -> String {
        let status = ProbeStatus { verdict, ..ProbeStatus::serving() };
        self.worker.probed(task(1), ProbeRecord { pid: 42, status });
        self.shown()
    }

    fn shown(&mut self) -> String {
        format!("{}, {}", self.state(), self.report().message)
    }
}

fn started() -> One {
    One::started(running(ContainerHealth::Unchecked))
}

#[test]
fn a_task_follows_its_probes() {
    let mut one = started().with_probe("80");
    assert_eq!(one.state(), TaskState::Starting);
    assert_eq!(one.judge(ProbeVerdict::Ready), "running, started");
    assert_eq!(one.judge(ProbeVerdict::Unready("busy".into())), "running, not ready: busy");
    assert_eq!(one.report().not_ready.as_deref(), Some("busy"));
    assert_eq!(one.judge(ProbeVerdict::Ready), "running, started");
    assert_eq!(one.report().not_ready, None);
    assert_eq!(one.judge(ProbeVerdict::Failed("hung".into())), "draining, stopping: hung");
    assert_eq!(one.worker.to_probe().count(), 0);
    one.worker.done(task(1), seen(exit(0)), one.now);
    assert_eq!((one.state(), one.report().error.as_str()), (TaskState::Failed, "hung"));
}

#[test]
fn a_task_that_the_managers_route_to_is_reported_as_running_and_not_ready() {
    let mut one = started().with_probe("80");
    assert_eq!(one.judge(ProbeVerdict::Unready("busy".into())), "starting, not ready: busy");
    let mut service = ServiceOrder::clone(names_orders().services.values().next().expect("one"));
    let (first, others) = service.backends.without_min();
    service.backends = others.update(task(1), first.expect("a backend"));
    one.orders.services.insert(ServiceId::default(), Arc::new(service));
    assert_eq!(one.shown(), "running, not ready: busy");
}

#[test]
fn a_health_check_has_to_pass_too() {
    let mut one = One::started(running(ContainerHealth::Starting)).with_probe("80");
    assert!(one.judge(ProbeVerdict::Ready).starts_with("starting"));
    one.see(running(ContainerHealth::Healthy));
    assert_eq!(one.state(), TaskState::Running);
}

#[test]
fn a_restarted_agent_reports_the_same() {
    for verdict in [ProbeVerdict::Ready, ProbeVerdict::Unready("busy".into())] {
        let mut one = started().with_probe("80");
        one.judge(ProbeVerdict::Ready);
        let before = one.judge(verdict);
        assert_eq!(one.worker.keep()[&task(1)].message, "started", "what an older agent reads");
        one.worker = Worker::new(WorkerLimits::default(), one.worker.keep());
        assert_eq!(one.shown(), before);
        let listed = [(task(1), container(running(ContainerHealth::Unchecked)))];
        one.worker.see_all(one.worker.mark(), listed.into());
        assert_eq!(one.shown(), before);
        assert_eq!(one.worker.to_probe().count(), 1);
    }
}

#[test]
fn a_task_that_an_older_agent_started_stays_in_routing() {
    let mut one = started();
    assert_eq!((one.state(), one.worker.to_probe().count()), (TaskState::Running, 0));
    assert_eq!(one.with_probe("80").shown(), "running, started");
}

#[test]
fn a_restarted_container_is_not_judged_by_its_earlier_process() {
    let mut one = started().with_probe("80");
    one.judge(ProbeVerdict::Ready);
    one.see(ContainerPhase::Running { pid: 43, health: ContainerHealth::Unchecked });
    one.state();
    assert!(one.judge(ProbeVerdict::Failed("late".into())).starts_with("running, not ready"));
}

#[test]
fn invalid_labels_are_only_a_warning() {
    let one = started().with_probe("none");
    assert_eq!(one.report().state, TaskState::Running);
    assert!(one.report().container.expect("a container").warning.contains("cannot run probes"));
}
