//! What each role may request, and what it sees.

use http_body_util::BodyExt as _;
use orchestrator::api::ClusterApi as _;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::{DEPLOYER, VIEWER, as_deployer, container, request, stack, two_stacks};
use crate::client::Client;

/// Method, path and rule of each operation, removals last.
async fn routes(client: &Client) -> Vec<(String, String, String)> {
    let mut routes = Vec::new();
    for (path, methods) in
        client.get("/openapi.json").await.ok()["paths"].as_object().expect("paths")
    {
        for (method, operation) in methods.as_object().expect("methods") {
            let rule = operation["x-access"]
                .as_str()
                .unwrap_or_else(|| panic!("{method} {path} has no role"));
            routes.push((method.to_uppercase(), path.clone(), rule.to_owned()));
        }
    }
    // The document leaves these to Docker's.
    for (path, rule) in [
        ("/containers/{id}/json", "deployer"),
        ("/exec/e1.a/json", "deployer"),
        ("/dashboard/", "public"),
        ("/dashboard/settings.json", "viewer"),
    ] {
        routes.push(("GET".to_owned(), path.to_owned(), rule.to_owned()));
    }
    routes.sort_by_key(|(method, ..)| method == "DELETE");
    routes
}

/// The status of a request about the objects of a stack. Streams are not read.
async fn status(client: &Client, roles: &str, method: &str, path: &str, stack: &str) -> u16 {
    let name = format!("{stack}_web");
    let id = match path.split('/').nth(1) {
        Some("nodes") => "w1".to_owned(),
        Some("tasks") => format!("{name}.1"),
        Some("containers") => container(client, &name).await,
        _ => name.clone(),
    };
    let body = match path {
        "/compose" => json!({"Stack": stack}),
        "/explain/impact" => json!({"Changes": []}),
        _ => json!({"Name": name, "Labels": {"com.docker.stack.namespace": stack}}),
    };
    let path = path
        .replace("{id}", &id)
        .replace("{name}", stack)
        .replace("{kind}", "service")
        .replace("{number}", "1");
    let mut request =
        request(roles, &format!("{method} {path}?version=1&stdout=1&port=80&dryRun=1"), &body);
    if path.ends_with("/port-forward") {
        request.headers_mut().insert("upgrade", "tcp".parse().expect("a header"));
    }
    client.router.clone().oneshot(request).await.expect("never fails").status().as_u16()
}

#[tokio::test]
async fn every_route_has_a_rule_that_holds_for_every_role() {
    for (roles, rules) in [
        ("[]", "public"),
        ("malformed", "public"),
        (VIEWER, "public viewer"),
        (r#"[{"Role": "viewer"}]"#, "public viewer cluster-viewer"),
        (DEPLOYER, "public viewer deployer"),
        (r#"[{"Role": "admin"}]"#, "public viewer cluster-viewer deployer admin"),
    ] {
        let client = two_stacks().await;
        for (method, path, rule) in routes(&client).await {
            let before = client.cluster.state().revision();
            let status = status(&client, roles, &method, &path, "shop").await;
            assert_eq!(
                status != 403,
                rules.split(' ').any(|it| it == rule),
                "{roles}: {method} {path}: {status}"
            );
            if status == 403 || !rules.contains("deployer") {
                assert_eq!(client.cluster.state().revision(), before, "{roles}: {method} {path}");
            }
        }
    }
}

#[tokio::test]
async fn every_request_about_another_stack_is_refused_and_changes_nothing() {
    let client = two_stacks().await;
    let before = client.cluster.state().revision();
    let also_viewer = r#"[{"Role": "deployer", "Stacks": ["shop"]}, {"Role": "viewer"}]"#;
    let mut routes = routes(&client).await;
    routes.retain(|(_, path, _)| {
        let names_an_object = path.contains('{') || path.ends_with("/create") || path == "/compose";
        names_an_object
            && !["/nodes", "/login", "/cluster-volumes", "/operations"]
                .iter()
                .any(|it| path.starts_with(it))
    });
    assert!(routes.len() > 40);
    for path in [
        r#"/services?filters={"label":["com.docker.stack.namespace=bank"]}"#,
        "/cluster-volumes?name=bank_web",
        "/swarm/logs?name=bank",
        "/history?stack=bank",
    ] {
        assert_eq!(
            as_deployer(&client, &format!("GET {path}"), &Value::Null).await.status,
            403,
            "{path}"
        );
    }
    for (method, path, rule) in routes {
        assert_eq!(status(&client, DEPLOYER, &method, &path, "bank").await, 403, "{method} {path}");
        if rule == "deployer" {
            assert_eq!(
                status(&client, also_viewer, &method, &path, "bank").await,
                403,
                "as a viewer: {method} {path}"
            );
        }
    }
    assert_eq!(client.cluster.state().revision(), before);
}

#[tokio::test]
async fn lists_and_reports_show_only_the_callers_stacks() {
    let client = two_stacks().await;
    for (name, port) in [("bank", 8001), ("shop", 8002)] {
        let mut failing = stack(name, port);
        failing["Services"][0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("demo/web:fails");
        client.post(&format!("/stacks/{name}"), &failing).await.ok();
        client
            .post(
                "/access/grants",
                &json!({"Stack": name, "Add": [{"Kind": "port", "Value": "25"}]}),
            )
            .await
            .ok();
    }
    client.cluster.settle();
    let events = format!("/events?since=1&until={}", client.cluster.state().clock().0 / 1_000 + 1);
    for path in [
        "/services",
        "/tasks",
        "/networks",
        "/secrets",
        "/configs",
        "/stacks",
        "/history",
        &events,
        "/status",
        "/ingress",
        "/usage?tasks=1",
        "/cluster-volumes",
        "/access/grants",
    ] {
        assert!(client.get(path).await.text.contains("bank"), "{path}");
        let seen = client.send(request(VIEWER, &format!("GET {path}"), &Value::Null)).await.text;
        assert!(seen.contains("shop") && !seen.contains("bank"), "{path}: {seen}");
    }
}

#[tokio::test]
async fn watch_shows_nothing_of_another_stack_not_even_its_removal() {
    let client = two_stacks().await;
    let id = async |name| client.get(&format!("/secrets/{name}_web")).await.ok()["ID"].to_string();
    let (foreign, own) = (id("bank").await, id("shop").await);
    let mut body = client
        .router
        .clone()
        .oneshot(request(VIEWER, "GET /watch?since=1", &Value::Null))
        .await
        .expect("never fails")
        .into_body();
    client.delete("/stacks/bank").await.ok();
    client.delete("/stacks/shop").await.ok();
    let mut seen = String::new();
    while !seen.contains(&format!(r#""ID":{own},"Action":"remove""#)) {
        let frame =
            body.frame().await.expect("a line").expect("no error").into_data().expect("data");
        seen += &String::from_utf8_lossy(&frame);
    }
    assert!(
        seen.contains("shop_web") && !seen.contains("bank") && !seen.contains(&foreign),
        "{seen}"
    );
}

#[tokio::test]
async fn exec_is_refused_with_privileges_and_in_a_container_that_has_them() {
    let client = two_stacks().await;
    let call = async |action: &str, body: Value| {
        let line = format!("POST /containers/{}/{action}", container(&client, "shop_web").await);
        as_deployer(&client, &line, &body).await.status
    };
    assert_eq!(call("exec", json!({"Cmd": ["sh"], "Privileged": false})).await, 201);
    assert_eq!(call("exec", json!({"Cmd": ["sh"], "pRivileged": true})).await, 403);
    for action in ["update", "rename", "../create"] {
        assert_eq!(call(action, json!({})).await, 403, "{action}");
    }
    let mut privileged = stack("shop", 8002);
    privileged["Services"][0]["TaskTemplate"]["ContainerSpec"]["Engine"] =
        json!({"Privileged": true});
    client.post("/stacks/shop", &privileged).await.ok();
    client.cluster.settle();
    assert_eq!(call("exec", json!({"Cmd": ["sh"]})).await, 403);
    assert_eq!(
        as_deployer(&client, "POST /services/shop_web/run", &json!({"Cmd": ["sh"]})).await.status,
        403
    );
    as_deployer(&client, "POST /stacks/shop", &stack("shop", 8002)).await.ok();
    assert_eq!(
        as_deployer(&client, "POST /stacks/shop/rollback?to=2", &json!({})).await.status,
        403
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn import_calls_the_present_leader_and_is_audited_there() {
    let (former, leader) = (Client::new(0), Client::new(0));
    let mut traefik = crate::client::service("traefik");
    traefik["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--providers.swarm"]);
    leader.create(&traefik).await;
    leader.cluster.settle();
    let body = json!({"Service": "traefik", "Apply": true, "NoVerify": true});
    let mut import = request(r#"[{"Role": "admin"}]"#, "POST /ingress/import", &body);
    let record = r#"{"User": "ann"}"#.parse().expect("a header");
    import.headers_mut().insert(model::access::AUDIT_HEADER, record);
    import.extensions_mut().insert(orchestrator::api::Forwarding(leader.router.clone()));
    former.send(import).await.ok();
    let log = leader.get("/audit?user=ann").await.text;
    for request in ["archive?path=/etc/traefik/traefik.toml", "POST /swarm/update"] {
        assert_eq!(log.matches(request).count(), 1, "{request}: {log}");
    }
}
