//! Asks the managers for the cluster's copies of volumes, which not every host can do.

use http::StatusCode;
use model::api::{ClusterVolumes, VolumeCopy};
use serde_json::Value;

use crate::client::{CallError, Client, DockerError};

pub(super) async fn fetch(client: &Client, query: &str) -> Result<Vec<VolumeCopy>, CallError> {
    let response: ClusterVolumes = client.get(&format!("/cluster-volumes?{query}")).await?;
    for node in response.missing {
        eprintln!("warning: no sizes from {}: {}", node.name, node.error);
    }
    Ok(response.volumes)
}

/// The host is no manager, or its cluster is too old to know its volumes.
pub(super) fn is_unsupported(error: &CallError) -> bool {
    let known = [DockerError::UnknownPath, DockerError::NotInSwarm, DockerError::NotManager];
    known.into_iter().any(|kind| error.is(kind))
        || matches!(error, CallError::Refused { status: StatusCode::NOT_IMPLEMENTED, .. })
}

/// Read-only clients may see the cluster's volumes, but not the engine's.
pub(super) fn is_forbidden(error: &CallError) -> bool {
    matches!(error, CallError::Refused { status: StatusCode::FORBIDDEN, .. })
}

/// `None` if only the host's engine can answer.
pub(super) fn or_warn(copies: Result<Vec<VolumeCopy>, CallError>) -> Option<Vec<VolumeCopy>> {
    if let Err(error @ CallError::Refused { .. }) = &copies
        && (!is_unsupported(error) || crate::screen::is_terminal())
    {
        let is_old = error.is(DockerError::UnknownPath);
        let why = if is_old { "the managers are too old".to_owned() } else { error.to_string() };
        eprintln!("warning: showing this host only: {why}");
    }
    copies.ok()
}

/// The node id and the name of the host that the client talks to.
pub(super) async fn this_node(client: &Client) -> Result<(String, String), CallError> {
    let info: Value = client.get("/info").await?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Ok((text(&info["Swarm"]["NodeID"]), text(&info["Name"])))
}

/// Says where a volume is that this host lacks.
pub(super) fn elsewhere(name: &str, copies: &[VolumeCopy]) -> String {
    let nodes: Vec<&str> = copies.iter().map(|copy| copy.node.as_str()).collect();
    format!("no such volume on this host: the cluster lists {name} on {}", nodes.join(", "))
}
