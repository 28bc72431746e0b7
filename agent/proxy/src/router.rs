//! Finds a request's route, and takes it along that route to a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use agent_core::http::{HttpConfig, by_weight};
use http::header::{CONNECTION, SET_COOKIE, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use model::routing::{IngressSettings, Resolution, Route, RouteTable, Tls};
use model::spec::Labels;
use model::wire::traffic::ServiceTraffic;
use model::{ServiceId, TaskId};
use transport::client::{BoxError, full};

use crate::access_log::AccessRecord;
use crate::body::{Reply, RequestBody, reply, unavailable};
use crate::event_stream;
use crate::exchange::Exchange;
use crate::forwarding::{Downstream, REQUEST_ID, name_of};
use crate::headers::remove_hop_by_hop;
use crate::middleware::{self, Middlewares};
use crate::service::{InFlight, SendOptions, Service, Services};
use crate::shared::Shared;
use crate::sticky;

/// One version of the routes. A request keeps the one that it began with.
pub(crate) struct Router {
    pub shared: Arc<Shared>,
    pub services: Services,
    pub settings: IngressSettings,
    /// The node is drained, so load balancers should leave it out.
    pub is_draining: bool,
    table: Arc<RouteTable>,
    /// For each route, the requests that it has shared with others.
    turns: Arc<[AtomicU64]>,
    middlewares: Arc<Middlewares>,
}

impl Router {
    pub fn empty(shared: Shared) -> Router {
        Router {
            shared: Arc::new(shared),
            services: BTreeMap::new(),
            settings: IngressSettings::of(&Labels::new()),
            is_draining: false,
            table: Arc::default(),
            turns: Arc::default(),
            middlewares: Arc::default(),
        }
    }

    /// The next version. Services that stay keep their connections and counters.
    pub fn updated(&self, config: HttpConfig) -> Router {
        let HttpConfig { settings, is_draining, table, services } = config;
        let services = services.into_iter().map(|(id, config)| match self.services.get(&id) {
            Some(service) => {
                service.update(config);
                (id, service.clone())
            }
            None => (id, Service::new(self.shared.clone(), id, config)),
        });
        let services: BTreeMap<_, _> = services.collect();
        for (_, gone) in self.services.iter().filter(|(id, _)| !services.contains_key(id)) {
            let (metrics, stays) = (&self.shared.metrics, |name: &str| name != gone.name);
            [&metrics.responses, &metrics.retries, &metrics.ejections]
                .iter()
                .for_each(|counters| counters.keep(stays));
            metrics.durations.keep(stays);
        }
        let turns = if Arc::ptr_eq(&table, &self.table) {
            self.turns.clone()
        } else {
            self.move_ports(&table);
            self.hand_over_endpoints(&table, &services);
            table.routes().iter().map(|_| AtomicU64::new(rand::random())).collect()
        };
        Router {
            shared: self.shared.clone(),
            services,
            settings,
            is_draining,
            table,
            turns,
            middlewares: self.middlewares.clone(),
        }
    }

    /// A service that takes a route over, as after a rename, is held to the pages that were served.
    fn hand_over_endpoints(&self, next: &RouteTable, services: &Services) {
        let routes = self.table.routes().iter();
        let old = BTreeMap::from_iter(routes.filter_map(|it| Some((&it.summary, it.target?.0))));
        for route in next.routes() {
            let former = old.get(&route.summary).and_then(|id| self.services.get(id));
            let new = route.target.and_then(|(id, _)| services.get(&id));
            if let Some((former, new)) = former.zip(new).filter(|(a, b)| !Arc::ptr_eq(a, b)) {
                new.inherit_endpoints(former);
            }
        }
    }

    /// Only for routes that changed in nothing else: a waiting request has passed the old guards.
    fn move_ports(&self, next: &RouteTable) {
        let routes = self.table.routes().iter();
        let old: BTreeMap<_, _> = routes.map(|it| ((it.owner, &it.name), it)).collect();
        for route in next.routes() {
            if let Some(&old) = old.get(&(route.owner, &route.name))
                && let Some(((id, from), (new_id, to))) = old.target.zip(route.target)
                && id == new_id
                && from != to
                && *old == (Route { target: old.target, ..route.clone() })
                && let Some(service) = self.services.get(&id)
            {
                service.move_port(from, to);
            }
        }
    }

    /// The counters of each service, without those of routes that it no longer has.
    pub fn traffic(&self) -> BTreeMap<ServiceId, ServiceTraffic> {
        let routes = self.table.routes().iter();
        let rules = routes.filter_map(|it| Some((&*self.counted_for(it)?.name, &*it.summary)));
        let rules = BTreeSet::from_iter(rules);
        // The routes between services are not in the table, and have no rule.
        let read =
            |it: &Service| it.traffic(|rule| rule.is_empty() || rules.contains(&(&*it.name, rule)));
        self.services.iter().map(|(id, service)| (*id, read(service))).collect()
    }

    /// The response, and the name of the service that it counts for.
    pub async fn respond(
        &self,
        head: Parts,
        body: RequestBody,
        downstream: Arc<Downstream>,
    ) -> (Reply, &str) {
        let mut record = (self.settings.access_log && downstream.internal.is_none())
            .then(|| AccessRecord::begin(&self.shared, &head, downstream.peer));
        let (response, service) = self.serve(head, body, downstream, record.as_deref_mut()).await;
        match record {
            Some(record) => (record.finish_after(response), service),
            None => (response, service),
        }
    }

    async fn serve(
        &self,
        head: Parts,
        body: RequestBody,
        downstream: Arc<Downstream>,
        mut record: Option<&mut AccessRecord>,
    ) -> (Reply, &str) {
        let routed = Exchange::new(head, &downstream, &self.settings).and_then(|exchange| {
            if let Some(record) = &mut record {
                record.describe(&exchange);
            }
            let route = match &downstream.internal {
                Some(route) => route,
                None => self.route(&exchange, downstream.is_tls)?,
            };
            Ok((route, exchange))
        });
        let (route, mut exchange) = match routed {
            Ok(routed) => routed,
            Err(refusal) => return (refusal, ""),
        };
        let service = self.counted_for(route).map_or("", |service| &service.name);
        if let Some(record) = &mut record {
            service.clone_into(&mut record.entry.service);
        }
        let (Ok(mut response) | Err(mut response)) =
            self.forward(route, &mut exchange, body, downstream.clone()).await;
        if let Some((record, task)) = record.zip(exchange.task) {
            record.entry.task_id = task.to_string();
        }
        if let Some(id) = exchange.head.headers.remove(REQUEST_ID) {
            response.headers_mut().entry(REQUEST_ID).or_insert(id);
        }
        // Without the query, which may hold credentials.
        tracing::debug!(
            target: "http_proxy::access",
            client = name_of(exchange.client), method = %exchange.head.method, host = exchange.host,
            path = exchange.head.uri.path(), service, status = response.status().as_u16(), "request"
        );
        (middleware::on_response(route, exchange, &self.services, response).await, service)
    }

    fn route(&self, exchange: &Exchange, is_tls: bool) -> Result<&Route, Reply> {
        let found = match self.table.resolve(&exchange.facts(is_tls)) {
            Resolution::Routes(found) => found,
            Resolution::RedirectToHttps => {
                return Err(middleware::to_https(exchange, self.settings.https_port, true));
            }
            Resolution::Ambiguous => return Err(reply(StatusCode::BAD_REQUEST, "ambiguous path")),
            Resolution::NotFound => {
                return Err(reply(StatusCode::NOT_FOUND, "no route for this host and path"));
            }
        };
        let routes = &self.table.routes()[found.clone()];
        if let [only] = routes {
            return Ok(only);
        }
        let weight = |route: &Route| route.weight.unwrap_or(Route::DEFAULT_WEIGHT);
        if let Some(pinned) =
            routes.iter().find(|route| weight(route) > 0 && self.pinned(route, exchange).is_some())
        {
            return Ok(pinned);
        }
        let turn = self.turns[found.start].fetch_add(1, Relaxed);
        let among = |counts: &dyn Fn(&Route) -> bool| {
            let weights = routes.iter().map(|route| if counts(route) { weight(route) } else { 0 });
            by_weight(&Vec::from_iter(weights), turn)
        };
        let chosen = among(&|route| self.service(route).is_none_or(|service| service.has_tasks()))
            .or_else(|| among(&|_| true));
        Ok(&routes[chosen.unwrap_or(0)])
    }

    fn service(&self, route: &Route) -> Option<&Arc<Service>> {
        self.services.get(&route.target?.0)
    }

    fn counted_for(&self, route: &Route) -> Option<&Arc<Service>> {
        self.service(route).or(self.services.get(&route.owner))
    }

    fn pinned(&self, route: &Route, exchange: &Exchange) -> Option<TaskId> {
        let (sticky, service) = (route.sticky.as_ref()?, self.service(route)?);
        sticky::read(sticky, &service.name, &exchange.head.headers)
            .filter(|task| service.has_task(*task))
    }

    /// The error is the response for the client.
    async fn guard(
        &self,
        route: &Route,
        exchange: &mut Exchange,
        downstream: &Downstream,
    ) -> Result<(), Reply> {
        if !route.errors.is_empty() {
            return Err(unavailable("the route is invalid; see `swarmctl ingress ls`"));
        }
        // Traefik refuses it, so its services have never had to cope with it.
        if route.is_traefik && exchange.had_invalid_escape {
            return Err(reply(StatusCode::BAD_REQUEST, "invalid percent-encoding in the path"));
        }
        if route.is_sni_strict && downstream.has_unknown_sni {
            return Err(reply(StatusCode::MISDIRECTED_REQUEST, "no certificate for this host"));
        }
        let (https_port, now) = (self.settings.https_port, self.shared.now());
        self.middlewares.on_request(route, exchange, &self.services, https_port, now).await
    }

    async fn forward(
        &self,
        route: &Route,
        exchange: &mut Exchange,
        body: RequestBody,
        downstream: Arc<Downstream>,
    ) -> Result<Reply, Reply> {
        let guards = self.guard(route, exchange, &downstream);
        match self.counted_for(route) {
            Some(service) => {
                let passed = service.pass(&route.summary, guards).await;
                passed
                    .inspect_err(|it| service.note_refusal(&route.summary, &exchange.head, it))?;
            }
            None => guards.await?,
        }
        let Some((service, (_, port))) = self.service(route).zip(route.target) else {
            let is_noop = route.is_traefik && route.target.is_none();
            let status = if is_noop { StatusCode::IM_A_TEAPOT } else { StatusCode::NOT_FOUND };
            return Err(reply(status, "the route leads to no service"));
        };
        body.limit(middleware::body_limit(route))?;
        if let Some((protocol, _)) = &exchange.upgrade {
            exchange.head.headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
            exchange.head.headers.insert(UPGRADE, protocol.clone());
        }
        let h2c = route.h2c && exchange.upgrade.is_none();
        let options = SendOptions {
            port,
            h2c,
            timeout: route.timeout,
            sticky: self.pinned(route, exchange),
            passes_host: route.passes_host,
            // Traefik's labels put TLS on a second router.
            lacks_tls: !exchange.is_secure && route.tls == Tls::Off && !route.is_traefik,
        };
        let (mut response, in_flight) =
            service.send(&exchange.head, body, options, Some(route.summary.as_str())).await?;
        let task = in_flight.lease.pool.backend.task;
        exchange.task = Some(task);
        if let Some(sticky) = route.sticky.as_ref().filter(|_| options.sticky != Some(task)) {
            let cookie = sticky::cookie(sticky, &service.name, task, exchange.is_secure);
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let unasked = || reply(StatusCode::BAD_GATEWAY, "the task switched protocols unasked");
            let (_, client) = exchange.upgrade.take().ok_or_else(unasked)?;
            return Ok(tunnel(client, response, in_flight, downstream));
        }
        remove_hop_by_hop(response.headers_mut());
        if event_stream::can_reconnect(&exchange.head.method, response.headers()) {
            let end = in_flight.lease.pool.replaced.child_token();
            return Ok(
                response.map(|body| event_stream::until(end, in_flight.pass_on(body, downstream)))
            );
        }
        Ok(response.map(|body| in_flight.pass_on(body, downstream)))
    }
}

/// Connects the client and the task once both have switched protocols.
fn tunnel(
    client: OnUpgrade,
    mut response: Response<Incoming>,
    in_flight: InFlight,
    downstream: Arc<Downstream>,
) -> Reply {
    let task = hyper::upgrade::on(&mut response);
    let close = in_flight.lease.pool.close_tunnels.child_token();
    tokio::spawn(close.run_until_cancelled_owned(async move {
        let _held = (in_flight, downstream);
        let (mut client, mut task) = (TokioIo::new(client.await?), TokioIo::new(task.await?));
        Ok::<_, BoxError>(tokio::io::copy_bidirectional(&mut client, &mut task).await?)
    }));
    response.map(|_| full(""))
}
