//! The ways in which the ingress differs from Traefik for every router that has a setting.

const ALWAYS: &[&str] = &[
    "every node accepts requests on the ports, and a request that no router takes gets 404",
    "plain HTTP for a router that has only TLS is redirected",
    "a guarded or excluded path is so in any spelling, such as /ADMIN, and guarded on both ports",
    "X-Request-Id is added, X-Forwarded-Server is not, and header names keep their case",
    "redirections and refusals have other bodies and content headers, and name the host in lower case",
    "a ; in a query is left as it is",
];

/// A part of a key, and the difference.
const BY_KEY: &[(&str, &str)] = &[
    (".minversion", "TLS 1.2 and 1.3 are accepted, whatever minVersion says"),
    (
        ".headers.sslredirect",
        "sslRedirect redirects to HTTPS, as in Traefik 2; Traefik 3 ignores it",
    ),
    (
        ".headers.stsseconds",
        "Strict-Transport-Security is also sent by routers that serve plain HTTP",
    ),
    (
        ".forwardauth.address",
        "forwardAuth gets all forwarding headers but not a client's own authResponseHeaders, and a relative Location is left as it is",
    ),
    (".errors.service", "a service for error pages gets no cookies or credentials"),
    (".compress", "compress uses only gzip, from 1 KiB on, whatever its options say"),
    (".buffering.", "buffering only limits the size of requests"),
    (".loadbalancer.sticky", "sticky cookies are issued anew, with HttpOnly and for all paths"),
    (".snistrict", "sniStrict refuses with 421, and not in the TLS handshake"),
    (".passhostheader", "without passHostHeader, Host is the address of the task or of its node"),
    (".basicauth.", "the request for a password names the charset UTF-8"),
    (
        ".headers.accesscontrol",
        "Access-Control-Max-Age is sent only if it is set, and preflights have Vary: Origin",
    ),
    (".ratelimit.", "each node counts for a rate limit by itself"),
];

/// Those that apply to the keys and values of a dynamic configuration.
pub(super) fn of(settings: &[(String, String)]) -> impl Iterator<Item = &'static str> {
    let used = BY_KEY.iter().filter(|(part, _)| settings.iter().any(|(key, _)| key.contains(part)));
    used.map(|(_, text)| *text).chain(ALWAYS.iter().copied())
}
