//! Tasks that never start: no such image, a missing directory, a refused option.

use std::collections::BTreeSet;

use model::object::RolloutState;
use model::reason::Reason;
use model::{Millis, TaskId, TaskState};

use super::{image, scale, state_of, with_update};
use crate::test_kit::{TestCluster, web};

/// Runs for so long and returns which tasks of `web.1` had a node by then.
fn tries(world: &mut TestCluster, span: Millis) -> BTreeSet<TaskId> {
    let mut seen = BTreeSet::new();
    for _ in 0..span.0 / 100 {
        world.advance(Millis(100));
        let id = world.state.service_named("web").expect("there").id;
        let placed = world.state.tasks_of(id).filter(|t| t.node.is_some());
        seen.extend(placed.map(|t| t.id));
    }
    seen
}

fn with_policy(policy: &str) -> String {
    format!(
        r#"{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Image":"web:1"}},"RestartPolicy":{policy}}}}}"#
    )
}

#[test]
fn a_missing_image_is_asked_for_less_and_less_often() {
    let mut world = TestCluster::with_workers(3);
    world.lose_image("web:1", None);
    world.create(&web(1));
    assert_eq!(tries(&mut world, Millis::from_secs(180)).len(), 6, "after 0, 5, 15, 35, 75, 135 s");
    let task = world.newest("web", 1);
    assert_eq!((task.node, task.restarts.in_a_row), (None, 6));
    assert!(matches!(task.waiting, Some(Reason::BackOff { failures: 6, .. })), "{task:?}");
}

#[test]
fn the_delay_of_the_policy_is_the_least() {
    let mut world = TestCluster::with_workers(0);
    world.lose_image("web:1", None);
    world.create(&with_policy(r#"{"Delay":90000000000}"#));
    assert_eq!(tries(&mut world, Millis::from_secs(170)).len(), 2);
}

#[test]
fn another_manager_goes_on_waiting() {
    let mut world = TestCluster::with_workers(0);
    world.lose_image("web:1", None);
    world.create(&web(1));
    tries(&mut world, Millis::from_secs(36));
    world.change_leader();
    let waits = world.newest("web", 1).id;
    let seen = tries(&mut world, Millis::from_secs(30));
    assert!(!seen.contains(&waits));
}

#[test]
fn a_registry_that_is_away_for_a_moment_uses_no_attempts_up() {
    let mut world = TestCluster::with_workers(0);
    world.lose_image("web:1", None);
    world.create(&with_policy(r#"{"Condition":"on-failure","MaxAttempts":1}"#));
    world.advance(Millis::from_secs(3));
    world.fix_image("web:1");
    world.advance(Millis::from_secs(3));
    assert_eq!(world.running("web"), "1 running m1");
}

#[test]
fn task_moves_to_node_that_has_its_image() {
    let mut world = TestCluster::with_workers(2);
    world.lose_image("web:1", Some("w2"));
    world.create(&web(1));
    world.advance(Millis::from_secs(16));
    assert_eq!(world.running("web"), "1 running w2");
}

#[test]
fn a_container_that_dies_after_refusals_is_replaced_at_once() {
    let mut world = TestCluster::with_workers(0);
    world.lose_image("web:1", None);
    world.create(&web(1));
    world.advance(Millis::from_secs(16));
    world.fix_image("web:1");
    world.advance(Millis::from_secs(20));
    assert_eq!(world.running("web"), "1 running m1");
    world.kill("web", 1, 137);
    world.settle();
    assert_eq!(world.running("web"), "1 running m1");
}

#[test]
fn a_new_template_begins_anew() {
    let mut world = TestCluster::with_workers(0);
    world.lose_image("web:1", None);
    world.create(&web(1));
    world.advance(Millis::from_secs(100));
    world.update("web", image("web:2"));
    world.settle();
    assert_eq!(world.running("web"), "1 running m1");
}

#[test]
fn task_stopped_by_engine_restarts_without_using_attempt() {
    let mut world = TestCluster::with_workers(0);
    world.create(&with_policy(r#"{"Condition":"on-failure","MaxAttempts":1}"#));
    world.settle();
    for _ in 0..3 {
        let task = world.newest("web", 1);
        world.say(&task, TaskState::Shutdown, Some(0));
        world.advance(Millis::from_secs(5));
        assert_eq!(world.running("web"), "1 running m1");
        assert_eq!(world.newest("web", 1).restarts.in_window, 0);
    }
}

/// A service of two, updated to `web:2` start-first, whatever fails.
fn updated_beside(world: &mut TestCluster, policy: &str) {
    world.create(&with_policy(policy));
    scale(world, 2);
    world.settle();
    world.update("web", |spec| {
        image("web:2")(spec);
        with_update(spec, |u| {
            (u.order, u.failure_action) = ("start-first".to_owned(), "continue".to_owned());
        });
    });
}

#[test]
fn failing_start_first_task_follows_restart_policy() {
    let mut world = TestCluster::with_workers(1);
    world.lose_image("web:2", None);
    updated_beside(&mut world, r#"{"Condition":"none"}"#);
    let before: Vec<TaskId> = (1..=2).map(|slot| world.newest("web", slot).id).collect();
    assert_eq!(tries(&mut world, Millis::from_secs(60)).len(), 4, "{}", world.show("web"));
    for (slot, old) in (1..=2).zip(before) {
        assert!(matches!(
            world.newest("web", slot).waiting,
            Some(Reason::RestartsExhausted { .. })
        ));
        assert_eq!(world.state.task(old).expect("goes on").status.state, TaskState::Running);
    }
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
    world.update("web", image("web:3"));
    world.advance(Millis::from_secs(20));
    let current = world.state.service_named("web").expect("there").template;
    assert!((1..=2).all(|slot| world.newest("web", slot).template == current));
    assert_eq!(world.slots("web").len(), 2);
}

#[test]
fn completed_start_first_task_replaces_old_task() {
    let mut world = TestCluster::with_workers(1);
    world.break_image("web:2", 0);
    updated_beside(&mut world, r#"{"Condition":"on-failure"}"#);
    assert_eq!(tries(&mut world, Millis::from_secs(60)).len(), 4, "{}", world.show("web"));
    assert_eq!(world.running("web"), "");
    assert_eq!(state_of(&world, "web"), RolloutState::Completed);
}

#[test]
fn failing_start_first_task_backs_off_while_other_slots_update() {
    let mut world = TestCluster::with_workers(1);
    world.lose_image("web:2", None);
    updated_beside(&mut world, "{}");
    let tried = tries(&mut world, Millis::from_secs(60)).len();
    assert!(
        (4..=10).contains(&tried),
        "two old tasks and at most four tries of each slot: {tried}"
    );
    assert_eq!(world.slots("web").len(), 2);
}
