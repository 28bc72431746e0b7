//! Refuses features that the leader of an older release would accept and ignore.

use std::collections::BTreeSet;

use model::api::{Node, Service};
use model::spec::{PortConfig, ServiceSpec};
use model::{FeatureLevel, features};
use serde::de::IgnoredAny;

use crate::client::{CallError, Client, DockerError, encoded};

/// A route that 0.3.0 has added.
const SINCE_LEVEL_4: &str = "/operations/0";

/// Asks the cluster only if a spec uses such a feature, and `old` does not.
pub(super) async fn check(
    client: &Client,
    specs: &[ServiceSpec],
    old: Option<&ServiceSpec>,
) -> Result<(), CallError> {
    let above = |level| -> BTreeSet<&str> {
        specs.iter().flat_map(|spec| features::above(level, spec, old)).collect()
    };
    if above(FeatureLevel::V1).is_empty() {
        return Ok(());
    }
    // Cheap routes that each release has added.
    let level = if lacks(client, "/nodes/-/impact").await {
        if lacks(client, "/ingress").await { FeatureLevel::V1 } else { FeatureLevel::V2 }
    } else if !above(FeatureLevel::V3).is_empty() && lacks(client, SINCE_LEVEL_4).await {
        FeatureLevel::V3
    } else {
        return Ok(());
    };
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

/// Leaves out the addresses of ports that already are open on every address, if the leader is too old
/// to do that. An unchanged file then changes nothing.
pub(super) async fn keep_open(client: &Client, specs: &mut [ServiceSpec]) -> anyhow::Result<()> {
    fn ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
        spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports)
    }
    let is_bound = |spec: &ServiceSpec| ports(spec).any(PortConfig::is_bound_beyond_loopback);
    if !specs.iter().any(is_bound) || !lacks(client, SINCE_LEVEL_4).await {
        return Ok(());
    }
    let mut warnings = Vec::new();
    for spec in specs.iter_mut().filter(|spec| is_bound(spec)) {
        let name = spec.name.clone();
        let old: Option<Service> = client.find(&format!("/services/{}", encoded(&name))).await?;
        let Some(old) = old.filter(|old| old.spec.name == name) else { continue };
        for port in spec.endpoint_spec.iter_mut().flat_map(|endpoint| &mut endpoint.ports) {
            let is_open = ports(&old.spec).any(|it| it.is_same_port(port) && it.host_ip.is_empty());
            if !is_open || !port.is_bound_beyond_loopback() {
                continue;
            }
            if !port.host_addresses().is_empty() {
                warnings.push(format!(
                    "{name}: {port} stays open on every address; upgrade the cluster, and \
                     `swarmctl status` says how to close it"
                ));
            }
            port.host_ip.clear();
        }
    }
    crate::warnings::print(&warnings);
    Ok(())
}

/// Any other error is left to the write that follows.
async fn lacks(client: &Client, path: &str) -> bool {
    client.get::<IgnoredAny>(path).await.is_err_and(|error| error.is(DockerError::UnknownPath))
}
