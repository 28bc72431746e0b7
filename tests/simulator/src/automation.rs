//! A phase with a schedule, autoscaling and automatic rebalancing: under faults, then without.

use model::api::UsageSample;
use model::automation::REBALANCE_LABEL;
use model::spec::ServiceSpec;
use model::wire::agent_call::NodeUsage;
use model::{Millis, NodeId, TaskState};
use orchestrator_core::State;
use orchestrator_core::automation::Autoscaler;
use orchestrator_core::command::Command;
use serde_json::json;

use super::controllers::TICK;
use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

/// Above the numbers of the first phase's faults.
pub(super) const FIRST_FAULT: u64 = 1_000_000;

impl SimCluster {
    pub(super) fn automation_phase(&mut self) -> Result<(), Broken> {
        self.label_cluster(REBALANCE_LABEL, "true");
        for spec in self.automated_services() {
            self.ask(Command::CreateService {
                spec: Box::new(spec),
                registry_auth: None,
                is_held: false,
            });
        }
        self.until(self.now + Millis::from_secs(2))?;
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        for _ in 0..3 {
            let load = self.random.range(0, 16);
            self.under_load(load, None, 3)?;
        }
        self.make_peace();
        let load = self.random.range(0, 16);
        self.under_load(load, None, 2)?;
        let mut rounds = 0;
        while let Err(broken) = invariant::automation_settled(self, load) {
            rounds += 1;
            if rounds > 90 {
                return Err(broken);
            }
            self.under_load(load, None, 1)?;
        }
        if self.seed.is_multiple_of(5) {
            self.overheat(load)?;
        }
        self.label_cluster(REBALANCE_LABEL, "false");
        Ok(())
    }

    /// A node is saturated for longer than tasks must have run before they move.
    fn overheat(&mut self, load: u64) -> Result<(), Broken> {
        let state = self.managers.newest();
        let scaled = state.service_named("autoscaled").map(|service| service.id);
        let mut tasks = scaled.into_iter().flat_map(|id| state.tasks_of(id));
        let hot = tasks.find(|task| task.status.serves()).and_then(|task| task.node);
        drop(tasks);
        // Half an hour of runs would only cost time.
        if let Some(id) = state.service_named("scheduled").map(|job| job.id) {
            self.ask(Command::RemoveService { id });
        }
        self.under_load(load, hot, 200)?;
        invariant::scaling_settled(self, load)
    }

    pub(super) fn label_cluster(&mut self, label: &str, value: &str) {
        let Some(cluster) = self.managers.newest().cluster().cloned() else { return };
        let mut spec = cluster.spec.clone();
        spec.labels.insert(label.to_owned(), value.to_owned());
        self.ask(Command::update_cluster(cluster.meta.version, spec));
    }

    fn automated_services(&mut self) -> [ServiceSpec; 3] {
        let overlap = ["skip", "queue", "replace"][self.random.index(3)];
        let image = ["job:0", "job:slow"][self.random.index(2)];
        let mode = ["ReplicatedJob", "GlobalJob"][self.random.index(2)];
        let order = ["stop-first", "start-first"][self.random.index(2)];
        let app = json!({"ContainerSpec": {"Image": "app:0"}, "Resources": {"Limits": {"NanoCPUs": 2_000_000_000}}});
        let specs = [
            json!({
                "Name": "scheduled",
                "Labels": {"swarmctl.schedule.cron": "*/10 * * * * *", "swarmctl.schedule.overlap": overlap},
                "TaskTemplate": {"ContainerSpec": {"Image": image}},
                "Mode": {mode: {}},
            }),
            json!({
                "Name": "autoscaled",
                "Labels": {
                    "swarmctl.autoscale.min": "2",
                    "swarmctl.autoscale.max": "10",
                    "swarmctl.autoscale.cpu": "50%",
                    "swarmctl.autoscale.up_after": "10s",
                    "swarmctl.autoscale.down_after": "30s",
                },
                "TaskTemplate": app,
            }),
            json!({
                "Name": "spread",
                "TaskTemplate": app,
                "Mode": {"Replicated": {"Replicas": 12}},
                "UpdateConfig": {"Parallelism": 2, "Order": order},
            }),
        ];
        let mut specs: [ServiceSpec; 3] =
            specs.map(|spec| serde_json::from_value(spec).expect("a spec"));
        if self.seed % 3 == 1 && self.managers.newest().level() >= model::FeatureLevel::V3 {
            specs[0].labels.insert("swarmctl.schedule.timeout".to_owned(), "3s".to_owned());
        }
        specs
    }

    /// The tasks of the autoscaled service share `load` cores; its target is one for each.
    fn under_load(&mut self, load: u64, hot: Option<NodeId>, rounds: u64) -> Result<(), Broken> {
        for _ in 0..rounds * Autoscaler::INTERVAL.0 / TICK.0 {
            self.until(self.now + TICK)?;
            let elapsed = self.elapsed_ms() as f32;
            let usage = |state: &State, node| {
                let mut usage = NodeUsage::default();
                // Each sample must differ from the last.
                usage.host.memory = elapsed;
                usage.host.cpu = if hot == Some(node) { f32::MAX } else { 0.0 };
                let Some(service) = state.service_named("autoscaled") else { return usage };
                let running =
                    || state.tasks_of(service.id).filter(|t| t.status.state == TaskState::Running);
                let used = UsageSample {
                    cpu: load as f32 / running().count() as f32,
                    ..UsageSample::default()
                };
                usage
                    .tasks
                    .extend(running().filter(|t| t.node == Some(node)).map(|t| (t.id, used)));
                usage
            };
            self.control(usage, |_| Default::default());
        }
        Ok(())
    }
}
