//! Settings that a service keeps when a client's spec omits them.

use serde_json::{Value, json};

use crate::client::{Client, service};

/// Sends the service back as Docker's clients do: without the fields that they do not know.
async fn update(client: &Client, query: &str, edit: impl FnOnce(&mut Value)) -> Value {
    let shown = client.get("/services/db").await.ok();
    let mut spec = shown["Spec"].clone();
    edit(&mut spec);
    let path = format!("/services/db/update?version={}{query}", shown["Version"]["Index"]);
    client.post(&path, &spec).await.ok();
    client.get("/services/db").await.ok()["Endpoint"]["Ports"][0].clone()
}

fn forget_address(spec: &mut Value) {
    let port = spec["EndpointSpec"]["Ports"][0].as_object_mut();
    port.and_then(|port| port.remove("HostIP")).expect("it was shown");
}

#[tokio::test]
async fn a_port_stays_on_loopback_unless_a_client_that_knows_the_address_leaves_it_out() {
    let client = Client::new(1);
    let mut db = service("db");
    db["EndpointSpec"] = json!({"Ports": [
        {"TargetPort": 6379, "PublishedPort": 6379, "Protocol": "tcp", "HostIP": "127.0.0.1"},
    ]});
    client.create(&db).await;
    let port = update(&client, "", |spec| {
        forget_address(spec);
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("demo/db:2");
    })
    .await;
    assert_eq!(port["HostIP"], "127.0.0.1");
    let port = update(&client, "&hostIPFrom=spec", forget_address).await;
    assert_eq!((&port["PublishedPort"], &port["HostIP"]), (&json!(6379), &Value::Null));
}

/// Deploys a stack of one service with these options of its mount; gives those that are stored.
async fn deploy(client: &Client, options: Value) -> Value {
    let mut db = service("demo_db");
    db["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{"Type": "bind", "Source": "/shop", "Target": "/d", "BindOptions": options}]);
    client.post("/stacks/demo", &json!({"Services": [db]})).await.ok();
    client.cluster.settle();
    let shown = client.get("/services/demo_db").await.ok();
    shown["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["BindOptions"].clone()
}

#[tokio::test]
async fn a_directory_is_made_for_a_new_service_and_for_an_old_one_only_when_asked() {
    let implied = || json!({"CreateMountpoint": true, "IfNew": true});
    let made = json!({"CreateMountpoint": true});
    let client = Client::new(1);
    assert_eq!(deploy(&client, implied()).await, made);
    assert_eq!(deploy(&client, implied()).await, made, "the second time as well");

    let client = Client::new(1);
    deploy(&client, Value::Null).await;
    let tasks = || async {
        let listed = client.get("/tasks").await.ok();
        let listed = listed.as_array().cloned().unwrap_or_default();
        listed.iter().map(|task| task["ID"].to_string()).collect::<std::collections::BTreeSet<_>>()
    };
    let before = tasks().await;
    assert_eq!(deploy(&client, implied()).await, Value::Null, "its data may be on one node");
    assert_eq!(deploy(&client, made.clone()).await, made);
    assert_eq!(tasks().await, before, "nothing was replaced for it");
}
