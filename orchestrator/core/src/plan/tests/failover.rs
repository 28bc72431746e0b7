//! Tests of tasks whose node falls silent: how long they are kept, and what replaces them.

use model::api::Verdict;
use model::lifecycle::Desired;
use model::object::{RolloutState, Task};
use model::spec::Availability;
use model::{FeatureLevel, Millis, TaskState};

use super::{image, scale, state_of};
use crate::progress::judge;
use crate::test_kit::{SECOND, TestCluster, web};

const MINUTE: Millis = Millis::from_secs(60);
const GLOBAL: &str =
    r#"{"Name":"web","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}},"Mode":{"Global":{}}}"#;

fn set(world: &mut TestCluster, node: &str, availability: Availability) {
    world.edit_node(node, |spec| spec.availability = availability);
}

/// The service runs on `w1`, and the two other nodes are paused.
fn confined(level: FeatureLevel, spec: &str) -> TestCluster {
    let mut world = TestCluster::at_level(level, 2);
    set(&mut world, "m1", Availability::Pause);
    set(&mut world, "w2", Availability::Pause);
    world.create(spec);
    world.settle();
    world
}

/// The service runs on `w1`, and could run on `w2`.
fn movable(spec: &str) -> TestCluster {
    let mut world = confined(FeatureLevel::LATEST, spec);
    set(&mut world, "w2", Availability::Active);
    world
}

fn published(replicas: u64) -> String {
    web(replicas).replacen('{', r#"{"EndpointSpec":{"Ports":[{"TargetPort":80}]},"#, 1)
}

fn silence_for(world: &mut TestCluster, span: Millis) {
    world.silence("w1");
    world.advance(span);
    world.settle();
}

fn return_of_w1(world: &mut TestCluster) {
    world.hear("w1");
    world.advance(SECOND);
    world.settle();
}

fn tasks(world: &TestCluster) -> Vec<Task> {
    world.state.tasks().map(|task| (**task).clone()).collect()
}

#[test]
fn single_replica_moves_after_ten_seconds() {
    let mut world = movable(&web(1));
    silence_for(&mut world, Millis(9_900));
    world.expect("web", "1 unreachable w1");
    let service = world.state.service_named("web").expect("there");
    assert_eq!(world.state.task_counts(service).serving, 0);
    assert_eq!(judge(&world.state, service, world.now).verdict, Verdict::Waiting);
    world.advance(Millis(100));
    world.expect("web", "1 orphaned w1 | 1 running w2");
}

#[test]
fn replica_with_image_volume_waits_and_plain_replica_moves() {
    let mut world = movable(&web(2));
    let first = world.newest("web", 1);
    world.describe(&first, |container| container.has_writable_volume = true);
    silence_for(&mut world, Millis(2_000));
    world.expect("web", "1 unreachable w1 | 2 orphaned w1 | 2 running w2");
}

#[test]
fn node_timeout_label_keeps_the_task() {
    let label = r#"{"Labels":{"swarmctl.node-timeout":"10m"},"#;
    let mut world = movable(&web(2).replacen('{', label, 1));
    let before = tasks(&world);
    silence_for(&mut world, MINUTE);
    return_of_w1(&mut world);
    assert_eq!(tasks(&world), before);
}

#[test]
fn task_without_another_node_is_kept() {
    let job = GLOBAL.replace("Global", "ReplicatedJob");
    for level in [FeatureLevel::V2, FeatureLevel::V3] {
        for spec in [web(2).as_str(), GLOBAL, job.as_str()] {
            let mut world = confined(level, spec);
            let before = tasks(&world);
            silence_for(&mut world, MINUTE);
            return_of_w1(&mut world);
            assert_eq!(tasks(&world), before, "{spec}");
        }
    }
}

#[test]
fn kept_task_moves_when_a_node_becomes_available() {
    let job = GLOBAL.replace("Global", "ReplicatedJob");
    for level in [FeatureLevel::V2, FeatureLevel::V3] {
        for (spec, slot) in [(web(1), 1), (job.clone(), 0)] {
            let mut world = confined(level, &spec);
            silence_for(&mut world, MINUTE);
            set(&mut world, "w2", Availability::Active);
            world.settle();
            world.expect("web", &format!("{slot} orphaned w1 | {slot} running w2"));
        }
    }
}

#[test]
fn task_is_kept_while_its_standby_pulls() {
    let mut world = movable(&web(1));
    world.frozen = true;
    silence_for(&mut world, MINUTE);
    world.expect("web", "1 unreachable w1 | 1 assigned w2");
    world.frozen = false;
    return_of_w1(&mut world);
    world.expect("web", "1 running w1");
}

#[test]
fn rejected_standby_backs_off_and_task_is_kept() {
    let mut world = movable(&web(1));
    let old = world.newest("web", 1);
    world.lose_image("web:1", Some("w1"));
    silence_for(&mut world, Millis::from_secs(20));
    world.expect("web", "1 unreachable w1 | 1 rejected w2 | 1 rejected w2 | 1 pending -");
    return_of_w1(&mut world);
    assert_eq!(**world.state.task(old.id).expect("kept"), old);
    assert_eq!(world.running("web"), "1 running w1");
}

#[test]
fn slot_that_an_update_gave_up_after_a_standby_still_says_so() {
    let mut spec: serde_json::Value = serde_json::from_str(&web(2)).expect("a spec");
    spec["TaskTemplate"]["RestartPolicy"] = serde_json::json!({"Condition": "none"});
    spec["UpdateConfig"] = serde_json::json!({"Parallelism": 1, "FailureAction": "continue"});
    let mut world = movable(&spec.to_string());
    let old = world.newest("web", 2);
    world.lose_image("web:1", Some("w1"));
    silence_for(&mut world, Millis::from_secs(20));
    world.lose_image("web:2", None);
    world.update("web", |spec| {
        spec.task_template.container_spec.as_mut().expect("a container").image = "web:2".into();
    });
    // The second slot gets a standby of the new template while the first has the budget.
    for _ in 0..5 {
        world.plan_once();
    }
    world.advance(MINUTE);
    for _ in 0..2 {
        let slot = || world.state.wanted_tasks(old.service).filter(|it| it.slot == old.slot);
        let is_explained = slot().any(crate::plan::slots::is_given_up);
        assert!(slot().any(|it| it.id == old.id) && is_explained, "{}", world.show("web"));
        return_of_w1(&mut world);
    }
}

#[test]
fn move_does_not_inherit_the_back_off_of_rejected_standbys() {
    let mut world = movable(&web(1));
    world.lose_image("web:1", Some("w1"));
    silence_for(&mut world, Millis::from_secs(20));
    return_of_w1(&mut world);
    world.fix_image("web:1");
    set(&mut world, "w1", Availability::Drain);
    world.settle();
    let moved = world.newest("web", 1);
    assert_eq!(moved.node, Some(world.node("w2")));
    assert_eq!((moved.restarts.in_a_row, moved.not_before), (0, None));
}

#[test]
fn lost_task_keeps_its_container_and_frees_its_addresses() {
    let mut world = movable(&published(1));
    let lost = world.newest("web", 1).id;
    silence_for(&mut world, MINUTE);
    return_of_w1(&mut world);
    assert_eq!(world.told("w1").tasks[&lost].desired, Desired::Shutdown);
    let lost = world.state.task(lost).expect("in the history");
    assert_eq!((lost.status.state, lost.attachments.len()), (TaskState::Orphaned, 0));
}

#[test]
fn unreachable_task_is_a_backend_only_as_single_replica() {
    let mut world = confined(FeatureLevel::LATEST, &published(1));
    let service = world.newest("web", 1).service;
    silence_for(&mut world, Millis(2_000));
    assert_eq!(world.told("m1").services[&service].backends.len(), 1);
    scale(&mut world, 2);
    assert_eq!(world.told("m1").services[&service].backends.len(), 0);
}

#[test]
fn kept_task_does_not_block_drain_or_removal() {
    let mut world = confined(FeatureLevel::LATEST, &web(2));
    silence_for(&mut world, MINUTE);
    scale(&mut world, 1);
    world.settle();
    world.expect("web", "1 unreachable w1 | 1 pending -");
    world.drain("w1");
    world.settle();
    world.expect("web", "1 orphaned w1 | 1 pending -");
    world.remove("web");
    world.settle();
    assert_eq!(world.state.services().len(), 0);
}

#[test]
fn global_update_completes_without_a_silent_node() {
    let mut world = TestCluster::with_workers(2);
    world.create(GLOBAL);
    world.settle();
    silence_for(&mut world, Millis(3_000));
    world.update("web", image("web:2"));
    world.advance(MINUTE);
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
    return_of_w1(&mut world);
    let service = world.state.service_named("web").expect("there");
    assert_eq!(judge(&world.state, service, world.now).done, 3);
}

#[test]
fn update_with_a_silent_member_stops_no_other() {
    let mut world = TestCluster::with_workers(2);
    let member = r#""Placement":{"MaxReplicas":1},"ContainerSpec":{"Env":["N={{.Task.Slot}}"],"#;
    world.create(&web(3).replace(r#""ContainerSpec":{"#, member));
    world.settle();
    silence_for(&mut world, Millis(3_000));
    world.update("web", image("web:2"));
    world.advance(MINUTE);
    assert!(!world.show("web").contains("shutdown"), "{}", world.show("web"));
    assert_eq!(world.spread("web"), [1, 1]);
}

#[test]
fn update_that_spares_a_quorum_says_so_and_ends_by_a_budget_or_when_undone() {
    const BUDGET: &str = "swarmctl.disruption-budget.max_unavailable";
    let blocked = |world: &TestCluster| {
        let service = world.state.service_named("web").expect("there");
        crate::diagnosis::progress::report(&world.state, service, Vec::new(), world.now).blocked
    };
    for is_undone in [false, true] {
        let mut world = TestCluster::with_workers(2);
        let member =
            r#""Placement":{"MaxReplicas":1},"ContainerSpec":{"Env":["N={{.Task.Slot}}"],"#;
        world.create(&web(3).replace(r#""ContainerSpec":{"#, member));
        world.advance(MINUTE);
        silence_for(&mut world, Millis(3_000));
        world.update("web", image("web:2"));
        world.advance(MINUTE);
        assert!(blocked(&world).expect("a reason").contains(&format!("{BUDGET}=2 web")));
        if is_undone {
            world.update("web", image("web:1"));
        } else {
            world.update("web", |spec| {
                spec.labels.insert(BUDGET.to_owned(), "2".to_owned());
            });
        }
        world.advance(MINUTE);
        assert_eq!(state_of(&world, "web"), RolloutState::Completed, "{}", world.show("web"));
        assert_eq!(blocked(&world), None);
    }
}

#[test]
fn isolated_leader_waits_for_the_last_node_to_reconnect() {
    let mut world = TestCluster::with_workers(2);
    world.create(&web(3));
    world.settle();
    let before = tasks(&world);
    world.silence("w2");
    world.advance(Millis(400));
    silence_for(&mut world, Millis::from_secs(30));
    world.hear("w2");
    world.advance(Millis::from_secs(5));
    return_of_w1(&mut world);
    assert_eq!(tasks(&world), before);
}

#[test]
fn isolated_leader_fails_over_after_thirty_seconds() {
    let mut world = TestCluster::with_workers(1);
    set(&mut world, "m1", Availability::Pause);
    world.create(&web(1));
    world.settle();
    set(&mut world, "m1", Availability::Active);
    silence_for(&mut world, Millis(31_900));
    world.expect("web", "1 unreachable w1");
    world.advance(Millis(100));
    world.expect("web", "1 orphaned w1 | 1 running m1");
}

#[test]
fn standby_claims_no_volume() {
    let mut world = movable(
        r#"{"Name":"web","Labels":{"swarmctl.local-volumes":"move"},"TaskTemplate":{"ContainerSpec":
            {"Image":"web:1","Mounts":[{"Type":"volume","Source":"data","Target":"/d"}]}}}"#,
    );
    silence_for(&mut world, Millis::from_secs(5));
    let (standby, old) = (world.node("w2"), world.newest("web", 1));
    let create = crate::command::CreateTask {
        service: old.service,
        slot: old.slot,
        template: old.template,
        job_iteration: 0,
        node: Some(standby),
        desired: Desired::Ready,
        not_before: None,
        restarts: old.passed_on(),
        waiting: None,
        beside: Some(old.id),
        is_standby: true,
        is_staged: false,
    };
    world.propose(crate::Command::CreateTask(Box::new(create))).expect("created");
    assert_eq!(world.state.volumes_on(standby).count(), 0);
    let task = world.newest("web", 1).id;
    world
        .propose(crate::Command::SetDesired { task, desired: Desired::Running })
        .expect("released");
    assert_eq!(world.state.volumes_on(standby).count(), 1);
}

#[test]
fn slot_whose_standby_is_rejected_does_not_pass_for_stranded() {
    let mut spec: serde_json::Value = serde_json::from_str(&web(3)).expect("a spec");
    spec["TaskTemplate"]["Placement"] = serde_json::json!({"MaxReplicas": 1});
    spec["UpdateConfig"] = serde_json::json!({"Parallelism": 0, "FailureAction": "continue"});
    let mut world = TestCluster::with_workers(2);
    world.lose_image("web:1", None);
    world.lose_image("web:2", Some("w1"));
    world.create(&spec.to_string());
    world.settle();
    world.update("web", image("web:2"));
    world.settle();
    silence_for(&mut world, Millis::from_secs(12));
    assert_eq!(state_of(&world, "web"), RolloutState::Running, "{}", world.show("web"));
    return_of_w1(&mut world);
    world.advance(MINUTE);
    assert_eq!(state_of(&world, "web"), RolloutState::Completed, "{}", world.show("web"));
}

#[test]
fn update_stops_stranded_replicas_only_after_the_others_are_done() {
    // Before they have standbys, and after.
    for silence in [Millis(3_000), MINUTE] {
        let mut world = TestCluster::with_workers(2);
        let limit = r#""Placement":{"MaxReplicas":1},"ContainerSpec""#;
        world.create(&web(3).replace("\"ContainerSpec\"", limit));
        world.advance(MINUTE);
        world.silence("w2");
        silence_for(&mut world, silence);
        let kept = |world: &TestCluster| {
            let silent = world.state.tasks().filter(|it| world.state.is_unreachable(it));
            silent.filter(|it| it.desired == Desired::Running).count()
        };
        world.update("web", |spec| spec.task_template.force_update += 1);
        world.advance(SECOND);
        assert_eq!(kept(&world), 2);
        world.advance(MINUTE);
        assert_eq!(kept(&world), 0);
        assert!(!world.state.service_named("web").expect("there").has_open_rollout());
    }
}

#[test]
fn stranded_slot_that_finds_a_node_takes_the_budget_of_the_update() {
    let mut world = TestCluster::with_workers(2);
    set(&mut world, "m1", Availability::Pause);
    world.create(&web(2).replacen(
        '{',
        r#"{"UpdateConfig":{"Parallelism":1,"Order":"start-first"},"#,
        1,
    ));
    world.advance(MINUTE);
    let second = world.newest("web", 2);
    world.silence("w2");
    silence_for(&mut world, MINUTE);
    world.update("web", |spec| spec.task_template.force_update += 1);
    world.advance(SECOND);
    world.hear(if second.node == Some(world.node("w1")) { "w1" } else { "w2" });
    // No agent acts, so the first replacement stays under way.
    while world.plan_once() {}
    let begun =
        world.state.tasks().filter(|it| it.template != second.template && it.node.is_some());
    assert_eq!(begun.count(), 1, "{}", world.show("web"));
}

#[test]
fn update_without_room_stays_stuck_when_the_node_that_it_has_left_is_lost() {
    let mut world = TestCluster::with_workers(3);
    let needs = r#""Resources":{"Reservations":{"MemoryBytes":6000000000}},
        "Placement":{"Constraints":["node.role==worker"]},"ContainerSpec""#;
    world.create(&web(3).replace("\"ContainerSpec\"", needs));
    world.advance(MINUTE);
    let first = world.newest("web", 1).node;
    let host = ["w1", "w2", "w3"].into_iter().find(|it| Some(world.node(it)) == first);
    let host = host.expect("a worker");
    world.update("web", image("web:2"));
    set(&mut world, host, Availability::Drain);
    world.advance(MINUTE);
    let others = |world: &TestCluster| [2, 3].map(|slot| world.newest("web", slot).id);
    let before = others(&world);
    assert_eq!(world.newest("web", 1).node, None);
    world.silence(host);
    world.advance(MINUTE);
    assert_eq!(others(&world), before, "{}", world.show("web"));
}

#[test]
fn update_does_not_stop_all_cut_off_replicas_that_lack_resources_elsewhere() {
    let mut world = TestCluster::with_workers(2);
    let needs = r#""Resources":{"Reservations":{"MemoryBytes":6000000000}},"ContainerSpec""#;
    world.create(&web(3).replace("\"ContainerSpec\"", needs));
    world.advance(MINUTE);
    world.silence("w2");
    silence_for(&mut world, Millis(3_000));
    world.update("web", |spec| spec.task_template.force_update += 1);
    world.advance(SECOND);
    let mut silent = world.state.tasks().filter(|it| world.state.is_unreachable(it));
    assert!(silent.any(|it| it.desired == Desired::Running));
}

#[test]
fn limit_for_each_node_excuses_no_replica_while_a_node_is_below_it() {
    for is_paused in [false, true] {
        let mut world = TestCluster::with_workers(2);
        let limit = r#""Placement":{"MaxReplicas":1},"ContainerSpec""#;
        silence_for(&mut world, MINUTE);
        world.create(&web(3).replace("\"ContainerSpec\"", limit));
        world.advance(MINUTE);
        if is_paused {
            set(&mut world, "w2", Availability::Pause);
        }
        world.update("web", image("web:2"));
        world.advance(MINUTE);
        let service = world.state.service_named("web").expect("there");
        assert_eq!(service.has_open_rollout(), is_paused, "{}", world.show("web"));
    }
}

#[test]
fn dead_node_that_is_drained_blocks_no_update_and_stays_the_one_cause() {
    let mut world = TestCluster::with_workers(2);
    let limit = r#""Placement":{"MaxReplicas":1},"ContainerSpec""#;
    world.create(&web(3).replace("\"ContainerSpec\"", limit));
    world.advance(MINUTE);
    silence_for(&mut world, MINUTE);
    world.drain("w1");
    world.update("web", |spec| spec.task_template.force_update += 1);
    world.advance(MINUTE);
    assert_eq!(state_of(&world, "web"), RolloutState::Completed, "{}", world.show("web"));
    let status =
        crate::diagnosis::status::assess(&world.state, &Default::default(), &[], None, world.now);
    let causes = status.problems.iter().filter(|it| it.cause.is_empty());
    assert_eq!(Vec::from_iter(causes.map(|it| &it.name)), ["w1"], "{status:?}");
    assert_eq!(status.problems.len(), 2);
}
