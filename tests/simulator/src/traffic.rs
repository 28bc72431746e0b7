//! A phase with HTTP traffic: canaries, certificates and scaling on requests, under faults, then without.
//!
//! Each host splits requests by its own orders, with the balancer of the ingress.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::http::{AttemptOutcome, Balancer, Choice, RouteCache};
use agent_core::net::LocalContainer;
use agent_core::net::routes::IngressRoutes;
use agent_core::session::SessionEvent;
use model::spec::{ServiceMode, ServiceSpec};
use model::wire::orders::Orders;
use model::wire::traffic::NodeTraffic;
use model::{FeatureLevel, Millis, NodeId, ServiceId, Timestamp};
use orchestrator_core::State;
use orchestrator_core::admission::Request;
use orchestrator_core::automation::rollouts::RolloutAction;
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::controllers::TICK;
use super::event::SimEvent;
use super::invariant::{self, BAD_VERSION, is_bad};
use super::ports::WRONG_PORT;
use super::world::{Broken, SimCluster};

/// The proxies of the hosts.
type Ingress = BTreeMap<NodeId, SimProxy>;

impl SimCluster {
    pub(super) fn traffic_phase(&mut self) -> Result<(), Broken> {
        self.label_cluster("swarmctl.ingress.acme_email", "ops@example.test");
        for spec in self.routed_services() {
            self.ask(Command::CreateService {
                spec: Box::new(spec),
                registry_auth: None,
                is_held: false,
            });
        }
        self.until(self.now + Millis::from_secs(4))?;
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        let (mut ingress, mut load) = (Ingress::default(), 0);
        for round in 0..36 {
            if round % 12 == 0 {
                load = self.random.range(0, 12).saturating_sub(4);
            }
            if self.random.once_in(4) {
                self.operate(round);
            }
            self.traffic_round(&mut ingress, load)?;
        }
        self.make_peace();
        for round in 0.. {
            self.traffic_round(&mut ingress, load)?;
            match invariant::traffic_settled(self, load) {
                Ok(()) => break,
                Err(broken) if round > 200 => return Err(broken),
                Err(_) => {}
            }
        }
        Ok(())
    }

    fn routed_services(&mut self) -> [ServiceSpec; 2] {
        let tried = json!({
            "swarmctl.route.tls": "acme",
            "swarmctl.canary.steps": "10,50",
            "swarmctl.canary.interval": "4s",
            "swarmctl.canary.min_requests": "20",
            "swarmctl.canary.blue_green": self.random.once_in(3).to_string(),
        });
        let autoscaled = json!({
            "swarmctl.autoscale.min": "0",
            "swarmctl.autoscale.max": "6",
            "swarmctl.autoscale.requests": "10",
            "swarmctl.autoscale.up_after": "4s",
            "swarmctl.autoscale.down_after": "10s",
        });
        [("tried", tried), ("autoscaled", autoscaled)].map(|(name, mut labels)| {
            labels["swarmctl.route.host"] = json!(format!("{name}.localhost"));
            labels["swarmctl.route.port"] = json!("80");
            let spec = json!({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "app:0"}}});
            serde_json::from_value(spec).expect("a spec")
        })
    }

    /// Deploys a good or a bad version, scales, aborts or promotes.
    fn operate(&mut self, round: u64) {
        let Some((_, state)) = self.managers.leading() else { return };
        let Some(service) = state.service_named("tried") else { return };
        if !state.tasks_of(service.id).any(|task| task.has_run()) {
            return;
        }
        let mut spec = service.shown_spec().into_owned();
        let env = &mut spec.task_template.container_spec.get_or_insert_default().env;
        match self.random.index(8) {
            0 | 1 => *env = vec![format!("VERSION={round}")],
            3 if state.level() >= FeatureLevel::V3 => {
                *env =
                    vec![BAD_VERSION.to_owned(), WRONG_PORT.to_owned(), format!("ROUND={round}")];
            }
            2 | 3 => *env = vec![BAD_VERSION.to_owned()],
            4 | 5 => spec.mode = ServiceMode::replicated(self.random.range(1, 6)),
            choice => {
                let promotes = choice == 6 && !is_bad(service, service.template);
                let action = if promotes { RolloutAction::Promote } else { RolloutAction::Abort };
                self.ask(Request::Rollout(service.id, action));
                return;
            }
        }
        let (id, version, change) =
            (service.id, service.meta.version, ServiceChange::Spec(Box::new(spec)));
        self.ask(Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep });
    }

    /// The requests of a round arrive at one host. `load` is in replicas of the autoscaled service.
    fn traffic_round(&mut self, ingress: &mut Ingress, load: u64) -> Result<(), Broken> {
        self.until(self.now + TICK)?;
        let Some((leader, state)) = self.managers.leading() else { return Ok(()) };
        let hosts: Vec<usize> =
            leader.sessions.keys().filter_map(|n| self.by_node.get(n)).copied().collect();
        let Some(&host) = hosts.get(self.random.index(hosts.len().max(1))) else { return Ok(()) };
        let proxy = ingress.entry(self.hosts[host].node).or_default();
        let orders = self.hosts[host].orders.as_ref();
        let awaited =
            orders.map(|orders| proxy.serve(state, orders, load, self.now)).unwrap_or_default();
        let counted =
            |node| ingress.get(&node).map(|proxy| proxy.traffic.clone()).unwrap_or_default();
        self.control(|_, _| Default::default(), counted);
        if !awaited.is_empty() && self.hosts[host].paused_until <= self.now {
            self.session(host, SessionEvent::Awaited { services: awaited })?;
            self.session(host, SessionEvent::Awaited { services: BTreeSet::new() })?;
        }
        Ok(())
    }
}

/// The decisions of one host's HTTP ingress, without its connections.
#[derive(Default)]
struct SimProxy {
    routes: RouteCache,
    balancers: BTreeMap<ServiceId, Balancer>,
    traffic: NodeTraffic,
}

impl SimProxy {
    /// Returns the services for which a request found no task.
    fn serve(
        &mut self,
        state: &State,
        orders: &Orders,
        load: u64,
        now: Timestamp,
    ) -> BTreeSet<ServiceId> {
        let local = orders.tasks.keys().map(|&task| LocalContainer {
            task,
            host_network: true,
            ..LocalContainer::default()
        });
        let mut routes = IngressRoutes::new(orders, &local.collect::<Vec<_>>());
        let mut awaited = BTreeSet::new();
        for (id, config) in self.routes.configure(orders, &mut routes).services {
            let requests = if config.name == "tried" { 100 } else { load * 20 };
            let balancer =
                self.balancers.entry(id).or_insert_with(|| Balancer::new(config.clone(), 0, now));
            balancer.update(config, now);
            for _ in 0..requests {
                let preference = balancer.admit(false, None);
                let Choice::Task(task, _) = balancer.choose(preference, &[], now) else {
                    awaited.insert(id);
                    continue;
                };
                let fails = state
                    .service(id)
                    .zip(state.task(task))
                    .is_some_and(|(service, task)| is_bad(service, task.template));
                balancer.record(
                    task,
                    if fails { AttemptOutcome::Failure } else { AttemptOutcome::Success },
                    20.0,
                    now,
                );
            }
            let counted = self.traffic.services.entry(id).or_default();
            (counted.requests, counted.tasks) = (counted.requests + requests, balancer.stats());
        }
        awaited
    }
}
