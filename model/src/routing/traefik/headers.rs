//! Translates Traefik's `headers` middleware.

use http::{HeaderName, HeaderValue};

use crate::routing::fields::Fields;
use crate::routing::route::{Cors, Middleware};
use crate::routing::rule::Pattern;

pub(super) fn cors(fields: &mut Fields<'_>) -> Option<Middleware> {
    let patterns = fields.list(
        "headers.accesscontrolalloworiginlistregex",
        "regular expressions",
        Pattern::new,
    );
    let mut origins = fields.texts("headers.accesscontrolalloworiginlist");
    origins.extend(fields.texts("headers.accesscontrolalloworigin"));
    let cors = Cors {
        origins,
        origin_patterns: patterns.unwrap_or_default(),
        allows_credentials: fields.is_on("headers.accesscontrolallowcredentials"),
        methods: fields.texts("headers.accesscontrolallowmethods"),
        headers: fields.texts("headers.accesscontrolallowheaders"),
        exposed_headers: fields.texts("headers.accesscontrolexposeheaders"),
        max_age: fields.number("headers.accesscontrolmaxage"),
        varies: fields.is_on("headers.addvaryheader"),
    };
    (cors != Cors::default()).then_some(Middleware::Cors(cors))
}

pub(super) fn request_headers(fields: &mut Fields<'_>) -> Option<Middleware> {
    let headers = fields.headers("headers.customrequestheaders");
    (!headers.is_empty()).then_some(Middleware::RequestHeaders(headers))
}

pub(super) fn response_headers(fields: &mut Fields<'_>) -> Option<Middleware> {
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
        ("headers.contentsecuritypolicyreportonly", "content-security-policy-report-only"),
        ("headers.custombrowserxssvalue", "x-xss-protection"),
        ("headers.featurepolicy", "feature-policy"),
        ("headers.referrerpolicy", "referrer-policy"),
        ("headers.permissionspolicy", "permissions-policy"),
    ] {
        set(name, fields.value(key, "a header value", |text| text.as_bytes().try_into().ok()));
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
    // It only tells `allowedHosts` where to look, and that is refused.
    fields.skip("headers.hostsproxyheaders");
    (!headers.is_empty()).then_some(Middleware::ResponseHeaders(headers))
}
