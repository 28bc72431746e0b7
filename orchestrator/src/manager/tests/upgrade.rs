//! Feature levels and digests among whole managers.

use axum::http::Request;
use model::FeatureLevel;
use model::api::{StateComparison, UpgradeStatus};
use model::object::Revision;
use orchestrator_core::{Batch, Command, State};
use serde_json::{Value, json};

use super::saved::leads;
use super::*;

async fn api(manager: &Running, method: &str, path: &str, body: Value) -> Value {
    let request = Request::builder().method(method).uri(path);
    let request = request.header("content-type", "application/json");
    let request = request.body(Body::from(body.to_string())).expect("a request");
    let response = manager.local.clone().oneshot(request).await.expect("infallible");
    let status = response.status();
    let body = response.into_body().collect().await.expect("a body").to_bytes();
    assert!(status.is_success(), "{method} {path}: {status} {body:?}");
    serde_json::from_slice(&body).unwrap_or_default()
}

async fn get(manager: &Running, path: &str) -> Value {
    api(manager, "GET", path, Value::Null).await
}

/// Whether any manager differs from the leader, once all have answered.
async fn differ(manager: &Running) -> bool {
    let compare = async {
        loop {
            let status = get(manager, "/swarm/upgrade").await;
            let status: UpgradeStatus = serde_json::from_value(status).expect("a status");
            let all: Vec<_> =
                status.nodes.into_iter().filter_map(|n| Some(n.manager?.comparison)).collect();
            if !all.contains(&StateComparison::Unknown) {
                return all.contains(&StateComparison::Different);
            }
        }
    };
    timeout(SOON, compare).await.expect("compared in time")
}

/// Gives one manager a config that is in no log.
async fn diverge(manager: &Running) {
    let own = manager.log.read().await.expect("a leader");
    let spec = serde_json::from_value(json!({"Name": "stray", "Data": "eA=="})).expect("a spec");
    let batch = Batch { commands: vec![Command::CreateConfig { spec }], base: None };
    let mut state = State::clone(&own.state);
    let _ = state.apply(Revision(own.position), &state.entry(state.clock(), batch));
    manager.log.replace_state(own.position, state, |_, _| Ok(())).await.expect("replaced");
}

fn has_stray(manager: &Running) -> bool {
    manager.log.state().state.config_named("stray").is_some()
}

async fn restart(manager: Running) -> Running {
    let listen = manager.listen;
    let folder = manager.stop().await;
    let manager = Manager::open(settings(folder.path(), listen)).await.expect("it opens");
    Running::whole(folder, listen, manager)
}

/// A cluster that an earlier release began. Entries below level 3 name no level.
async fn first_at(level: FeatureLevel) -> Running {
    let is_named = level >= FeatureLevel::V3;
    let (folder, listen) = (tempfile::tempdir().expect("a folder"), free().await);
    let mut settings = settings(folder.path(), listen);
    settings.level.assumed = (!is_named).then_some(level);
    let mut start = BootstrapConfig::default();
    start.description.level = Some(FeatureLevel::LATEST);
    let own = folder.path().join("manager");
    crate::manager::prepare(&settings, &own, start).expect("prepared");
    let file = crate::manager::first_entry_file(&own);
    let mut entry: Value =
        serde_json::from_slice(&std::fs::read(&file).expect("read")).expect("JSON");
    if is_named {
        entry["level"] = json!(level);
    } else {
        entry.as_object_mut().expect("an entry").remove("level");
    }
    std::fs::write(&file, entry.to_string()).expect("written");
    let manager = Manager::open(settings).await.expect("a cluster");
    leads(&manager.log).await;
    Running::whole(folder, listen, manager)
}

#[tokio::test(flavor = "multi_thread")]
async fn diverged_manager_is_critical_until_it_is_resynced() {
    let first = Running::first_as(Running::whole).await;
    let second = join_manager_as(Running::whole, &first, &first).await;
    assert!(!differ(&first).await);
    diverge(&second).await;
    assert!(differ(&first).await);
    let status = get(&first, "/status").await;
    assert_eq!(status["Health"], "critical");
    assert!(status.to_string().contains("swarmctl cluster resync"), "{status}");

    let node = second.log.node();
    api(&first, "POST", &format!("/nodes/{node}/resync"), Value::Null).await;
    assert!(!differ(&first).await && !has_stray(&second));
    assert!(get(&first, "/status").await.to_string().contains("config stray"));
    let saved = get(&first, &format!("/backup/replaced/{node}")).await;
    assert!(saved["Configs"].to_string().contains("stray"), "{saved}");
    assert!(!has_stray(&restart(second).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn finalize_after_a_divergence_loses_no_concurrent_write() {
    let first = first_at(FeatureLevel::V1).await;
    let second = join_manager_as(Running::whole, &first, &first).await;
    assert_eq!(second.log.state().state.level(), FeatureLevel::V1, "it asked its peer");
    assert!(get(&first, "/status").await.to_string().contains("swarmctl cluster finalize"));
    // No replay of the log gives the leader's state.
    diverge(&first).await;
    assert!(differ(&first).await && !has_stray(&second), "the leader has no majority");
    api(&first, "POST", &format!("/nodes/{}/resync", second.log.node()), Value::Null).await;
    let third = join_manager_as(Running::whole, &first, &first).await;
    assert!(!differ(&first).await && has_stray(&third), "now it has one");

    let write = async |client: u32| {
        for number in 0..20 {
            let config = json!({"Name": format!("c{client}-{number}"), "Data": "eA=="});
            api(&first, "POST", "/configs/create", config).await;
        }
    };
    tokio::join!(write(1), write(2), api(&first, "POST", "/swarm/finalize", Value::Null));
    let state = second.log.read().await.expect("a leader").state.clone();
    assert_eq!((state.level(), state.configs().count()), (FeatureLevel::LATEST, 41));
    assert!(!differ(&first).await);
    assert!(has_stray(&restart(second).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn new_disk_replays_a_log_that_began_at_level_3() {
    let first = first_at(FeatureLevel::V3).await;
    let second = join_manager_as(Running::whole, &first, &first).await;
    assert_eq!(second.log.state().state.level(), FeatureLevel::V3);
    api(&first, "POST", "/configs/create", json!({"Name": "early", "Data": "eA=="})).await;
    api(&first, "POST", "/swarm/finalize", Value::Null).await;
    let third = join_manager_as(Running::whole, &first, &first).await;
    assert!(!differ(&first).await);
    for manager in [&third, &restart(second).await] {
        let state = manager.log.read().await.expect("a leader").state.clone();
        assert_eq!((state.level(), state.configs().count()), (FeatureLevel::LATEST, 1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn old_program_joins_only_as_a_worker() {
    let first = Running::first().await;
    for (role, nodes) in [(Role::Manager, 1), (Role::Worker, 2)] {
        let (_, mut request) = join_request(first.token(role), "old", "127.0.0.1:1");
        request.description.level = None;
        let reply = ask::<JoinReply>(&first.pool(), &first.target(), "/join", &request).await;
        assert_eq!(reply.is_err_and(|e| e.to_string().contains("upgrade old")), nodes == 1);
        assert_eq!(first.log.state().state.nodes().count(), nodes);
    }
}
