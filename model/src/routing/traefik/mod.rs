//! Routes from the labels of Traefik 2 and 3.
//!
//! Names of services and middlewares are global, as in Traefik. A setting that is not understood makes
//! its route invalid, unless it is known to be safe to ignore: it might restrict access.

mod middleware;
mod rule;

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Fields, below, items};
use super::route::{Route, Sticky, Tls};
use crate::ServiceId;
use crate::spec::Labels;

pub(super) const PREFIX: &str = "traefik.";
const ROUTERS: &str = "traefik.http.routers.";
const SERVICES: &str = "traefik.http.services.";
const MIDDLEWARES: &str = "traefik.http.middlewares.";
const UNSUPPORTED: &str = "not supported by the built-in ingress";

/// The services that define each name, with their labels.
type Definitions<'a> = BTreeMap<&'a str, Vec<(ServiceId, &'a Labels)>>;

pub(super) fn is_enabled(labels: &Labels) -> bool {
    let enable = labels.get("traefik.enable").and_then(|text| fields::flag(text.trim()));
    enable.unwrap_or_else(|| below(labels, "traefik.http.").next().is_some())
}

pub(super) fn routes<'a>(services: impl Iterator<Item = (ServiceId, &'a Labels)>) -> Vec<Route> {
    let lower_case =
        |labels: &Labels| labels.iter().map(|(k, v)| (k.to_lowercase(), v.clone())).collect();
    let services: Vec<(ServiceId, Labels)> = services
        .filter(|(_, labels)| is_enabled(labels))
        .map(|(id, labels)| (id, lower_case(labels)))
        .collect();
    let [routers, balancers, middlewares] = [ROUTERS, SERVICES, MIDDLEWARES].map(|prefix| {
        let mut definitions = Definitions::new();
        for (id, labels) in &services {
            for name in names(labels, prefix) {
                definitions.entry(name).or_default().push((*id, labels));
            }
        }
        definitions
    });
    let mut routes = Vec::new();
    for (name, owners) in routers {
        for (owner, labels) in owners {
            let mut route = Route { is_traefik: true, ..Route::new(name, owner) };
            let mut fields = Fields::of(labels, &format!("{ROUTERS}{name}."));
            read_rule(&mut route, &mut fields);
            read_entry_points(&mut route, &mut fields);
            for name in items(fields.text("middlewares").unwrap_or("")) {
                if let Err(message) = middleware::add(&mut route, name, &middlewares, &mut 0) {
                    fields.error("middlewares", message);
                }
            }
            if let Err(message) =
                read_target(&mut route, fields.text("service"), labels, &balancers)
            {
                fields.error("service", message);
            }
            fields.skip("observability");
            route.errors.extend(fields.finish_with(UNSUPPORTED));
            routes.push(route);
        }
    }
    routes
}

fn names<'a>(labels: &'a Labels, prefix: &str) -> BTreeSet<&'a str> {
    below(labels, prefix).filter_map(|(key, _)| key.split('.').next()).collect()
}

/// The definition of a name: the route's own, or else the one that all others agree on.
fn find<'a>(
    definitions: &Definitions<'a>,
    prefix: &str,
    name: &str,
    owner: ServiceId,
) -> Result<(ServiceId, Fields<'a>), String> {
    // What a file defined can be defined by labels under the same name.
    let short = name.split('@').next().unwrap_or(name).to_lowercase();
    let prefix = format!("{prefix}{short}.");
    let all = definitions.get(short.as_str()).map_or(&[][..], Vec::as_slice);
    let own = all.iter().find(|(id, _)| *id == owner);
    let (id, labels) = own
        .or(all.first())
        .ok_or_else(|| format!("{name} is not defined: no service has labels {prefix}*"))?;
    if own.is_none()
        && all.iter().any(|(_, other)| below(other, &prefix).ne(below(labels, &prefix)))
    {
        return Err(format!("{name} is defined differently by several services"));
    }
    Ok((*id, Fields::of(labels, &prefix)))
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

/// Entry points are defined in Traefik's own configuration, so only their usual names can be known.
/// Another one may be a port that is not public.
fn read_entry_points(route: &mut Route, fields: &mut Fields<'_>) {
    let mut is_secure = Vec::new();
    for name in items(fields.text("entrypoints").unwrap_or("")) {
        match name.to_lowercase().replace(['-', '_'], "").as_str() {
            "web" | "http" | "insecure" | "webinsecure" => is_secure.push(false),
            "websecure" | "https" | "secure" | "websecured" => is_secure.push(true),
            _ => fields
                .error("entrypoints", format!("unknown entry point {name}; use web or websecure")),
        }
    }
    let tls = fields.value("tls", "true or false", |text| {
        text.is_empty().then_some(true).or(fields::flag(text))
    });
    let has_tls = tls.unwrap_or_else(|| fields.has("tls"));
    route.plain = !has_tls && (is_secure.is_empty() || is_secure.contains(&false));
    route.tls = match fields.text("tls.certresolver") {
        Some(resolver) if !resolver.is_empty() => Tls::Acme,
        _ if has_tls || is_secure.contains(&true) => Tls::Secret,
        _ => Tls::Off,
    };
    fields.skip("tls.domains");
    if fields
        .text("tls.options")
        .is_some_and(|name| !matches!(name, "" | "default" | "default@file"))
    {
        fields.error(
            "tls.options",
            "not supported; remove it unless it requires client certificates",
        );
    }
}

fn read_target(
    route: &mut Route,
    name: Option<&str>,
    labels: &Labels,
    balancers: &Definitions<'_>,
) -> Result<(), String> {
    let own: Vec<&str> = names(labels, SERVICES).into_iter().collect();
    let name = match (name, &own[..]) {
        (Some("noop@internal"), _) => return Ok(()),
        (Some(name), _) if name.ends_with("@internal") => {
            return Err(format!("{name} is a part of Traefik"));
        }
        (Some(name), _) | (None, &[name]) => name,
        (None, []) => {
            return Err(format!("no port; set {SERVICES}{}.loadbalancer.server.port", route.name));
        }
        (None, _) => return Err(format!("missing; set it to one of {}", own.join(", "))),
    };
    let (service, mut fields) = find(balancers, SERVICES, name, route.owner)?;
    fields.require("loadbalancer.server.port", "the port that the container listens on");
    route.target = fields.port("loadbalancer.server.port").map(|port| (service, port));
    let scheme = fields.value("loadbalancer.server.scheme", "http or h2c", |text| {
        matches!(text, "http" | "h2c").then_some(text)
    });
    route.h2c = scheme == Some("h2c");
    route.weight = fields.number("loadbalancer.server.weight");
    fields.value("loadbalancer.passhostheader", "true", |text| fields::flag(text).filter(|on| *on));
    route.sticky = sticky(&mut fields);
    // The task's own health checks and probes decide where requests go, and responses are never buffered.
    fields.skip("loadbalancer.healthcheck");
    fields.skip("loadbalancer.responseforwarding");
    route.errors.extend(fields.finish_with(UNSUPPORTED));
    Ok(())
}

fn sticky(fields: &mut Fields<'_>) -> Option<Sticky> {
    let is_set = fields.has("loadbalancer.sticky");
    let flags = ["loadbalancer.sticky", "loadbalancer.sticky.cookie"]
        .map(|key| fields.text(key).and_then(fields::flag));
    let cookie = fields.value("loadbalancer.sticky.cookie.name", "a cookie name", |name| {
        fields::header_name(name).map(|_| name.to_owned())
    });
    let same_site =
        fields.value("loadbalancer.sticky.cookie.samesite", "strict, lax or none", |text| {
            ["Strict", "Lax", "None"].into_iter().find(|known| known.eq_ignore_ascii_case(text))
        });
    let max_age = fields.number("loadbalancer.sticky.cookie.maxage").filter(|age| *age > 0);
    fields.skip("loadbalancer.sticky");
    (is_set && !flags.contains(&Some(false))).then(|| Sticky {
        cookie,
        same_site: same_site.unwrap_or("Lax"),
        max_age,
    })
}
