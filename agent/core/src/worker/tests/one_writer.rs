//! Tests of containers that share writable mounts.

use super::*;

fn volume(name: &str) -> Vec<WritableMount> {
    vec![WritableMount::Volume(name.to_owned())]
}

fn bind(path: &str) -> Vec<WritableMount> {
    WritableMount::bind(path).into_iter().collect()
}

/// A host on which starts succeed at once, and stops last until the test ends them.
struct Host {
    worker: Worker,
    orders: Orders,
    containers: BTreeMap<TaskId, ObservedContainer>,
}

const NOW: Timestamp = Timestamp(1_000);

impl Host {
    /// Task 1 runs with these mounts.
    fn with(mounts: Vec<WritableMount>) -> Host {
        let worker = One::new(Desired::Running).worker;
        let mut host = Host { worker, orders: orders([]), containers: BTreeMap::new() };
        host.create(1, mounts);
        assert!(host.runs(1));
        host
    }

    fn create(&mut self, n: u128, writable_mounts: Vec<WritableMount>) {
        let created = ObservedContainer { writable_mounts, ..container(ContainerPhase::Created) };
        self.containers.insert(task(n), created);
        self.orders.tasks.insert(task(n), order(task(n), Desired::Running));
        self.set(task(n), ContainerPhase::Created);
    }

    /// Creates a task whose order has the volume `data` at `target`.
    fn create_at(&mut self, n: u128, target: &str) {
        self.create(n, volume("data"));
        let mount = model::spec::Mount {
            r#type: "volume".into(),
            source: "data".into(),
            target: target.into(),
            ..Default::default()
        };
        self.spec(n).mounts.push(mount);
    }

    fn spec(&mut self, n: u128) -> &mut ContainerSpec {
        Arc::make_mut(&mut self.order(n).spec).container_spec.get_or_insert_default()
    }

    fn order(&mut self, n: u128) -> &mut TaskOrder {
        self.orders.tasks.get_mut(&task(n)).expect("an order")
    }

    /// Changes a container, which also ends its step.
    fn set(&mut self, task: TaskId, phase: ContainerPhase) {
        let container = self.containers.get_mut(&task).expect("a container");
        container.phase = phase;
        self.worker.done(task, StepOutcome::Done(None), NOW);
        self.worker.see(self.worker.mark(), task, Observed::Present(container.clone()));
    }

    /// Whether the task runs after another plan.
    fn runs(&mut self, n: u128) -> bool {
        for effect in self.worker.plan(&self.orders, NOW).effects {
            if matches!(effect.step, TaskStep::Start { .. }) {
                self.set(effect.task, running(ContainerHealth::Unchecked));
            }
        }
        matches!(self.containers[&task(n)].phase, ContainerPhase::Running { .. })
    }

    #[track_caller]
    fn assert_waits_for(&mut self, waiting: u128, stopping: u128) {
        assert!(!self.runs(waiting) && !self.runs(waiting), "two writers");
        self.set(task(stopping), exit(0));
        assert!(self.runs(waiting), "still waits");
    }
}

#[test]
fn start_waits_for_writer_that_is_due_to_stop() {
    let causes: [fn(&mut Host); 6] = [
        |host| host.order(1).desired = Desired::Draining,
        |host| host.order(1).desired = Desired::Shutdown,
        |host| host.order(1).desired = Desired::Remove,
        |host| drop(host.orders.tasks.remove(&task(1))),
        |host| host.set(task(1), running(ContainerHealth::Unhealthy { output: String::new() })),
        // Removed and deployed again, before any order to stop.
        |host| host.order(2).service = ServiceId(Id(2)),
    ];
    for cause in causes {
        let mut host = Host::with(volume("data"));
        host.create(2, volume("data"));
        cause(&mut host);
        host.assert_waits_for(2, 1);
    }
}

#[test]
fn start_waits_only_if_mounts_overlap() {
    for (one, other, overlap) in [
        (volume("data"), volume("data2"), false),
        (volume("data"), Vec::new(), false),
        (bind("/srv/db"), bind("/srv//x/../db/"), true),
        (bind("/srv/db"), bind("/srv/db/wal/1"), true),
        (bind("/srv/db"), bind("/"), true),
        (bind("/srv/db"), bind("/srv/db2"), false),
        (bind("/srv/db"), [bind("/srv/db-2"), bind("/srv/db/wal")].concat(), true),
        (bind("/var/run/docker.sock"), bind("/var/run/docker.sock"), false),
        (bind("/sys"), bind("/sys/fs/cgroup"), false),
    ] {
        for (old, new) in [(&one, &other), (&other, &one)] {
            let mut host = Host::with(old.clone());
            host.order(1).desired = Desired::Shutdown;
            host.create(2, new.clone());
            assert_eq!(host.runs(2), !overlap, "{old:?} {new:?}");
        }
    }
}

#[test]
fn replicas_and_other_services_start_beside_wanted_writer() {
    let mut host = Host::with(volume("data"));
    host.create(2, volume("data"));
    host.create(3, volume("data"));
    host.order(3).service = ServiceId(Id(2));
    host.order(3).service_name = String::from("backup");
    assert!(host.runs(2) && host.runs(3));
}

/// Task 2 is of another service, and has run beside task 1 with `mounts`. Task 3 is to replace it.
fn beside_stopping_worker(mounts: Vec<WritableMount>) -> Host {
    let mut host = Host::with(volume("data"));
    let mut create = |n, mounts| {
        host.create(n, mounts);
        (host.order(n).service, host.order(n).service_name) = (ServiceId(Id(2)), "site".into());
        if n == 2 {
            assert!(host.runs(2) && host.runs(1));
        }
    };
    create(2, mounts);
    create(3, volume("data"));
    (1..=2).for_each(|n| host.order(n).desired = Desired::Shutdown);
    host
}

#[test]
fn service_that_shares_a_volume_waits_only_for_its_own_predecessor() {
    for desired in [Desired::Shutdown, Desired::Remove] {
        let mut host = beside_stopping_worker(volume("data"));
        host.order(1).desired = desired;
        host.assert_waits_for(3, 2);
        assert!(host.runs(1));
    }
}

#[test]
fn replica_does_not_wait_for_another_that_it_has_run_beside() {
    let mut host = Host::with(volume("data"));
    host.create(2, volume("data"));
    host.order(2).slot = Slot::Replica(2);
    assert!(host.runs(2) && host.runs(1));
    (1..=2).for_each(|n| host.order(n).desired = Desired::Shutdown);
    host.create(3, volume("data"));
    host.assert_waits_for(3, 1);
}

#[test]
fn only_a_known_companion_is_not_waited_for() {
    let causes: [fn(&mut Host); 4] = [
        |host| drop(host.orders.tasks.remove(&task(1))),
        // Renamed.
        |host| (host.order(3).service, host.order(3).service_name) = (ServiceId(Id(3)), "x".into()),
        |host| host.order(3).slot = Slot::Replica(2),
        |host| {
            let mount = model::spec::Mount {
                r#type: "volume".into(),
                source: "data".into(),
                target: "/d".into(),
                ..Default::default()
            };
            [1, 3].into_iter().for_each(|n| host.spec(n).mounts.push(mount.clone()));
            host.spec(3).labels.insert(model::exclusive::label("/d"), "true".into());
        },
    ];
    for cause in causes {
        let mut host = beside_stopping_worker(volume("data"));
        host.set(task(2), exit(0));
        cause(&mut host);
        host.assert_waits_for(3, 1);
    }
}

#[test]
fn service_that_takes_a_volume_over_waits() {
    let mut host = beside_stopping_worker(volume("other"));
    host.set(task(2), exit(0));
    host.assert_waits_for(3, 1);
}

#[test]
fn restarted_agent_without_records_waits_for_unnamed_writer() {
    for is_list_outdated in [false, true] {
        let mut host = Host::with(volume("data"));
        host.create(2, volume("data"));
        host.orders.tasks.remove(&task(1));
        host.worker = Worker::new(WorkerLimits::default(), BTreeMap::new());
        let mark = host.worker.mark();
        if is_list_outdated {
            host.worker.see(mark, task(1), Observed::Unknown);
        }
        host.worker.see_all(mark, host.containers.clone());
        assert!(!host.runs(2));
        host.worker.confirm();
        host.assert_waits_for(2, 1);
    }
}

#[test]
fn unanswered_stop_keeps_start_waiting() {
    let mut host = Host::with(volume("data"));
    host.order(1).desired = Desired::Shutdown;
    host.create(2, volume("data"));
    assert!(!host.runs(2));
    host.worker.done(task(1), StepOutcome::Unknown(String::from("timeout")), NOW);
    host.assert_waits_for(2, 1);
}

#[test]
fn unwanted_start_in_flight_keeps_start_waiting() {
    let mut host = Host::with(Vec::new());
    host.create(2, volume("data"));
    assert_eq!(host.worker.plan(&host.orders, NOW).effects[0].step.name(), "start");
    host.order(2).desired = Desired::Remove;
    host.create(3, volume("data"));
    host.assert_waits_for(3, 2);
}

#[test]
fn waiting_task_reports_its_reason_once_and_then_clears_it() {
    let errors = |host: &mut Host| -> Vec<String> {
        let reports = host.worker.plan(&host.orders, NOW).reports.into_iter();
        reports.filter(|report| report.task == task(2)).map(|report| report.error).collect()
    };
    let ends: [fn(&mut Host); 2] =
        [|host| host.set(task(1), exit(0)), |host| host.order(2).desired = Desired::Shutdown];
    for end in ends {
        let mut host = Host::with(volume("data"));
        host.order(1).desired = Desired::Shutdown;
        host.create(2, volume("data"));
        let text = format!("waiting for volume data: task web.1.{} must stop first", task(1));
        assert_eq!(errors(&mut host), [text]);
        assert!(errors(&mut host).is_empty());
        end(&mut host);
        assert_eq!(errors(&mut host), [""]);
    }
}

#[test]
fn waiting_tasks_do_not_use_up_the_start_limit() {
    let mut host = Host::with(volume("data"));
    host.order(1).desired = Desired::Shutdown;
    (2..20).for_each(|n| host.create(n, volume("data")));
    host.create(20, volume("other"));
    assert!(host.runs(20));
}

#[test]
fn writers_that_restart_in_turn_do_not_starve_a_start() {
    let mut host = Host::with(volume("a"));
    host.order(1).desired = Desired::Shutdown;
    host.create(9, [volume("a"), volume("b")].concat());
    assert!(!host.runs(9));
    host.create(2, volume("b"));
    assert!(host.runs(2), "a slow stop on one volume does not spread to the other");
    host.order(2).desired = Desired::Shutdown;
    host.set(task(1), exit(0));
    host.create(3, volume("a"));
    assert!(!host.runs(3), "overtakes again");
    host.assert_waits_for(9, 2);
    assert!(host.runs(3));
}

#[test]
fn second_database_waits_and_sidecar_starts() {
    let mut host = Host::with(Vec::new());
    host.create_at(2, "/var/lib/mysql");
    host.create_at(3, "/var/lib/mysql");
    assert!(host.runs(2) && !host.runs(3));
    host.create_at(4, "/backup");
    assert!(host.runs(4));
    host.assert_waits_for(3, 2);
}

#[test]
fn declared_mount_excludes_any_writer_across_agent_restart() {
    for declaring in [2, 3] {
        let mut host = Host::with(Vec::new());
        host.create_at(3, "/data");
        assert!(host.runs(3));
        host.create_at(2, "/data");
        host.spec(declaring).labels.insert(model::exclusive::label("/data"), "true".into());
        host.worker = Worker::new(WorkerLimits::default(), BTreeMap::new());
        host.worker.see_all(host.worker.mark(), host.containers.clone());
        host.worker.confirm();
        host.assert_waits_for(2, 3);
    }
}
