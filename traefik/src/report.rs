//! Says for each router how the ingress will serve it, by the route table that nodes will build.

use std::collections::{BTreeMap, BTreeSet};

use model::ServiceId;
use model::api::{ImportReport, ImportResult, ImportedRouter};
use model::routing::{
    IngressSettings, Middleware, Route, RouteTable, Tls, has_traefik_labels, host_matches,
    ineffective_labels,
};
use model::spec::ServiceSpec;

use super::settings::Translation;

/// `services` are all but Traefik's.
pub(super) fn of(
    services: &[(ServiceId, &ServiceSpec)],
    table: &RouteTable,
    settings: &IngressSettings,
    translation: &Translation,
) -> ImportReport {
    let owner = |route: &Route| {
        services.iter().find(|it| it.0 == route.owner).map_or("Traefik", |it| &it.1.name)
    };
    let mut routers: BTreeMap<_, Vec<&Route>> = BTreeMap::new();
    for route in table.routes().iter().filter(|route| route.is_traefik) {
        routers.entry((owner(route), &route.name)).or_default().push(route);
    }
    let mut report = ImportReport::default();
    for ((service, name), routes) in routers {
        let (result, reasons) = judge(&routes, table, translation);
        report.routers.push(ImportedRouter {
            name: name.clone(),
            defined_by: service.to_owned(),
            rule: routes[0].summary.clone(),
            http: behaviour(&routes, false),
            https: behaviour(&routes, true),
            result,
            reasons: Vec::from_iter(reasons),
        });
    }
    for (_, spec) in services.iter().filter(|(_, spec)| has_traefik_labels(spec)) {
        for warning in ineffective_labels(spec, &settings.traefik) {
            report.ineffective_labels.push(format!("{}: {warning}", spec.name));
        }
    }
    let mut seen = BTreeSet::new();
    report
        .differences
        .extend(translation.differences.iter().filter(|it| seen.insert(*it)).cloned());
    report
}

fn judge(
    routes: &[&Route],
    table: &RouteTable,
    translation: &Translation,
) -> (ImportResult, BTreeSet<String>) {
    let errors: BTreeSet<String> =
        routes.iter().flat_map(|it| &it.errors).map(ToString::to_string).collect();
    if !errors.is_empty() {
        return (ImportResult::Refused, errors);
    }
    let mut reasons: BTreeSet<String> =
        routes.iter().flat_map(|it| it.differences.clone()).collect();
    if reasons.is_empty() && routes.iter().all(|it| !it.plain && it.tls == Tls::Off) {
        reasons
            .insert("it is on neither port: its requests get 404, and no redirection".to_owned());
    }
    let is_internal = |route: &&Route| {
        route.owner == Route::IMPORTED
            && translation.internal_routers.contains(&route.name)
            && !only_redirects(route)
    };
    if routes.iter().any(is_internal) {
        reasons.insert(
            "it led to Traefik itself, and now answers 418, as noop@internal does".to_owned(),
        );
    }
    let ties = |other: &&Route| {
        routes.iter().any(|it| {
            (it.priority, &it.summary) == (other.priority, &other.summary)
                && it.name != other.name
                && (it.plain && other.plain || it.tls != Tls::Off && other.tls != Tls::Off)
                && !(it.requires_tls() && only_redirects(other) || only_redirects(it))
        })
    };
    reasons.extend(table.routes().iter().filter(ties).map(|other| {
        format!("the router {} has the same rule and priority; a guarded one wins, and else they share the requests", other.name)
    }));
    let refused = table.routes().iter().filter(|other| !other.errors.is_empty());
    let shadows = |other: &&Route| {
        routes.iter().any(|it| other.priority >= it.priority && share_a_host(it, other))
    };
    reasons.extend(refused.filter(shadows).map(|other| {
        format!("its requests get 503 if the refused router {} might take them", other.name)
    }));
    for route in routes.iter().filter(|it| it.plain && !it.is_guarded() && !it.requires_tls()) {
        // A router that guards plain HTTP too causes no redirection.
        let has_plain = |name: &str| {
            table.routes().iter().any(|it| it.name == name && it.plain && it.is_guarded())
        };
        let guards = table.routes().iter().filter(|other| {
            other.is_guarded()
                && !has_plain(&other.name)
                && other.priority >= route.priority
                && share_a_host(route, other)
        });
        reasons.extend(guards.map(|other| {
            format!("plain HTTP is redirected for what the router {} guards over HTTPS", other.name)
        }));
    }
    (if reasons.is_empty() { ImportResult::Same } else { ImportResult::Different }, reasons)
}

fn only_redirects(route: &Route) -> bool {
    route.tls == Tls::Off && route.requires_tls()
}

fn share_a_host(one: &Route, other: &Route) -> bool {
    let Some((ones, others)) = one.rule.hosts().zip(other.rule.hosts()) else { return true };
    ones.iter().any(|a| others.iter().any(|b| host_matches(a, b) || host_matches(b, a)))
}

/// What a client meets on one port.
fn behaviour(routes: &[&Route], is_tls: bool) -> String {
    let Some(route) = routes.iter().find(|it| if is_tls { it.tls != Tls::Off } else { it.plain })
    else {
        return "-".to_owned();
    };
    let guards = route.guards().map(|guard| match guard {
        Middleware::Allow(_) => "allow list",
        Middleware::BasicAuth(_) => "password",
        _ => "forward auth",
    });
    let mut guards: Vec<&str> = guards.collect();
    guards.dedup();
    match &guards[..] {
        _ if !route.errors.is_empty() => "503".to_owned(),
        _ if !is_tls && route.requires_tls() => "redirect".to_owned(),
        [] => "open".to_owned(),
        guards => guards.join(", "),
    }
}
