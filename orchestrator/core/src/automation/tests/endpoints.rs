//! Tests of updates and deploys that break one method and path, among many requests that are served.

use model::object::DeployOutcome;
use model::spec::STACK_LABEL;
use model::wire::traffic::{EndpointTraffic, NodeTraffic, RequestStats, TrafficSteps};
use model::{Millis, Timestamp};
use serde_json::json;

use super::routes::{deploy, newest};
use super::*;
use crate::automation::rollouts::Trials;
use crate::diagnosis::progress::report;

/// The seconds at which `POST /pay` is served and fails, counted from the change.
#[derive(Clone, Debug)]
struct Requests {
    rule: &'static str,
    served: Vec<i64>,
    failed: Vec<i64>,
}

fn requests(served: &[i64], failed: impl IntoIterator<Item = i64>) -> Requests {
    Requests { rule: "shop.test", served: served.to_vec(), failed: failed.into_iter().collect() }
}

fn every_four_seconds(from: i64) -> impl Iterator<Item = i64> {
    (from..200).step_by(4)
}

impl Requests {
    /// What a node reports at that second.
    fn read(&self, second: i64) -> Option<EndpointTraffic> {
        let served = *self.served.iter().rfind(|it| **it <= second)?;
        let streak = Vec::from_iter(self.failed.iter().filter(|it| (served..=second).contains(it)));
        let age = |at: i64| Millis::from_secs((second - at).unsigned_abs());
        self.failed.first().filter(|it| **it <= second).map(|first| EndpointTraffic {
            rule: self.rule.to_owned(),
            name: "POST /pay".to_owned(),
            unserved_for: age(served),
            failures: streak.len() as u64,
            failing_for: age(streak.first().map_or(served, |it| **it)),
            is_flaky: *first < served,
            idle_for: age(streak.last().map_or(served, |it| **it)),
        })
    }
}

/// 100 s in which all other requests are served. Before, `errors` in 100 have failed.
fn visit(world: &mut TestCluster, changed_at: Timestamp, errors: u64, nodes: &[Requests]) {
    let (mut trials, mut counted) = (Trials::default(), NodeTraffic::default());
    let (id, node, task) = (service(world).id, world.node("m1"), world.newest("web", 1).id);
    let past = RequestStats { requests: 100, errors, ..RequestStats::default() };
    let past = TrafficSteps::from([(changed_at.0 / 1_000 - 5, past)]);
    for _ in 0..50 {
        let second = i64::try_from(world.now.since(changed_at).0 / 1_000).expect("small");
        let own = counted.services.entry(id).or_default();
        own.requests += 100;
        own.tasks.entry(task).or_default().requests += 100;
        own.endpoints = nodes.iter().filter_map(|it| it.read(second)).collect();
        let findings = Findings {
            traffic: vec![(node, counted.clone())],
            past_traffic: [(id, vec![(node, past.clone())])].into(),
            ..Findings::default()
        };
        control(world, &mut trials, findings);
        pass(world, 2);
    }
}

fn update(world: &mut TestCluster, action: &str) -> Timestamp {
    let began = world.now;
    edit(world, |spec| {
        spec.task_template.force_update += 1;
        spec.update_config.get_or_insert_default().failure_action = action.to_owned();
    });
    began
}

fn serving() -> TestCluster {
    let mut world = routed(1, "", "");
    pass(&mut world, 150);
    world
}

fn state(world: &TestCluster) -> (String, String) {
    let progress = report(&world.state, &service(world), Vec::new(), world.now);
    (progress.update.expect("an update").state, progress.answers.unwrap_or_default())
}

#[test]
fn update_fails_exactly_if_an_endpoint_was_served_and_keeps_failing() {
    let broken = requests(&[-10], every_four_seconds(1));
    let recovering = requests(&[-10, 2, 9, 19, 29], [1]);
    for (errors, nodes, has_failed) in [
        (0, vec![broken.clone()], true),
        // Another endpoint has failed before, or all have for a moment.
        (30, vec![broken.clone()], true),
        (0, vec![requests(&[-60], every_four_seconds(-20))], false),
        (1, vec![requests(&[-10], [-4].into_iter().chain(every_four_seconds(5)))], true),
        // Errors in the warm-up, one page view, one visitor's retries, and chance.
        (0, vec![requests(&[-10], [1, 3, 8, 12])], false),
        (0, vec![requests(&[-10], [1, 1, 1, 1, 1])], false),
        (0, vec![requests(&[-10], [1, 15, 30])], false),
        (1, vec![requests(&[-10, 45], [-20, 1, 10, 20, 30, 35, 40])], false),
        (1, vec![requests(&[-10, 45], [1, 10, 20, 30, 35, 40])], true),
        // A rejected release has made it flaky, and no further request comes to decide.
        (1, vec![requests(&[-10], [-20, 1, 10, 20, 30, 40])], true),
        // One node's success ends the failures of another, but not later ones, or another site's.
        (0, vec![requests(&[-10], (1..30).step_by(4)), recovering.clone()], false),
        (0, vec![requests(&[-10], 1..200), requests(&[-10, 2], [1])], true),
        (0, vec![broken, Requests { rule: "blog.test", ..recovering }], true),
        (0, vec![requests(&[-10], [1, 20, 30]), requests(&[-20], [5, 15])], true),
    ] {
        let mut world = serving();
        let began = update(&mut world, "rollback");
        visit(&mut world, began, errors, &nodes);
        let (state, note) = state(&world);
        assert_eq!(state, if has_failed { "rollback_completed" } else { "completed" }, "{nodes:?}");
        assert!(!has_failed || note.contains("for POST /pay, which was served before"), "{note}");
    }
}

#[test]
fn endpoint_that_was_last_served_before_a_neighbour_was_lost_fails_no_update() {
    for (served, stack, expected) in
        [(-100, "shop", "completed"), (-10, "shop", "paused"), (-100, "blog", "paused")]
    {
        let mut world = serving();
        world.join("w1", 2);
        edit(&mut world, |it| drop(it.labels.insert(STACK_LABEL.into(), "shop".into())));
        let placement = json!({"Constraints": ["node.hostname==w1"]});
        let task = json!({"ContainerSpec": {"Image": "db:1"}, "Placement": placement});
        let db = json!({"Name": "db", "Labels": {STACK_LABEL: stack}, "TaskTemplate": task});
        world.create(&db.to_string());
        pass(&mut world, 150);
        world.silence("w1");
        pass(&mut world, 60);
        let began = update(&mut world, "pause");
        visit(&mut world, began, 0, &[requests(&[served], every_four_seconds(1))]);
        assert_eq!(state(&world).0, expected);
    }
}

#[test]
fn node_that_has_returned_excuses_an_endpoint_only_while_its_tasks_start() {
    for (served, expected) in [(&[-10][..], "paused"), (&[-10, 50], "completed")] {
        let mut world = serving();
        let began = update(&mut world, "pause");
        world.join("w1", 2);
        let last = if served.len() > 1 { 50 } else { 200 };
        visit(&mut world, began, 0, &[requests(served, (1..last).step_by(4))]);
        assert_eq!(state(&world).0, expected);
    }
}

#[test]
fn broken_endpoint_of_a_failed_update_does_not_excuse_the_next() {
    for (served, expected) in [(&[-10][..], "paused"), (&[-10, 103], "completed")] {
        let mut world = serving();
        let began = update(&mut world, "pause");
        let last = if served.len() > 1 { 100 } else { 200 };
        let nodes = [requests(served, (1..last).step_by(4))];
        visit(&mut world, began, 0, &nodes);
        assert_eq!(state(&world).0, "paused");
        update(&mut world, "pause");
        visit(&mut world, began, 0, &nodes);
        assert_eq!(state(&world).0, expected);
    }
}

#[test]
fn deploy_fails_for_an_endpoint_of_a_service_that_it_has_not_changed() {
    for (first, outcome) in [(1, DeployOutcome::Failed), (-9, DeployOutcome::Served)] {
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, 1);
        pass(&mut world, 150);
        let (stack, served) = ("shop".to_owned(), DeployOutcome::Served);
        let record = crate::Command::RecordOutcome { stack, number: 1, outcome: served };
        world.propose(record).expect("recorded");
        let began = world.now;
        deploy(&mut world, 0);
        visit(&mut world, began, 0, &[requests(&[-10], every_four_seconds(first))]);
        let revision = newest(&world);
        assert_eq!(crate::outcomes::of_revision(&world.state, revision, world.now), Some(outcome));
        let words = revision.terms.routes["web"].to_string();
        assert!(words.contains("for POST /pay failed"), "{words}");
    }
}

#[test]
fn update_that_is_judged_again_passes_only_once_its_endpoint_is_served() {
    for (served, expected) in [(&[-10][..], "paused"), (&[-10, 110], "completed")] {
        let mut world = serving();
        let began = update(&mut world, "pause");
        let nodes = [requests(served, (1..40).step_by(4))];
        visit(&mut world, began, 0, &nodes);
        assert_eq!(state(&world).0, "paused");
        super::rollouts::operate(&mut world, crate::automation::rollouts::RolloutAction::Resume);
        visit(&mut world, began, 0, &nodes);
        assert_eq!(state(&world).0, expected);
    }
}
