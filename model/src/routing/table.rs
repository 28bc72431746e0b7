//! All routes of a cluster, indexed by host.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use super::route::{AuthServer, Middleware, Route, Tls};
use super::rule::RequestFacts;
use super::settings::IngressSettings;
use super::{native, traefik};
use crate::ServiceId;
use crate::automation::LabelError;
use crate::spec::Labels;

/// A service that the ingress knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedService {
    pub id: ServiceId,
    pub name: String,
    pub stack: Option<String>,
    /// The result of [`super::labels_for_nodes`].
    pub labels: Labels,
}

/// The routes of some services.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RouteTable {
    /// Highest priority first; routes with the same rule are adjacent.
    routes: Vec<Route>,
    by_host: BTreeMap<String, Vec<usize>>,
    /// Routes with wildcards, patterns, or no host.
    others: Vec<usize>,
}

impl RouteTable {
    #[must_use]
    pub fn new(services: &[RoutedService]) -> RouteTable {
        let mut routes =
            traefik::routes(services.iter().map(|service| (service.id, &service.labels)));
        routes.extend(
            services.iter().flat_map(|service| native::routes(service.id, &service.labels)),
        );
        routes.sort_by_cached_key(|r| {
            (Reverse(r.priority), r.summary.clone(), r.plain, r.tls == Tls::Off, r.owner)
        });
        let mut table = RouteTable::default();
        for (index, route) in routes.iter_mut().enumerate() {
            resolve_auth(route, services);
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

    /// The positions of the routes that share a request by their weights; usually one.
    #[must_use]
    pub fn find(&self, request: &RequestFacts<'_>) -> Option<Range<usize>> {
        // A route without TLS still matches over TLS if it is ours: its requests must not fall to a
        // less specific route of the host.
        let listens = |route: &Route| {
            if request.is_tls { route.tls != Tls::Off || !route.is_traefik } else { route.plain }
        };
        let first_of = |indexes: &Vec<usize>| {
            indexes
                .iter()
                .copied()
                .find(|i| listens(&self.routes[*i]) && self.routes[*i].rule.matches(request))
        };
        let candidates =
            [self.by_host.get(request.host).and_then(first_of), first_of(&self.others)];
        let first = candidates.into_iter().flatten().min()?;
        let best = &self.routes[first];
        let shares = |route: &&Route| {
            route.priority == best.priority && route.rule == best.rule && listens(route)
        };
        Some(first..first + 1 + self.routes[first + 1..].iter().take_while(shares).count())
    }
}

/// Finds the services that the route's authentication URLs name.
fn resolve_auth(route: &mut Route, services: &[RoutedService]) {
    for middleware in &mut route.middlewares {
        let Middleware::ForwardAuth(auth) = middleware else { continue };
        let host = auth.url.host().unwrap_or("");
        let stack = services.iter().find(|s| s.id == route.owner).and_then(|s| s.stack.as_ref());
        let in_stacks: Vec<&RoutedService> = services
            .iter()
            .filter(|s| s.stack.as_ref().is_some_and(|stack| s.name == format!("{stack}_{host}")))
            .collect();
        let own = in_stacks.iter().copied().find(|s| s.stack.as_ref() == stack);
        // Traefik finds the services of other stacks by their short names, on a shared network.
        let shared =
            in_stacks.first().copied().filter(|_| route.is_traefik && in_stacks.len() == 1);
        let found = own.or_else(|| services.iter().find(|s| s.name == host)).or(shared);
        let message = match found {
            Some(service) if auth.url.scheme_str() == Some("http") => {
                auth.server = AuthServer::Service(service.id, auth.url.port_u16().unwrap_or(80));
                continue;
            }
            None if host.contains(['.', ':']) => continue,
            Some(_) => format!("the service {host} can only be asked over http"),
            None => format!(
                "the ingress knows no service {host}; give it a route, or `x-upstream: {{auth_server: true}}`"
            ),
        };
        let label = if route.is_traefik { "forwardauth.address" } else { "forward_auth" };
        route.errors.push(LabelError { label: label.to_owned(), message });
    }
}
