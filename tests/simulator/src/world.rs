//! A simulated cluster: its state, its setup, and its event loop.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::session;
use model::object::NodeDescription;
use model::spec::{Availability, NodeSpec, Platform, Resources, Role};
use model::{Millis, NodeId, Timestamp};
use orchestrator_core::command::{Batch, Bootstrap, Command, JoinNode, Response};
use orchestrator_core::plan::PlanLimits;

use super::client::{self, SimClient};
use super::event::{Queue, SimEvent};
use super::faults;
use super::habits::Habits;
use super::host::SimHost;
use super::invariant::{self, Watch};
use super::managers::{Managers, Origin, Proposal};
use super::random::Random;
use super::wire::manager_address;

/// The generic resource of which some hosts have two.
const GPUS: &str = r#"[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}}]"#;

/// The parameters of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SimSettings {
    pub managers: usize,
    /// Hosts in all; the first ones are the managers.
    pub agents: usize,
    /// How long users and faults continue.
    pub seconds: u64,
    /// Things break.
    pub faults: bool,
    /// Frames are lost, doubled and late, answers do not come, events are missed.
    pub weather: bool,
    /// Only these acts of users and faults; all of them when absent.
    pub only: Option<BTreeSet<u64>>,
    pub trace: bool,
}

impl Default for SimSettings {
    fn default() -> Self {
        SimSettings {
            managers: 3,
            agents: 7,
            seconds: 180,
            faults: true,
            weather: true,
            only: None,
            trace: false,
        }
    }
}

/// A human-readable record of a user request or a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Act {
    pub number: u64,
    pub at_ms: u64,
    pub what: String,
}

/// The simulated time at which a world begins; any will do that is not near zero.
pub(super) const BEGIN: Timestamp = Timestamp(1_000_000_000);

/// A violated invariant: its id and the details.
pub type Broken = (String, String);

/// A simulated cluster.
pub struct SimCluster {
    pub(super) seed: u64,
    pub(super) settings: SimSettings,
    pub(super) random: Random,
    pub(super) now: Timestamp,
    queue: Queue,
    pub(super) managers: Managers,
    pub(super) hosts: Vec<SimHost>,
    pub(super) by_node: BTreeMap<NodeId, usize>,
    pub(super) proposals: BTreeMap<u64, Proposal>,
    pub(super) numbered: u64,
    pub(super) last_commit: Timestamp,
    /// The leader's disk is slow until then.
    pub(super) slow_log_until: Timestamp,
    pub(super) sessions: u64,
    /// Weather and faults continue.
    pub(super) breaking: bool,
    /// How much the planner writes at once: little, in some clusters.
    pub(super) limits: PlanLimits,
    /// Since when nothing breaks.
    pub(super) peace_since: Timestamp,
    /// Pulls fail, or take very long.
    pub(super) registry_down: bool,
    pub(super) registry_slow: bool,
    /// Containers of these images exit immediately.
    pub(super) bad_images: BTreeSet<String>,
    pub(super) habits: Habits,
    pub(super) client: SimClient,
    pub(super) data: super::volumes::SimData,
    pub(super) watch: Watch,
    pub(super) acts: Vec<Act>,
    pub(super) events: u64,
    pub(super) trace: Vec<String>,
}

impl SimCluster {
    /// A started cluster of this seed: every host has joined.
    ///
    /// # Panics
    /// When the cluster cannot be started.
    #[must_use]
    pub fn new(seed: u64, settings: SimSettings) -> SimCluster {
        let mut world = SimCluster {
            seed,
            random: Random::of(seed),
            now: BEGIN,
            queue: Queue::default(),
            managers: Managers::new(
                settings.managers,
                super::upgrade::first_level(seed, &settings),
            ),
            hosts: Vec::new(),
            by_node: BTreeMap::new(),
            proposals: BTreeMap::new(),
            numbered: 0,
            last_commit: BEGIN,
            slow_log_until: BEGIN,
            sessions: 0,
            breaking: settings.faults || settings.weather,
            limits: if settings.faults && seed.is_multiple_of(4) {
                let batch = [2, 5, 8][seed as usize / 4 % 3];
                PlanLimits { batch, commands: 40, slots: 20, deltas: 1 }
            } else {
                PlanLimits::default()
            },
            peace_since: BEGIN,
            registry_down: false,
            registry_slow: false,
            bad_images: BTreeSet::new(),
            habits: Habits::of(seed, client::KINDS, faults::KINDS),
            client: SimClient::default(),
            data: Default::default(),
            watch: Watch::default(),
            acts: Vec::new(),
            events: 0,
            trace: Vec::new(),
            settings,
        };
        world.managers.lead(0, BEGIN);
        for number in 0..world.settings.agents {
            world.join(number);
        }
        world.managers.lead(0, BEGIN);
        for host in 0..world.hosts.len() {
            world.begin_agent(host);
        }
        world
    }

    /// Starts user requests and faults.
    pub(super) fn stir(&mut self) {
        self.later(100, SimEvent::UserRequest(0));
        if self.settings.faults {
            self.later(3_000, SimEvent::Fault(0));
        }
    }

    /// The host's description of itself.
    pub(super) fn joins(&self, number: usize) -> JoinNode {
        let manager = number < self.settings.managers;
        let name = if manager { format!("m{}", number + 1) } else { format!("w{}", number + 1) };
        // One host of five is of another kind, and every other has two GPUs.
        let arch = if number % 5 == 3 { "aarch64" } else { "x86_64" };
        let gpus = if number.is_multiple_of(2) { GPUS } else { "[]" };
        JoinNode {
            description: NodeDescription {
                level: Some(model::FeatureLevel::LATEST),
                capabilities: vec![model::object::INVENTORY_CAPABILITY.to_owned()],
                hostname: name,
                platform: Platform { os: "linux".to_owned(), architecture: arch.to_owned() },
                resources: Resources {
                    nano_cpus: 8_000_000_000,
                    memory_bytes: 16 << 30,
                    generic_resources: serde_json::from_str(gpus).expect("resources"),
                    ..Resources::default()
                },
                address: format!("10.200.{}.{}", number / 250, number % 250 + 1),
                ..NodeDescription::default()
            },
            role: if manager { Role::Manager } else { Role::Worker },
            availability: Availability::Active,
            manager_address: Some(manager_address(number)),
        }
    }

    fn join(&mut self, number: usize) {
        let join = self.joins(number);
        let name = join.description.hostname.clone();
        let command = if number == 0 {
            let mut start = Bootstrap::bare(self.seed, join);
            // Until `automation_phase`: the phases before it require that a settled cluster is quiet.
            start
                .spec
                .labels
                .insert(model::automation::REBALANCE_LABEL.to_owned(), "false".to_owned());
            Command::Bootstrap(Box::new(start))
        } else {
            Command::JoinNode(Box::new(join))
        };
        let batch = Batch { commands: vec![command], base: None };
        let applied =
            self.managers.commit(&self.managers.newest().entry(self.now, batch)).expect("a leader");
        let Ok(Response::Joined { node }) = applied.responses[0] else {
            panic!("{:?}", applied.responses)
        };
        // Every host is in a zone, for the constraints of some services, and in a rack. One rack is small.
        let zone = if number.is_multiple_of(2) { "a" } else { "b" };
        let rack = if number % 6 == 1 { "small" } else { "large" };
        let known = self.managers.newest().node(node).expect("it has joined");
        let mut spec: NodeSpec = known.spec.clone();
        spec.labels.insert("zone".to_owned(), zone.to_owned());
        spec.labels.insert("rack".to_owned(), rack.to_owned());
        let version = known.meta.version;
        let label = Command::UpdateNode { id: node, version, spec: Box::new(spec) };
        let batch = Batch { commands: vec![label], base: None };
        let _ = self.managers.commit(&self.managers.newest().entry(self.now, batch));
        self.by_node.insert(node, number);
        let managers = (0..self.settings.managers).map(manager_address).collect();
        let mut host = SimHost::new(name, node, managers, self.now);
        host.engine.slow_gates = self.habits.slow_gates && self.settings.weather;
        self.hosts.push(host);
    }

    /// Simulated milliseconds since the start.
    #[must_use]
    pub fn elapsed_ms(&self) -> u64 {
        self.now.since(BEGIN).0
    }

    pub(super) fn later(&mut self, in_ms: u64, event: SimEvent) {
        self.queue.put(self.now + Millis(in_ms), event);
    }

    /// Acts come more slowly to a large cluster: each of them moves more there.
    pub(super) fn pace(&self) -> u64 {
        (self.settings.agents as u64 / 8).max(1)
    }

    /// Whether an act takes place. One that does not leaves no trace.
    pub(super) fn admits(&self, act: u64) -> bool {
        self.settings.only.as_ref().is_none_or(|only| only.contains(&act))
    }

    /// Notes an act.
    pub(super) fn note_act(&mut self, number: u64, what: String) {
        if self.settings.trace {
            self.trace.push(format!("{:>9} -- {number}: {what}", self.elapsed_ms()));
        }
        self.acts.push(Act { number, at_ms: self.elapsed_ms(), what });
    }

    /// Advances time.
    ///
    /// # Errors
    /// The violated invariant.
    pub(super) fn until(&mut self, end: Timestamp) -> Result<(), Broken> {
        while let Some((at, event)) = self.queue.pop(end) {
            self.now = at;
            if let Some(host) = event.agent().map(|host| &self.hosts[host])
                && host.paused_until > at
            {
                let wait = host.paused_until.since(at).0;
                self.later(wait, event);
                continue;
            }
            self.events += 1;
            if self.settings.trace {
                self.trace.push(format!("{:>9} {event}", self.elapsed_ms()));
            }
            self.happen(event)?;
        }
        self.now = end;
        Ok(())
    }

    fn happen(&mut self, event: SimEvent) -> Result<(), Broken> {
        match event {
            SimEvent::Commit(id) => return self.commit(id),
            SimEvent::Elect => self.elect(),
            SimEvent::Work { term } => return self.work(term),
            SimEvent::Called { host, session, manager, have } => {
                return self.called(host, session, manager, have);
            }
            SimEvent::HungUp { host, session } => return self.hung_up(host, session),
            SimEvent::Left { host, session } => return self.leader_loses(host, session),
            SimEvent::Wake { host, life } => return self.session_wakes(host, life),
            SimEvent::ToLeader { host, session, frame } => {
                return self.leader_hears(host, session, *frame);
            }
            SimEvent::ToHost { host, session, frame } => {
                return self.host_hears(host, session, *frame);
            }
            SimEvent::Relist { host, life } => return self.relist(host, life),
            SimEvent::Routed { host, life, revision } => return self.routed(host, life, revision),
            SimEvent::Drive { host, life } => return self.wake_host(host, life),
            SimEvent::Listed { host, life, mark, listed } => {
                return self.listed(host, life, mark, listed);
            }
            SimEvent::StepEnds { host, life, task, step, flight } => {
                return self.step_ends(host, life, task, *step, flight);
            }
            SimEvent::Answered { host, life, task, outcome, flight } => {
                return self.answered(host, life, task, *outcome, flight);
            }
            SimEvent::GateOpens { host, task, pid } => return self.gate_opens(host, task, pid),
            SimEvent::Healthy { host, task, pid } => return self.check_passes(host, task, pid),
            SimEvent::Unhealthy { host, task, pid } => return self.check_fails(host, task, pid),
            SimEvent::Exits { host, task, pid, code } => return self.exits(host, task, pid, code),
            SimEvent::Removed { host, task } => return self.goes(host, task),
            SimEvent::UserRequest(number) => {
                invariant::now_and_then(self)?;
                self.image_request(number);
            }
            SimEvent::Fault(number) => {
                invariant::now_and_then(self)?;
                self.fault(number);
            }
            SimEvent::Repair => self.users_fix(),
            SimEvent::ManagerUp(manager) => self.manager_up(manager),
            SimEvent::HostUp(host) => return self.host_up(host),
            SimEvent::StopAgent { host, wait } => return self.stop_agent(host, wait),
            SimEvent::EngineUp(host) => return self.engine_up(host),
            SimEvent::CutOff(host) => {
                if self.breaking {
                    self.cut_off(host, true, true);
                }
            }
            SimEvent::Healed(host) => self.hosts[host].heal(self.now),
            SimEvent::AgentDies { host, away } => self.agent_dies(host, away),
            SimEvent::Leaves(host) => {
                return self.session(
                    host,
                    session::SessionEvent::Leave { farewell: session::Farewell::ForGood },
                );
            }
            SimEvent::RegistryUp => (self.registry_down, self.registry_slow) = (false, false),
            SimEvent::StaleGone(term) => {
                let stale = self.managers.stale.take_if(|(l, _)| l.term == term);
                let sessions = stale.map(|(l, _)| l.core.sessions);
                self.break_connections(sessions.unwrap_or_default());
            }
            SimEvent::Shaken(host) => return self.shaken(host),
            SimEvent::Rejoin(host) => self.rejoin(host),
        }
        Ok(())
    }

    /// Whether a fault is still going to break a session.
    pub(super) fn has_pending_break(&self) -> bool {
        self.queue.pending().any(|event| matches!(event, SimEvent::Shaken(_)))
    }

    /// A removed host asks to join; its answer comes with the entry.
    fn rejoin(&mut self, host: usize) {
        let join = self.joins(host);
        let batch = Batch { commands: vec![Command::JoinNode(Box::new(join))], base: None };
        if !self.propose(batch, Origin::Host(host)) {
            self.later(500, SimEvent::Rejoin(host));
        }
    }
}
