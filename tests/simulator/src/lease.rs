//! A phase with a service that runs at most one task, whose host is lost while users change it.
//!
//! Each container's init runs the real [`Watchdog`], with or without an agent. Its program ignores
//! the stop signal.

use std::collections::BTreeMap;

use agent_core::lease::{
    self, EXPIRED_EXIT_CODE, RENEW_INTERVAL, START_TIMEOUT, Watchdog, WatchdogAction,
};
use agent_core::session::SessionEvent;
use model::lease::Renewal;
use model::spec::{ModeKind, ServiceSpec};
use model::{Millis, TaskId, Timestamp};
use orchestrator_core::command::{Command, Force, RegistryAuth, ServiceChange};
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::event::SimEvent;
use super::invariant;
use super::world::{BEGIN, Broken, SimCluster};

const SERVICE: &str = "single";
/// The images by which the service's containers are known on an engine: with a lease, and without.
const LEASED: &str = "single:leased";
const PLAIN: &str = "single:plain";
const ROUND: Millis = Millis(100);

/// By task and process: when each init started, and its watchdog once the program runs.
type Inits = BTreeMap<(TaskId, i64), (Timestamp, Option<Watchdog>)>;

impl SimCluster {
    pub(super) fn lease_phase(&mut self) -> Result<(), Broken> {
        let mut inits = Inits::new();
        self.write_single(LEASED, 1);
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        for second in 1..=120 {
            let host = self.lease_second(&mut inits)?;
            // The option is only ever removed: a task without a lease cannot be fenced.
            let image = if second > 100 { PLAIN } else { LEASED };
            match (second % 25, host) {
                (0, Some(host)) => self.lose_host(host),
                (1 | 3, _) => self.change_single(image, host),
                (5, _) => self.write_single(image, 1),
                _ => {}
            }
        }
        self.make_peace();
        for _ in 0..300 {
            let runs = self.lease_second(&mut inits)?.is_some();
            let mode = self.managers.newest().service_named(SERVICE).map(|it| it.spec.mode.kind());
            if runs || !matches!(mode, Some(ModeKind::Replicated { replicas: 1 })) {
                return self.remove_single(&mut inits);
            }
        }
        Err(("liveness".to_owned(), format!("no program of {SERVICE} runs")))
    }

    fn remove_single(&mut self, inits: &mut Inits) -> Result<(), Broken> {
        for _ in 0..300 {
            self.lease_second(inits)?;
            let state = self.managers.newest();
            if let Some(id) = state.service_named(SERVICE).map(|service| service.id) {
                self.ask(Command::RemoveService { id });
            } else if state.lease(SERVICE).is_none() && self.managers.leader.is_some() {
                return Ok(());
            }
        }
        Err(("leak".to_owned(), format!("the lease of {SERVICE} is never released")))
    }

    /// Creates or updates the service.
    fn write_single(&mut self, image: &str, replicas: u64) {
        let lease = if image == LEASED { "15s" } else { "false" };
        let spec = json!({
            "Name": SERVICE,
            "TaskTemplate": {
                "ContainerSpec": {"Image": image, "Labels": {"swarmctl.at-most-one": lease}},
                "ForceUpdate": self.random.index(2),
            },
            "Mode": {"Replicated": {"Replicas": replicas}},
            "UpdateConfig": {"Parallelism": 1, "Order": "stop-first", "FailureAction": "continue"},
        });
        let spec: Box<ServiceSpec> = serde_json::from_value(spec).expect("a spec");
        let command = match self.managers.newest().service_named(SERVICE) {
            None => Command::CreateService { spec, registry_auth: None, is_held: false },
            Some(old) => Command::UpdateService {
                id: old.id,
                version: old.meta.version,
                change: ServiceChange::Spec(spec),
                registry_auth: RegistryAuth::Keep,
            },
        };
        self.ask(command);
    }

    fn lose_host(&mut self, host: usize) {
        let away = self.random.range(3_000, 24_000);
        if self.random.once_in(3) {
            self.agent_dies(host, away);
        } else {
            self.cut_off(host, true, true);
            self.later(away, SimEvent::Healed(host));
        }
    }

    /// Does something after which another task would take over.
    fn change_single(&mut self, image: &str, host: Option<usize>) {
        let service = self.managers.newest().service_named(SERVICE).map(|service| service.id);
        let worker = host.filter(|host| *host >= self.settings.managers);
        match (self.random.index(6), service, worker.map(|host| self.hosts[host].node)) {
            (0, ..) => self.write_single(image, 0),
            (1, Some(id), _) => {
                self.ask(Command::RemoveService { id });
            }
            (2 | 3, _, Some(id)) => {
                self.ask(Command::RemoveNode { id, force: Force::Yes });
            }
            (4, ..) => self.lose_leader(true),
            _ => {}
        }
    }

    /// One interval between renewals. Returns a host on which a program of the service runs.
    fn lease_second(&mut self, inits: &mut Inits) -> Result<Option<usize>, Broken> {
        for host in 0..self.hosts.len() {
            let known = &self.hosts[host];
            let orders = known.orders.as_ref().filter(|_| known.paused_until <= self.now);
            if let Some(request) = orders.and_then(|it| lease::request(it, self.uptime(host))) {
                self.session(host, SessionEvent::RenewLeases { request })?;
            }
        }
        let mut found = None;
        for _ in 0..RENEW_INTERVAL.0 / ROUND.0 {
            self.until(self.now + ROUND)?;
            let mut programs = Vec::new();
            for host in 0..self.hosts.len() {
                for program in self.run_inits(host, inits)? {
                    programs.push(program);
                    found = Some(host);
                }
            }
            invariant::after_lease_round(&programs)?;
        }
        Ok(found)
    }

    /// Returns the service's programs on the host, each with whether it needs a lease.
    fn run_inits(&mut self, host: usize, inits: &mut Inits) -> Result<Vec<(TaskId, bool)>, Broken> {
        let (now, engine) = (self.uptime(host), &self.hosts[host].engine);
        let (mut programs, mut expired) = (Vec::new(), Vec::new());
        let ours = engine.recipes.iter().filter(|(_, it)| it.image == LEASED || it.image == PLAIN);
        for (&task, recipe) in ours {
            let Some(pid) = engine.pid(task) else { continue };
            if recipe.image == PLAIN {
                programs.push((task, false));
                continue;
            }
            let deadline = engine.deadlines.get(&task).copied();
            let (began, watchdog) = inits.entry((task, pid)).or_insert((now, None));
            *watchdog = watchdog.or_else(|| Watchdog::start(deadline?, now));
            programs.extend(watchdog.map(|_| (task, true)));
            let exits = match watchdog {
                Some(watchdog) => watchdog.check(deadline, now) == Some(WatchdogAction::Kill),
                None => now.since(*began) >= START_TIMEOUT,
            };
            expired.extend(exits.then_some((task, pid)));
        }
        for (task, pid) in expired {
            self.hosts[host].engine.expired.insert(task);
            self.exits(host, task, pid, i64::from(EXPIRED_EXIT_CODE))?;
        }
        Ok(programs)
    }

    pub(super) fn extend_leases(&mut self, host: usize, renewal: &Renewal) {
        let known = &mut self.hosts[host];
        if let Some(orders) = &known.orders {
            known.engine.deadlines.extend(lease::deadlines(orders, renewal));
        }
    }

    /// The clocks of hosts are up to 8 % slow.
    fn uptime(&self, host: usize) -> Timestamp {
        Timestamp(self.now.since(BEGIN).0 * (100 - host as u64 % 3 * 4) / 100)
    }
}
