//! One simulated host: its agent (the real worker), its engine, and its disk.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::session::{self, ReportQueue, Session, SessionEffect};
use agent_core::worker::{TaskRecord, Worker, WorkerLimits};
use model::ServiceId;
use model::object::Revision;
use model::object::Slot;
use model::wire::inventory::Inventory;
use model::wire::orders::Orders;
use model::wire::session::TaskReport;
use model::{Millis, NodeId, TaskId, Timestamp};

use super::engine::{Recipe, SimEngine};

/// The state of an agent's disk at startup.
#[derive(Clone, Debug, Default)]
pub struct SimDisk {
    /// None when the file is missing or does not read.
    pub orders: Option<Orders>,
    pub kept: BTreeMap<TaskId, TaskRecord>,
}

/// A host.
pub struct SimHost {
    pub name: String,
    pub node: NodeId,
    /// The host has power and its agent runs.
    pub up: bool,
    /// The host has no power.
    pub off: bool,
    /// The agent's incarnation; events of an earlier one are ignored.
    pub life: u64,
    /// Steps of lives before this one ended with the power of the host.
    pub powered_since: u64,
    pub engine: SimEngine,
    /// The engine answers.
    pub engine_up: bool,
    pub worker: Worker,
    /// The agent's last list of volumes.
    pub inventory: Option<Inventory>,
    /// The agent's current orders; without any it does nothing.
    pub orders: Option<Orders>,
    /// The orders on disk; equal to the current ones while the agent runs and the disk works.
    pub disk: SimDisk,
    /// The disk rejects writes: the local store stays unchanged.
    pub disk_full: bool,
    /// Its session with managers: the real thing.
    pub talks: Session,
    /// Open connections to managers, each with the number of its call.
    pub lines: BTreeMap<u64, u64>,
    /// The session's wake-up time.
    pub session_wake_at: Option<Timestamp>,
    /// Where managers listened when the host joined.
    pub managers: Vec<String>,
    /// The connection that is the session with a leader, if there is one.
    pub session: Option<u64>,
    /// Its first orders have arrived.
    pub told: bool,
    /// Orders have arrived since the agent's start.
    pub heard: bool,
    /// Since when changes have come that do not follow on its orders.
    pub gap_since: Option<Timestamp>,
    /// When it last lost a session.
    pub lost_at: Timestamp,
    pub heard_by_leader: Timestamp,
    /// The start of its current silence as the leader can measure it: later than `heard_by_leader` if
    /// the leader stalled before it took the frame.
    pub silent_since: Timestamp,
    /// When something last kept it from talking to managers that was not theirs.
    pub troubled: Timestamp,
    /// When late frames from or to it arrive, and for how long each held up its direction.
    pub delays: Vec<(Timestamp, Millis)>,
    /// Names and routes are those of this revision.
    pub applied: Revision,
    pub reports: ReportQueue,
    /// Tasks whose stop has begun, perhaps before the agent started.
    pub stop_requested: BTreeSet<TaskId>,
    /// For each slot and writable volume, the tasks that the engine was asked about.
    pub writers: BTreeMap<(ServiceId, Slot, String), BTreeSet<TaskId>>,
    /// Tasks whose containers this run of the agent has removed.
    pub cleared: BTreeSet<TaskId>,
    /// Tasks whose exit the engine has reported to the agent, and when.
    pub ends: BTreeMap<TaskId, Timestamp>,
    /// Steps under way, each with its name and the number it was begun under.
    pub flights: BTreeMap<TaskId, (&'static str, u64)>,
    pub flight: u64,
    /// The worker's wake-up time.
    pub wake_at: Option<Timestamp>,
    /// Nothing arrives from managers, nothing arrives at them.
    pub cut_to: bool,
    pub cut_from: bool,
    /// The session whose frames to the host, and from it, are lost.
    pub broken_to: u64,
    pub broken_from: u64,
    /// When the last frame arrives, to the host and from it: frames do not overtake.
    pub last_to: Timestamp,
    pub last_from: Timestamp,
    /// Its incoming and outgoing frames are slow until then.
    pub slow_until: Timestamp,
    /// The agent gets no CPU until then.
    pub paused_until: Timestamp,
    /// Containers end soon after they start, or their health checks fail now and then.
    pub crashing_until: Timestamp,
    pub flapping_until: Timestamp,
    /// Its clock offset: now, and since the agent's last start.
    pub clock: Millis,
    pub ahead: Millis,
    /// Its agent is being stopped gracefully, and starts again after this many milliseconds.
    pub stops_for: u64,
    /// The managers know that its agent will be back, and wait until then.
    pub awaited_until: Timestamp,
    /// The cluster has removed the node; it asks to join again.
    pub removed: bool,
    /// The agent has once started with less than it had known: its disk was torn or full.
    pub forgot: bool,
}

impl SimHost {
    /// A host that has joined as this node.
    #[must_use]
    pub fn new(name: String, node: NodeId, managers: Vec<String>, now: Timestamp) -> SimHost {
        let mut worker = Worker::new(WorkerLimits::default(), BTreeMap::new());
        let mark = worker.mark();
        worker.see_all(mark, BTreeMap::new());
        SimHost {
            name,
            node,
            up: true,
            off: false,
            life: 0,
            powered_since: 0,
            engine: SimEngine::default(),
            engine_up: true,
            worker,
            inventory: None,
            orders: None,
            disk: SimDisk::default(),
            disk_full: false,
            talks: Session::new(managers.clone(), u64::try_from(node.0.0 >> 64).unwrap_or(0), now),
            lines: BTreeMap::new(),
            session_wake_at: None,
            managers,
            session: None,
            told: false,
            heard: false,
            gap_since: None,
            lost_at: now,
            heard_by_leader: Timestamp(0),
            silent_since: Timestamp(0),
            troubled: now,
            delays: Vec::new(),
            applied: Revision(0),
            reports: ReportQueue::default(),
            stop_requested: BTreeSet::new(),
            writers: BTreeMap::new(),
            cleared: BTreeSet::new(),
            ends: BTreeMap::new(),
            flights: BTreeMap::new(),
            flight: 0,
            wake_at: None,
            cut_to: false,
            cut_from: false,
            broken_to: 0,
            broken_from: 0,
            last_to: Timestamp(0),
            last_from: Timestamp(0),
            slow_until: Timestamp(0),
            paused_until: Timestamp(0),
            crashing_until: Timestamp(0),
            flapping_until: Timestamp(0),
            clock: Millis(0),
            ahead: Millis(0),
            stops_for: 0,
            awaited_until: Timestamp(0),
            removed: false,
            forgot: false,
        }
    }

    /// The time as the agent has it.
    #[must_use]
    pub fn time(&self, now: Timestamp) -> Timestamp {
        now + self.ahead
    }

    /// The disk takes nothing more from now on.
    pub fn fill_disk(&mut self) {
        if self.up && !self.disk_full {
            self.disk = SimDisk { orders: self.orders.clone(), kept: self.worker.keep() };
            self.disk_full = true;
        }
    }

    /// Managers are reached again.
    pub fn heal(&mut self, now: Timestamp) {
        if self.cut_to || self.cut_from {
            self.troubled = now;
        }
        (self.cut_to, self.cut_from) = (false, false);
    }

    /// The agent's process ends; containers continue.
    pub fn crash(&mut self) {
        if self.up && !self.disk_full {
            self.disk = SimDisk { orders: self.orders.take(), kept: self.worker.keep() };
        }
        self.up = false;
        self.life += 1;
        self.stops_for = 0;
        self.session = None;
        self.gap_since = None;
        self.lines.clear();
        self.session_wake_at = None;
        self.wake_at = None;
        self.reports = ReportQueue::default();
        self.flights.clear();
    }

    /// The host is off: its agent, every process, and the engine's pending work.
    pub fn power_off(&mut self) {
        self.crash();
        self.off = true;
        self.powered_since = self.life;
        self.engine.stops();
    }

    /// Starts the agent from its disk and lists the engine's containers.
    pub fn restart(&mut self, now: Timestamp) {
        (self.up, self.off) = (true, false);
        self.life += 1;
        self.awaited_until = Timestamp(0);
        self.troubled = now;
        self.talks = Session::new(self.managers.clone(), self.life, now);
        self.forgot |= self.disk_full;
        self.disk_full = false;
        self.ahead = self.clock;
        let disk = std::mem::take(&mut self.disk);
        self.orders = disk.orders;
        if let Some(orders) = &mut self.orders {
            // Bytes of secrets are not kept on disk.
            orders.secrets.values_mut().for_each(|secret| secret.data.clear());
        }
        let ending = disk.kept.iter().filter(|(_, kept)| kept.ending.is_some());
        self.stop_requested = ending.map(|(task, _)| *task).collect();
        self.cleared.clear();
        self.ends.clear();
        self.worker = Worker::new(WorkerLimits::default(), disk.kept);
        self.heard = false;
        self.inventory = None;
        self.applied = Revision(0);
        self.see_all();
    }

    /// Passes an event to the session.
    pub fn decide(&mut self, event: session::SessionEvent, now: Timestamp) -> Vec<SessionEffect> {
        let none = BTreeMap::new();
        let orders = self.orders.as_ref();
        self.talks.handle(
            event,
            &mut session::SessionContext {
                now,
                have: orders.map(|orders| orders.fence),
                managers: orders.map_or(&none, |orders| &orders.cluster.managers),
                applied: self.applied,
                needs_inventory: orders.is_some_and(|it| it.cluster.inventory.is_some()),
                reports: &mut self.reports,
            },
        )
    }

    /// The connection that belongs to a call.
    #[must_use]
    pub fn line(&self, call: Option<u64>) -> Option<u64> {
        let found = self.lines.iter().find(|(_, known)| Some(**known) == call);
        found.map(|(line, _)| *line)
    }

    /// Newer reports; each takes the place of an older one of its task.
    pub fn say(&mut self, reports: Vec<TaskReport>) {
        self.reports.put(reports);
        if let Some(orders) = &self.orders {
            self.reports.retain(|task| orders.tasks.contains_key(&task));
        }
    }

    /// The agent lists the containers.
    pub fn see_all(&mut self) {
        if self.engine_up {
            let mark = self.worker.mark();
            self.worker.see_all(mark, self.engine.containers.clone());
        } else {
            self.worker.engine_lost();
        }
    }

    /// The image of the task has been pulled before.
    #[must_use]
    pub fn has_image(&self, task: TaskId) -> bool {
        self.engine.images.contains(&self.engine.recipe(task).image)
    }

    /// Passes a task's spec to the engine, as each step does.
    pub fn send_spec(&mut self, task: TaskId) {
        let order = self.orders.as_ref().and_then(|o| o.tasks.get(&task));
        let Some(container) = order.and_then(|t| t.spec.container_spec.as_ref()) else { return };
        let volumes = container.mounts.iter().filter(|m| m.r#type == "volume" && !m.read_only);
        let recipe = Recipe {
            image: container.image.clone(),
            checked: container.healthcheck.is_some(),
            volumes: volumes.map(|mount| mount.source.clone()).collect(),
        };
        for (order, volume) in
            order.iter().flat_map(|it| std::iter::repeat(it).zip(&recipe.volumes))
        {
            self.writers
                .entry((order.service, order.slot, volume.clone()))
                .or_default()
                .insert(task);
        }
        self.engine.recipes.insert(task, recipe);
    }
}
