//! Refuses a change that makes a router in Traefik's labels invalid. Routers refer to what other
//! services define, so the whole table is compared.

use std::collections::BTreeSet;

use model::object::Service;
use model::routing::{Route, RouteTable, ineffective_labels};
use model::spec::ServiceSpec;

use crate::check::Findings;
use crate::{State, check};

/// For a stack, whose services are all in `after`.
pub(super) fn of_stack(before: &State, after: &State) -> Findings {
    if !after.ingress_settings().traefik_labels {
        return Findings::default();
    }
    compare(before, after, &after.route_table(), |_| true)
}

/// For one service. `docker stack deploy` writes them one by one, so a name may still be missing.
pub(super) fn of_service(state: &State, spec: &ServiceSpec, old: Option<&Service>) -> Findings {
    let labels = state.routing_labels(spec);
    let is_same = old.map_or(labels.is_empty(), |old| state.routing_labels(&old.spec) == labels);
    if is_same || !state.ingress_settings().traefik_labels {
        return Findings::default();
    }
    let id = old.map(|old| old.id).unwrap_or_default();
    let others = state.routed_services().filter(|other| other.id != id);
    let table = state.table_of(others.map(|it| (it.id, &*it.spec)).chain([(id, spec)]));
    // A Traefik that comes back takes the ports, and serves its labels itself.
    let settings = state.ingress_settings();
    let takes_over =
        [settings.http_port, settings.https_port].iter().any(|port| check::publishes(spec, *port));
    compare(state, state, &table, |route| !takes_over && !route.has_missing_reference)
}

/// The warnings about a spec's labels that have no effect.
pub(super) fn ineffective(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let settings = model::routing::has_traefik_labels(spec).then(|| state.ingress_settings());
    let settings = settings.filter(|settings| settings.traefik_labels);
    settings.map(|settings| ineffective_labels(spec, &settings.traefik)).unwrap_or_default()
}

fn compare(
    before: &State,
    after: &State,
    table: &RouteTable,
    is_certain: impl Fn(&Route) -> bool,
) -> Findings {
    let (settings, old) = (after.ingress_settings(), before.route_table());
    let mut known: BTreeSet<String> = old.routes().iter().flat_map(errors).collect();
    // Traefik serves its labels until it gives up the ports.
    let is_serving = [settings.http_port, settings.https_port]
        .into_iter()
        .all(|port| check::port_holder(after, port).is_none());
    let mut found = Findings::default();
    for route in table.routes().iter().filter(|route| route.is_traefik) {
        for error in errors(route).filter(|error| known.insert(error.clone())) {
            if is_serving && is_certain(route) {
                found.problems.push(format!("{error}; its requests would get 503"));
            } else {
                found.warnings.push(format!("{error}; the ingress answers its requests with 503"));
            }
        }
    }
    found
}

fn errors(route: &Route) -> impl Iterator<Item = String> {
    route.errors.iter().map(|error| format!("router {}: {error}", route.name))
}
