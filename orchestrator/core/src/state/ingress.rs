//! What the state holds for the HTTP ingress.

use std::sync::Arc;

use model::ServiceId;
use model::object::{Secret, Service};
use model::routing::{self, IngressSecret, IngressSettings, RouteTable, RoutedService};
use model::spec::{CURRENT_VERSION_LABEL, Labels, ServiceSpec, VERSION_OF_LABEL};

use super::State;

impl State {
    #[must_use]
    pub fn ingress_settings(&self) -> IngressSettings {
        IngressSettings::of(self.cluster().map_or(&Labels::new(), |cluster| &cluster.spec.labels))
    }

    /// Whether the HTTP ingress serves a service with this spec.
    #[must_use]
    pub fn is_routed(&self, spec: &ServiceSpec) -> bool {
        routing::is_routed(&spec.labels, self.reads_traefik_labels(spec))
    }

    /// The labels of a service that nodes need.
    #[must_use]
    pub fn routing_labels(&self, spec: &ServiceSpec) -> Labels {
        routing::labels_for_nodes(&spec.labels, self.reads_traefik_labels(spec))
    }

    /// Most services have no routing labels, and then the settings need not be parsed.
    fn reads_traefik_labels(&self, spec: &ServiceSpec) -> bool {
        routing::is_routed(&spec.labels, true) && self.ingress_settings().traefik_labels
    }

    /// The services that the HTTP ingress serves, or would if it read Traefik's labels.
    pub(crate) fn routable(&self) -> impl Iterator<Item = ServiceId> {
        self.index.routed.iter().copied()
    }

    /// The services that the HTTP ingress serves.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let traefik = !self.index.routed.is_empty() && self.ingress_settings().traefik_labels;
        let services = self.routable().filter_map(|id| self.service(id));
        services.filter(move |service| routing::is_routed(&service.spec.labels, traefik))
    }

    /// The routes, as nodes build them from their orders.
    #[must_use]
    pub fn route_table(&self) -> RouteTable {
        let services =
            self.routed_services().map(|service| self.as_routed(service.id, &service.spec));
        RouteTable::new(&services.collect::<Vec<_>>())
    }

    pub(crate) fn as_routed(&self, id: ServiceId, spec: &ServiceSpec) -> RoutedService {
        let (name, stack) = (spec.name.clone(), spec.stack().map(str::to_owned));
        RoutedService { id, name, stack, labels: self.routing_labels(spec) }
    }

    /// Whether any secret is labelled for the ingress, in use or not.
    pub(crate) fn has_ingress_secrets(&self) -> bool {
        !self.index.ingress_secrets.is_empty()
    }

    /// Certificates and ACME challenges.
    pub fn ingress_secrets(&self) -> impl Iterator<Item = &Arc<Secret>> {
        let secrets = self.index.ingress_secrets.iter().filter_map(|id| self.secret(*id));
        secrets.filter(|secret| self.ingress_use(secret).is_some())
    }

    /// Of the versions of a stack's secret only the current one is used; the others are for rollbacks.
    #[must_use]
    pub fn ingress_use(&self, secret: &Secret) -> Option<IngressSecret> {
        let purpose = IngressSecret::of(&secret.spec.labels)?;
        let first =
            secret.spec.labels.get(VERSION_OF_LABEL).and_then(|name| self.secret_named(name));
        let first = first.map_or(&secret.spec, |first| &first.spec);
        let current = first
            .labels
            .get(CURRENT_VERSION_LABEL)
            .filter(|name| self.secret_named(name).is_some());
        (*current.unwrap_or(&first.name) == secret.spec.name).then_some(purpose)
    }
}
