//! `deploy.x-routes` and `deploy.x-upstream`. Their values are checked as the labels that they become.

use super::probes::{key, strict};
use super::{BOOL, Bare, COUNT, DURATION, TEXT, ValueKind, WORD};

const TEXTS: ValueKind = ValueKind::OneOrMore(&TEXT);
const HEADERS: ValueKind = ValueKind::Pairs(Bare::Empty);

/// `x-routes`
pub const ROUTES: ValueKind = ValueKind::List(&ValueKind::Object(&strict(
    "a route",
    &[
        key("host", &TEXTS),
        key("path", &TEXT),
        key("header", &TEXT),
        key("port", &WORD),
        key("protocol", &TEXT),
        key("tls", &ValueKind::Any),
        key("weight", &COUNT),
        key("sticky", &BOOL),
        key("strip_path", &BOOL),
        key("redirect", &TEXT),
        key("request_headers", &HEADERS),
        key("response_headers", &HEADERS),
        key("allow", &TEXTS),
        key("basic_auth", &TEXTS),
        key("forward_auth", &TEXT),
        key("forward_auth_headers", &TEXTS),
        key("rate_limit", &WORD),
        key("burst", &COUNT),
        key("max_body", &WORD),
        key("timeout", &DURATION),
        key("compress", &BOOL),
        key("trace", &BOOL),
    ],
)));

/// `x-upstream`
pub const UPSTREAM: ValueKind = ValueKind::Object(&strict(
    "x-upstream",
    &[
        key("port", &WORD),
        key("protocol", &TEXT),
        key("retries", &COUNT),
        key("max_requests", &COUNT),
        key("eject_after", &COUNT),
        key("eject_for", &DURATION),
        key("circuit_breaker", &BOOL),
        key("hold", &DURATION),
        key("listen_timeout", &DURATION),
        key("auth_server", &BOOL),
    ],
));
