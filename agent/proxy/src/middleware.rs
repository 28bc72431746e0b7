//! Applies a route's middlewares to a request, and to its response.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;

use agent_core::http::RateLimiter;
use http::header::{HOST, LOCATION, RETRY_AFTER, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use model::Timestamp;
use model::routing::{Middleware, RateLimit, Route};
use parking_lot::Mutex;

use crate::basic_auth::PasswordChecker;
use crate::body::{Reply, reply};
use crate::exchange::Exchange;
use crate::headers::{remove_where, value};
use crate::service::Services;
use crate::{compression, cors, error_pages, forward_auth};

/// The state of middlewares; it outlives changes of the routes.
#[derive(Default)]
pub(crate) struct Middlewares {
    limiter: Mutex<RateLimiter>,
    hasher: RandomState,
    passwords: PasswordChecker,
}

impl Middlewares {
    /// The error is the response for the client.
    pub async fn on_request(
        &self,
        route: &Route,
        exchange: &mut Exchange,
        services: &Services,
        https_port: u16,
        now: Timestamp,
    ) -> Result<(), Reply> {
        for (position, middleware) in route.middlewares.iter().enumerate() {
            match middleware {
                Middleware::Cors(settings) => {
                    if let Some(response) = cors::preflight(settings, &exchange.head) {
                        return Err(response);
                    }
                }
                Middleware::Compress => compression::restore_validators(&mut exchange.head),
                Middleware::RedirectToHttps { port, permanent } if !exchange.is_secure => {
                    return Err(to_https(exchange, port.unwrap_or(https_port), *permanent));
                }
                Middleware::Redirect { pattern, replacement, permanent } => {
                    let host = exchange.head.headers.get(HOST).and_then(|host| host.to_str().ok());
                    let host = host.unwrap_or(&exchange.host);
                    let url = format!("{}://{host}{}", exchange.scheme(), exchange.head.uri);
                    let new = pattern.0.replace_all(&url, replacement);
                    if new != url {
                        return Err(redirect(exchange, &new, *permanent));
                    }
                }
                Middleware::StripPrefix(prefixes) => {
                    let whole = exchange.head.uri.path();
                    let found = prefixes
                        .iter()
                        .find_map(|prefix| Some((prefix, whole.strip_prefix(prefix)?)));
                    if let Some((prefix, rest)) = found {
                        rewrite(exchange, &String::from(rest))?;
                        exchange.head.headers.insert("x-forwarded-prefix", value(prefix));
                    }
                }
                Middleware::AddPrefix(prefix) => {
                    rewrite(exchange, &[prefix, exchange.head.uri.path()].concat())?
                }
                Middleware::ReplacePath { pattern, replacement } => {
                    let old = exchange.head.uri.clone();
                    if pattern.0.is_match(old.path()) {
                        rewrite(exchange, &pattern.0.replace_all(old.path(), replacement))?;
                        exchange.head.headers.insert("x-replaced-path", value(old.path()));
                    }
                }
                Middleware::RequestHeaders(headers) => {
                    // Also the client's `X_Role`, which many servers read as `X-Role`.
                    let is_set = |name: &str| headers.iter().any(|(set, _)| set == name);
                    remove_where(&mut exchange.head.headers, is_set);
                    set_headers(&mut exchange.head.headers, headers)
                }
                Middleware::Allow(networks) => {
                    let is_allowed =
                        |client: &IpAddr| networks.iter().any(|it| it.contains(client));
                    let refusal =
                        || reply(StatusCode::FORBIDDEN, "the client's address is not allowed");
                    exchange.client.filter(is_allowed).ok_or_else(refusal)?;
                }
                Middleware::RateLimit(limit) => {
                    self.throttle((route, position), limit, exchange, now)?
                }
                Middleware::BasicAuth(auth) => {
                    Box::pin(self.passwords.check(auth, &mut exchange.head.headers)).await?
                }
                Middleware::ForwardAuth(auth) => {
                    Box::pin(forward_auth::check(auth, exchange, services)).await?
                }
                Middleware::Trace => {
                    let (trace, span) =
                        (rand::random::<u128>().max(1), rand::random::<u64>().max(1));
                    let parent = value(&format!("00-{trace:032x}-{span:016x}-01"));
                    exchange.head.headers.entry("traceparent").or_insert(parent);
                }
                Middleware::RedirectToHttps { .. }
                | Middleware::MaxBody(_)
                | Middleware::ResponseHeaders(_)
                | Middleware::ErrorPages(_) => {}
            }
            exchange.passed += 1;
        }
        Ok(())
    }

    fn throttle(
        &self,
        (route, position): (&Route, usize),
        limit: &RateLimit,
        exchange: &Exchange,
        now: Timestamp,
    ) -> Result<(), Reply> {
        let header = limit.header.as_ref().and_then(|name| exchange.head.headers.get(name));
        let client = header.ok_or(match exchange.client {
            None => 0,
            Some(IpAddr::V4(address)) => address.to_ipv6_mapped().to_bits(),
            // One customer has a whole /64.
            Some(IpAddr::V6(address)) => address.to_bits() >> 64 << 64,
        });
        let rule = (route.owner, &route.name, position, limit.requests, limit.period.0);
        let key = self.hasher.hash_one((rule, client));
        self.limiter.lock().admit(key, limit, now).map_err(|wait| {
            let mut response = reply(StatusCode::TOO_MANY_REQUESTS, "the rate limit is exceeded");
            response.headers_mut().insert(RETRY_AFTER, wait.0.div_ceil(1_000).into());
            response
        })
    }
}

/// Cutting `/api` from `/api../x` makes a dot segment that no route has seen.
fn rewrite(exchange: &mut Exchange, new: &str) -> Result<(), Reply> {
    let slashed = new.replace("%2F", "/").replace("%5C", "/");
    let mut segments = slashed.split(['/', '\\']).filter_map(|segment| segment.split(';').next());
    // Further ones were there before, and have been judged with the route.
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    if new.split('/').any(is_dots) || segments.find(|it| !it.is_empty()).is_some_and(is_dots) {
        return Err(reply(StatusCode::BAD_REQUEST, "invalid path"));
    }
    exchange.set_path(new)
}

pub(crate) fn body_limit(route: &Route) -> u64 {
    let limits = route.middlewares.iter().filter_map(|middleware| match middleware {
        Middleware::MaxBody(bytes) => Some(*bytes),
        _ => None,
    });
    limits.min().unwrap_or(u64::MAX)
}

pub(crate) async fn on_response(
    route: &Route,
    mut exchange: Exchange,
    services: &Services,
    mut response: Reply,
) -> Reply {
    for (position, middleware) in route.middlewares.iter().enumerate().rev() {
        match middleware {
            // In Traefik a middleware never sees the response of an earlier one.
            _ if position >= exchange.passed && route.is_traefik => {}
            Middleware::ResponseHeaders(headers) => set_headers(response.headers_mut(), headers),
            _ if position >= exchange.passed => {}
            Middleware::Cors(settings) => {
                cors::allow(settings, &exchange.head.headers, response.headers_mut())
            }
            Middleware::ErrorPages(pages) => {
                response =
                    Box::pin(error_pages::replace(pages, &exchange, services, response)).await
            }
            _ => {}
        }
    }
    for cookie in exchange.cookies.drain(..) {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    if route.middlewares.contains(&Middleware::Compress) {
        Box::pin(compression::compress(exchange.head, response)).await
    } else {
        response
    }
}

fn set_headers(headers: &mut HeaderMap, changes: &[(HeaderName, HeaderValue)]) {
    for (name, value) in changes {
        if value.is_empty() {
            headers.remove(name)
        } else {
            headers.insert(name, value.clone())
        };
    }
}

pub(crate) fn to_https(exchange: &Exchange, port: u16, permanent: bool) -> Reply {
    let port = if port == 443 { String::new() } else { format!(":{port}") };
    redirect(exchange, &format!("https://{}{port}{}", exchange.host, exchange.head.uri), permanent)
}

/// After 301 and 302 clients may turn any method into GET.
fn redirect(exchange: &Exchange, url: &str, permanent: bool) -> Reply {
    let status = match (permanent, exchange.head.method == Method::GET) {
        (true, true) => StatusCode::MOVED_PERMANENTLY,
        (true, false) => StatusCode::PERMANENT_REDIRECT,
        (false, true) => StatusCode::FOUND,
        (false, false) => StatusCode::TEMPORARY_REDIRECT,
    };
    let mut response = reply(status, url);
    response.headers_mut().insert(LOCATION, value(url));
    response
}
