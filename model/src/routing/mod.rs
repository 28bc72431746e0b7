//! HTTP routes: which requests go to which service, and what happens to them on the way.
//!
//! Routes are service labels, ours or Traefik's. Managers pass the labels on, and both they and the
//! nodes build a [`RouteTable`] from them, so what is listed is what is served.

mod fields;
#[cfg(test)]
mod guard_tests;
mod native;
pub mod path;
mod route;
mod rule;
mod settings;
mod status;
mod table;
#[cfg(test)]
mod tests;
mod traefik;
mod upstream;

pub use native::{ROUTE_PREFIX, is_acme_host};
pub use route::{
    AuthServer, BasicAuth, Cors, ErrorPages, ForwardAuth, Middleware, Ports, RateLimit, Route,
    Sticky, Tls,
};
pub use rule::{Pattern, RequestFacts, Rule, host_matches};
pub use settings::{
    AcmeChallenge, CERTIFICATE_LABEL, CHALLENGE_LABEL, INGRESS_PREFIX, ISSUER_LABEL, IngressSecret,
    IngressSettings, LETS_ENCRYPT, NODE_LABEL, check_node, is_ingress_node, is_staging,
};
pub use status::status_range;
pub use table::{Resolution, RouteTable, RoutedService};
pub use traefik::{
    Constraints, TRAEFIK_PREFIX, TraefikSettings, dead_host, has_traefik_labels, ineffective_labels,
};
pub use upstream::{DRAIN_LABEL, INTERNAL_PORT_LABEL, UPSTREAM_PREFIX, Upstream};

use crate::Millis;
use crate::automation::{AUTOSCALE_MIN, LabelError};
use crate::spec::Labels;

const DEFAULT_DRAIN: Millis = Millis::from_secs(30);
/// While the last task drains, every new request waits, by default for 15 s.
const LAST_TASK_DRAIN: Millis = Millis::from_secs(10);

/// Whether the HTTP ingress needs to know a service. `traefik`: Traefik's labels count.
#[must_use]
pub fn is_routed(labels: &Labels, traefik: bool) -> bool {
    let has = |prefix| fields::below(labels, prefix).next().is_some();
    has(ROUTE_PREFIX) || has(UPSTREAM_PREFIX) || traefik && traefik::is_enabled(labels)
}

/// The labels of a service that nodes need for routing and draining.
#[must_use]
pub fn labels_for_nodes(labels: &Labels, traefik: bool) -> Labels {
    let (routed, traefik) = (is_routed(labels, traefik), traefik && traefik::is_enabled(labels));
    let is_needed = |name: &str| {
        name.starts_with(ROUTE_PREFIX)
            || name.starts_with(UPSTREAM_PREFIX)
            || name == DRAIN_LABEL
            || routed && name == AUTOSCALE_MIN
            || traefik && name.starts_with(traefik::PREFIX)
    };
    labels.iter().filter(|(name, _)| is_needed(name)).map(|(k, v)| (k.clone(), v.clone())).collect()
}

/// Every mistake in our own routing labels. Traefik's can be judged only together with those of
/// other services.
#[must_use]
pub fn check(labels: &Labels) -> Vec<LabelError> {
    let mut routes = native::routes(crate::ServiceId::default(), labels);
    routes.dedup_by(|one, other| one.name == other.name);
    routes.into_iter().flat_map(|route| route.errors).chain(upstream::check(labels)).collect()
}

/// How long a planned stop waits for connections, by the result of [`labels_for_nodes`]. Without routes
/// it waits only where asked to: an idle TCP connection cannot be told from a busy one.
/// `is_last`: no other task of the service gets requests.
#[must_use]
pub fn drain_period(labels: &Labels, is_last: bool) -> Option<Millis> {
    let default = if is_last { LAST_TASK_DRAIN } else { DEFAULT_DRAIN };
    let period = upstream::drain(labels).0.or(is_routed(labels, true).then_some(default));
    period.filter(|period| period.0 > 0)
}

/// Whether one of our own routes asks for a wildcard certificate.
#[must_use]
pub fn orders_wildcard(labels: &Labels) -> bool {
    let routes = native::routes(crate::ServiceId::default(), labels);
    let mut hosts =
        routes.iter().filter(|it| it.tls == Tls::Acme).flat_map(|it| it.rule.named_hosts());
    hosts.any(|host| host.starts_with('*'))
}
