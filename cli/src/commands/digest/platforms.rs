//! Turns the platforms that a registry lists for an image into those of a placement.

use compose::pin;
use model::spec::Platform;
use serde_json::Value;

use crate::client::Client;

/// `inspected` is the answer to `GET /distribution/{image}/json`. An empty result allows any node.
pub(in crate::commands) async fn of(client: &Client, inspected: &Value) -> Vec<Platform> {
    if let Some(only) = pin::sole_architecture(inspected) {
        let nodes: Vec<Value> = client.get("/nodes").await.unwrap_or_default();
        if !nodes.iter().any(|node| architecture(node) == only) {
            return Vec::new();
        }
    }
    pin::platforms(inspected)
}

/// In the words of images.
fn architecture(node: &Value) -> &str {
    match node["Description"]["Platform"]["Architecture"].as_str().unwrap_or("") {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}
