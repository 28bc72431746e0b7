//! Volumes, operations, leases and the objects of access in `/watch` and the history.

use axum::body::Body;
use http_body_util::BodyExt as _;
use model::access::ProviderSpec;
use model::api::{HISTORY_KINDS, HistoryRecord, WatchChange, WatchLine};
use model::object::{
    Incident, IncidentEvidence, IncidentKind, OperationKind, OperationSpec, OperationStep, Replica,
    RepositoryAccess, RepositorySpec,
};
use orchestrator::api::ClusterApi as _;
use orchestrator_core::command::{AccessChange, KeyedKind, ObjectKind, StepResult, VolumeChange};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::{VIEWER, as_deployer, request, two_stacks};
use crate::client::{Client, service};

const ADMIN: &str = r#"[{"Role": "admin"}]"#;
const CLUSTER_VIEWER: &str = r#"[{"Role": "viewer"}]"#;
const SECRET: &str = "hunter2hunter2";

/// Two stacks, and an object of each keyed kind.
async fn cluster() -> Client {
    let client = two_stacks().await;
    let access = RepositoryAccess {
        url: "/backups".into(),
        password: SECRET.into(),
        ..RepositoryAccess::default()
    };
    let repository = RepositorySpec { name: "vault".into(), access, schedule: "@yearly".into() };
    let provider =
        ProviderSpec { name: "sso".into(), client_secret: SECRET.into(), ..Default::default() };
    let check = OperationSpec {
        kind: OperationKind::Check { repository: "vault".into() },
        node: client.cluster.state().nodes().next().expect("a node").id,
        source: None,
        volumes: Vec::new(),
    };
    let token = model::access::ApiToken { name: "ci".into(), ..Default::default() };
    let data = model::object::StackData {
        stack: "bank".into(),
        volumes: ["bank_web".to_owned()].into(),
        ..Default::default()
    };
    let crashing = client.cluster.state().service_named("bank_web").expect("a service").id;
    let incident =
        Incident::new(client.cluster.state().clock(), IncidentEvidence::Occurrences(Vec::new()));
    client.cluster.apply(vec![
        orchestrator_core::command::Command::RecordIncident {
            key: (crashing.0, IncidentKind::Crashes),
            incident: Some(Box::new(incident)),
        },
        orchestrator_core::command::Command::RecordStackData {
            data: data.into(),
            taken: Vec::new(),
        },
        VolumeChange::SetRepository(repository).into(),
        VolumeChange::Begin(check).into(),
        AccessChange::SetProvider(provider).into(),
        AccessChange::CreateToken { digest: SECRET.into(), token }.into(),
    ]);
    let channel = json!({"Name": "chat", "URL": format!("https://chat.example/{SECRET}")});
    client.post("/swarm/notifications", &channel).await.ok();
    for stack in ["bank", "shop"] {
        let grants = json!({"Stack": stack, "Add": [{"Kind": "port", "Value": "25"}]});
        client.post("/access/grants", &grants).await.ok();
    }
    let mut only = service("only");
    only["Mode"]["Replicated"]["Replicas"] = json!(1);
    only["TaskTemplate"]["ContainerSpec"]["Labels"] = json!({"swarmctl.at-most-one": "true"});
    client.create(&only).await;
    client
}

async fn watch(client: &Client, roles: &str, query: &str) -> Body {
    let request = request(roles, &format!("GET /watch?{query}"), &Value::Null);
    let response = client.router.clone().oneshot(request).await.expect("never fails");
    assert_eq!(response.status(), 200);
    response.into_body()
}

async fn next(watch: &mut Body) -> Vec<WatchChange> {
    let line = watch.frame().await.expect("a line").expect("no error").into_data().expect("data");
    serde_json::from_slice::<WatchLine>(&line).expect("JSON").changes
}

async fn get(client: &Client, roles: &str, path: &str) -> String {
    client.send(request(roles, &format!("GET {path}"), &Value::Null)).await.text
}

fn keyed_kinds() -> Vec<&'static str> {
    KeyedKind::ALL.iter().map(|kind| kind.name()).collect()
}

#[tokio::test]
async fn every_keyed_kind_is_watched_and_recorded_without_secrets() {
    let client = cluster().await;
    let query = format!("since=0&kinds={}", keyed_kinds().join(","));
    let changes = next(&mut watch(&client, ADMIN, &query).await).await;
    for kind in keyed_kinds() {
        assert!(changes.iter().any(|it| it.kind == kind && it.object.is_some()), "{kind}");
        let history = get(&client, ADMIN, &format!("/history?kinds={kind}")).await;
        assert!(history.contains(&format!(r#""Kind":"{kind}""#)), "{kind}: {history}");
        assert!(!history.contains(SECRET), "{history}");
    }
    assert!(!json!(changes).to_string().contains(SECRET));
    assert!(ObjectKind::ALL.iter().all(|kind| HISTORY_KINDS.contains(&kind.name())));
}

#[tokio::test]
async fn watch_without_kinds_and_docker_events_have_no_keyed_kind() {
    let client = cluster().await;
    let changes = next(&mut watch(&client, ADMIN, "since=0").await).await;
    let until = client.cluster.state().clock().0 / 1_000 + 1;
    let events = get(&client, ADMIN, &format!("/events?since=1&until={until}")).await;
    assert!(!changes.is_empty() && events.contains(r#""Type":"service""#));
    for kind in keyed_kinds() {
        assert!(changes.iter().all(|it| it.kind != kind), "{kind}");
        assert!(!events.contains(&format!(r#""Type":"{kind}""#)), "{kind}");
    }
}

#[tokio::test]
async fn viewers_see_only_the_keyed_objects_that_their_lists_show() {
    let client = cluster().await;
    for kind in ["repository", "token", "provider", "channel"] {
        let refused = get(&client, CLUSTER_VIEWER, &format!("/watch?kinds={kind}")).await;
        assert!(refused.contains("needs the admin role"), "{refused}");
        assert_eq!(get(&client, CLUSTER_VIEWER, &format!("/history?kinds={kind}")).await, "");
        assert_eq!(get(&client, ADMIN, &format!("/history?kinds={kind}&view=brief")).await, "");
    }
    let kinds = "kinds=volume,operation,lease,grants,stack,stack_data,incident";
    let mut body = watch(&client, VIEWER, kinds).await;
    let watched = json!(next(&mut body).await).to_string();
    for seen in [watched, get(&client, VIEWER, &format!("/history?{kinds}")).await] {
        assert!(seen.contains("shop_web") && seen.contains(r#""Kind":"grants""#), "{seen}");
        assert!(
            ["bank", "vault", "only", "incident"].iter().all(|it| !seen.contains(it)),
            "{seen}"
        );
    }
    for stack in ["bank", "shop"] {
        let grants = json!({"Stack": stack, "Remove": [{"Kind": "port", "Value": "25"}]});
        client.post("/access/grants", &grants).await.ok();
    }
    let [change] = &next(&mut body).await[..] else { panic!("one change") };
    assert_eq!([&change.kind, &change.id, &change.action], ["grants", "shop", "remove"]);
}

#[tokio::test]
async fn resumed_watch_removes_a_revoked_token() {
    let client = cluster().await;
    let since = client.cluster.state().revision().0;
    client.delete("/access/tokens/ci").await.ok();
    let changes =
        next(&mut watch(&client, ADMIN, &format!("since={since}&kinds=token")).await).await;
    let [change] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!([&change.id, &change.action], ["ci", "remove"]);
}

#[tokio::test]
async fn deployer_cancels_only_backups_of_its_stacks() {
    let client = cluster().await;
    let check = client.cluster.state().operation(3).expect("the check").spec.clone();
    let (repository, mut statuses) = ("vault".to_owned(), Vec::new());
    let replica = |service: &str| Replica { service: service.to_owned(), slot: 1 };
    let backup = |service| OperationKind::Backup {
        repository: repository.clone(),
        replica: replica(service),
        stops: false,
        options: None,
    };
    let restore = OperationKind::Restore {
        repository: repository.clone(),
        replica: replica("shop_web"),
        snapshot: String::new(),
        rehearsal: None,
        saved_as: Default::default(),
        made: None,
    };
    for kind in [backup("bank_web"), restore, backup("shop_web")] {
        client
            .cluster
            .apply(vec![VolumeChange::Begin(OperationSpec { kind, ..check.clone() }).into()]);
    }
    for number in 1..=6 {
        let line = format!("DELETE /operations/{number}");
        statuses.push(as_deployer(&client, &line, &Value::Null).await.status);
    }
    assert_eq!(statuses, [403, 409, 403, 403, 403, 204], "the first two are deploys");
}

#[tokio::test]
async fn history_says_who_began_and_who_cancelled_an_operation() {
    let client = cluster().await;
    let result = StepResult::Failed("no space".into());
    let step = VolumeChange::Step { number: 3, step: OperationStep::default(), result };
    client.cluster.apply(vec![step.into()]);
    for line in ["POST /swarm/repositories/vault/check", "DELETE /cluster-volumes/operations/4"] {
        client.send(request(ADMIN, line, &Value::Null)).await.ok();
    }
    let history = get(&client, ADMIN, "/history?kinds=operation").await;
    let records =
        history.lines().map(|it| serde_json::from_str::<HistoryRecord>(it).expect("JSON"));
    let expected = [
        "3 began: check of repository vault ()",
        "3 failed: check of repository vault: no space ()",
        "4 began: check of repository vault (ann)",
        "4 cancelled: check of repository vault (ann)",
    ];
    assert_eq!(
        Vec::from_iter(records.map(|it| format!("{} {} ({})", it.name, it.message, it.by))),
        expected
    );
}

#[tokio::test]
async fn deploy_names_its_operation_which_only_its_stack_sees() {
    let client = two_stacks().await;
    let stack = super::stack("shop", 8003);
    let planned = as_deployer(&client, "POST /stacks/shop?dryRun=1", &stack).await.ok();
    assert_eq!(planned["Operation"], Value::Null);
    assert_eq!(as_deployer(&client, "POST /stacks/shop", &stack).await.ok()["Operation"], 3);
    let listed = as_deployer(&client, "GET /operations", &Value::Null).await.ok();
    let seen = listed
        .as_array()
        .expect("a list")
        .iter()
        .map(|it| json!([it["ID"], it["Stack"], it["Author"]]));
    assert_eq!(Value::from_iter(seen), json!([[2, "shop", "ann"], [3, "shop", "ann"]]));
    assert_eq!(client.get("/cluster-volumes/operations").await.ok(), json!([]));
    let of_released_clients = client.get("/cluster-volumes/operations/3").await.ok();
    assert_eq!(of_released_clients["Step"], "starting");
    assert_eq!(of_released_clients["Phase"], "copying");
    let swarm = client.get("/swarm").await.ok();
    let mut spec = swarm["Spec"].clone();
    spec["CAConfig"]["ForceRotate"] = json!(1);
    let line = format!("POST /swarm/update?version={}", swarm["Version"]["Index"]);
    let response = client.router.clone().oneshot(request(ADMIN, &line, &spec)).await;
    assert_eq!(response.expect("never fails").headers()["Swarmctl-Operation"], "4");
    assert_eq!(as_deployer(&client, "GET /operations/4", &Value::Null).await.status, 403);
}
