//! Roles, grants and logins, with the headers that the agent sets.

mod glewlwyd;
mod keyed_kinds;
mod oidc;
mod roles;
mod specs;
mod teams;

use axum::body::Body;
use axum::http::Request;
use model::access::PERMISSIONS_HEADER;
use model::api::USER_HEADER;
use serde_json::{Value, json};

use crate::client::{Answer, Client, escaped};

const DEPLOYER: &str = r#"[{"Role": "deployer", "Stacks": ["shop"]}]"#;
const VIEWER: &str = r#"[{"Role": "viewer", "Stacks": ["shop"]}]"#;

/// `line` is method and path.
fn request(roles: &str, line: &str, body: &Value) -> Request<Body> {
    let (method, path) = line.split_once(' ').expect("a request line");
    let request = Request::builder()
        .method(method)
        .uri(escaped(path))
        .header(USER_HEADER, "ann")
        .header(PERMISSIONS_HEADER, roles);
    request.body(Body::from(body.to_string())).expect("a request")
}

async fn as_deployer(client: &Client, line: &str, body: &Value) -> Answer {
    client.send(request(DEPLOYER, line, body)).await
}

/// A stack with one object of each kind, all named `STACK_web`.
fn stack(stack: &str, port: u16) -> Value {
    let name = format!("{stack}_web");
    json!({
        "Networks": [{"Name": name, "Driver": "overlay"}],
        "Secrets": [{"Name": name, "Data": "YQ=="}],
        "Configs": [{"Name": name, "Data": "YQ=="}],
        "Services": [{
            "Name": name,
            "Labels": {"swarmctl.route.host": format!("{stack}.example"), "swarmctl.route.port": "80"},
            "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": port}]},
            "TaskTemplate": {
                "Networks": [{"Target": name}],
                "ContainerSpec": {
                    "Image": "demo/web:1",
                    "Secrets": [{"SecretName": name}],
                    "Configs": [{"ConfigName": name}],
                    "Mounts": [{"Type": "volume", "Source": name, "Target": "/data"}],
                },
            },
        }],
    })
}

/// The stack `bank` by an admin, and `shop` by its deployer.
async fn two_stacks() -> Client {
    let client = Client::new(1);
    client.post("/stacks/bank", &stack("bank", 8001)).await.ok();
    as_deployer(&client, "POST /stacks/shop", &stack("shop", 8002)).await.ok();
    client.cluster.settle();
    client
}

/// The id of the container of a service's first task.
async fn container(client: &Client, service: &str) -> String {
    let task = client.get(&format!("/tasks/{service}.1")).await.ok();
    task["Status"]["ContainerStatus"]["ContainerID"].as_str().expect("a container").to_owned()
}
