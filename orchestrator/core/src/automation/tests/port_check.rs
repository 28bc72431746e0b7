//! Tests of how the checks of routed ports decide deploys and trials.

use model::api::Verdict;
use model::object::{ContainerStatus, RolloutState};

use super::rollouts::{routing, run};
use super::*;
use crate::diagnosis::progress::report;

fn find(world: &mut TestCluster, change: fn(&mut ContainerStatus)) -> Verdict {
    let task = world.newest("web", 1);
    world.describe(&task, change);
    crate::progress::judge(&world.state, &service(world), world.now).verdict
}

fn close(container: &mut ContainerStatus) {
    let status = container.port_status.as_mut().expect("a check");
    (status.closed, status.timed_out) = (status.ports.clone(), true);
}

#[test]
fn changed_route_port_needs_new_evidence() {
    let mut world = routed(1, "", "");
    assert_eq!(find(&mut world, |it| it.port_status = None), Verdict::Converged, "an old agent");
    assert_eq!(find(&mut world, |it| it.checks_ports = true), Verdict::Converged);
    edit(&mut world, |spec| {
        spec.labels.insert("swarmctl.route.port".to_owned(), "81".to_owned());
    });
    let progress =
        |world: &TestCluster| report(&world.state, &service(world), Vec::new(), world.now);
    assert_eq!(progress(&world).verdict, Verdict::Waiting);
    assert_eq!(find(&mut world, close), Verdict::GaveUp);
    assert!(progress(&world).waiting[0].text.contains("port 81"));
    assert_eq!(find(&mut world, |_| {}), Verdict::Converged);
}

#[test]
fn blue_green_without_evidence_is_not_promoted() {
    let outcome = |change: fn(&mut ContainerStatus)| {
        let mut world = routed(1, "swarmctl.canary.", "blue_green=true");
        edit(&mut world, new_image);
        find(&mut world, change);
        run(&mut world, 1, (0.0, 40.0));
        routing(&world)
    };
    assert_eq!(outcome(|_| {}), "2|");
    assert_eq!(outcome(close), "1|");
    assert_eq!(outcome(|it| it.port_status = None), "1|2");
}

#[test]
fn listen_timeout_of_zero_turns_the_check_off() {
    let world = routed(1, "swarmctl.upstream.", "listen_timeout=0s");
    assert_eq!(crate::port_check::of(&world.state, &service(&world)), None);
}

#[test]
fn published_port_counts_once_a_version_has_listened() {
    for (listened, expected) in [(true, Verdict::GaveUp), (false, Verdict::Converged)] {
        let mut world = TestCluster::with_workers(0);
        world.create(
            r#"{"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
                "EndpointSpec": {"Ports": [{"TargetPort": 80}]}}"#,
        );
        world.settle();
        if !listened {
            assert_eq!(find(&mut world, close), Verdict::Converged);
        }
        for _ in 0..2 {
            edit(&mut world, |spec| spec.task_template.force_update += 1);
            pass(&mut world, 10);
            assert_eq!(find(&mut world, close), expected);
        }
        let progress = report(&world.state, &service(&world), Vec::new(), world.now);
        assert_eq!(progress.warnings.is_empty(), listened, "{progress:?}");
    }
}

#[test]
fn routed_server_that_exits_with_0_has_not_converged() {
    let mut world = routed(1, "", "");
    edit(&mut world, |spec| {
        spec.task_template.restart_policy.get_or_insert_default().condition = "none".into();
    });
    let task = world.newest("web", 1);
    world.say(&task, model::TaskState::Complete, Some(0));
    pass(&mut world, 10);
    let progress = report(&world.state, &service(&world), Vec::new(), world.now);
    assert_eq!(progress.verdict, Verdict::GaveUp);
    assert!(progress.waiting[0].text.contains("exited with 0"), "{progress:?}");
}

#[test]
fn published_port_that_stays_closed_is_a_problem() {
    let mut world = TestCluster::with_workers(0);
    world.create(
        r#"{"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
            "EndpointSpec": {"Ports": [{"TargetPort": 80}, {"TargetPort": 80, "Protocol": "udp"}]}}"#,
    );
    world.settle();
    let is_named = |world: &TestCluster| {
        let status = crate::diagnosis::status::assess(
            &world.state,
            &Default::default(),
            &[],
            None,
            world.now,
        );
        status.problems.iter().any(|it| it.summary.contains("none of its published TCP ports"))
    };
    find(&mut world, close);
    assert!(!is_named(&world));
    pass(&mut world, 80);
    assert!(is_named(&world));
    find(&mut world, |_| {});
    assert!(!is_named(&world));
}

fn behind_proxy(order: &str) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    let spec = serde_json::json!({
        "Name": "web", "Labels": {model::spec::STACK_LABEL: "shop"},
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        "Mode": {"Replicated": {"Replicas": 3}}, "UpdateConfig": {"Order": order, "Parallelism": 1},
    });
    world.create(&spec.to_string());
    world.settle();
    world
}

#[test]
fn app_without_a_route_is_replaced_no_faster_than_it_listens() {
    for (listened, order, replaced) in
        [(true, "stop-first", 1), (true, "start-first", 1), (false, "stop-first", 3)]
    {
        let mut world = behind_proxy(order);
        if !listened {
            assert_eq!(find(&mut world, close), Verdict::Converged);
        }
        world.listens = false;
        edit(&mut world, new_image);
        pass(&mut world, 30);
        let current = |world: &TestCluster| {
            let service = service(world);
            let tasks = world.state.wanted_tasks(service.id);
            tasks.filter(|it| service.is_current(it.template)).count()
        };
        assert_eq!(current(&world), replaced, "{order}");
        world.listens = true;
        find(&mut world, |_| {});
        pass(&mut world, 30);
        assert_eq!(current(&world), 3);
    }
}

#[test]
fn new_task_that_never_listens_costs_no_further_replica() {
    for has_crashed in [true, false] {
        let mut world = behind_proxy("stop-first");
        let first = service(&world).template;
        world.listens = false;
        edit(&mut world, new_image);
        pass(&mut world, 30);
        if has_crashed {
            world.kill("web", 1, 1);
        } else {
            find(&mut world, close);
        }
        pass(&mut world, 60);
        let old = world.state.tasks().filter(|it| it.template == first && world.state.serves(it));
        assert_eq!(old.count(), 2);
        assert_eq!(service(&world).rollout.as_ref().map(|it| it.state), Some(RolloutState::Paused));
        edit(&mut world, |it| it.mode = model::spec::ServiceMode::replicated(1));
        pass(&mut world, 60);
        let left = world.state.tasks().filter(|it| world.state.serves(it));
        assert_eq!(Vec::from_iter(left.map(|it| it.template)), [first]);
    }
}
