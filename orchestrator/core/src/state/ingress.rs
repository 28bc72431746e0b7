//! What the state holds for the HTTP ingress.

use std::sync::Arc;

use model::ServiceId;
use model::object::{Node, Secret, Service};
use model::routing::{self, IngressSecret, IngressSettings, RouteTable, RoutedService};
use model::spec::{CURRENT_VERSION_LABEL, Labels, ServiceSpec, VERSION_OF_LABEL};
use model::wire::mesh::MeshPorts;

use super::State;

impl State {
    #[must_use]
    pub fn ingress_settings(&self) -> IngressSettings {
        IngressSettings::of(self.cluster().map_or(&Labels::new(), |cluster| &cluster.spec.labels))
    }

    /// Whether the managers, or the networks between nodes, use this port.
    pub(crate) fn connects_nodes(&self, port: u16) -> bool {
        let mut managers = self.managers().flat_map(|it| &it.manager_address);
        managers.any(|it| it.ends_with(&format!(":{port}")))
            || self.cluster().is_some_and(|it| {
                (MeshPorts::below(it.data_path_port).control()..=it.data_path_port).contains(&port)
            })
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
        routing::is_routed(&spec.labels, true)
            && routing::has_traefik_labels(spec)
            && self.ingress_settings().reads_traefik_labels(&spec.labels)
    }

    /// The services that the HTTP ingress serves, or would if it read Traefik's labels.
    pub(crate) fn routable(&self) -> impl Iterator<Item = ServiceId> {
        self.index.routed.iter().copied()
    }

    /// The services that the HTTP ingress serves.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let settings = (!self.index.routed.is_empty()).then(|| self.ingress_settings());
        self.routable().filter_map(|id| self.service(id)).filter(move |service| {
            let labels = &service.spec.labels;
            routing::is_routed(labels, settings.iter().any(|it| it.reads_traefik_labels(labels)))
        })
    }

    /// The routes, as nodes build them from their orders.
    #[must_use]
    pub fn route_table(&self) -> RouteTable {
        self.table_of(self.routed_services().map(|service| (service.id, &*service.spec)))
    }

    /// Each service with those that its routes ask, such as an authentication server.
    pub(crate) fn route_links(&self) -> std::collections::BTreeSet<(ServiceId, ServiceId)> {
        let table = self.route_table();
        let all =
            table.routes().iter().flat_map(|it| it.targets().map(|(other, _)| (it.owner, other)));
        all.filter(|(owner, other)| owner != other).collect()
    }

    /// The routes that there would be with only these services.
    pub(crate) fn table_of<'a>(
        &self,
        services: impl IntoIterator<Item = (ServiceId, &'a ServiceSpec)>,
    ) -> RouteTable {
        let settings = self.ingress_settings();
        let services =
            services.into_iter().map(|(id, spec)| RoutedService::new(id, spec, &settings));
        RouteTable::new(&services.collect::<Vec<_>>(), &settings.imported())
    }

    /// Whether the node accepts HTTP requests. An old one would ignore settings that keep clients out.
    #[must_use]
    pub fn serves_routes(&self, node: &Node) -> bool {
        routing::is_ingress_node(&node.spec.labels)
            && (!super::released::is_old_node(node)
                || !self.ingress_settings().needs_current_nodes())
    }

    /// The nodes whose HTTP proxies may get requests for any of these services.
    pub fn proxying_nodes(
        &self,
        mut services: impl Iterator<Item = ServiceId>,
    ) -> impl Iterator<Item = &Arc<Node>> {
        let is_internal = services.any(|id| {
            self.service(id)
                .is_some_and(|it| it.spec.labels.contains_key(routing::INTERNAL_PORT_LABEL))
        });
        self.nodes().filter(move |node| is_internal || self.serves_routes(node))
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
