//! Routes from the labels of Traefik 2 and 3, and from what was imported of its own configuration.
//!
//! Names of services and middlewares are global, as in Traefik, but a stack's own hide those of others.
//! A setting that is not understood makes its route invalid, unless it is known to be safe to ignore:
//! it might restrict access.

mod constraints;
mod definitions;
mod entry_points;
mod expression;
mod headers;
mod ineffective;
mod middleware;
mod rule;
mod service;
mod settings;
#[cfg(test)]
mod tests;

pub use constraints::Constraints;
pub use ineffective::{has_traefik_labels, ineffective_labels};
pub use rule::dead_host;
pub use settings::{TRAEFIK_PREFIX, TraefikSettings};

use super::fields::{self, Fields, below, names};
use super::route::{Middleware, Route};
use super::table::RoutedService;
use crate::spec::Labels;
use definitions::{Definitions, Source};
use entry_points::Listener;

pub(super) const PREFIX: &str = "traefik.";
const ROUTERS: &str = "traefik.http.routers.";
const SERVICES: &str = "traefik.http.services.";
const MIDDLEWARES: &str = "traefik.http.middlewares.";
const UNSUPPORTED: &str = "not supported by the built-in ingress";

/// A value of `traefik.enable` that cannot be read enables nothing.
pub(super) fn is_enabled(labels: &Labels) -> bool {
    match enable_label(labels) {
        Some(text) => fields::flag(text) == Some(true),
        None => below(labels, "traefik.http.").next().is_some(),
    }
}

fn enable_label(labels: &Labels) -> Option<&str> {
    below(labels, PREFIX).find(|(key, _)| key.eq_ignore_ascii_case("enable")).map(|(_, text)| text)
}

pub(super) fn routes(services: &[RoutedService], imported: &TraefikSettings) -> Vec<Route> {
    let all = Definitions::new(services, imported);
    let mut routes = Vec::new();
    for source in &all.sources {
        for name in names(&source.labels, ROUTERS) {
            routes.extend(router(name, source, &all));
        }
    }
    routes
}

/// One route for each way in which the router listens, and for each service that it leads to.
fn router(name: &str, source: &Source, all: &Definitions<'_>) -> Vec<Route> {
    let prefix = format!("{ROUTERS}{name}.");
    let mut route = Route { is_traefik: true, ..Route::new(name, source.owner) };
    let mut fields = Fields::of(&source.labels, &prefix);
    read_rule(&mut route, &mut fields);
    let listeners = entry_points::read(&mut fields, all, &mut route);
    let own = fields.texts("middlewares");
    let others = service::read(&mut route, fields.text("service"), source, all);
    let others = others.map_err(|error| error.report(&mut route, format!("{prefix}service")));
    fields.skip("observability");
    route.errors.extend(fields.finish_with(UNSUPPORTED));
    let mut routes = Vec::new();
    for Listener { plain, tls, ports, redirect, middlewares, domains } in listeners {
        let mut route = Route { plain, tls, ports, domains, ..route.clone() };
        let redirect =
            redirect.map(|permanent| Middleware::RedirectToHttps { port: None, permanent });
        route.middlewares.extend(redirect);
        for name in middlewares.iter().chain(&own) {
            if let Err(error) = middleware::add(&mut route, name, source, all, &mut 0) {
                error.report(&mut route, format!("{prefix}middlewares"));
            }
        }
        if !route.is_served() {
            route.errors.clear();
        }
        for other in others.iter().flatten() {
            let target = route.target.map(|(_, port)| (*other, port));
            let has_router =
                |it: &Source| it.owner == *other && below(&it.labels, &prefix).next().is_some();
            if !all.sources.iter().any(has_router) {
                routes.push(Route { target, ..route.clone() });
            }
        }
        routes.push(route);
    }
    routes
}

fn read_rule(route: &mut Route, fields: &mut Fields<'_>) {
    let text = fields.text("rule").unwrap_or("");
    let (rule, error) = rule::parse(text);
    if let Some(message) = error {
        fields.error("rule", message);
    }
    fields.skip("rulesyntax");
    let priority = fields.value("priority", "a number", |text| text.parse::<i64>().ok());
    route.priority = priority.filter(|priority| *priority != 0).unwrap_or(text.len() as i64);
    (route.rule, route.summary) = (rule, text.to_owned());
}
