//! Refuses features that a leader of 0.1.0 would accept and ignore. Newer leaders refuse them.

use std::collections::BTreeSet;

use model::api::Node;
use model::spec::ServiceSpec;
use model::{FeatureLevel, features};
use serde::de::IgnoredAny;

use crate::client::{CallError, Client, DockerError};

/// Asks the cluster only if a spec uses such a feature, and `old` does not.
pub(super) async fn check(
    client: &Client,
    specs: &[ServiceSpec],
    old: Option<&ServiceSpec>,
) -> Result<(), CallError> {
    let above = |level| -> BTreeSet<&str> {
        specs.iter().flat_map(|spec| features::above(level, spec, old)).collect()
    };
    // Cheap routes that each release has added.
    if above(FeatureLevel::V1).is_empty() || !lacks(client, "/nodes/-/impact").await {
        return Ok(());
    }
    let level = if lacks(client, "/ingress").await { FeatureLevel::V1 } else { FeatureLevel::V2 };
    let names = Vec::from_iter(above(level)).join(", ");
    if names.is_empty() {
        return Ok(());
    }
    let nodes: Vec<Node> = client.get("/nodes").await?;
    let leader = nodes.iter().find(|it| it.manager_status.as_ref().is_some_and(|it| it.leader));
    let host = leader.map_or("the leader", |it| &it.description.hostname);
    let message = format!(
        "{names}: not available while {host} runs an older version; upgrade the managers, then \
         run `swarmctl cluster finalize`"
    );
    Err(CallError::Refused { status: http::StatusCode::BAD_REQUEST, message })
}

/// Any other error is left to the write that follows.
async fn lacks(client: &Client, path: &str) -> bool {
    client.get::<IgnoredAny>(path).await.is_err_and(|error| error.is(DockerError::UnknownPath))
}
