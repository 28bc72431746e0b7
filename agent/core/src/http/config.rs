//! What the HTTP ingress of this node serves under its orders.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::lifecycle::Desired;
use model::routing::{
    DRAIN_LABEL, IngressSettings, Route, RouteTable, RoutedService, UPSTREAM_PREFIX, Upstream,
    is_ingress_node, is_routed,
};
use model::spec::{Availability, Labels, Protocol};
use model::wire::orders::{Backend, Orders, ServiceOrder};
use model::{ServiceId, TaskId};

use crate::net::routes::{BackendLocation, IngressRoutes, PublishedPort, Transport};

/// Routes, and the tasks behind them.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    pub settings: IngressSettings,
    /// The node is drained.
    pub is_draining: bool,
    pub table: Arc<RouteTable>,
    pub services: BTreeMap<ServiceId, HttpService>,
}

/// The tasks of one service that get new requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpService {
    pub name: String,
    pub upstream: Upstream,
    /// An update is in progress, and the service sets no `hold` of its own.
    pub extends_hold: bool,
    /// An update is in progress, and the service sets no drain period of its own.
    pub ends_event_streams: bool,
    pub stable: Vec<(TaskId, BackendLocation)>,
    pub canary: Vec<(TaskId, BackendLocation)>,
    pub canary_percent: u8,
    pub canary_header: Option<(String, String)>,
}

/// The route table, which is built again only when labels or settings change.
#[derive(Debug, Default)]
pub struct RouteCache {
    services: Vec<RoutedService>,
    /// The labels of the cluster, and what they say.
    settings: Option<(Labels, IngressSettings)>,
    table: Arc<RouteTable>,
}

impl RouteCache {
    /// Brings the table up to date. Returns the ports that it needs here, and whether each is for TLS.
    pub fn follow(&mut self, orders: &Orders) -> BTreeMap<PublishedPort, bool> {
        let known = self.services.iter().map(|s| (s.id, &s.name, &s.stack, &s.labels));
        let labels = &orders.cluster.ingress;
        self.settings.take_if(|(known, _)| known != labels);
        let is_new = self.settings.is_none();
        let (_, settings) =
            self.settings.get_or_insert_with(|| (labels.clone(), IngressSettings::of(labels)));
        if is_new || routed(orders).map(|s| (s.id, &s.name, &s.stack, &s.routing)).ne(known) {
            let services = routed(orders).map(|s| RoutedService {
                id: s.id,
                name: s.name.clone(),
                stack: s.stack.clone(),
                labels: s.routing.clone(),
            });
            self.services = services.collect();
            self.table = Arc::new(RouteTable::new(&self.services, &settings.imported()));
        }
        let ports = self.table.ports(settings);
        let ports = ports.filter(|_| is_ingress_node(&orders.node.labels));
        ports
            .map(|(port, is_tls)| (PublishedPort { transport: Transport::Tcp, port }, is_tls))
            .collect()
    }

    /// Adds the HTTP ports to `routes`, and lets other nodes relay to the ports that routes lead to.
    pub fn configure(&mut self, orders: &Orders, routes: &mut IngressRoutes) -> HttpConfig {
        routes.http = self.follow(orders);
        // A service keeps a port that it publishes, so Traefik serves until it is removed.
        let own = orders.tasks.values().filter(|task| task.desired <= Desired::Running);
        let on_host = own.flat_map(|task| &task.host_ports);
        let on_host = on_host.filter(|it| it.protocol.effective() == Protocol::Tcp);
        let on_host: BTreeSet<u16> = on_host.map(|it| it.published_port).collect();
        routes.http.retain(|it, _| !routes.ports.contains_key(it) && !on_host.contains(&it.port));
        let internal =
            routed(orders).filter_map(|it| Some((it.id, Upstream::of(&it.routing).port?)));
        for (service, port) in self.table.routes().iter().flat_map(Route::targets).chain(internal) {
            routes.allow_relay(service, (Transport::Tcp, port));
        }
        let locate = |(task, backend): (&TaskId, &Backend)| {
            Some((*task, routes.locate(orders, *task, backend)?))
        };
        let services = routed(orders).map(|service| {
            let canary = service.canary.as_ref();
            let http = HttpService {
                name: service.name.clone(),
                upstream: Upstream::of(&service.routing),
                extends_hold: service.updating
                    && !service.routing.contains_key(&format!("{UPSTREAM_PREFIX}hold")),
                ends_event_streams: service.updating && !service.routing.contains_key(DRAIN_LABEL),
                stable: service.serving().filter_map(locate).collect(),
                canary: canary.iter().flat_map(|it| &it.backends).filter_map(locate).collect(),
                canary_percent: canary.map_or(0, |canary| canary.percent.min(100)),
                canary_header: canary.and_then(|canary| canary.header.clone()),
            };
            (service.id, http)
        });
        let settings =
            self.settings.clone().map_or_else(|| IngressSettings::of(&Labels::new()), |it| it.1);
        let is_draining = orders.node.availability == Availability::Drain;
        let services = services.collect();
        HttpConfig { settings, is_draining, table: self.table.clone(), services }
    }
}

/// Managers send Traefik's labels only if they count.
fn routed(orders: &Orders) -> impl Iterator<Item = &Arc<ServiceOrder>> {
    orders.services.values().filter(|service| is_routed(&service.routing, true))
}
