//! All routes of a cluster, indexed by host, and which of them takes a request.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::route::{AuthServer, Middleware, Ports, Route, Tls};
use super::rule::RequestFacts;
use super::settings::IngressSettings;
use super::traefik::TraefikSettings;
use super::{native, path, traefik};
use crate::ServiceId;
use crate::automation::LabelError;
use crate::spec::{Labels, ServiceSpec};

/// A service that the ingress knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedService {
    pub id: ServiceId,
    pub name: String,
    pub stack: Option<String>,
    /// The result of [`super::labels_for_nodes`].
    pub labels: Labels,
}

impl RoutedService {
    /// A service as nodes get it under these settings.
    #[must_use]
    pub fn new(id: ServiceId, spec: &ServiceSpec, settings: &IngressSettings) -> RoutedService {
        let labels =
            super::labels_for_nodes(&spec.labels, settings.reads_traefik_labels(&spec.labels));
        RoutedService {
            id,
            name: spec.name.clone(),
            stack: spec.stack().map(str::to_owned),
            labels,
        }
    }
}

/// The routes of some services.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RouteTable {
    /// Highest priority first; routes with the same rule are adjacent, the guarded ones first.
    routes: Vec<Route>,
    by_host: BTreeMap<String, Vec<usize>>,
    /// Routes with wildcards, patterns, or no host.
    others: Vec<usize>,
}

/// What becomes of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// The positions of the routes that share it by their weights; usually one.
    Routes(Range<usize>),
    RedirectToHttps,
    /// The service might read its path as one that another route is for.
    Ambiguous,
    NotFound,
}

impl RouteTable {
    #[must_use]
    pub fn new(services: &[RoutedService], imported: &TraefikSettings) -> RouteTable {
        let mut routes = traefik::routes(services, imported);
        routes.extend(
            services.iter().flat_map(|service| native::routes(service.id, &service.labels)),
        );
        routes.iter_mut().for_each(|route| resolve_auth(route, services));
        routes.sort_by_cached_key(|r| {
            let ports = (r.plain, r.tls == Tls::Off);
            let rank = (r.ports == Ports::Unknown, !r.is_guarded());
            (Reverse(r.priority), r.summary.clone(), rank, ports, r.owner)
        });
        let mut table = RouteTable::default();
        for (index, route) in routes.iter().enumerate().filter(|(_, route)| route.is_served()) {
            match route.rule.hosts().filter(|hosts| hosts.iter().all(|host| !host.starts_with('*')))
            {
                Some(hosts) => {
                    for host in hosts {
                        table.by_host.entry(host.to_owned()).or_default().push(index);
                    }
                }
                None => table.others.push(index),
            }
        }
        RouteTable { routes, ..table }
    }

    #[must_use]
    pub fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// The ports that the routes need, and whether each is for TLS.
    pub fn ports(&self, settings: &IngressSettings) -> impl Iterator<Item = (u16, bool)> + use<> {
        let plain = (!self.routes.is_empty()).then_some((settings.http_port, false));
        let has_tls = self.routes.iter().any(|route| route.tls != Tls::Off);
        plain.into_iter().chain(has_tls.then_some((settings.https_port, true)))
    }

    /// The best route for a request, unless that would take it around the guard of another.
    #[must_use]
    pub fn resolve(&self, request: &RequestFacts<'_>) -> Resolution {
        let found = self.resolve_spelling(request);
        let differs = |path: String| {
            self.resolve_spelling(&RequestFacts { path: &path, ..*request }) != found
        };
        if path::lenient(request.path).is_some_and(differs) { Resolution::Ambiguous } else { found }
    }

    fn resolve_spelling(&self, request: &RequestFacts<'_>) -> Resolution {
        let over_tls = RequestFacts { is_tls: true, ..*request };
        let needs_tls = || {
            if request.is_secure {
                self.resolve_spelling(&over_tls)
            } else {
                Resolution::RedirectToHttps
            }
        };
        let Some(best) = self.best(request) else {
            let has_tls_route = !request.is_tls && self.best(&over_tls).is_some();
            return if has_tls_route { needs_tls() } else { Resolution::NotFound };
        };
        match self.bypassed_guard(&self.routes[best], request) {
            None => Resolution::Routes(self.sharing(best, request)),
            Some(guard) if !request.is_tls && !self.routes[guard].plain => needs_tls(),
            Some(_) if self.routes[best].is_guarded() => Resolution::Ambiguous,
            Some(guard) => Resolution::Routes(self.sharing(guard, request)),
        }
    }

    fn first(&self, host: &str, test: impl Fn(&Route) -> bool) -> Option<usize> {
        let first_of = |all: &Vec<usize>| all.iter().copied().find(|at| test(&self.routes[*at]));
        self.by_host.get(host).and_then(first_of).into_iter().chain(first_of(&self.others)).min()
    }

    fn best(&self, request: &RequestFacts<'_>) -> Option<usize> {
        self.first(request.host, |route| listens(route, request) && route.rule.matches(request))
    }

    /// A guarded route that would come before `best` on the other port, or for another spelling.
    fn bypassed_guard(&self, best: &Route, request: &RequestFacts<'_>) -> Option<usize> {
        if !best.errors.is_empty() || !request.is_secure && best.requires_tls() {
            return None;
        }
        self.first(request.host, |other| {
            let is_elsewhere = request.is_tls && !listens(other, request);
            // A route for plain HTTP usually only redirects, even one that is not understood.
            let may_guard = !is_elsewhere
                || !other.requires_tls()
                    && (other.ports == Ports::Unnamed || other.guards().next().is_some());
            let wins_tie = !is_elsewhere && other.ports != Ports::Unknown && !best.is_guarded();
            let comes_first =
                other.priority > best.priority || other.priority == best.priority && wins_tie;
            let adds_guard = || {
                !other.errors.is_empty()
                    || other.guards().any(|guard| best.guards().all(|own| own != guard))
            };
            comes_first && may_guard && adds_guard() && other.rule.may_match(request)
        })
    }

    /// An open route gets no share of a guarded one's requests.
    fn sharing(&self, first: usize, request: &RequestFacts<'_>) -> Range<usize> {
        let best = &self.routes[first];
        let shares = |route: &&Route| {
            route.priority == best.priority
                && route.rule == best.rule
                && listens(route, request)
                && (route.ports == Ports::Unknown) == (best.ports == Ports::Unknown)
                && route.is_guarded() == best.is_guarded()
        };
        first..first + 1 + self.routes[first + 1..].iter().take_while(shares).count()
    }
}

/// A route without TLS still matches over TLS if it is ours: its requests must not fall to a less
/// specific route of the host.
fn listens(route: &Route, request: &RequestFacts<'_>) -> bool {
    if request.is_tls { route.tls != Tls::Off || !route.is_traefik } else { route.plain }
}

/// The service that a URL in this route names.
pub(super) fn service_named<'a>(
    host: &str,
    route: &Route,
    services: &'a [RoutedService],
) -> Option<&'a RoutedService> {
    let host = host.strip_prefix("tasks.").unwrap_or(host);
    let stack = services.iter().find(|s| s.id == route.owner).and_then(|s| s.stack.as_ref());
    let in_stacks: Vec<&RoutedService> = services
        .iter()
        .filter(|s| s.stack.as_ref().is_some_and(|stack| s.name == format!("{stack}_{host}")))
        .collect();
    let own = in_stacks.iter().copied().find(|s| s.stack.as_ref() == stack);
    // Traefik finds the services of other stacks by their short names, on a shared network.
    let shared = in_stacks.first().copied().filter(|_| route.is_traefik && in_stacks.len() == 1);
    own.or_else(|| services.iter().find(|s| s.name == host)).or(shared)
}

/// Why `host` leads nowhere.
pub(super) fn unknown_service(host: &str) -> String {
    format!(
        "the ingress knows no service {host}; give it a route, or `x-upstream: {{auth_server: true}}`"
    )
}

/// Finds the services that the route's authentication URLs name.
fn resolve_auth(route: &mut Route, services: &[RoutedService]) {
    let mut middlewares = std::mem::take(&mut route.middlewares);
    for middleware in &mut middlewares {
        let Middleware::ForwardAuth(auth) = middleware else { continue };
        let host = auth.url.host().unwrap_or("");
        let message = match service_named(host, route, services) {
            Some(service) if auth.url.scheme_str() == Some("http") => {
                auth.server = AuthServer::Service(service.id, auth.url.port_u16().unwrap_or(80));
                continue;
            }
            None if host.strip_prefix("tasks.").unwrap_or(host).contains(['.', ':']) => continue,
            Some(_) => format!("the service {host} can only be asked over http"),
            None => {
                route.has_missing_reference = true;
                unknown_service(host)
            }
        };
        let label = if route.is_traefik { "forwardauth.address" } else { "forward_auth" };
        route.errors.push(LabelError { label: label.to_owned(), message });
    }
    route.middlewares = middlewares;
}
