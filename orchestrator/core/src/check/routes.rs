//! Validates HTTP routes and the settings of the ingress. Like probes they are labels, and so are checked
//! before they are proposed.

use model::object::Service;
use model::routing::{self, IngressSettings, NODE_LABEL, Route, RouteTable, Tls};
use model::spec::{ClusterSpec, Protocol, ServiceSpec};

use super::Findings;
use crate::State;
use crate::command::CommandError;
use crate::upgrade::Feature;

/// Checks a service's labels, and its routes and ports against those of other services. Within one stack
/// nothing conflicts, because a deploy may move a route or a port. Returns warnings.
///
/// # Errors
/// [`CommandError::Invalid`].
pub fn routes(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&Service>,
) -> Result<Vec<String>, CommandError> {
    let mut found = Findings::default();
    routing::check(&spec.labels).iter().for_each(|error| found.problem(error.to_string()));
    let container = spec.task_template.container_spec.as_ref();
    if container.is_some_and(|c| routing::is_routed(&c.labels, false)) {
        found.problem("routes are labels of the service, not of its containers; use --label, or `deploy.x-routes` in a Compose file");
    }
    internal_port(state, spec, old, &mut found);
    let settings = state.ingress_settings();
    let is_new_port =
        |port: &u16| publishes(spec, *port) && !old.is_some_and(|old| publishes(&old.spec, *port));
    let is_changed = state.is_routed(spec)
        && old.is_none_or(|old| state.routing_labels(&old.spec) != state.routing_labels(spec));
    if found.problems.is_empty()
        && (is_changed || [settings.http_port, settings.https_port].iter().any(is_new_port))
    {
        let id = old.map(|old| old.id).unwrap_or_default();
        let is_foreign = |other: &&Service| {
            other.id != id && (spec.stack().is_none() || other.spec.stack() != spec.stack())
        };
        let foreign = state.routed_services().map(AsRef::as_ref).filter(is_foreign);
        let others = state.table_of(foreign.map(|other| (other.id, &*other.spec)));
        let own = state.table_of([(id, spec)]);
        let has_native = |table: &RouteTable| table.routes().iter().any(|route| !route.is_traefik);
        let mut used = [&others, &own]
            .into_iter()
            .filter(|table| has_native(table))
            .flat_map(|table| table.ports(&settings));
        if let Some((port, _)) = used.find(|(port, _)| is_new_port(port)) {
            found.problem(format!("port {port} is used by HTTP routes; publish another port, or reach the service by a route"));
        }
        for (port, is_tls) in own.ports(&settings).filter(|_| has_native(&own)) {
            if let Some(holder) = port_holder(state, port).filter(is_foreign) {
                let (name, flag) =
                    (&holder.spec.name, if is_tls { "--https-port" } else { "--http-port" });
                found.problem(format!("routes need port {port}, which service {name} publishes; free it, or choose another with `swarmctl ingress update {flag} PORT`"));
            }
        }
        for route in own.routes().iter().filter(|route| !route.is_traefik) {
            let collides = |other: &&Route| {
                other.rule == route.rule && other.weight.or(route.weight).is_none()
            };
            if let Some(other) =
                others.routes().iter().find(collides).and_then(|other| state.service(other.owner))
            {
                found.problem(format!(
                    "service {} already has the route {}; to share its requests, set a weight",
                    other.spec.name, route.summary
                ));
            }
        }
        if settings.acme_dns_provider.is_none() && routing::orders_wildcard(&spec.labels) {
            found.problem("a wildcard certificate needs the DNS challenge; run `swarmctl ingress update --acme-dns-provider NAME`, or use `tls: true` and a certificate of your own");
        }
        let orders = |route: &Route| route.owner == id && route.tls == Tls::Acme;
        if settings.acme_email.is_none() && own.routes().iter().any(orders) {
            found.warn("no certificate is ordered until you run `swarmctl ingress update --acme-email ADDRESS`");
        }
    }
    found.verdict(()).map(|checked| checked.warnings)
}

fn internal_port(state: &State, spec: &ServiceSpec, old: Option<&Service>, found: &mut Findings) {
    let has_port = |spec: &ServiceSpec| spec.labels.contains_key(routing::INTERNAL_PORT_LABEL);
    if !has_port(spec) {
        return;
    }
    if spec.endpoint_spec.as_ref().is_some_and(|endpoint| endpoint.is_dnsrr()) {
        found.problem("x-upstream.port needs a virtual IP; remove `endpoint_mode: dnsrr`");
    }
    // An old node would not relay these requests to its tasks.
    for node in state.old_nodes().filter(|_| !old.is_some_and(|old| has_port(&old.spec))) {
        let host = &node.description.hostname;
        found
            .problem(format!("x-upstream.port needs swarmctl 0.2.0 on every node; upgrade {host}"));
    }
}

/// # Errors
/// [`CommandError::Invalid`].
pub fn ingress_settings(state: &State, spec: &ClusterSpec) -> Result<(), CommandError> {
    let (old, (new, errors), mut found) =
        (state.ingress_settings(), IngressSettings::read(&spec.labels), Findings::default());
    errors.iter().for_each(|error| found.problem(error.to_string()));
    if IngressSettings::has_level_3_keys(&spec.labels) {
        state.require(Feature::IngressSettings)?;
    }
    if new.needs_current_nodes() && !old.needs_current_nodes() {
        for node in state.old_nodes().filter(|node| routing::is_ingress_node(&node.spec.labels)) {
            let host = &node.description.hostname;
            found.problem(format!("{host} would ignore these settings; upgrade swarmctl there, or give the node the label {NODE_LABEL}=false"));
        }
    }
    let secrets = [new.acme_eab.as_ref().map(|(_, name)| name), new.acme_dns_secret.as_ref()];
    let known = [old.acme_eab.as_ref().map(|(_, name)| name), old.acme_dns_secret.as_ref()];
    for name in secrets.into_iter().filter(|name| !known.contains(name)).flatten() {
        if state.secret_named(name).is_none() {
            found.problem(format!(
                "there is no secret {name}; create it with `swarmctl secret create {name} FILE`"
            ));
        }
    }
    // An import adopts the ports that Traefik still has.
    let ports = [new.http_port, new.https_port].into_iter().filter(|_| new.traefik == old.traefik);
    for port in ports.filter(|port| ![old.http_port, old.https_port].contains(port)) {
        if let Some(holder) = port_holder(state, port) {
            found.problem(format!("port {port} is published by service {}", holder.spec.name));
        }
    }
    found.verdict(()).map(drop)
}

/// A service that publishes this TCP port, in either mode.
#[must_use]
pub fn port_holder(state: &State, port: u16) -> Option<&Service> {
    let assigned = state.port_user((Protocol::Tcp, port)).and_then(|id| state.service(id));
    assigned
        .or_else(|| state.services().find(|s| s.removed.is_none() && publishes(&s.spec, port)))
        .map(AsRef::as_ref)
}

pub(crate) fn publishes(spec: &ServiceSpec, port: u16) -> bool {
    let mut ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    ports.any(|it| it.published_port == port && it.protocol.effective() == Protocol::Tcp)
}
