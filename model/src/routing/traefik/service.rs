//! Translates Traefik's services: where a router's requests go.

use super::definitions::{Definitions, LookupError, Source};
use super::{SERVICES, UNSUPPORTED};
use crate::ServiceId;
use crate::routing::fields::{self, Fields, names};
use crate::routing::route::{Route, Sticky, url};
use crate::routing::table::{service_named, unknown_service};

/// Sets the route's target. Returns the other services that define it alike, and share its requests.
pub(super) fn read(
    route: &mut Route,
    name: Option<&str>,
    from: &Source,
    all: &Definitions<'_>,
) -> Result<Vec<ServiceId>, LookupError> {
    let own: Vec<&str> = names(&from.labels, SERVICES).into_iter().collect();
    let invalid = |message| Err(LookupError::Invalid(message));
    let name = match (name, &own[..]) {
        (Some("noop@internal"), _) => return Ok(Vec::new()),
        (Some(name), _) if name.ends_with("@internal") => {
            return invalid(format!("{name} is a part of Traefik"));
        }
        (Some(name), _) | (None, &[name]) => name,
        (None, []) => {
            return invalid(format!(
                "no port; set {SERVICES}{}.loadbalancer.server.port",
                route.name
            ));
        }
        (None, _) => return invalid(format!("missing; set it to one of {}", own.join(", "))),
    };
    let (source, mut fields) = all.find(SERVICES, name, from)?;
    (route.target, route.h2c) = server(route, source, &mut fields, all)?;
    route.weight = fields.number("loadbalancer.server.weight");
    route.passes_host = fields.flag("loadbalancer.passhostheader") != Some(false);
    // Traefik does nothing for `sticky` without `cookie`. Without an import the label is taken at its word.
    let counts = fields.has("loadbalancer.sticky.cookie") || !all.imported.is_imported();
    route.sticky = sticky(&mut fields).filter(|_| counts);
    // The task's own health checks and probes decide where requests go, and responses are never buffered.
    if fields.skip("loadbalancer.healthcheck") {
        route.differences.push("the task's own health check replaces healthCheck".to_owned());
    }
    fields.skip("loadbalancer.responseforwarding");
    route.errors.extend(fields.finish_with(UNSUPPORTED));
    let (prefix, found) = all.all(SERVICES, name, from);
    let is_own = route.target.is_some_and(|(id, _)| id == source.owner);
    let others = found.into_iter().filter(|other| {
        is_own
            && ![source.owner, Route::IMPORTED].contains(&other.owner)
            && other.agrees_with(source, &prefix)
    });
    Ok(others.map(|other| other.owner).collect())
}

/// The service and port that a name leads to, for a middleware.
pub(super) fn target(
    route: &Route,
    name: &str,
    from: &Source,
    all: &Definitions<'_>,
) -> Option<(ServiceId, u16)> {
    let (source, mut fields) = all.find(SERVICES, name, from).ok()?;
    server(route, source, &mut fields, all).ok()?.0
}

/// The target, and whether it speaks HTTP/2. A file gives it as a URL, labels usually as a port.
fn server(
    route: &Route,
    source: &Source,
    fields: &mut Fields<'_>,
    all: &Definitions<'_>,
) -> Result<(Option<(ServiceId, u16)>, bool), LookupError> {
    let keys = ["loadbalancer.servers[0].url", "loadbalancer.server.url"];
    if let Some(text) = keys.into_iter().find_map(|key| fields.text(key)) {
        let address = url(&text.replacen("h2c://", "http://", 1))
            .filter(|url| url.scheme_str() == Some("http"))
            .ok_or_else(|| LookupError::Invalid(format!("{text} is not an http or h2c URL")))?;
        let host = address.host().unwrap_or("");
        let service = service_named(host, route, all.services).ok_or_else(|| {
            if host.strip_prefix("tasks.").unwrap_or(host).contains(['.', ':']) {
                LookupError::Invalid(format!(
                    "{host} is outside the cluster; routes lead to services"
                ))
            } else {
                LookupError::Missing(unknown_service(host))
            }
        })?;
        return Ok((Some((service.id, address.port_u16().unwrap_or(80))), text.starts_with("h2c")));
    }
    if source.owner == Route::IMPORTED {
        return Err(LookupError::Invalid(
            "only a load balancer with a URL is supported".to_owned(),
        ));
    }
    fields.require("loadbalancer.server.port", "the port that the container listens on");
    let target = fields.port("loadbalancer.server.port").map(|port| (source.owner, port));
    let scheme = fields.value("loadbalancer.server.scheme", "http or h2c", |text| {
        matches!(text, "http" | "h2c").then_some(text)
    });
    Ok((target, scheme == Some("h2c")))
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
