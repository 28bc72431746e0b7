//! A phase with probes: programs start slowly, turn unready and hang, under faults, then without.
//!
//! Each agent runs the real [`Prober`]; only the programs' answers are simulated.

use std::collections::BTreeMap;

use agent_core::probes::{ProbeOutcome, Prober};
use agent_core::worker::ProbeRecord;
use model::probe::ProbeKind;
use model::spec::ServiceSpec;
use model::{Millis, TaskId, Timestamp};
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

pub(super) const SERVICE: &str = "probed";
const ROUND: Millis = Millis(250);

/// The process of one task.
pub(super) struct Program {
    pub(super) listens_from: Timestamp,
    pub(super) is_unready: bool,
    pub(super) hangs: bool,
}

impl Program {
    pub(super) fn passes(&self, kind: ProbeKind, now: Timestamp) -> bool {
        self.listens_from <= now
            && !self.hangs
            && !(self.is_unready && kind == ProbeKind::Readiness)
    }
}

#[derive(Default)]
struct Probing {
    programs: BTreeMap<TaskId, Program>,
    /// By task and incarnation of its agent: counts do not survive a restart.
    probers: BTreeMap<(TaskId, u64), Prober>,
}

impl SimCluster {
    pub(super) fn probes_phase(&mut self) -> Result<(), Broken> {
        let spec = Box::new(self.probed_service());
        self.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
        self.until(self.now + Millis::from_secs(2))?;
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        let mut probing = Probing::default();
        for _ in 0..240 {
            if self.random.once_in(12) {
                self.disturb(&mut probing);
            }
            self.probe_round(&mut probing)?;
        }
        self.make_peace();
        probing.programs.values_mut().for_each(|program| program.is_unready = false);
        self.probe_until_settled(&mut probing)?;
        // Without faults, routing follows readiness exactly, in both directions.
        for is_unready in [true, false] {
            let programs = probing.programs.values_mut().step_by(2);
            programs.for_each(|program| program.is_unready = is_unready);
            self.probe_until_settled(&mut probing)?;
        }
        Ok(())
    }

    fn probed_service(&mut self) -> ServiceSpec {
        let labels = json!({
            "swarmctl.probe.startup.http": "80",
            "swarmctl.probe.startup.start_period": "20s",
            "swarmctl.probe.readiness.http": "80/ready",
            "swarmctl.probe.readiness.interval": "500ms",
            "swarmctl.probe.liveness.tcp": "80",
            "swarmctl.probe.liveness.interval": "1s",
        });
        let order = ["stop-first", "start-first"][self.random.index(2)];
        let spec = json!({
            "Name": SERVICE,
            "TaskTemplate": {"ContainerSpec": {"Image": "app:0", "Labels": labels}},
            "Mode": {"Replicated": {"Replicas": 4}},
            "UpdateConfig": {"Parallelism": 2, "Order": order, "FailureAction": "continue"},
            "EndpointSpec": {"Ports": [{"TargetPort": 80}]},
        });
        serde_json::from_value(spec).expect("a spec")
    }

    /// Restarts the service, or changes how one of its programs answers.
    fn disturb(&mut self, probing: &mut Probing) {
        let (choice, position) = (self.random.index(8), self.random.index(4));
        let state = self.managers.newest();
        let Some(service) = state.service_named(SERVICE) else { return };
        let running = state.tasks_of(service.id).filter(|task| !task.status.state.is_terminal());
        let task = running.map(|task| task.id).nth(position);
        match (choice, task.and_then(|task| probing.programs.get_mut(&task))) {
            (0, _) => {
                let (id, version) = (service.id, service.meta.version);
                let mut spec = ServiceSpec::clone(&service.spec);
                spec.task_template.force_update += 1;
                let (change, registry_auth) =
                    (ServiceChange::Spec(Box::new(spec)), RegistryAuth::Keep);
                self.ask(Command::UpdateService { id, version, change, registry_auth });
            }
            (1 | 2, Some(program)) => program.hangs = true,
            (_, Some(program)) => program.is_unready = !program.is_unready,
            (_, None) => {}
        }
    }

    fn probe_until_settled(&mut self, probing: &mut Probing) -> Result<(), Broken> {
        let end = self.now + Millis::from_secs(300);
        loop {
            self.probe_round(probing)?;
            match invariant::probes_settled(self, &probing.programs) {
                Err(_) if self.now < end => {}
                outcome => return outcome,
            }
        }
    }

    fn probe_round(&mut self, probing: &mut Probing) -> Result<(), Broken> {
        self.until(self.now + ROUND)?;
        for host in 0..self.hosts.len() {
            if self.hosts[host].up && self.hosts[host].paused_until <= self.now {
                self.probe(host, probing)?;
            }
        }
        invariant::after_probes(self, &probing.programs)
    }

    fn probe(&mut self, host: usize, probing: &mut Probing) -> Result<(), Broken> {
        let known = &mut self.hosts[host];
        let (time, mut changed) = (known.time(self.now), Vec::new());
        for (task, _, record) in known.worker.to_probe() {
            let order = known.orders.as_ref().and_then(|orders| orders.tasks.get(&task));
            let Some(container) = order.and_then(|order| order.spec.container_spec.as_ref()) else {
                continue;
            };
            let program = probing.programs.entry(task).or_insert_with(|| Program {
                listens_from: self.now + Millis(self.random.range(0, 6_000)),
                is_unready: false,
                hangs: false,
            });
            let prober = probing.probers.entry((task, known.life)).or_insert_with(|| {
                let probes = model::probe::parse(&container.labels).expect("valid");
                Prober::new(probes, record.status.clone())
            });
            while let Some((kind, _)) = prober.take_due(time) {
                let outcome =
                    if !known.engine.runs(task) || self.breaking && self.random.once_in(20) {
                        ProbeOutcome::Fault("no network namespace".to_owned())
                    } else if program.passes(kind, self.now) {
                        ProbeOutcome::Passed
                    } else {
                        ProbeOutcome::Failed("connection refused".to_owned())
                    };
                prober.finish(kind, outcome, time);
            }
            if *prober.status() != record.status {
                changed
                    .push((task, ProbeRecord { pid: record.pid, status: prober.status().clone() }));
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        changed.into_iter().for_each(|(task, record)| known.worker.probed(task, record));
        self.drive(host)
    }
}
