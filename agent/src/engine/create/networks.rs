//! A container's networks, with its addresses on them.

use agent_core::net::local::{self, ContainerEndpoint};
use model::spec::{EngineOptions, Labels};
use model::wire::orders::TaskOrder;
use serde_json::{Map, Value, json};

use super::{CreateError, CreateInputs, put};

/// A network mode instead of networks, and the endpoints in the order of the spec.
#[allow(clippy::type_complexity)] // a name and its settings, twice over
pub(super) fn endpoints(
    order: &TaskOrder,
    options: &EngineOptions,
    given: &CreateInputs,
) -> Result<(Option<String>, Vec<(String, Value)>), CreateError> {
    if !options.network_mode.is_empty() {
        return Ok((Some(options.network_mode.clone()), Vec::new()));
    }
    let wanted = local::endpoints(order);
    let mut endpoints = Vec::new();
    for network in &order.spec.networks {
        let Some(id) = network.network() else {
            if ["host", "bridge", "none"].contains(&network.target.as_str()) {
                return Ok((Some(network.target.clone()), Vec::new()));
            }
            return Err(CreateError::Network(network.target.clone()));
        };
        let name = given.networks.get(&id);
        let name = name.ok_or_else(|| CreateError::Network(network.target.clone()))?;
        let wanted = wanted.iter().find(|endpoint| endpoint.network == id);
        endpoints.push((name.clone(), endpoint(wanted, &network.driver_opts)));
    }
    // Networks that the spec does not name (what the cluster adds for ingress).
    for wanted in &wanted {
        let name = given.networks.get(&wanted.network);
        let name = name.ok_or_else(|| CreateError::Network(wanted.network.to_string()))?;
        if endpoints.iter().all(|(n, _)| n != name) {
            endpoints.push((name.clone(), endpoint(Some(wanted), &Labels::new())));
        }
    }
    Ok((endpoints.first().map(|(name, _)| name.clone()), endpoints))
}

/// The addresses that the endpoint should have. No aliases: the engine would answer them itself, past
/// the cluster's own names.
fn endpoint(wanted: Option<&ContainerEndpoint>, driver_opts: &Labels) -> Value {
    let mut out = Map::new();
    if let Some(wanted) = wanted {
        out.insert("IPAMConfig".into(), json!({"IPv4Address": wanted.address}));
        let octets = wanted.mac.map(|octet| format!("{octet:02x}"));
        out.insert("MacAddress".into(), json!(octets.join(":")));
    }
    put(&mut out, "DriverOpts", driver_opts);
    Value::Object(out)
}
