//! `volume ls`, `inspect`, `rm` and `forget` across the nodes of a cluster.

use axum::Json;
use axum::http::StatusCode;
use model::object::NodeState;
use orchestrator::api::ClusterApi as _;
use orchestrator_core::command::{Command, Force};
use serde_json::{Value, json};
use test_support::memory::container_of;

use crate::world::{TestCluster, lines};

/// `db` runs on w1 with the volume `data`. Nothing uses `spare` on w2.
async fn with_database() -> TestCluster {
    let world = TestCluster::stopped(2);
    world.cluster.add_volume("w1", "data", 3 << 20);
    world.cluster.add_volume("w2", "spare", 2 << 10);
    world.ok("service create -d --name db --mount type=volume,src=data,dst=/d demo/web:1").await;
    world.cluster.settle();
    world
}

async fn refused(world: &TestCluster, line: &str, why: &str) {
    let done = world.run(line).await;
    assert!(done.code == 1 && done.err.contains(why), "{line}: {done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ls_shows_all_nodes() {
    let world = with_database().await;
    world.ok("volume create new").await;
    let w2 = world.cluster.node_named("w2");
    world.cluster.unreachable.lock().expect("no panic").push(w2);
    let done = world.run("volume ls").await;
    assert_eq!(
        lines(&done.out),
        [
            "DRIVER VOLUME NAME NODE SIZE USED BY LAST USED LAST BACKUP STATUS",
            "local data w1 3.0M db now - in use",
            "local new m1 unknown unknown unknown - untracked",
            "local spare w2 unknown - unknown - idle",
        ]
    );
    assert!(done.err.contains("no sizes from w2"), "{}", done.err);
    assert_eq!(world.ok("volume ls -q --cluster -f dangling=true").await, "spare\n");
    assert_eq!(world.ok("volume ls -q --node w1").await, "data\n");
    refused(&world, "volume ls --node w-9", "node w-9 not found").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_scripts_stay_on_one_host() {
    let world = with_database().await;
    world.ok("volume create spare").await;
    world.cluster.add_volume("m1", "spare", 1);
    assert_eq!(world.ok("volume ls -q").await, "spare\n");
    assert_eq!(world.ok("volume ls --format {{.Name}}:{{.Scope}}").await, "spare:local\n");
    assert_eq!(
        lines(&world.ok("volume ls -f name=s").await),
        ["DRIVER VOLUME NAME", "local spare"]
    );
    refused(&world, "volume forget spare", "choose one with --node").await;
    assert_eq!(world.ok("volume rm spare").await, "spare\n");
    refused(&world, "volume rm spare", "swarmctl volume rm --node w2 spare").await;
    refused(&world, "volume rm data", "swarmctl volume rm --node w1 data").await;
    world.ok("volume rm -f spare").await;
    assert_eq!(world.ok("volume ls -q --node w2").await, "spare\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn inspect_shows_copies_of_other_nodes() {
    let world = with_database().await;
    let done = world.run("volume inspect data").await;
    let found: Value = serde_json::from_str(&done.out).expect("JSON");
    assert_eq!(found[0]["Copies"][0]["Tasks"][0]["Name"], "db.1");
    assert_eq!(done.code, 1, "this host lacks it");
    assert_eq!(world.ok("volume inspect --cluster -f {{.Copies.0.Size}} spare").await, "2048\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn rm_refuses_needed_volume_until_forgotten() {
    let world = with_database().await;
    refused(&world, "volume rm -f --node w1 data", "task db.1 mounts it").await;
    refused(&world, "volume forget data", "task db.1 mounts it").await;
    world.ok("service update -d --replicas 0 db").await;
    world.cluster.settle();
    refused(&world, "volume rm --node w1 data", "service db would mount it").await;
    assert!(world.ok("volume forget data").await.contains("db no longer waits for it"));
    world.ok("volume rm --node w1 data").await;
    assert_eq!(world.ok("volume ls -q --cluster").await, "spare\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn rm_deletes_only_containers_of_ended_tasks() {
    let world = with_database().await;
    let task = world.cluster.state().tasks().next().expect("a task").id;
    world.ok("service update -d --mount-rm /d db").await;
    world.cluster.settle();
    world.cluster.hold_volumes("w1", container_of(task));
    world.ok("volume rm --node w1 data").await;
    world.cluster.hold_volumes("w2", "f".repeat(64));
    refused(&world, "volume rm --node w2 spare", "container ffffffffffff mounts it").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rm_of_directory_or_on_lost_node_points_to_forget() {
    let world = with_database().await;
    world.cluster.add_volume("w1", "/srv/files", 1);
    refused(&world, "volume rm --node w1 /srv/files", "never deletes a host directory").await;
    world.ok("volume forget /srv/files").await;
    let node = world.cluster.node_named("w2");
    let down = Command::NodeStatus {
        node,
        state: NodeState::Down,
        message: String::new(),
        back_within: None,
    };
    let removed = Command::RemoveNode { id: node, force: Force::No };
    for (command, status) in [(down, "node down\n"), (removed, "node removed\n")] {
        world.cluster.apply(vec![command]);
        assert_eq!(world.ok("volume ls --node w2 --format {{.Status}}").await, status);
        refused(&world, "volume rm --node w2 spare", "volume forget --node w2 spare").await;
    }
    world.ok("volume forget --node w2 spare").await;
    refused(&world, "volume forget spare", "knows no volume spare").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn manager_without_leader_lists_but_does_not_remove() {
    let world = TestCluster::stopped(0);
    world.ok("volume create data").await;
    *world.cluster.leaderless.lock().expect("no panic") = true;
    assert_eq!(lines(&world.ok("volume ls").await), ["DRIVER VOLUME NAME", "local data"]);
    refused(&world, "volume rm data", "cannot check whether a service needs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_and_old_manager_use_their_engine() {
    for (status, message) in [
        (StatusCode::SERVICE_UNAVAILABLE, "This node is not a swarm manager."),
        (StatusCode::NOT_FOUND, "page not found"),
    ] {
        let world = TestCluster::stopped(0);
        let socket = world.path("host.sock");
        let listener = tokio::net::UnixListener::bind(&socket).expect("a socket");
        let refuse = move || async move { (status, Json(json!({ "message": message }))) };
        let router = world.engine.router().fallback(refuse);
        let server = tokio::spawn(async move { axum::serve(listener, router).await });
        let volume = |line: &str| format!("--host unix://{} volume {line}", socket.display());
        world.ok(&volume("create data")).await;
        assert_eq!(lines(&world.ok(&volume("ls")).await), ["DRIVER VOLUME NAME", "local data"]);
        assert!(!world.ok(&volume("inspect data")).await.contains("Copies"));
        assert_eq!(world.run(&volume("rm --node w1 data")).await.code, 1);
        world.ok(&volume("rm data")).await;
        refused(&world, &volume("inspect data"), "No such volume").await;
        server.abort();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_with_data_goes_on_without_its_client() {
    let mut world = with_database().await;
    let plan = world.ok("node drain --with-data --plan w1").await;
    assert!(plan.starts_with("planned: move of data from w1 to ") && plan.contains("pause of db"));
    refused(&world, "node drain --with-data m1 w1 w2", "nothing was changed").await;
    assert!(world.ok("node drain --with-data -d w1").await.ends_with("\n1\n"));
    refused(&world, "node drain --with-data -d w1 w2", "w1 is being drained").await;
    world.go();
    let joined = world.ok("node drain --with-data w1").await;
    assert!(joined.contains("w1: empty\ndrain of w1: done\n"), "{joined}");
    assert!(world.ok("volume wait 1").await.contains("swarmctl volume rm --node w1 data"));
    let all = world.get("/operations").await;
    assert_eq!((&all[0]["Kind"], &all[1]["Parent"]), (&json!("drain"), &json!(1)));
    world.ok("volume wait 2").await;
    assert_eq!(world.get("/operations/2").await["ServicesVerdict"], "converged");
    let of_released_clients = world.get("/cluster-volumes/operations").await;
    assert_eq!(of_released_clients, json!([all[1]]));

    world.ok("node update --availability active w1").await;
    world.ok("volume move data w1").await;
    for line in ["operation wait 1", "operation wait 2"] {
        assert!(!world.ok(line).await.contains("volume rm"), "that copy is the valid one again");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn drain_tells_the_api_what_it_has_left_down() {
    let world = TestCluster::start(1);
    world
        .ok("service create --name pinned --constraint node.hostname==w1 --verify 0 demo/web:1")
        .await;
    world.ok("node drain --with-data w1").await;
    let drain = world.get("/operations/1").await;
    assert!(drain["Warning"].to_string().contains("pinned"), "{drain}");
}
