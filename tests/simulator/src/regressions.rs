//! The limits of single invariants, in situations that are set up without random faults.

use model::object::{NodeState, Service};
use model::spec::{Availability, NodeSpec, ServiceSpec};
use model::{Desired, Millis, TaskId, TaskState};
use orchestrator_core::Batch;
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use serde_json::json;

use super::invariant;
use super::managers::Origin;
use super::world::{Broken, SimCluster, SimSettings};

fn calm(agents: usize) -> SimCluster {
    let settings = SimSettings { agents, faults: false, weather: false, ..SimSettings::default() };
    let mut world = SimCluster::new(1, settings);
    pass(&mut world, 5).expect("a new cluster is sound");
    world
}

fn pass(world: &mut SimCluster, seconds: u64) -> Result<(), Broken> {
    world.until(world.now + Millis::from_secs(seconds))
}

/// A cluster with a global service that is never restarted, and is updated one node at a time.
fn with_service(agents: usize, image: &str, delay_seconds: u64) -> SimCluster {
    let mut world = calm(agents);
    let spec = json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": image}, "RestartPolicy": {"Condition": "none"}},
        "Mode": {"Global": {}},
        "UpdateConfig": {"Parallelism": 1, "Delay": delay_seconds * 1_000_000_000},
    });
    let spec: Box<ServiceSpec> = serde_json::from_value(spec).expect("a spec");
    world.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
    pass(&mut world, 10).expect("the service is created");
    world
}

fn service(world: &SimCluster) -> &Service {
    world.managers.newest().service_named("web").expect("the service")
}

fn broken(result: Result<(), Broken>) -> Option<String> {
    result.err().map(|(id, _)| id)
}

#[test]
fn repair_in_progress_is_not_restarted() {
    let mut world = with_service(7, "app:bad", 2);
    world.make_peace();
    assert_eq!(world.settle(invariant::settled), Ok(()));
    assert_eq!(service(&world).spec.task_template.force_update, 1);
}

#[test]
fn liveness_on_many_hosts_waits_for_serial_update() {
    let mut world = with_service(24, "app:bad", 14);
    world.make_peace();
    assert_eq!(world.settle(invariant::settled), Ok(()));
    assert!(world.now.since(world.peace_since) > Millis::from_secs(300));
}

#[test]
fn serving_floor_breaks_when_second_container_stops() {
    let mut world = with_service(4, "app:0", 0);
    let Service { id, meta, spec, .. } = service(&world).clone();
    let tasks: Vec<TaskId> = world.managers.newest().tasks_of(id).map(|task| task.id).collect();
    let mut spec = Box::new(ServiceSpec::clone(&spec));
    spec.task_template.force_update += 1;
    let (version, change) = (meta.version, ServiceChange::Spec(spec));
    world.ask(Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep });
    assert_eq!(world.until(world.now + Millis(10)), Ok(()));
    // The planner waits and replaces nothing, so `update-budget` sees nothing.
    let leader = world.managers.leader.as_mut().expect("a leader");
    leader.core.planned += 1;
    let stop = |task| Command::SetDesired { task, desired: Desired::Shutdown };
    let batch = Batch { commands: tasks.into_iter().map(stop).collect(), base: None };
    world.propose(batch, Origin::Client(0));
    assert_eq!(broken(pass(&mut world, 15)).as_deref(), Some("serving-floor"));
}

/// Proposes a plan whose batches are all rejected.
fn reject_plan(world: &mut SimCluster, batches: usize) -> Result<(), Broken> {
    let commands = vec![Command::Assign { task: TaskId(model::Id(1)), node: world.hosts[0].node }];
    let batch = Batch { commands, base: Some(world.managers.newest().revision()) };
    for _ in 0..batches {
        world.propose(batch.clone(), Origin::Planner);
    }
    pass(world, 1)
}

#[test]
fn planner_progress_counts_plans_not_batches() {
    let mut world = calm(3);
    assert_eq!(reject_plan(&mut world, 20), Ok(()));
    let repeated = (0..20).try_for_each(|_| reject_plan(&mut world, 1));
    assert_eq!(broken(repeated).as_deref(), Some("planner-progress"));
}

#[test]
fn node_behind_two_long_delays_is_not_healthy() {
    let mut world = calm(4);
    let node = world.hosts[3].node;
    let down = Command::NodeStatus {
        node,
        state: NodeState::Down,
        message: String::new(),
        back_within: None,
    };
    let plan = [Batch { commands: vec![down], base: None }];
    // A heartbeat is late and its connection breaks. Then the call for a new one is late too.
    world.delay(3, false, Millis(800));
    world.now = world.now + Millis(2_500);
    let after_one = invariant::after_planning(&world, &plan);
    assert_eq!(broken(after_one).as_deref(), Some("healthy-nodes-kept"));
    world.delay(3, false, Millis(800));
    assert_eq!(invariant::after_planning(&world, &plan), Ok(()));
}

fn set_availability(world: &mut SimCluster, hosts: &[usize], availability: Availability) {
    for host in hosts {
        let node = world.managers.newest().node(world.hosts[*host].node).expect("a node");
        let spec = Box::new(NodeSpec { availability, ..node.spec.clone() });
        world.ask(Command::UpdateNode { id: node.id, version: node.meta.version, spec });
    }
}

#[test]
fn move_in_two_entries_does_not_follow_a_rejected_standby() {
    let (mut world, managers, worker) = (calm(4), [0, 1, 2], 3);
    set_availability(&mut world, &managers, Availability::Pause);
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "app:0"}}});
    let spec = serde_json::from_value(spec).expect("a spec");
    world.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
    pass(&mut world, 10).expect("it runs on the worker");
    set_availability(&mut world, &managers, Availability::Active);

    world.registry_down = true;
    world.cut_off(worker, true, true);
    pass(&mut world, 20).expect("its standbys are rejected");
    world.hosts[worker].heal(world.now);
    pass(&mut world, 5).expect("the worker returns");
    let tasks = world.managers.newest().tasks_of(service(&world).id);
    let states: Vec<TaskState> = tasks.map(|task| task.status.state).collect();
    assert!(matches!(states[..], [TaskState::Running, .., TaskState::Rejected]), "{states:?}");

    // One entry stops the task, and the next creates its successor.
    world.limits.batch = 1;
    set_availability(&mut world, &[worker], Availability::Drain);
    assert_eq!(pass(&mut world, 1), Ok(()));
}

#[test]
fn replica_among_the_copies_of_a_global_service_waits_for_its_user() {
    let mut world = calm(3);
    let mounts = json!([{"Type": "volume", "Source": "data", "Target": "/data"}]);
    let task = json!({"ContainerSpec": {"Image": "app:0", "Mounts": mounts}});
    for (name, mode) in
        [("all", json!({"Global": {}})), ("web", json!({"Replicated": {"Replicas": 1}}))]
    {
        let spec = json!({"Name": name, "Mode": mode, "TaskTemplate": task});
        let spec = serde_json::from_value(spec).expect("a spec");
        world.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
        pass(&mut world, 10).expect("the service is created");
    }
    assert!(world.awaits_choice_of_copy(world.managers.newest(), service(&world)));
    world.make_peace();
    assert_eq!(world.settle(invariant::settled), Ok(()));
}
