//! One route, whichever labels it came from.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use http::{HeaderName, HeaderValue, Uri};
use ipnet::IpNet;

use super::fields::{Fields, flag, items};
use super::rule::{Pattern, Rule};
use crate::automation::LabelError;
use crate::{Id, Millis, ServiceId};

/// Requests that match a rule, and how they reach a service.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    pub name: String,
    /// The service whose labels define it; [`Route::IMPORTED`] if the cluster's settings do.
    pub owner: ServiceId,
    pub is_traefik: bool,
    pub rule: Rule,
    /// The rule for people.
    pub summary: String,
    /// Of the matching routes the highest wins.
    pub priority: i64,
    pub tls: Tls,
    /// Whether it also takes requests without TLS.
    pub plain: bool,
    /// In the order in which a request passes them.
    pub middlewares: Vec<Middleware>,
    /// The service and its container port; `None` for a route that only redirects.
    pub target: Option<(ServiceId, u16)>,
    /// Tasks speak HTTP/2 without TLS.
    pub h2c: bool,
    /// Tasks get the client's `Host`, and not their own address.
    pub passes_host: bool,
    /// Traefik's `sniStrict`: over TLS, the client must have named a host that has a certificate.
    pub is_sni_strict: bool,
    /// The longest wait for a response to begin.
    pub timeout: Option<Millis>,
    pub sticky: Option<Sticky>,
    /// Its share among the routes with the same rule.
    pub weight: Option<u32>,
    /// A route with errors refuses its requests, so that they do not fall to a less guarded one.
    pub errors: Vec<LabelError>,
    /// One of the errors is a name that another service may yet define.
    pub has_missing_reference: bool,
    pub ports: Ports,
    /// Names to order certificates for in place of its hosts, if wildcards can be ordered.
    pub domains: Vec<String>,
    /// How it differs from what Traefik makes of its labels, although it is served.
    pub differences: Vec<String>,
}

impl Route {
    pub const DEFAULT_WEIGHT: u32 = 100;
    /// The owner of the routes that `ingress import` took from Traefik's own files and labels.
    pub const IMPORTED: ServiceId = ServiceId(Id(u128::MAX));

    pub(super) fn new(name: &str, owner: ServiceId) -> Route {
        Route {
            name: name.to_owned(),
            owner,
            is_traefik: false,
            rule: Rule::Any(Vec::new()),
            summary: String::new(),
            priority: 0,
            tls: Tls::Off,
            plain: true,
            middlewares: Vec::new(),
            target: None,
            h2c: false,
            passes_host: true,
            is_sni_strict: false,
            timeout: None,
            sticky: None,
            weight: None,
            errors: Vec::new(),
            has_missing_reference: false,
            ports: Ports::Known,
            domains: Vec::new(),
            differences: Vec::new(),
        }
    }

    /// Whether any request can reach it.
    #[must_use]
    pub fn is_served(&self) -> bool {
        self.plain || self.tls != Tls::Off
    }

    /// The middlewares that keep clients out.
    pub fn guards(&self) -> impl Iterator<Item = &Middleware> {
        use Middleware::{Allow, BasicAuth, ForwardAuth};
        self.middlewares.iter().filter(|it| matches!(it, Allow(_) | BasicAuth(_) | ForwardAuth(_)))
    }

    /// Whether it keeps clients out. What is not understood may be meant to.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        !self.errors.is_empty() || self.guards().next().is_some()
    }

    /// Whether it answers every request without TLS with a redirect.
    #[must_use]
    pub fn requires_tls(&self) -> bool {
        self.middlewares.iter().any(|it| matches!(it, Middleware::RedirectToHttps { .. }))
    }

    /// Its target, unless no request gets there. Traefik demands a port even of a mere redirection.
    #[must_use]
    pub fn used_target(&self) -> Option<(ServiceId, u16)> {
        let redirects_all = self.middlewares.iter().any(|middleware| match middleware {
            Middleware::RedirectToHttps { .. } => self.tls == Tls::Off,
            Middleware::Redirect { .. } => !self.is_traefik,
            _ => false,
        });
        self.target.filter(|_| self.is_served() && !redirects_all && self.weight != Some(0))
    }

    /// The services and container ports that it sends requests to, those of its middlewares too.
    pub fn targets(&self) -> impl Iterator<Item = (ServiceId, u16)> {
        let others = self.middlewares.iter().filter_map(|middleware| match middleware {
            Middleware::ErrorPages(pages) => Some(pages.target),
            Middleware::ForwardAuth(ForwardAuth {
                server: AuthServer::Service(id, port), ..
            }) => Some((*id, *port)),
            _ => None,
        });
        self.target.into_iter().chain(others)
    }
}

/// Whether a route takes requests over TLS, and where its certificate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    Off,
    Secret,
    Acme,
}

impl Tls {
    pub(super) fn parse(text: &str) -> Option<Tls> {
        match text {
            "acme" => Some(Tls::Acme),
            _ => flag(text).map(|on| if on { Tls::Secret } else { Tls::Off }),
        }
    }
}

/// How certain a route's ports are. Traefik's own configuration decides them, and may not have been
/// imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ports {
    Known,
    /// It names no entry point, so it may be meant for both.
    Unnamed,
    /// It names only unknown entry points, so it yields to a route with the same rule.
    Unknown,
}

/// One step between the client and the service.
#[derive(Clone, Debug, PartialEq)]
pub enum Middleware {
    /// Without a port: to that of the ingress.
    RedirectToHttps {
        port: Option<u16>,
        permanent: bool,
    },
    /// The pattern is matched against the whole URL.
    Redirect {
        pattern: Pattern,
        replacement: String,
        permanent: bool,
    },
    /// The first one that matches.
    StripPrefix(Vec<String>),
    AddPrefix(String),
    /// The service gets the former path as `X-Replaced-Path`.
    ReplacePath {
        pattern: Pattern,
        replacement: String,
    },
    /// An empty value removes the header.
    RequestHeaders(Vec<(HeaderName, HeaderValue)>),
    ResponseHeaders(Vec<(HeaderName, HeaderValue)>),
    Allow(Vec<IpNet>),
    RateLimit(RateLimit),
    BasicAuth(BasicAuth),
    ForwardAuth(ForwardAuth),
    /// In bytes.
    MaxBody(u64),
    Compress,
    Cors(Cors),
    ErrorPages(ErrorPages),
    /// Starts a W3C trace for a request that has none.
    Trace,
}

/// The requests that one client may send to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimit {
    pub requests: u32,
    pub period: Millis,
    pub burst: u32,
    /// Tells clients apart instead of their address.
    pub header: Option<HeaderName>,
}

/// HTTP basic authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicAuth {
    /// Password hashes by user.
    pub users: BTreeMap<String, String>,
    pub realm: String,
    /// The service does not see the password.
    pub remove_header: bool,
    /// Tells the service the user.
    pub user_header: Option<HeaderName>,
}

impl BasicAuth {
    /// Lines of an htpasswd file. The error does not repeat the value, which may be a password.
    pub(super) fn users(
        fields: &mut Fields<'_>,
        key: &'static str,
    ) -> Option<BTreeMap<String, String>> {
        let users = BasicAuth::parse_users(items(fields.text(key)?));
        if users.is_none() {
            fields.error(key, "expected USER:HASH as `htpasswd -nB USER` prints it, with a cost of at most 14; in a Compose file write each $ as $$");
        }
        users
    }

    /// `None` if there are none, or any is invalid.
    pub(super) fn parse_users<'a>(
        lines: impl Iterator<Item = &'a str>,
    ) -> Option<BTreeMap<String, String>> {
        let is_hash = |hash: &str| match hash.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2y", cost, rest] => {
                matches!(cost.parse(), Ok(4..=14)) && rest.len() == 53
            }
            ["", "apr1" | "1", _, digest] => digest.len() == 22,
            _ => hash.starts_with("{SHA}") && hash.len() == 33,
        };
        let users = lines.map(|line| {
            let (user, hash) = line.split_once(':').filter(|(_, hash)| is_hash(hash))?;
            Some((user.to_owned(), hash.to_owned()))
        });
        users.collect::<Option<BTreeMap<_, _>>>().filter(|users| !users.is_empty())
    }
}

/// Answers browsers' preflight requests, and says which other sites may read responses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cors {
    /// `*` stands for any.
    pub origins: Vec<String>,
    pub origin_patterns: Vec<Pattern>,
    pub allows_credentials: bool,
    pub methods: Vec<String>,
    pub headers: Vec<String>,
    pub exposed_headers: Vec<String>,
    /// In seconds.
    pub max_age: Option<u32>,
    /// Adds `Vary: Origin`.
    pub varies: bool,
}

/// Another service supplies the body of error responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorPages {
    pub statuses: Vec<RangeInclusive<u16>>,
    pub target: (ServiceId, u16),
    /// The path of the page; `{status}` and `{url}` are filled in.
    pub query: String,
}

/// Another server decides whether a request may pass.
#[derive(Clone, Debug, PartialEq)]
pub struct ForwardAuth {
    pub url: Uri,
    pub server: AuthServer,
    /// Copied from its response into the request.
    pub headers: Vec<HeaderName>,
    /// So are the headers whose names match.
    pub header_pattern: Option<Pattern>,
    /// The client's headers that it gets; empty for all.
    pub request_headers: Vec<HeaderName>,
    /// Cookies of its response that the client gets when the request passes.
    pub cookies: Vec<String>,
    /// It is asked with the client's method, not with `GET`.
    pub keeps_method: bool,
    /// The largest body of its response, in bytes.
    pub max_response: usize,
}

impl ForwardAuth {
    /// Enough for a login page.
    pub(super) const MAX_RESPONSE: usize = 1 << 20;

    pub(super) fn new(url: Uri, headers: Vec<HeaderName>) -> ForwardAuth {
        ForwardAuth {
            url,
            server: AuthServer::External,
            headers,
            header_pattern: None,
            request_headers: Vec::new(),
            cookies: Vec::new(),
            keeps_method: false,
            max_response: ForwardAuth::MAX_RESPONSE,
        }
    }

    /// Whether only the server may set this header, which is in lower case.
    #[must_use]
    pub fn sets(&self, name: &str) -> bool {
        self.headers.iter().any(|header| header == name)
            || self.header_pattern.as_ref().is_some_and(|pattern| pattern.0.is_match(name))
    }
}

/// Where the URL of a [`ForwardAuth`] leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthServer {
    Service(ServiceId, u16),
    External,
}

/// Keeps a client with one task, by a cookie.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sticky {
    /// Without a name it is derived from the service.
    pub cookie: Option<String>,
    /// `Strict`, `Lax` or `None`.
    pub same_site: &'static str,
    /// In seconds; without it the cookie ends with the browser's session.
    pub max_age: Option<u32>,
}

/// An absolute HTTP or HTTPS URL.
pub(super) fn url(text: &str) -> Option<Uri> {
    text.parse::<Uri>().ok().filter(|url| matches!(url.scheme_str(), Some("http" | "https")))
}
