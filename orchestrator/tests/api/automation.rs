//! What clients see of automatic steps, and their updates beside them.

use orchestrator::api::ClusterApi as _;
use orchestrator_core::command::{Command, ServiceStep, StepAction};
use serde_json::json;

use crate::client::{Client, service};

#[tokio::test]
async fn update_overtaken_by_a_scaling_step_keeps_both() {
    let client = Client::new(1);
    let mut web = service("web");
    web["Labels"] = json!({"swarmctl.autoscale.max": "9", "swarmctl.autoscale.cpu": "50%"});
    web["TaskTemplate"]["Resources"] = json!({"Limits": {"NanoCPUs": 1_000_000_000}});
    client.create(&web).await;
    let mut read = client.get("/services/web").await.ok();
    let stored = client.cluster.state().service_named("web").expect("created").clone();
    let step = ServiceStep {
        service: stored.id,
        version: stored.meta.version,
        action: StepAction::Scale { replicas: 5 },
        at: model::Timestamp(7),
        message: "scaled".to_owned(),
    };
    *client.cluster.overtaking.lock().expect("no panic") =
        Some(Command::StepService(Box::new(step)));

    read["Spec"]["Labels"]["team"] = json!("shop");
    let path = format!("/services/web/update?version={}", read["Version"]["Index"]);
    client.post(&path, &read["Spec"]).await.ok();

    let shown = client.get("/services/web").await.ok();
    assert_eq!(shown["Spec"]["Mode"]["Replicated"]["Replicas"], 5);
    assert_eq!(shown["Spec"]["Labels"]["team"], "shop");
    assert_eq!(shown["Spec"]["Labels"]["swarmctl.status"], r#"{"at":7,"message":"scaled"}"#);
    assert_eq!(shown["Automation"]["Autoscale"], json!({"Min": 1, "Max": 9}));
    assert_eq!(shown["Automation"]["LastAction"]["Message"], "scaled");
    assert!(client.post(&path, &read["Spec"]).await.message().contains("out of sequence"));
}
