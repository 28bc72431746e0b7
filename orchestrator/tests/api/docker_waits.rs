//! The unmodified docker CLI shows waiting and ended tasks, and waits for a stack's removal.

use model::object::{AnswerVerdict, Answers};
use orchestrator::api::ClusterApi as _;
use orchestrator_core::command::Command;
use serde_json::json;

use crate::client::{Client, service};
use crate::docker_cli::{Docker, lines};

const STACK: &str = "
services:
  web: {image: 'demo/web:lingers', deploy: {replicas: 2}}
  once: {image: 'demo/web:fails', deploy: {restart_policy: {condition: none}}}
";

#[tokio::test(flavor = "multi_thread")]
async fn docker_waits_until_a_removed_stack_has_no_container() {
    let Some(docker) = Docker::start(1).await else { return };
    if docker.is_old() {
        return;
    }
    docker.write("stack.yml", STACK);
    docker.ok("stack deploy --detach=true -c stack.yml demo").await;
    let running = "service ps demo_web --filter desired-state=running --format {{.CurrentState}}";
    while lines(&docker.ok(running).await).iter().filter(|s| s.starts_with("Running")).count() < 2 {
    }
    docker.ok("service update --detach --force demo_web").await;
    docker.ok("stack rm --detach=false demo").await;
    docker.cluster.catch_up();
    assert_eq!(docker.cluster.state().tasks().count(), 0, "it came back too early");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_shows_a_container_that_is_stopping_as_running() {
    let Some(docker) = Docker::start(1).await else { return };
    docker.ok("service create --name web --update-monitor 50ms demo/web:lingers").await;
    *docker.cluster.keeps_lingering.lock().expect("no panic") = true;
    docker.ok("service scale -d web=0").await;
    docker.cluster.catch_up();
    let stopping = "service ps web --filter desired-state=shutdown --format {{.CurrentState}}";
    let mut looks = 0;
    loop {
        let seen = docker.ok(stopping).await;
        docker.cluster.catch_up();
        if docker.cluster.state().tasks().next().is_none() {
            break;
        }
        assert!(seen.starts_with("Running"), "{seen}");
        looks += 1;
        *docker.cluster.keeps_lingering.lock().expect("no panic") = looks < 2;
    }
    assert!(looks > 1, "it takes a while to stop");
    docker.ok("service scale web=1").await;
    docker.ok("service scale -d web=0").await;
    docker.cluster.catch_up();
    let wanted = docker.ok("service ps web -q --filter desired-state=running").await;
    assert_eq!(wanted, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_on_every_node_counts_each_node_once() {
    let Some(docker) = Docker::start(2).await else { return };
    docker.ok("service create --name job --mode global-job demo/web:1").await;
    let table = docker.ok("service ls --format {{.Replicas}}").await;
    assert_eq!(lines(&table), ["0/0 (3/3 completed)"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_global_task_that_waits_for_a_place_is_named_after_its_node() {
    let Some(docker) = Docker::start(1).await else { return };
    docker.ok("service create -d --name web --mode global --reserve-memory 900g demo/web:1").await;
    let names = loop {
        let names = lines(&docker.ok("service ps web --format {{.Name}}").await);
        if names.len() == 2 {
            break names;
        }
    };
    let state = docker.cluster.state();
    for node in state.nodes() {
        assert!(names.contains(&format!("web.{}", node.id)), "{names:?}");
    }
    let ids = docker.ok("node ps m1 -q").await;
    assert_eq!(ids.lines().count(), 1, "it is among the node's tasks");
}

#[tokio::test]
async fn docker_sees_no_convergence_while_the_answers_of_an_update_are_in_doubt() {
    let (client, mut spec) = (Client::new(1), service("web"));
    client.create(&spec).await;
    client.cluster.settle();
    let web = || client.cluster.state().service_named("web").cloned().expect("a service");
    spec["TaskTemplate"]["ForceUpdate"] = json!(1);
    spec["UpdateConfig"] = json!({"Parallelism": 0, "Monitor": 3_600_000_000_000_u64});
    let path = format!("/services/web/update?version={}", web().meta.version.0);
    client.post(&path, &spec).await.ok();
    client.cluster.settle();
    let started_at = web().rollout.as_ref().expect("an update").started_at;
    for (verdict, expected) in
        [(AnswerVerdict::Doubtful, "starting"), (AnswerVerdict::Good, "running")]
    {
        let answers = Answers { verdict, ..Answers::default() };
        client.cluster.apply(vec![Command::RecordAnswers {
            service: web().id,
            started_at,
            answers,
        }]);
        let awaited = client.get(r#"/tasks?filters={"_up-to-date":["true"]}"#).await.ok();
        assert_eq!(awaited[0]["Status"]["State"], expected);
        let listed = client.get(r#"/tasks?filters={"desired-state":["running"]}"#).await.ok();
        assert_eq!(listed[0]["Status"]["State"], "running");
    }
}
