//! Validates how a service is reached: networks and published ports.

use std::collections::BTreeSet;

use model::spec::ServiceSpec;

use super::Findings;

pub(super) fn endpoint(found: &mut Findings, spec: &ServiceSpec) {
    for attached in spec.effective_networks() {
        found.unknown("network attachment: ", &attached.extra);
    }
    let Some(endpoint) = &spec.endpoint_spec else { return };
    found.unknown("EndpointSpec: ", &endpoint.extra);
    if !["", "vip", "dnsrr"].contains(&endpoint.mode.as_str()) {
        found.problem(format!("EndpointSpec: unrecognized mode {}", endpoint.mode));
    }
    let ingress = endpoint.ports.iter().any(|p| !p.publish_mode.is_host());
    if endpoint.is_dnsrr() && ingress {
        found.problem(
            "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
        );
    }
    let mut published = BTreeSet::new();
    for port in &endpoint.ports {
        found.unknown("port: ", &port.extra);
        if port.target_port == 0 {
            found.problem("EndpointSpec: a port needs a target port of 1 to 65535");
        }
        if port.published_port == 0 {
            continue;
        }
        let key = (port.protocol.effective(), port.published_port);
        if !published.insert((key, port.publish_mode.is_host())) {
            found.problem("EndpointSpec: duplicate published ports provided");
        }
    }
}
