//! Routes from our own labels: `swarmctl.route.NAME.KEY`, or `swarmctl.route.KEY` for a single one.

use std::collections::BTreeMap;
use std::net::IpAddr;

use http::HeaderName;

use super::fields::{self, Fields, below};
use super::route::{BasicAuth, ForwardAuth, Middleware, RateLimit, Route, Sticky, Tls, url};
use super::rule::{Pattern, Rule};
use crate::spec::Labels;
use crate::{Millis, ServiceId};

/// The prefix of the labels of routes.
pub const ROUTE_PREFIX: &str = "swarmctl.route.";

const DEFAULT_TIMEOUT: Millis = Millis::from_secs(60);

/// One route for each host of each group of labels.
pub(super) fn routes(service: ServiceId, labels: &Labels) -> Vec<Route> {
    let mut groups: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for (label, value) in below(labels, ROUTE_PREFIX) {
        let named = label
            .split_once('.')
            .filter(|(name, _)| !matches!(*name, "request_headers" | "response_headers"));
        let (name, key) = named.unwrap_or(("", label));
        groups.entry(name).or_default().insert(key, value);
    }
    let routes = groups.into_iter().flat_map(|(name, values)| {
        let prefix = [ROUTE_PREFIX, name, if name.is_empty() { "" } else { "." }].concat();
        read(Route::new(name, service), Fields::new(prefix, values))
    });
    routes.collect()
}

fn read(mut route: Route, mut fields: Fields<'_>) -> Vec<Route> {
    if !fields.has("path") {
        fields.require("host", "the host name; for every host, set path to /");
    }
    if !fields.has("redirect") {
        fields.require("port", "the port that the container listens on");
    }
    let has_host = fields.has("host");
    let hosts = fields.list(
        "host",
        "host names such as shop.example.com, without scheme or port",
        fields::host,
    );
    let path =
        fields.value("path", "a path such as /api, which includes all below it", fields::path);
    let path = path.as_deref().unwrap_or("").trim_end_matches('/');
    let header = fields.value("header", "NAME: VALUE", |text| {
        let (name, value) = text.split_once([':', '='])?;
        Some((name.trim().parse::<HeaderName>().ok()?, value.trim()))
    });
    route.target = fields.port("port").map(|port| (route.owner, port));
    route.h2c = is_h2c(&mut fields);
    route.tls = fields.value("tls", "acme, true or false", Tls::parse).unwrap_or(Tls::Off);
    if route.tls == Tls::Acme
        && !(has_host && hosts.iter().flatten().all(|host| is_acme_host(host)))
    {
        fields.error(
            "tls",
            "acme needs host names; for an address use true and a certificate of your own",
        );
    }
    // A gRPC stream may send its headers with its first message, however late that comes.
    let timeout = fields.duration("timeout").or((!route.h2c).then_some(DEFAULT_TIMEOUT));
    route.timeout = timeout.filter(|timeout| timeout.0 > 0);
    route.sticky =
        fields.is_on("sticky").then_some(Sticky { cookie: None, same_site: "Lax", max_age: None });
    route.weight = fields.value("weight", "a whole number from 0 to 1000", |text| {
        text.parse().ok().filter(|weight| *weight <= 1_000)
    });
    route.middlewares = middlewares(&mut fields, route.tls, path);
    route.errors = fields.finish();
    let header = header.as_ref();
    match hosts {
        Some(hosts) => {
            hosts.iter().map(|host| with_rule(route.clone(), Some(host), path, header)).collect()
        }
        // An invalid host must not make the route match every host.
        None if has_host => vec![route],
        None => vec![with_rule(route, None, path, header)],
    }
}

/// Reads the key `protocol`.
pub(super) fn is_h2c(fields: &mut Fields<'_>) -> bool {
    let h2c = fields.value("protocol", "http, h2c or grpc", |text| match text {
        "http" => Some(false),
        "h2c" | "grpc" => Some(true),
        _ => None,
    });
    h2c.unwrap_or(false)
}

/// Whether a certificate for this name can be ordered. A wildcard needs the DNS-01 challenge.
#[must_use]
pub fn is_acme_host(host: &str) -> bool {
    host.parse::<IpAddr>().is_err()
}

/// An exact host beats a wildcard and that beats none; then the longer path; then a header. Traefik's
/// routes, whose priorities are small numbers, come before ours that have no exact host.
fn with_rule(
    route: Route,
    host: Option<&str>,
    path: &str,
    header: Option<&(HeaderName, &str)>,
) -> Route {
    let class: i64 = host.map_or(-2, |host| if host.starts_with('*') { -1 } else { 1 });
    let rules = [
        host.map(|host| Rule::Host(host.to_owned())),
        Some(Rule::Subtree(path.to_owned())),
        header.map(|(name, value)| Rule::Header(name.clone(), (*value).to_owned())),
    ];
    let condition = header.map(|(name, value)| format!(" [{name}: {value}]")).unwrap_or_default();
    Route {
        rule: Rule::All(rules.into_iter().flatten().collect()),
        summary: format!("{}{path}{condition}", host.unwrap_or("*")),
        priority: (class << 32) + 2 * path.len() as i64 + i64::from(header.is_some()),
        ..route
    }
}

/// Cheap refusals come before the costly ones, and no password is requested without TLS.
fn middlewares(fields: &mut Fields<'_>, tls: Tls, path: &str) -> Vec<Middleware> {
    let some = |headers: Vec<_>| (!headers.is_empty()).then_some(headers);
    fields.only_with("burst", "rate_limit");
    fields.only_with("forward_auth_headers", "forward_auth");
    let (burst, headers) = (fields.positive("burst"), fields.header_names("forward_auth_headers"));
    let all = [
        (tls != Tls::Off).then_some(Middleware::RedirectToHttps { port: None, permanent: true }),
        some(fields.headers("response_headers")).map(Middleware::ResponseHeaders),
        fields.networks("allow").map(Middleware::Allow),
        fields.value("rate_limit", "a rate such as 100/s, 600/m or 5/10s", |text| {
            let (requests, period) = rate(text)?;
            let burst = burst.unwrap_or(requests);
            Some(Middleware::RateLimit(RateLimit { requests, period, burst, header: None }))
        }),
        fields.value("max_body", "a size such as 10m", size).map(Middleware::MaxBody),
        fields.is_on("trace").then_some(Middleware::Trace),
        BasicAuth::users(fields, "basic_auth").map(|users| {
            let user_header = Some(HeaderName::from_static("x-forwarded-user"));
            Middleware::BasicAuth(BasicAuth {
                users,
                realm: "restricted".to_owned(),
                remove_header: true,
                user_header,
            })
        }),
        fields
            .value("forward_auth", "a URL such as http://auth:9091/verify", url)
            .map(|url| Middleware::ForwardAuth(ForwardAuth::new(url, headers))),
        fields.is_on("strip_path").then(|| Middleware::StripPrefix(vec![path.to_owned()])),
        fields.value("redirect", "a URL without a query, such as https://example.com", |text| {
            url(text).filter(|url| url.query().is_none())?;
            let replacement = text.trim_end_matches('/').replace('$', "$$");
            Some(Middleware::Redirect {
                pattern: Pattern::new("^https?://[^/]*")?,
                replacement,
                permanent: true,
            })
        }),
        some(fields.headers("request_headers")).map(Middleware::RequestHeaders),
        fields.is_on("compress").then_some(Middleware::Compress),
    ];
    all.into_iter().flatten().collect()
}

fn rate(text: &str) -> Option<(u32, Millis)> {
    let (count, period) = text.split_once('/').unwrap_or((text, "s"));
    let period = fields::span(match period.trim() {
        "s" | "sec" | "second" => "1s",
        "m" | "min" | "minute" => "1m",
        "h" | "hour" => "1h",
        other => other,
    });
    count.trim().parse().ok().filter(|count| *count > 0).zip(period.filter(|period| period.0 > 0))
}

/// With binary units, like Docker's sizes.
fn size(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let power =
        ["", "k", "m", "g"].iter().position(|known| *known == unit.trim_end_matches(['i', 'b']))?;
    let bytes = number.trim().parse::<f64>().ok()? * 1024_f64.powi(power as i32);
    (bytes >= 1.0).then_some(bytes as u64)
}
