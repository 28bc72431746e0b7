//! Applies a route's middlewares to a request, and to its response.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use agent_core::http::RateLimiter;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, ETAG, LOCATION, RETRY_AFTER};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode};
use http_body_util::BodyExt as _;
use model::routing::{Middleware, RateLimit, Route, path};
use model::{ServiceId, Timestamp};
use tower::ServiceExt as _;
use tower_http::compression::predicate::{
    DefaultPredicate, NotForContentType, Predicate as _, SizeAbove,
};
use tower_http::compression::{Compression, CompressionLevel};

use crate::basic_auth::PasswordChecker;
use crate::body::{Reply, reply};
use crate::exchange::{Exchange, FORWARDED_HOST, value};
use crate::forward_auth;
use crate::service::Service;
use crate::shared::lock;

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
        services: &BTreeMap<ServiceId, Arc<Service>>,
        https_port: u16,
        now: Timestamp,
    ) -> Result<(), Reply> {
        for (position, middleware) in route.middlewares.iter().enumerate() {
            match middleware {
                Middleware::RedirectToHttps { port, permanent } if !exchange.is_secure => {
                    return Err(to_https(exchange, port.unwrap_or(https_port), *permanent));
                }
                Middleware::Redirect { pattern, replacement, permanent } => {
                    let host = exchange
                        .head
                        .headers
                        .get(FORWARDED_HOST)
                        .and_then(|host| host.to_str().ok());
                    let url = format!(
                        "{}://{}{}",
                        exchange.scheme(),
                        host.unwrap_or(&exchange.host),
                        exchange.head.uri
                    );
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
                        rewrite(exchange, &format!("/{}", rest.trim_start_matches('/')))?;
                        exchange.head.headers.insert("x-forwarded-prefix", value(prefix));
                    }
                }
                Middleware::ReplacePath { pattern, replacement } => {
                    let new =
                        pattern.0.replace_all(exchange.head.uri.path(), replacement).into_owned();
                    rewrite(exchange, &new)?;
                }
                Middleware::RequestHeaders(headers) => {
                    set_headers(&mut exchange.head.headers, headers)
                }
                Middleware::Allow(networks)
                    if !networks.iter().any(|net| net.contains(&exchange.client)) =>
                {
                    return Err(reply(
                        StatusCode::FORBIDDEN,
                        "the client's address is not allowed",
                    ));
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
                    exchange
                        .head
                        .headers
                        .entry("traceparent")
                        .or_insert(value(&format!("00-{trace:032x}-{span:016x}-01")));
                }
                Middleware::RedirectToHttps { .. }
                | Middleware::Allow(_)
                | Middleware::MaxBody(_)
                | Middleware::ResponseHeaders(_)
                | Middleware::Compress => {}
            }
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
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            // One customer has a whole /64.
            IpAddr::V6(address) => address.to_bits() >> 64 << 64,
        });
        let key = self.hasher.hash_one((
            route.owner,
            &route.name,
            position,
            limit.requests,
            limit.period.0,
            client,
        ));
        lock(&self.limiter).admit(key, limit, now).map_err(|wait| {
            let mut response = reply(StatusCode::TOO_MANY_REQUESTS, "the rate limit is exceeded");
            response.headers_mut().insert(RETRY_AFTER, wait.0.div_ceil(1_000).into());
            response
        })
    }
}

/// Cutting `/api` from `/api../x` makes a dot segment that no route has seen.
fn rewrite(exchange: &mut Exchange, new: &str) -> Result<(), Reply> {
    if new.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(reply(StatusCode::BAD_REQUEST, "invalid path"));
    }
    exchange.set_path(&path::normalize(new))
}

pub(crate) fn body_limit(route: &Route) -> u64 {
    let limits = route.middlewares.iter().filter_map(|middleware| match middleware {
        Middleware::MaxBody(bytes) => Some(*bytes),
        _ => None,
    });
    limits.min().unwrap_or(u64::MAX)
}

pub(crate) async fn on_response(route: &Route, exchange: Exchange, mut response: Reply) -> Reply {
    for middleware in route.middlewares.iter().rev() {
        if let Middleware::ResponseHeaders(headers) = middleware {
            set_headers(response.headers_mut(), headers);
        }
    }
    if route.middlewares.contains(&Middleware::Compress) {
        Box::pin(compress(exchange, response)).await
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

async fn compress(exchange: Exchange, response: Reply) -> Reply {
    let headers = response.headers();
    let forbids =
        |value: &HeaderValue| value.to_str().is_ok_and(|text| text.contains("no-transform"));
    let is_partial = response.status() == StatusCode::PARTIAL_CONTENT;
    if is_partial
        || headers.contains_key(CONTENT_ENCODING)
        || headers.get_all(CACHE_CONTROL).iter().any(forbids)
    {
        return response;
    }
    let mut response = Some(response);
    let once = tower::service_fn(|_| {
        std::future::ready(Ok::<_, Infallible>(response.take().unwrap_or_default()))
    });
    let pays = DefaultPredicate::new()
        .and(SizeAbove::new(1_024))
        .and(NotForContentType::const_new("video/"))
        .and(NotForContentType::const_new("audio/"));
    let compression =
        Compression::new(once).quality(CompressionLevel::Precise(3)).compress_when(pays);
    let Ok(mut response) = compression.oneshot(Request::from_parts(exchange.head, ())).await;
    // Other bytes need another strong validator (RFC 9110, section 8.8.3.3).
    let headers = response.headers_mut();
    let tag =
        headers.get(ETAG).and_then(|tag| tag.to_str().ok()).filter(|tag| tag.starts_with('"'));
    if let Some(weak) =
        tag.filter(|_| headers.contains_key(CONTENT_ENCODING)).map(|tag| value(&format!("W/{tag}")))
    {
        headers.insert(ETAG, weak);
    }
    response.map(|body| body.boxed())
}
