//! Rejects a task while a standalone container writes to the same data.
//!
//! A stack has the volumes of the Compose project of its name, which may still run on the host.

use std::sync::Arc;

use model::exclusive::exclusive_mounts;
use model::spec::{DIALECT_LABEL, Mount, is_compose_container};
use model::wire::orders::TaskOrder;
use model::wire::volumes::JobError;
use serde_json::{Value, json};
use transport::client::encoded;

use super::engine::Engine;
use crate::engine::{Docker, labels};

/// For a container that is about to start.
pub(crate) async fn check(engine: &Arc<Docker>, order: &TaskOrder) -> Result<(), JobError> {
    let exclusive = Vec::from_iter(exclusive_mounts(&order.spec));
    let is_plain = order.labels.contains_key(DIALECT_LABEL);
    let mut mounts = Vec::from_iter(order.spec.mounts().filter(|it| it.is_writable_data()));
    mounts.retain(|it| is_plain || exclusive.contains(it));
    if mounts.is_empty() {
        return Ok(());
    }
    let targets = Vec::from_iter(mounts.iter().map(|it| target(it)));
    let path =
        format!("/containers/json?filters={}", encoded(&json!({"volume": targets}).to_string()));
    let running = Engine(engine.clone()).get(&path).await.map_err(|it| it.0)?;
    let found = running.as_array().into_iter().flatten().find_map(|other| {
        let mut guarded =
            mounts.iter().filter(|it| exclusive.contains(it) || is_twin(other, order));
        let mount = guarded.find(|it| writes_too(other, it))?;
        Some((other["Names"][0].as_str()?.trim_start_matches('/'), &mount.source))
    });
    found.map_or(Ok(()), |(name, source)| {
        Err(JobError::permanent(format!(
            "the container {name} on this host writes to {source} too, which could destroy the data. \
             Stop it first, as with `docker compose down`"
        )))
    })
}

fn target(mount: &Mount) -> &str {
    mount.target.trim_end_matches('/')
}

/// Whether `docker compose` runs it for the same service.
fn is_twin(container: &Value, order: &TaskOrder) -> bool {
    let labels = serde_json::from_value(container["Labels"].clone()).unwrap_or_default();
    order.stack.as_ref().is_some_and(|it| is_compose_container(&labels, it, &order.service_name))
}

/// A backup tool or a file manager has the data at another path, or only reads it.
fn writes_too(container: &Value, mount: &Mount) -> bool {
    let is_same = |it: &Value| {
        it["RW"] == true
            && it["Destination"] == target(mount)
            && (it["Name"] == mount.source || it["Source"] == mount.source.trim_end_matches('/'))
    };
    container["Labels"][labels::TASK].is_null()
        && container["Mounts"].as_array().is_some_and(|all| all.iter().any(is_same))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_foreign_writer_at_the_same_path_is_a_rival() {
        let mount = Mount { source: "shop_db".into(), target: "/db/".into(), ..Mount::default() };
        for (label, name, path, is_writable, expected) in [
            ("other", "shop_db", "/db", true, true),
            (labels::TASK, "shop_db", "/db", true, false),
            ("other", "blog_db", "/db", true, false),
            ("other", "shop_db", "/backup", true, false),
            ("other", "shop_db", "/db", false, false),
        ] {
            let mounts = json!([{"Name": name, "Destination": path, "RW": is_writable}]);
            let container = json!({"Labels": {label: "x"}, "Mounts": mounts});
            assert_eq!(writes_too(&container, &mount), expected, "{container}");
        }
    }
}
