//! A phase with a schedule, autoscaling and automatic rebalancing: under faults, then without.

use model::api::UsageSample;
use model::automation::REBALANCE_LABEL;
use model::spec::ServiceSpec;
use model::wire::agent_call::NodeUsage;
use model::{Millis, TaskState};
use orchestrator_core::automation::Autoscaler;
use orchestrator_core::command::{Batch, Command};
use serde_json::json;

use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

/// Above the numbers of the first phase's faults.
pub(super) const FIRST_FAULT: u64 = 1_000_000;

impl SimCluster {
    pub(super) fn automation_phase(&mut self) -> Result<(), Broken> {
        self.set_rebalancing(true);
        for spec in self.automated_services() {
            self.ask(Command::CreateService { spec: Box::new(spec), registry_auth: None });
        }
        self.until(self.now + Millis::from_secs(2))?;
        self.breaking = true;
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        let mut autoscaler = (0, Autoscaler::default());
        for _ in 0..3 {
            let load = self.random.range(0, 16);
            self.under_load(&mut autoscaler, load, 3)?;
        }
        self.make_peace();
        let load = self.random.range(0, 16);
        self.under_load(&mut autoscaler, load, 2)?;
        let mut rounds = 0;
        while let Err(broken) = invariant::automation_settled(self, load) {
            rounds += 1;
            if rounds > 90 {
                return Err(broken);
            }
            self.under_load(&mut autoscaler, load, 1)?;
        }
        self.set_rebalancing(false);
        Ok(())
    }

    fn set_rebalancing(&mut self, on: bool) {
        let Some(cluster) = self.managers.newest().cluster().cloned() else { return };
        let mut spec = cluster.spec.clone();
        spec.labels.insert(REBALANCE_LABEL.to_owned(), on.to_string());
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
        specs.map(|spec| serde_json::from_value(spec).expect("a spec"))
    }

    /// The tasks of the autoscaled service share `load` cores; its target is one for each.
    fn under_load(
        &mut self,
        (term, autoscaler): &mut (u64, Autoscaler),
        load: u64,
        rounds: u32,
    ) -> Result<(), Broken> {
        for _ in 0..rounds {
            self.until(self.now + Autoscaler::INTERVAL)?;
            let Some((leader, state)) = self.managers.leading() else { continue };
            let Some(service) = state.service_named("autoscaled") else { continue };
            if *term != leader.term {
                (*term, *autoscaler) = (leader.term, Autoscaler::default());
            }
            let running =
                || state.tasks_of(service.id).filter(|t| t.status.state == TaskState::Running);
            let used = UsageSample {
                cpu: load as f32 / running().count() as f32,
                ..UsageSample::default()
            };
            let nodes = Autoscaler::nodes(state).into_iter();
            let responses = nodes.filter(|node| leader.sessions.contains_key(node)).map(|node| {
                let mut usage = NodeUsage::default();
                usage.host.memory = self.elapsed_ms() as f32;
                usage
                    .tasks
                    .extend(running().filter(|t| t.node == Some(node)).map(|t| (t.id, used)));
                (node, usage)
            });
            for command in autoscaler.observe(state, responses.collect(), self.now + leader.ahead) {
                self.propose_as_leader(Batch { commands: vec![command], base: None });
            }
        }
        Ok(())
    }
}
