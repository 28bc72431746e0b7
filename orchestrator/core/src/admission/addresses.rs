//! Refuses static addresses that a service would not get.
//!
//! A service keeps its virtual address for as long as it is on a network, because its clients may
//! have resolved its name only once.

use std::net::Ipv4Addr;

use model::object::{Network, Service};
use model::spec::ServiceSpec;

use super::Source;
use crate::State;
use crate::command::CommandError;
use crate::upgrade::Feature;

/// Checks a resolved spec, and returns warnings. A restore goes on with another address.
pub(super) fn check(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
    source: Source,
) -> Result<Vec<String>, CommandError> {
    let (mut problems, mut warnings) = (Vec::new(), Vec::new());
    for network in spec.effective_networks().iter().filter_map(|it| state.network(it.network()?)) {
        let name = &network.spec.name;
        let Some(wanted) = spec.static_address(name) else { continue };
        let has = old.and_then(|old| old.endpoint.vips.get(&network.id));
        let why = match has {
            Some(has) if has.to_string() == wanted => continue,
            Some(has) => format!(
                "it keeps {has} there; to change that, run `swarmctl service rm {}` and deploy again",
                spec.name
            ),
            None => {
                let Some(why) = obstacle(state, spec, network, wanted) else { continue };
                why
            }
        };
        let text = format!("cannot have the address {wanted} on network {name}: {why}");
        // Files have named addresses when those had no effect, and must still be deployed.
        let requested = old.and_then(|old| old.spec.static_address(name));
        let runs_without = has.is_some() && requested.is_none_or(|it| it == wanted);
        if runs_without || source == Source::Backup {
            warnings.push(text);
        } else {
            problems.push(text);
        }
    }
    if problems.is_empty() { Ok(warnings) } else { Err(CommandError::Invalid { problems }) }
}

/// Why a service that joins the network cannot get the address.
fn obstacle(state: &State, spec: &ServiceSpec, network: &Network, wanted: &str) -> Option<String> {
    if let Some(steps) = state.steps_to(Feature::StaticAddresses) {
        return Some(format!("remove `ipv4_address`, or {steps}"));
    }
    if spec.endpoint_spec.as_ref().is_some_and(|endpoint| endpoint.is_dnsrr()) {
        return Some("it needs the endpoint mode vip".to_owned());
    }
    let subnet = network.subnet;
    let Some(address) = wanted.parse::<Ipv4Addr>().ok().filter(|it| subnet.has_host(*it)) else {
        return Some(format!("choose a host address of {subnet}"));
    };
    let holder = state.services().find(|it| it.endpoint.vips.get(&network.id) == Some(&address));
    match holder {
        Some(holder) if holder.removed.is_some() => Some(format!(
            "service {} has it until its tasks have stopped; try again",
            holder.spec.name
        )),
        Some(holder) => Some(format!("service {} has it; choose another", holder.spec.name)),
        None => state.pool(network.id)?.holds(address).then(|| {
            "it is in use; choose another, best outside of the network's `ip_range`".to_owned()
        }),
    }
}
