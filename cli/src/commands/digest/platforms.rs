//! Turns the platforms that a registry lists for an image into those of a placement.

use model::spec::Platform;
use serde_json::Value;

use crate::client::Client;

/// `inspected` is the answer to `GET /distribution/{image}/json`. An empty result allows any node.
pub(in crate::commands) async fn of(client: &Client, inspected: &Value) -> Vec<Platform> {
    let platforms = listed(inspected);
    let media_type = inspected["Descriptor"]["mediaType"].as_str().unwrap_or("");
    // An engine pulls an image without an index whatever its platform, and may emulate that.
    if let [only] = platforms.as_slice()
        && !media_type.contains(".index.")
        && !media_type.contains(".list.")
    {
        let nodes: Vec<Value> = client.get("/nodes").await.unwrap_or_default();
        if !nodes.iter().any(|node| architecture(node) == only.architecture) {
            return Vec::new();
        }
    }
    platforms
}

/// In the words of images.
fn architecture(node: &Value) -> &str {
    match node["Description"]["Platform"]["Architecture"].as_str().unwrap_or("") {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// As Docker's client has them: without attestations, and with no architecture for 32-bit ARM,
/// for which nodes have many names.
fn listed(inspected: &Value) -> Vec<Platform> {
    let mut platforms = Vec::new();
    for entry in inspected["Platforms"].as_array().into_iter().flatten() {
        let [os, name] = ["os", "architecture"].map(|key| entry[key].as_str().unwrap_or("unknown"));
        let architecture = if name == "arm" { "" } else { name };
        let platform = Platform { architecture: architecture.to_owned(), os: os.to_owned() };
        if os != "unknown" && name != "unknown" && !platforms.contains(&platform) {
            platforms.push(platform);
        }
    }
    platforms
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn list_omits_attestations_and_variants() {
        let entries = ["arm64", "unknown", "arm", "arm"]
            .map(|name| json!({"os": "linux", "architecture": name}));
        let found = listed(&json!({"Platforms": entries}));
        assert!(found.iter().map(|it| it.architecture.as_str()).eq(["arm64", ""]));
        assert!(listed(&json!({"Platforms": null})).is_empty());
    }
}
