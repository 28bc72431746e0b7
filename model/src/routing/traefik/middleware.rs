//! Translates Traefik's middlewares.

use super::definitions::{Definitions, LookupError, Source};
use super::headers::{cors, request_headers, response_headers};
use super::{MIDDLEWARES, UNSUPPORTED, service};
use crate::Millis;
use crate::routing::fields::{self, Fields};
use crate::routing::route::{
    BasicAuth, ErrorPages, ForwardAuth, Middleware, RateLimit, Route, url,
};
use crate::routing::rule::Pattern;
use crate::routing::status_range;

/// Also ends a chain that contains itself.
const MAX_CHAINED: usize = 64;

/// Appends the named middleware to a route.
pub(super) fn add(
    route: &mut Route,
    name: &str,
    from: &Source,
    all: &Definitions<'_>,
    chained: &mut usize,
) -> Result<(), LookupError> {
    *chained += 1;
    if *chained > MAX_CHAINED {
        return Err(LookupError::Invalid(format!(
            "the chain with {name} contains itself, or more than {MAX_CHAINED} middlewares"
        )));
    }
    let (source, mut fields) = all.find(MIDDLEWARES, name, from)?;
    for name in fields.texts("chain.middlewares") {
        add(route, &name, source, all, chained)?;
    }
    let readers = [redirect, path, allow, forward_auth, rate_limit, body];
    for read in readers.into_iter().chain([cors, request_headers, response_headers]) {
        route.middlewares.extend(read(&mut fields));
    }
    route.middlewares.extend(basic_auth(&mut fields, all));
    let pages = error_pages(route, &mut fields, source, all);
    route.middlewares.extend(pages);
    if fields.skip("retry") | fields.skip("circuitbreaker") {
        route.differences.push(format!("the retries and ejection of x-upstream replace {name}"));
    }
    route.errors.extend(fields.finish_with(UNSUPPORTED));
    Ok(())
}

/// They keep nobody out, so without their service the route is served with its own error pages.
fn error_pages(
    route: &mut Route,
    fields: &mut Fields<'_>,
    source: &Source,
    all: &Definitions<'_>,
) -> Option<Middleware> {
    let statuses = fields.texts("errors.status");
    let (name, query) = (fields.text("errors.service"), fields.text("errors.query"));
    if fields.skip("errors") {
        route.differences.push("error pages use only status, service and query".to_owned());
    }
    let Some(target) = service::target(route, name?, source, all) else {
        route.differences.push(format!("no error pages: the service {} is not defined", name?));
        return None;
    };
    Some(Middleware::ErrorPages(ErrorPages {
        statuses: statuses.iter().filter_map(|text| status_range(text)).collect(),
        target,
        query: format!("/{}", query.unwrap_or("").trim_start_matches('/')),
    }))
}

fn redirect(fields: &mut Fields<'_>) -> Option<Middleware> {
    if fields
        .value("redirectscheme.scheme", "https", |text| (text == "https").then_some(()))
        .is_some()
    {
        let (port, permanent) =
            (fields.port("redirectscheme.port"), fields.is_on("redirectscheme.permanent"));
        return Some(Middleware::RedirectToHttps { port, permanent });
    }
    if fields.is_on("headers.sslredirect") {
        return Some(Middleware::RedirectToHttps { port: None, permanent: true });
    }
    Some(Middleware::Redirect {
        pattern: fields.value("redirectregex.regex", "a regular expression", Pattern::new)?,
        replacement: fields.text("redirectregex.replacement").unwrap_or("").to_owned(),
        permanent: fields.is_on("redirectregex.permanent"),
    })
}

fn path(fields: &mut Fields<'_>) -> Option<Middleware> {
    if let Some(prefixes) = fields.list("stripprefix.prefixes", "paths", fields::path) {
        fields.skip("stripprefix.forceslash");
        return Some(Middleware::StripPrefix(prefixes));
    }
    if let Some(prefix) = fields.value("addprefix.prefix", "a path", fields::path) {
        return Some(Middleware::AddPrefix(prefix));
    }
    if let Some(path) = fields.value("replacepath.path", "a path", fields::path) {
        let replacement = path.replace('$', "$$");
        return Some(Middleware::ReplacePath { pattern: Pattern::new("^.*$")?, replacement });
    }
    Some(Middleware::ReplacePath {
        pattern: fields.value("replacepathregex.regex", "a regular expression", Pattern::new)?,
        replacement: fields.text("replacepathregex.replacement").unwrap_or("").to_owned(),
    })
}

fn allow(fields: &mut Fields<'_>) -> Option<Middleware> {
    let networks = fields.networks("ipallowlist.sourcerange");
    networks.or_else(|| fields.networks("ipwhitelist.sourcerange")).map(Middleware::Allow)
}

fn basic_auth(fields: &mut Fields<'_>, all: &Definitions<'_>) -> Option<Middleware> {
    if !fields.has("basicauth") {
        return None;
    }
    if !fields.has("basicauth.usersfile") {
        fields.require("basicauth.users", "USER:HASH");
    }
    let mut users = BasicAuth::users(fields, "basicauth.users").unwrap_or_default();
    if let Some(path) = fields.text("basicauth.usersfile") {
        match all.imported.user_files.get(path).map(|it| BasicAuth::parse_users(it.lines())) {
            Some(Some(more)) => users = more.into_iter().chain(users).collect(),
            Some(None) => {
                fields.error("basicauth.usersfile", format!("{path} has an invalid line, or none"))
            }
            None => fields.error(
                "basicauth.usersfile",
                format!(
                    "{path} is not known; run `swarmctl ingress import`, or use basicauth.users"
                ),
            ),
        }
    }
    Some(Middleware::BasicAuth(BasicAuth {
        users,
        realm: fields.text("basicauth.realm").unwrap_or("traefik").to_owned(),
        remove_header: fields.is_on("basicauth.removeheader"),
        user_header: fields.value("basicauth.headerfield", "a header name", fields::header_name),
    }))
}

fn forward_auth(fields: &mut Fields<'_>) -> Option<Middleware> {
    let url = fields.value("forwardauth.address", "a URL", url)?;
    // The cluster's trusted proxies decide the first. The others concern Traefik's log, or are so anyway.
    for key in ["trustforwardheader", "headerfield", "preservelocationheader", "maxbodysize"] {
        fields.skip(&format!("forwardauth.{key}"));
    }
    fields.value("forwardauth.forwardbody", "false", |text| fields::flag(text).filter(|on| !on));
    let max_response =
        fields.value("forwardauth.maxresponsebodysize", "a number of bytes", |text| {
            text.parse::<i64>().ok()
        });
    let header_pattern =
        fields.value("forwardauth.authresponseheadersregex", "a regular expression", |text| {
            Pattern::new(&format!("(?i){text}"))
        });
    let auth = ForwardAuth::new(url, fields.header_names("forwardauth.authresponseheaders"));
    Some(Middleware::ForwardAuth(ForwardAuth {
        header_pattern,
        request_headers: fields.header_names("forwardauth.authrequestheaders"),
        cookies: fields.texts("forwardauth.addauthcookiestoresponse"),
        keeps_method: fields.is_on("forwardauth.preserverequestmethod"),
        max_response: max_response
            .and_then(|bytes| usize::try_from(bytes).ok())
            .map_or(ForwardAuth::MAX_RESPONSE, |bytes| bytes.min(ForwardAuth::MAX_RESPONSE)),
        ..auth
    }))
}

fn rate_limit(fields: &mut Fields<'_>) -> Option<Middleware> {
    let period = fields.value("ratelimit.period", "a duration such as 1m", |text| {
        fields::span(text)
            .or_else(|| fields::span(&format!("{text}s")))
            .filter(|period| period.0 > 0)
    });
    Some(Middleware::RateLimit(RateLimit {
        period: period.unwrap_or(Millis::from_secs(1)),
        burst: fields.number("ratelimit.burst").unwrap_or(1).max(1),
        header: fields.value(
            "ratelimit.sourcecriterion.requestheadername",
            "a header name",
            fields::header_name,
        ),
        requests: fields.number("ratelimit.average").filter(|average| *average > 0)?,
    }))
}

fn body(fields: &mut Fields<'_>) -> Option<Middleware> {
    if fields.text("compress").and_then(fields::flag).unwrap_or(false) | fields.skip("compress") {
        return Some(Middleware::Compress);
    }
    let limit = fields
        .value("buffering.maxrequestbodybytes", "a number of bytes", |text| text.parse().ok());
    fields.skip("buffering");
    limit.filter(|limit| *limit > 0).map(Middleware::MaxBody)
}
