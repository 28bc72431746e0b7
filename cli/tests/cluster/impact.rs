//! Commands say what they will cost, and go on.

use crate::world::{TestCluster, lines};

const STACK: &str = "
services:
  db:
    image: demo/web:1
    volumes: ['data:/d']
    deploy: {placement: {constraints: [node.role == worker]}}
volumes: {data: {}}
";

async fn with_database() -> TestCluster {
    let world = TestCluster::start(1);
    world.write("s.yml", STACK);
    world.ok("deploy s -c s.yml --verify 0s").await;
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn plans_name_the_service_and_change_nothing() {
    let world = with_database().await;
    world.write("renamed.yml", &STACK.replace("data", "other"));
    for (line, says) in [
        ("node drain --plan w1", "s_db will be down"),
        ("node update --plan --availability drain w1", "s_db will be down"),
        ("node rm --plan --force w1", "s_db will go on without volume s_data"),
        ("scale --plan s_db=0", "s_db will be down"),
        ("scale --plan s_db=2", "write to volume s_data at the same time"),
        (
            "deploy s -c renamed.yml --plan --accept-data-loss",
            "s_db will no longer mount volume s_data",
        ),
    ] {
        let done = world.run(line).await;
        assert!(done.code == 0 && done.err.contains(says), "{line}: {done:?}");
    }
    assert_eq!(world.run("node rm --plan w1").await.code, 1, "it is not down");
    assert_eq!(world.get("/nodes/w1").await["Spec"]["Availability"], "active");
    assert_eq!(world.ok("service ls --format {{.Replicas}}").await, "1/1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_that_leaves_service_down_says_so_each_time() {
    let world = with_database().await;
    for _ in 0..2 {
        let out = world.ok("node drain w1").await;
        assert_eq!(lines(&out), ["w1: draining", "w1: empty, but s_db is down"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn first_deploy_of_data_points_to_what_a_loss_costs() {
    let world = TestCluster::start(1);
    world.write("s.yml", STACK);
    for is_first in [true, false] {
        let done = world.run("deploy s -c s.yml --verify 0s").await;
        assert_eq!(done.err.contains("swarmctl node loss"), is_first, "{done:?}");
    }
    let out = world.ok("node loss").await;
    for part in ["no quorum", "w1 is lost:\n  s_db will be down", "s_data of s_db has no backup"] {
        assert!(out.contains(part), "{out}");
    }
    assert_eq!(world.ok("node loss --format {{.LosesQuorum}} w1").await, "false\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_that_is_added_later_points_to_what_a_loss_costs() {
    let world = TestCluster::start(1);
    for (file, has_data) in [("services: {db: {image: 'demo/web:1'}}", false), (STACK, true)] {
        world.write("s.yml", file);
        let done = world.run("deploy s -c s.yml --verify 0s").await;
        assert_eq!(done.err.contains("swarmctl node loss"), has_data, "{done:?}");
    }
}
