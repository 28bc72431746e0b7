//! One route, whichever labels it came from.

use std::collections::BTreeMap;

use http::{HeaderName, HeaderValue, Uri};
use ipnet::IpNet;

use super::fields::{Fields, items};
use super::rule::{Pattern, Rule};
use crate::automation::LabelError;
use crate::{Millis, ServiceId};

/// Requests that match a rule, and how they reach a service.
#[derive(Clone, Debug, PartialEq)]
pub struct Route {
    pub name: String,
    /// The service whose labels define it.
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
    /// The longest wait for a response to begin.
    pub timeout: Option<Millis>,
    pub sticky: Option<Sticky>,
    /// Its share among the routes with the same rule.
    pub weight: Option<u32>,
    /// A route with errors refuses its requests, so that they do not fall to a less guarded one.
    pub errors: Vec<LabelError>,
}

impl Route {
    pub const DEFAULT_WEIGHT: u32 = 100;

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
            timeout: None,
            sticky: None,
            weight: None,
            errors: Vec::new(),
        }
    }

    /// Its target, unless no request gets there. Traefik demands a port even of a mere redirection.
    #[must_use]
    pub fn used_target(&self) -> Option<(ServiceId, u16)> {
        let redirects_all = self.middlewares.iter().any(|middleware| match middleware {
            Middleware::RedirectToHttps { .. } => self.tls == Tls::Off,
            Middleware::Redirect { .. } => !self.is_traefik,
            _ => false,
        });
        self.target.filter(|_| !redirects_all && self.weight != Some(0))
    }

    /// The services and container ports that it sends requests to, for authentication too.
    pub fn targets(&self) -> impl Iterator<Item = (ServiceId, u16)> {
        let auth = self.middlewares.iter().filter_map(|middleware| match middleware {
            Middleware::ForwardAuth(ForwardAuth {
                server: AuthServer::Service(id, port), ..
            }) => Some((*id, *port)),
            _ => None,
        });
        self.target.into_iter().chain(auth)
    }
}

/// Whether a route takes requests over TLS, and where its certificate comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tls {
    Off,
    Secret,
    Acme,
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
        let is_hash = |hash: &str| match hash.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2y", cost, rest] => {
                matches!(cost.parse(), Ok(4..=14)) && rest.len() == 53
            }
            ["", "apr1" | "1", _, digest] => digest.len() == 22,
            _ => hash.starts_with("{SHA}") && hash.len() == 33,
        };
        let users = items(fields.text(key)?).map(|line| {
            let (user, hash) = line.split_once(':').filter(|(_, hash)| is_hash(hash))?;
            Some((user.to_owned(), hash.to_owned()))
        });
        let users = users.collect::<Option<BTreeMap<_, _>>>().filter(|users| !users.is_empty());
        if users.is_none() {
            fields.error(key, "expected USER:HASH as `htpasswd -nB USER` prints it, with a cost of at most 14; in a Compose file write each $ as $$");
        }
        users
    }
}

/// Another server decides whether a request may pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardAuth {
    pub url: Uri,
    pub server: AuthServer,
    /// Copied from its response into the request.
    pub headers: Vec<HeaderName>,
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
