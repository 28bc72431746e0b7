//! A phase in which services with one disruption budget are restarted, moved and drained together:
//! under faults, then without.

use model::Millis;
use model::spec::{Availability, NodeSpec, ServiceSpec};
use orchestrator_core::command::{Command, RegistryAuth, ServiceChange};
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

/// Names and replicas. One of all their slots may be unavailable.
pub(super) const MEMBERS: [(&str, usize); 3] = [("quorum1", 1), ("quorum2", 1), ("quorum3", 3)];

impl SimCluster {
    pub(super) fn quorum_phase(&mut self) -> Result<(), Broken> {
        for (name, replicas) in MEMBERS {
            let order = ["stop-first", "stop-first", "start-first"][self.random.index(3)];
            let spec = json!({
                "Name": name,
                "Labels": {"swarmctl.disruption-budget.group": "quorum"},
                "TaskTemplate": {"ContainerSpec": {"Image": "app:0"}},
                "Mode": {"Replicated": {"Replicas": replicas}},
                "UpdateConfig": {"Parallelism": 2, "Order": order, "FailureAction": "continue"},
            });
            let spec = serde_json::from_value(spec).expect("a spec");
            self.ask(Command::CreateService { spec, registry_auth: None, is_held: false });
        }
        self.until(self.now + Millis::from_secs(5))?;
        (self.breaking, self.client.activate) = (true, false);
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        for _ in 0..6 {
            for (name, _) in MEMBERS {
                if let Some(command) = self.disruption_of(name) {
                    self.ask(command);
                }
            }
            let pause = self.random.range(1, 10_000);
            self.until(self.now + Millis(pause))?;
        }
        self.client.activate = true;
        self.make_peace();
        self.settle(invariant::all_active_and_settled)
    }

    fn disruption_of(&mut self, name: &str) -> Option<Command> {
        let choice = self.random.index(6);
        let state = self.managers.newest();
        let service = state.service_named(name)?;
        let mut serving = state.tasks_of(service.id).filter(|task| task.status.serves());
        Some(match choice {
            0 => {
                let node = state.node(serving.next()?.node?)?;
                let spec =
                    Box::new(NodeSpec { availability: Availability::Drain, ..node.spec.clone() });
                Command::UpdateNode { id: node.id, version: node.meta.version, spec }
            }
            1 => Command::MoveTasks { tasks: serving.map(|task| task.id).collect() },
            _ => {
                let mut spec = ServiceSpec::clone(&service.spec);
                spec.task_template.force_update += 1;
                Command::UpdateService {
                    id: service.id,
                    version: service.meta.version,
                    change: ServiceChange::Spec(Box::new(spec)),
                    registry_auth: RegistryAuth::Keep,
                }
            }
        })
    }
}
