//! Translates Traefik's middlewares.

use http::{HeaderName, HeaderValue};

use super::{Definitions, MIDDLEWARES, UNSUPPORTED, find};
use crate::Millis;
use crate::routing::fields::{self, Fields, items};
use crate::routing::route::{
    AuthServer, BasicAuth, ForwardAuth, Middleware, RateLimit, Route, url,
};
use crate::routing::rule::Pattern;

/// Also ends a chain that contains itself.
const MAX_CHAINED: usize = 64;

/// Appends the named middleware to a route.
pub(super) fn add(
    route: &mut Route,
    name: &str,
    all: &Definitions<'_>,
    chained: &mut usize,
) -> Result<(), String> {
    *chained += 1;
    if *chained > MAX_CHAINED {
        return Err(format!(
            "the chain with {name} contains itself, or more than {MAX_CHAINED} middlewares"
        ));
    }
    let (_, mut fields) = find(all, MIDDLEWARES, name, route.owner)?;
    for name in items(fields.text("chain.middlewares").unwrap_or("")) {
        add(route, name, all, chained)?;
    }
    for read in [redirect, path, access, rate_limit, body, request_headers, response_headers] {
        route.middlewares.extend(read(&mut fields));
    }
    // Every route has retries and outlier ejection.
    fields.skip("retry");
    fields.skip("circuitbreaker");
    // Clients get the error pages of the service instead.
    fields.skip("errors");
    route.errors.extend(fields.finish_with(UNSUPPORTED));
    Ok(())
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
    for (key, pattern) in [("addprefix.prefix", "^"), ("replacepath.path", "^.*$")] {
        if let Some(path) = fields.value(key, "a path", fields::path) {
            return Some(Middleware::ReplacePath {
                pattern: Pattern::new(pattern)?,
                replacement: path.replace('$', "$$"),
            });
        }
    }
    Some(Middleware::ReplacePath {
        pattern: fields.value("replacepathregex.regex", "a regular expression", Pattern::new)?,
        replacement: fields.text("replacepathregex.replacement").unwrap_or("").to_owned(),
    })
}

fn access(fields: &mut Fields<'_>) -> Option<Middleware> {
    let allowed = fields
        .networks("ipallowlist.sourcerange")
        .or_else(|| fields.networks("ipwhitelist.sourcerange"));
    if let Some(networks) = allowed {
        return Some(Middleware::Allow(networks));
    }
    if let Some(users) = BasicAuth::users(fields, "basicauth.users") {
        fields.skip("basicauth.realm");
        return Some(Middleware::BasicAuth(BasicAuth {
            users,
            remove_header: fields.is_on("basicauth.removeheader"),
            user_header: fields.value(
                "basicauth.headerfield",
                "a header name",
                fields::header_name,
            ),
        }));
    }
    let url = fields.value("forwardauth.address", "a URL", url)?;
    // The cluster's trusted proxies decide this.
    fields.skip("forwardauth.trustforwardheader");
    let headers = fields.header_names("forwardauth.authresponseheaders");
    Some(Middleware::ForwardAuth(ForwardAuth { url, server: AuthServer::External, headers }))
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

fn request_headers(fields: &mut Fields<'_>) -> Option<Middleware> {
    let headers = fields.headers("headers.customrequestheaders");
    (!headers.is_empty()).then_some(Middleware::RequestHeaders(headers))
}

fn response_headers(fields: &mut Fields<'_>) -> Option<Middleware> {
    let mut headers = fields.headers("headers.customresponseheaders");
    let mut set = |name, value: Option<HeaderValue>| {
        headers.extend(value.map(|value| (HeaderName::from_static(name), value)))
    };
    for (key, name, value) in [
        ("headers.framedeny", "x-frame-options", "DENY"),
        ("headers.contenttypenosniff", "x-content-type-options", "nosniff"),
        ("headers.browserxssfilter", "x-xss-protection", "1; mode=block"),
    ] {
        set(name, fields.is_on(key).then(|| HeaderValue::from_static(value)));
    }
    for (key, name) in [
        ("headers.customframeoptionsvalue", "x-frame-options"),
        ("headers.contentsecuritypolicy", "content-security-policy"),
        ("headers.referrerpolicy", "referrer-policy"),
        ("headers.permissionspolicy", "permissions-policy"),
    ] {
        set(name, fields.value(key, "a header value", |text| text.parse().ok()));
    }
    let subdomains =
        if fields.is_on("headers.stsincludesubdomains") { "; includeSubDomains" } else { "" };
    let preload = if fields.is_on("headers.stspreload") { "; preload" } else { "" };
    let age = fields.number("headers.stsseconds").filter(|age| *age > 0);
    set(
        "strict-transport-security",
        age.and_then(|age| format!("max-age={age}{subdomains}{preload}").parse().ok()),
    );
    fields.skip("headers.forcestsheader");
    fields.skip("headers.sslproxyheaders");
    (!headers.is_empty()).then_some(Middleware::ResponseHeaders(headers))
}
