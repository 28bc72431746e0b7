//! Registry logins: stored once for each service, each for the images that it came with.

use axum::body::Body;
use axum::http::Request;
use data_encoding::BASE64URL;
use model::registry::StoredLogins;
use orchestrator::api::ClusterApi as _;
use serde_json::{Value, json};

use crate::client::{Client, service};

fn encoded(login: &Value) -> String {
    BASE64URL.encode(login.to_string().as_bytes())
}

fn web(image: &str) -> Value {
    let mut web = service("web");
    web["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
    web
}

async fn post(client: &Client, path: &str, headers: &[(&str, &Value)], body: &Value) -> Value {
    let mut request = Request::post(path).header("content-type", "application/json");
    for (name, login) in headers {
        request = request.header(*name, encoded(login));
    }
    let request = request.body(Body::from(body.to_string())).expect("a request");
    let done = client.send(request).await.ok();
    client.cluster.settle();
    done
}

async fn update(client: &Client, more: &str, login: Option<&Value>, spec: &Value) {
    let version = client.get("/services/web").await.ok()["Version"]["Index"].clone();
    let path = format!("/services/web/update?version={version}{more}");
    let headers: Vec<_> = login.iter().map(|login| ("x-registry-auth", *login)).collect();
    post(client, &path, &headers, spec).await;
}

/// As whom an image of a service is pulled.
fn user(client: &Client, service: &str, image: &str) -> String {
    let state = client.cluster.state();
    let kept = state.service_named(service).and_then(|s| s.registry_auth.clone());
    let Some(kept) = kept else { return String::new() };
    let kept = BASE64URL.decode(kept.as_bytes()).expect("base64");
    let login = serde_json::from_slice::<StoredLogins>(&kept).expect("logins").login_for(image);
    login.0.get("username").and_then(Value::as_str).unwrap_or_default().to_owned()
}

#[tokio::test]
async fn a_login_goes_back_with_a_rollback() {
    let client = Client::new(1);
    let (ann, bob) = (json!({"username": "ann"}), json!({"username": "bob"}));
    let (first, second) = ("a.example/web:1", "b.example/web:2");
    post(&client, "/services/create", &[("x-registry-auth", &ann)], &web(first)).await;
    update(&client, "", Some(&bob), &web(second)).await;
    let both = |client: &Client| (user(client, "web", first), user(client, "web", second));
    assert_eq!(both(&client), ("ann".into(), "bob".into()));
    update(&client, "&rollback=previous", None, &json!({})).await;
    assert_eq!(client.get("/services/web").await.ok()["Spec"]["Name"], "web");
    assert_eq!(both(&client), ("ann".into(), "bob".into()), "each image has its own");

    let third = "a.example/web:3";
    update(&client, "", None, &web(third)).await;
    assert_eq!(user(&client, "web", third), "ann", "an update goes on with the login of the spec");
    update(&client, "", Some(&bob), &web(second)).await;
    let fourth = "a.example/web:4";
    update(&client, "&registryAuthFrom=previous-spec", None, &web(fourth)).await;
    assert_eq!(user(&client, "web", fourth), "ann");
}

#[tokio::test]
async fn rollback_within_a_registry_uses_the_newest_login() {
    let client = Client::new(1);
    let (ann, bob) = (json!({"username": "ann"}), json!({"username": "bob"}));
    post(&client, "/services/create", &[("x-registry-auth", &ann)], &web("a.example/web:1")).await;
    update(&client, "", Some(&bob), &web("a.example/web:2")).await;
    update(&client, "&rollback=previous", None, &json!({})).await;
    assert_eq!(user(&client, "web", "a.example/web:1"), "bob");
}

#[tokio::test]
async fn each_service_of_a_stack_keeps_the_login_of_its_registry() {
    let client = Client::new(1);
    let of = |name: &str, image: &str| json!({"Name": format!("demo_{name}"), "TaskTemplate": {"ContainerSpec": {"Image": image}}});
    let stack = json!({"Services": [
        of("a", "a.example/web:1"), of("b", "team/web:1"), of("c", "c.example/web:1"),
    ]});
    let users = |client: &Client| {
        [("demo_a", "a.example/web:1"), ("demo_b", "team/web:1"), ("demo_c", "c.example/web:1")]
            .map(|(service, image)| user(client, service, image))
    };
    let several = json!({
        "https://a.example": {"username": "ann"},
        "https://index.docker.io/v1/": {"username": "bob"},
    });
    let login = [("x-registry-config", &several)];
    post(&client, "/stacks/demo", &login, &stack).await;
    assert_eq!(users(&client), ["ann", "bob", ""]);
    let again = post(&client, "/stacks/demo", &login, &stack).await;
    assert!(!again["Changes"].to_string().contains("update"), "{again}");
    let without = post(&client, "/stacks/demo", &[], &stack).await;
    assert!(!without["Changes"].to_string().contains("update"), "{without}");
    assert_eq!(users(&client), ["ann", "bob", ""]);

    let one = json!({"username": "eve", "serveraddress": "https://c.example"});
    post(&client, "/stacks/demo", &[("x-registry-auth", &one)], &stack).await;
    assert_eq!(users(&client), ["ann", "bob", "eve"], "a login is shown to its own registry");
    let shown = client.get("/services").await;
    assert!(!shown.text.contains("eve") && !shown.text.contains(&encoded(&one)[..8]));
}

/// The registry of these tests shows digests only to those with a login.
#[tokio::test]
async fn tags_are_pinned_only_on_request() {
    let client = Client::new(1);
    let (ann, pinned) = (json!({"username": "ann"}), format!("web:1@sha256:{}", "f".repeat(64)));
    let (login, stack) = ([("x-registry-auth", &ann)], json!({"Services": [web("web:1")]}));
    let image = async || {
        let found = client.get("/services/web").await.ok();
        found["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].clone()
    };
    let always = "/stacks/demo?resolveImage=always";
    assert_eq!(client.post("/stacks/demo?resolveImage=1", &stack).await.status, 400);
    let local = post(&client, always, &[], &stack).await;
    assert!(local["Warnings"].to_string().contains("no digest for web:1"), "{local}");

    post(&client, always, &[], &json!({"Services": [web(&pinned)]})).await;
    assert_eq!(client.post(always, &stack).await.status, 502, "it may have been pushed again");
    post(&client, "/stacks/demo?resolveImage=changed", &[], &stack).await;
    assert_eq!(image().await, pinned);

    post(&client, "/stacks/demo", &login, &stack).await;
    assert_eq!(image().await, "web:1");
    post(&client, always, &login, &stack).await;
    assert_eq!(image().await, pinned);
    let again = post(&client, always, &[], &stack).await;
    assert_eq!(again["Changes"][0]["Action"], "keep", "checked with the stored login");
}

#[tokio::test]
async fn services_and_compose_files_are_pinned_too() {
    let (client, ann) = (Client::new(1), json!({"username": "ann"}));
    let login = [("x-registry-auth", &ann)];
    post(&client, "/services/create?resolveImage=always", &login, &web("web:1")).await;
    update(&client, "&resolveImage=changed", Some(&ann), &web("web:2")).await;
    let both = client.get("/services/web").await.text;
    assert!(both.contains("web:1@sha256:f") && both.contains("web:2@sha256:f"), "{both}");
    let file = data_encoding::BASE64.encode(b"services: {web: {image: 'web:1'}}");
    let project = json!({"Stack": "demo", "ComposeFiles": ["a.yml"], "Files": {"a.yml": file}});
    let reply = post(&client, "/compose?resolveImage=always", &login, &project).await;
    assert!(reply["Request"].to_string().contains("web:1@sha256:f"), "{reply}");
}
