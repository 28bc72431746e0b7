//! Property tests of the worker: a simulated host with random faults in the engine, orders and clock.

use std::collections::{BTreeMap, BTreeSet};

use model::lifecycle::{Desired, Owner, TaskState};
use model::wire::orders::Orders;
use model::{Millis, TaskId, Timestamp};
use proptest::prelude::*;

use super::tests::{order, orders, task};
use super::*;

const TASKS: u128 = 4;

#[derive(Clone, Debug)]
enum SimEvent {
    Plan,
    /// The nth step in flight ends: well, refused, or without an answer, having taken effect or not.
    End(usize, ExitCause),
    Dies(u128, i64),
    Health(u128, bool),
    RemovedByHand(u128),
    EngineGoes,
    EngineComes,
    /// A list taken before the previous list's answer arrived.
    LateList,
    Order(u128, Desired),
    Drop(u128),
    AgentRestarts,
    Time(u64),
}

#[derive(Clone, Copy, Debug)]
enum ExitCause {
    Well,
    Refused,
    LostButDone,
    LostNotDone,
}

fn event() -> impl Strategy<Value = SimEvent> {
    let n = 0..TASKS;
    let desired = prop::sample::select(vec![
        Desired::Ready,
        Desired::Running,
        Desired::Draining,
        Desired::Shutdown,
        Desired::Remove,
    ]);
    let end = prop::sample::select(vec![
        ExitCause::Well,
        ExitCause::Well,
        ExitCause::Well,
        ExitCause::Refused,
        ExitCause::LostButDone,
        ExitCause::LostNotDone,
    ]);
    prop_oneof![
        8 => Just(SimEvent::Plan),
        8 => (0..8usize, end).prop_map(|(i, e)| SimEvent::End(i, e)),
        1 => (n.clone(), 0..3i64).prop_map(|(t, c)| SimEvent::Dies(t, c)),
        1 => (n.clone(), any::<bool>()).prop_map(|(t, h)| SimEvent::Health(t, h)),
        1 => n.clone().prop_map(SimEvent::RemovedByHand),
        1 => Just(SimEvent::EngineGoes),
        2 => Just(SimEvent::EngineComes),
        1 => Just(SimEvent::LateList),
        4 => (n.clone(), desired).prop_map(|(t, d)| SimEvent::Order(t, d)),
        1 => n.prop_map(SimEvent::Drop),
        1 => Just(SimEvent::AgentRestarts),
        2 => (0..3_000u64).prop_map(SimEvent::Time),
    ]
}

/// A host: an engine with containers, a worker, what was promised about each task.
struct SimHost {
    worker: Worker,
    orders: Orders,
    containers: BTreeMap<TaskId, ObservedContainer>,
    flying: Vec<TaskEffect>,
    now: Timestamp,
    engine: bool,
    stale: Option<(Mark, BTreeMap<TaskId, ObservedContainer>)>,
    states: BTreeMap<TaskId, TaskState>,
    starts: BTreeMap<TaskId, u32>,
    dropped: BTreeSet<TaskId>,
    made: u32,
    volumes: BTreeMap<TaskId, BTreeSet<String>>,
    /// Tasks that the engine has been asked to stop.
    stopped: BTreeSet<TaskId>,
}

impl SimHost {
    fn new() -> SimHost {
        let mut host = SimHost {
            worker: Worker::new(WorkerLimits { starts: 2, pulls: 2 }, BTreeMap::new()),
            orders: orders([]),
            containers: BTreeMap::new(),
            flying: Vec::new(),
            now: Timestamp(1),
            engine: true,
            stale: None,
            states: BTreeMap::new(),
            starts: BTreeMap::new(),
            dropped: BTreeSet::new(),
            made: 0,
            volumes: BTreeMap::new(),
            stopped: BTreeSet::new(),
        };
        host.worker.confirm();
        host.worker.see_all(host.worker.mark(), BTreeMap::new());
        host
    }

    fn look(&self, task: TaskId) -> Observed {
        self.containers.get(&task).cloned().map_or(Observed::Absent, Observed::Present)
    }

    /// The engine carries a step out.
    fn carry_out(&mut self, effect: &TaskEffect) {
        let task = effect.task;
        match &effect.step {
            TaskStep::Create => {
                self.made += 1;
                let id = format!("c{}", self.made);
                let phase = ContainerPhase::Created;
                let volumes = self.volumes.get(&task).into_iter().flatten();
                let writable_mounts = volumes.cloned().map(WritableMount::Volume).collect();
                self.containers.entry(task).or_insert(ObservedContainer {
                    id,
                    phase,
                    ports: Vec::new(),
                    failing: false,
                    warning: String::new(),
                    created_directories: Vec::new(),
                    lacks_changes: false,
                    writable_mounts,
                    anonymous_volumes: Vec::new(),
                });
            }
            TaskStep::Start { container } => {
                if let Some(c) = self.containers.get_mut(&task).filter(|c| c.id == *container)
                    && c.phase == ContainerPhase::Created
                {
                    *self.starts.entry(task).or_default() += 1;
                    c.phase = ContainerPhase::Running { pid: 1, health: ContainerHealth::Starting };
                }
            }
            TaskStep::Stop { container, .. } | TaskStep::Kill { container } => {
                if let Some(c) = self.containers.get_mut(&task).filter(|c| c.id == *container)
                    && matches!(c.phase, ContainerPhase::Running { .. })
                {
                    c.phase = ContainerPhase::Ended(ContainerExit {
                        code: 143,
                        ..ContainerExit::default()
                    });
                }
            }
            TaskStep::Remove { .. } => {
                let running = self
                    .containers
                    .get(&task)
                    .is_some_and(|c| matches!(c.phase, ContainerPhase::Running { .. }));
                assert!(!running, "a running container was removed");
                self.containers.remove(&task);
            }
            TaskStep::Inspect
            | TaskStep::Pull
            | TaskStep::Hook { .. }
            | TaskStep::Drain { .. }
            | TaskStep::KeepData { .. }
            | TaskStep::Abandon => {}
        }
    }

    fn end(&mut self, index: usize, end: ExitCause) {
        if self.flying.is_empty() {
            return;
        }
        let effect = self.flying.remove(index % self.flying.len());
        let end = if self.engine { end } else { ExitCause::LostNotDone };
        let outcome = match end {
            ExitCause::Well => {
                self.carry_out(&effect);
                let looks = matches!(
                    effect.step,
                    TaskStep::Inspect
                        | TaskStep::Create
                        | TaskStep::Start { .. }
                        | TaskStep::Stop { .. }
                        | TaskStep::Kill { .. }
                );
                StepOutcome::Done(looks.then(|| self.look(effect.task)))
            }
            ExitCause::Refused => StepOutcome::Refused(String::from("no")),
            ExitCause::LostButDone => {
                self.carry_out(&effect);
                StepOutcome::Unknown(String::from("lost"))
            }
            ExitCause::LostNotDone => StepOutcome::Unknown(String::from("lost")),
        };
        self.worker.done(effect.task, outcome, self.now);
    }

    fn plan(&mut self) -> WorkerPlan {
        let plan = self.worker.plan(&self.orders, self.now);
        for effect in &plan.effects {
            if effect.step == TaskStep::Abandon {
                self.flying.retain(|f| f.task != effect.task);
                self.worker.done(effect.task, StepOutcome::Abandoned, self.now);
                continue;
            }
            assert!(self.engine, "a step while the engine is out of sight: {effect:?}");
            assert!(
                self.flying.iter().all(|f| f.task != effect.task),
                "two steps in flight: {effect:?}"
            );
            if matches!(effect.step, TaskStep::Stop { .. }) {
                self.stopped.insert(effect.task);
            }
            if matches!(effect.step, TaskStep::Start { .. }) {
                self.check_one_writer(effect.task);
            }
            self.flying.push(effect.clone());
        }
        self.check_reports();
        plan
    }

    fn check_one_writer(&self, task: TaskId) {
        for (other, volumes) in self.volumes.iter().filter(|(other, _)| **other != task) {
            let writes = match self.containers.get(other).map(|c| &c.phase) {
                Some(ContainerPhase::Running { .. }) => true,
                Some(ContainerPhase::Created) => self
                    .flying
                    .iter()
                    .any(|f| f.task == *other && matches!(f.step, TaskStep::Start { .. })),
                Some(ContainerPhase::Ended(_)) | None => false,
            };
            let leaves = self.stopped.contains(other)
                || self.orders.tasks.get(other).is_none_or(|o| o.desired > Desired::Running);
            let shares = !volumes.is_disjoint(&self.volumes[&task]);
            assert!(!(writes && leaves && shares), "{task} starts while {other} writes");
        }
    }

    fn check_reports(&mut self) {
        for report in self.worker.reports() {
            let before = self.states.insert(report.task, report.state);
            let before = before.unwrap_or(TaskState::Assigned);
            let state = report.state;
            assert!(
                before == state || before.may_become(state, Owner::Agent),
                "{before} -> {state}"
            );
            let runs = matches!(
                self.containers.get(&report.task).map(|c| &c.phase),
                Some(ContainerPhase::Running { .. })
            );
            if state.is_terminal() && before != state {
                assert!(!runs, "{state} was reported while the process runs");
            }
        }
        for (task, starts) in &self.starts {
            assert!(*starts <= 1, "task {task} was started {starts} times");
        }
    }

    fn list(&mut self) {
        self.engine = true;
        self.worker.see_all(self.worker.mark(), self.containers.clone());
    }

    fn happen(&mut self, event: SimEvent) {
        match event {
            SimEvent::Plan => drop(self.plan()),
            SimEvent::End(index, end) => self.end(index, end),
            SimEvent::Dies(n, code) => {
                if let Some(c) = self.containers.get_mut(&task(n))
                    && matches!(c.phase, ContainerPhase::Running { .. })
                {
                    c.phase =
                        ContainerPhase::Ended(ContainerExit { code, ..ContainerExit::default() });
                    self.notice(n);
                }
            }
            SimEvent::Health(n, healthy) => {
                if let Some(c) = self.containers.get_mut(&task(n))
                    && let ContainerPhase::Running { health, .. } = &mut c.phase
                {
                    *health = if healthy {
                        ContainerHealth::Healthy
                    } else {
                        ContainerHealth::Unhealthy { output: String::new() }
                    };
                    self.notice(n);
                }
            }
            SimEvent::RemovedByHand(n) => {
                self.containers.remove(&task(n));
                self.notice(n);
            }
            SimEvent::EngineGoes => {
                self.stale = Some((self.worker.mark(), self.containers.clone()));
                self.engine = false;
                self.worker.engine_lost();
            }
            SimEvent::EngineComes => self.list(),
            SimEvent::LateList => {
                if let (true, Some((mark, list))) = (self.engine, self.stale.take()) {
                    self.worker.see_all(mark, list);
                }
            }
            SimEvent::Order(n, desired) => {
                let id = task(n);
                if !self.dropped.contains(&id) {
                    let entry = self.orders.tasks.entry(id).or_insert_with(|| order(id, desired));
                    entry.desired = entry.desired.max(desired);
                }
            }
            SimEvent::Drop(n) => {
                if self.orders.tasks.remove(&task(n)).is_some() {
                    self.dropped.insert(task(n));
                }
            }
            SimEvent::AgentRestarts => {
                // Steps in flight continue inside the engine.
                for effect in std::mem::take(&mut self.flying) {
                    if self.engine {
                        self.carry_out(&effect);
                    }
                }
                self.worker = Worker::new(WorkerLimits { starts: 2, pulls: 2 }, self.worker.keep());
                // The orders here are always those of a manager.
                self.worker.confirm();
                self.stale = None;
                if self.engine {
                    self.list();
                }
            }
            SimEvent::Time(ms) => self.now = self.now + Millis(ms),
        }
    }

    fn notice(&mut self, n: u128) {
        if self.engine {
            let mark = self.worker.mark();
            self.worker.see(mark, task(n), self.look(task(n)));
        }
    }

    /// Stops the faults; everything must converge to the orders.
    fn settle(&mut self) {
        self.list();
        for round in 0.. {
            assert!(round < 500, "does not come to rest");
            for c in self.containers.values_mut() {
                if let ContainerPhase::Running {
                    health: health @ ContainerHealth::Starting, ..
                } = &mut c.phase
                {
                    *health = ContainerHealth::Healthy;
                }
            }
            self.list();
            let plan = self.plan();
            let idle = self.flying.is_empty();
            while !self.flying.is_empty() {
                self.end(0, ExitCause::Well);
            }
            if idle && plan.effects.is_empty() {
                match plan.wake_at {
                    Some(at) => self.now = at,
                    None => break,
                }
            }
        }
        for (id, order) in &self.orders.tasks {
            let state = self.states[id];
            match order.desired {
                Desired::Ready => assert!(state >= TaskState::Ready, "{state}"),
                Desired::Running => assert!(state >= TaskState::Running, "{state}"),
                Desired::Draining => assert!(state >= TaskState::Draining, "{state}"),
                Desired::Shutdown => assert!(state.is_terminal(), "{state}"),
                Desired::Remove => {
                    assert_eq!(state, TaskState::Remove);
                    assert!(!self.containers.contains_key(id));
                }
            }
            if state.is_terminal() {
                let phase = self.containers.get(id).map(|c| &c.phase);
                assert!(!matches!(phase, Some(ContainerPhase::Running { .. })), "{state} but runs");
            }
        }
        self.orders.tasks.clear();
        for round in 0..100 {
            let plan = self.plan();
            let idle = self.flying.is_empty();
            while !self.flying.is_empty() {
                self.end(0, ExitCause::Well);
            }
            if idle && plan.effects.is_empty() && plan.wake_at.is_none() {
                break;
            }
            self.now = plan.wake_at.unwrap_or(self.now);
            assert!(round < 99, "does not come to rest without orders");
        }
        assert!(self.containers.is_empty(), "containers are left without orders");
        assert!(self.worker.is_empty(), "the worker remembers tasks without orders");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn worker_converges_and_starts_tasks_once_under_random_events(
        events in prop::collection::vec(event(), 0..120),
    ) {
        let mut host = SimHost::new();
        for event in events {
            host.happen(event);
        }
        host.settle();
    }

    #[test]
    fn shared_volumes_under_faults_have_one_writer_and_no_deadlock(
        volumes in prop::collection::vec(prop::collection::btree_set("[a-c]", 1..3), TASKS as usize),
        events in prop::collection::vec(event(), 0..120),
    ) {
        let mut host = SimHost::new();
        host.volumes = (0..TASKS).map(task).zip(volumes).collect();
        // Half of the tasks run, and the others are one order away from their start.
        for n in 0..TASKS {
            host.happen(SimEvent::Order(n, if n % 2 == 0 { Desired::Running } else { Desired::Ready }));
        }
        for _ in 0..3 * TASKS {
            host.happen(SimEvent::Plan);
            host.end(0, ExitCause::Well);
        }
        for event in events {
            host.happen(event);
        }
        // Managers end every drain after a time.
        for order in host.orders.tasks.values_mut().filter(|o| o.desired == Desired::Draining) {
            order.desired = Desired::Shutdown;
        }
        host.settle();
    }
}
