//! Health, usage, history, diffs and uploaded Compose files.

use axum::body::Body;
use axum::http::Request;
use data_encoding::BASE64;
use http_body_util::BodyExt as _;
use model::api::{ClusterHealth, ClusterStatus, HistoryRecord, USER_HEADER};
use model::object::{HostAlert, Node, NodeState};
use orchestrator::api::ClusterApi as _;
use orchestrator::backend::LogTrouble;
use orchestrator_core::command::Command;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::client::{Answer, Client, service};

fn node(client: &Client, name: &str) -> Node {
    Node::clone(client.cluster.state().find_node(name).one().expect("a node"))
}

async fn status(client: &Client) -> ClusterStatus {
    serde_json::from_value(client.get("/status").await.ok()).expect("a status")
}

#[track_caller]
fn assert_problem(status: &ClusterStatus, severity: ClusterHealth, summary: &str, remedy: &str) {
    let found = status.problems.iter().find(|problem| problem.summary.contains(summary));
    assert!(
        found.is_some_and(|p| p.severity == severity && p.remedy.contains(remedy)),
        "{summary}: {status:#?}"
    );
}

/// The history as `name message by`.
async fn history(client: &Client, query: &str) -> Vec<String> {
    let text = client.get(&format!("/history?{query}")).await.text;
    let records =
        text.lines().map(|line| serde_json::from_str::<HistoryRecord>(line).expect("a record"));
    records.map(|r| format!("{} {} {}", r.name, r.message, r.by).trim().to_owned()).collect()
}

fn stack(image: &str, password: &str) -> Value {
    let container = json!({"Image": image, "Env": ["A=1", format!("PASSWORD={password}")]});
    json!({"Services": [{"Name": "shop_web", "TaskTemplate": {"ContainerSpec": container}}]})
}

async fn deploy_as(client: &Client, user: &str, stack: &Value) {
    let request =
        Request::post("/stacks/shop").header(USER_HEADER, user).body(Body::from(stack.to_string()));
    client.send(request.expect("a request")).await.ok();
    client.cluster.settle();
}

#[tokio::test]
async fn each_broken_service_is_named_with_its_cause_and_remedy() {
    use ClusterHealth::{Critical, Warning};
    for (key, value, severity, summary, remedy) in [
        (
            "ContainerSpec",
            json!({"Image": "demo/web:fails"}),
            Critical,
            "Crashing: exit code 3 (on m1), ",
            "swarmctl logs web",
        ),
        (
            "ContainerSpec",
            json!({"Image": "demo/web:missing"}),
            Critical,
            "Cannot start: No such image",
            "name and tag",
        ),
        (
            "Placement",
            json!({"Constraints": ["node.labels.disk==ssd"]}),
            Critical,
            "node.labels.disk",
            "--label-add",
        ),
        (
            "Placement",
            json!({"MaxReplicas": 1}),
            Warning,
            "1 of 2 tasks running",
            "--replicas-max-per-node",
        ),
        (
            "Resources",
            json!({"Reservations": {"MemoryBytes": 1_u64 << 40}}),
            Critical,
            "the task reserves 1048576 MiB",
            "reservations",
        ),
    ] {
        let client = Client::new(0);
        let mut spec = service("web");
        spec["TaskTemplate"][key] = value;
        client.create(&spec).await;
        let status = status(&client).await;
        assert_problem(&status, severity, summary, remedy);
        assert_eq!((status.health, status.problems.len()), (severity, 1));
        assert_eq!(
            status.problems[0].task_id.is_some(),
            summary.contains("Crashing"),
            "only that has a log"
        );
    }
}

#[tokio::test]
async fn problems_of_hosts_come_worst_first_and_finished_jobs_are_none() {
    let client = Client::new(2);
    let mut job = service("once");
    job["Mode"] = json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}});
    client.create(&job).await;
    let healthy = status(&client).await;
    assert_eq!(
        (&*healthy.name, healthy.health, healthy.tasks.all),
        ("m1", ClusterHealth::Healthy, 0)
    );

    let [m1, w1, w2] = ["m1", "w1", "w2"].map(|name| node(&client, name));
    let mut description = Box::new(w1.description);
    description.alerts.push(HostAlert {
        critical: false,
        summary: "the disk fills".into(),
        remedy: "Free it.".into(),
    });
    description.silent_peers.insert(m1.id);
    client.cluster.apply(vec![
        Command::DescribeNode { node: w1.id, description },
        Command::NodeStatus {
            node: w2.id,
            state: NodeState::Down,
            message: "silent".into(),
            back_within: None,
        },
    ]);
    client
        .cluster
        .logs_behind
        .lock()
        .expect("no panic")
        .insert(m1.id, LogTrouble::Behind { entries: 15 });
    let status = status(&client).await;
    assert_problem(&status, ClusterHealth::Critical, "w2 has been down for", "swarmctl node rm w2");
    assert_problem(&status, ClusterHealth::Critical, "on w1 cannot reach those on m1", "4789/udp");
    assert_problem(&status, ClusterHealth::Warning, "On w1, the disk fills.", "Free it.");
    assert_problem(&status, ClusterHealth::Warning, "15 entries", "swarmctl doctor");
    assert!(status.problems.is_sorted_by(|a, b| a.severity >= b.severity));
    assert_eq!(history(&client, "level=error").await, ["w2 is down: silent"]);
}

#[tokio::test]
async fn many_problems_are_listed_in_part_and_counted() {
    let client = Client::new(0);
    for number in 0..55 {
        client.post("/services/create", &service(&format!("web{number}"))).await.ok();
    }
    let status = status(&client).await;
    assert_eq!(
        (status.health, status.problems.len(), status.more_problems),
        (ClusterHealth::Changing, 50, 5)
    );
}

#[tokio::test]
async fn usage_is_summed_over_nodes_and_a_silent_node_is_named() {
    let client = Client::new(1);
    let mut spec = service("web");
    spec["TaskTemplate"]["Resources"] =
        json!({"Reservations": {"NanoCPUs": 500_000_000}, "Limits": {"MemoryBytes": 1 << 27}});
    client.create(&spec).await;
    let usage = client.get("/usage").await.ok();
    let web = &usage["Services"][0];
    assert_eq!(
        json!([web["Used"]["CPU"], web["Reserved"]["CPU"], web["Capacity"]["Memory"]]),
        json!([0.5, 1.0, 1 << 28])
    );
    assert_eq!(usage["Nodes"][1]["Reserved"]["CPU"], 0.5);
    assert_eq!(client.get("/usage/service/web").await.ok()["Points"][0]["CPU"], 0.5);
    assert_eq!(client.get("/usage/task/web.1?range=day").await.ok()["Points"][0]["CPU"], 0.25);

    let w1 = node(&client, "w1").id;
    client.cluster.unreachable.lock().expect("no panic").push(w1);
    let usage = client.get("/usage?services=web").await.ok();
    assert_eq!(
        json!([usage["Services"][0]["Used"]["CPU"], usage["Missing"][0]["Name"]]),
        json!([0.25, "w1"])
    );
    assert_eq!(client.get("/usage?nodes=m1").await.ok()["Missing"], json!([]));
    assert_eq!(client.get("/usage/node/m1?range=week").await.status, 400);
}

#[tokio::test]
async fn the_history_says_what_happened_in_order_and_who_asked() {
    let client = Client::new(0);
    deploy_as(&client, "ann", &stack("demo/web:1", "old")).await;
    deploy_as(&client, "bob", &stack("demo/web:2", "new")).await;
    let expected = [
        "shop deployed as revision 1 ann",
        "shop_web created ann",
        "shop_web.1 started on m1",
        "shop deployed as revision 2 bob",
        "shop_web updated: image demo/web:1 -> demo/web:2, Env.PASSWORD bob",
        "shop_web.1 stopped on m1",
        "shop_web.1 started on m1",
        "shop_web finished its update",
    ];
    assert_eq!(history(&client, "stack=shop").await, expected);
    assert_eq!(history(&client, "kinds=task&limit=2").await, expected[5..7]);
    assert_eq!(
        history(&client, "kinds=service&view=brief").await[..2],
        ["shop_web created", "shop_web updated"]
    );
    assert!(history(&client, "until=1").await.is_empty());
    assert!(
        client.get("/history?kinds=container").await.message().contains("expected task, service")
    );
}

#[tokio::test]
async fn following_the_history_misses_and_repeats_nothing() {
    let client = Client::new(0);
    client.create(&service("one")).await;
    let request =
        Request::get("/history?follow=1&kinds=service").body(Body::empty()).expect("a request");
    let mut body = client.router.clone().oneshot(request).await.expect("a response").into_body();
    client.create(&service("two")).await;
    for name in ["one", "two"] {
        let line = body.frame().await.expect("more").expect("a frame").into_data().expect("data");
        assert_eq!(serde_json::from_slice::<HistoryRecord>(&line).expect("one record").name, name);
    }
}

#[tokio::test]
async fn diffs_name_changed_variables_without_their_values() {
    let client = Client::new(0);
    deploy_as(&client, "ann", &stack("demo/web:1", "old")).await;
    deploy_as(&client, "ann", &stack("demo/web:1", "new")).await;
    let fields = json!([{"Path": "TaskTemplate.ContainerSpec.Env.PASSWORD", "Old": "(hidden)", "New": "(hidden)"}]);
    assert_eq!(client.get("/services/shop_web/diff").await.ok(), fields);
    let objects =
        json!([{"Kind": "service", "Name": "shop_web", "Action": "update", "Fields": fields}]);
    assert_eq!(client.get("/stacks/shop/diff?from=1&to=2").await.ok(), objects);
}

async fn upload(client: &Client, keys: &str) -> Answer {
    let text = format!("services:\n  web:\n    image: demo/web:$TAG\n    {keys}\n");
    let files =
        json!({"compose.yml": BASE64.encode(text.as_bytes()), ".env": BASE64.encode(b"TAG=1")});
    client
        .post(
            "/compose",
            &json!({"Stack": "shop", "ComposeFiles": ["compose.yml"], "Files": files}),
        )
        .await
}

#[tokio::test]
async fn uploaded_files_keep_pinned_images_and_reach_nothing_on_the_manager() {
    let client = Client::new(0);
    let pinned = format!("demo/web:1@sha256:{}", "a".repeat(64));
    deploy_as(&client, "ann", &stack(&pinned, "")).await;
    let request = &upload(&client, "").await.ok()["Request"];
    assert_eq!(request["Services"][0]["TaskTemplate"]["ContainerSpec"]["Image"], pinned);
    client.post("/stacks/shop?dryRun=1", request).await.ok();
    let on_manager = tempfile::NamedTempFile::new().expect("a file");
    for (keys, message) in [
        ("prots: []", "compose.yml:4"),
        (&format!("env_file: {}", on_manager.path().display()), "compose.yml:4"),
        ("volumes: ['../data:/data']", "the mount at /data has a relative source"),
    ] {
        let refused = upload(&client, keys).await;
        assert!(refused.status == 400 && refused.message().contains(message), "{}", refused.text);
    }
}

#[tokio::test]
async fn stored_file_deploys_again_without_its_project_and_is_hidden_from_readers() {
    let client = Client::new(0);
    let keys = "secrets: [pw]\nsecrets: {pw: {file: .env}}";
    let first = upload(&client, keys).await.ok()["Request"].clone();
    client.post("/stacks/shop", &first).await.ok();
    let path = "/stacks/shop/revisions/1";
    let text = client.get(path).await.ok()["Request"]["Source"]["Files"][0]["Text"].clone();
    let files = json!({"compose.yml": BASE64.encode(text.as_str().expect("stored").as_bytes())});
    let edit = |revision: u64| json!({"Stack": "shop", "ComposeFiles": ["compose.yml"], "Files": files, "Revision": revision});
    assert_eq!(client.post("/compose", &edit(2)).await.status, 409);
    let again = client.post("/compose", &edit(1)).await.ok()["Request"].clone();
    assert_eq!(client.post("/stacks/shop", &again).await.ok()["Revision"], 1);
    let read = Request::get(path).header(model::api::READ_ONLY_HEADER, "1").body(Body::empty());
    assert!(client.send(read.expect("a request")).await.ok()["Request"]["Source"].is_null());
}
