//! A phase in which a stack is deployed and rolled back: under faults, then without.

use model::Millis;
use model::api::{StackRequest, Verdict};
use model::object::{DeployOutcome, OperationKind, OperationPhase};
use orchestrator_core::State;
use orchestrator_core::admission::Logins;
use orchestrator_core::admission::stack::{self, DeployOptions, Prune, revisions};
use orchestrator_core::progress::judge;
use serde_json::json;

use super::automation::FIRST_FAULT;
use super::event::SimEvent;
use super::invariant;
use super::world::{Broken, SimCluster};

const STACK: &str = "shop";

impl SimCluster {
    pub(super) fn stacks_phase(&mut self) -> Result<(), Broken> {
        (self.breaking, self.client.keeps_answers) = (true, true);
        self.later(1, SimEvent::Fault(FIRST_FAULT));
        for _ in 0..12 {
            let migration = ["job:0", "job:0", "job:slow", "job:bad"][self.random.index(4)];
            let (request, rolls_back) = (self.stack_file(migration), self.random.once_in(4));
            self.deploy(&request, rolls_back)?;
            let pause = self.random.range(1, 3_000);
            self.run_operations(Millis(pause))?;
        }
        self.make_peace();
        self.settle(invariant::settled)?;
        let request = self.stack_file("job:0");
        // Ports are released, the stack is written, unused versions go; then nothing may be left.
        for _ in 0..6 {
            if self.deploy(&request, false)? {
                matches(self.managers.newest(), &request).map_err(broken)?;
                return self.await_verdicts();
            }
            self.settle(invariant::settled)?;
        }
        Err(broken("deploying the same stack again keeps changing it".to_owned()))
    }

    /// Once the stack has converged, every deploy gets a verdict, and the last one has served.
    fn await_verdicts(&mut self) -> Result<(), Broken> {
        for _ in 0..60 {
            let state = self.managers.newest();
            let mut services = stack::services_of(state, STACK).into_iter();
            let has_converged =
                services.all(|it| judge(state, it, self.now).verdict == Verdict::Converged);
            if !has_converged || deploys(state).all(|(phase, _)| phase.is_final()) {
                self.client.keeps_answers = false;
                return check_served(state).map_err(|why| ("verdict-correct".to_owned(), why));
            }
            self.run_operations(Millis::from_secs(1))?;
        }
        let open = self.managers.newest().all_operations().rfind(|it| !it.is_cleaned_up);
        Err(("liveness".to_owned(), format!("a deploy gets no verdict: {open:?}")))
    }

    /// Two or three services that swap their ports, with a config whose content changes. A migration
    /// with this image depends on the first, and the others on the migration.
    fn stack_file(&mut self, image: &str) -> StackRequest {
        let (count, shift) = (2 + self.random.index(2), self.random.index(3));
        let content = ["YQ==", "Yg==", "Yw=="][self.random.index(3)];
        let mode = if self.seed % 28 < 14 {
            json!({"Replicated": {"Replicas": 1}})
        } else {
            json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}})
        };
        let migration = json!({
            "Name": "shop_migrate",
            "TaskTemplate": {
                "ContainerSpec": {"Image": image, "Configs": [{"ConfigName": "shop_site"}]},
                "RestartPolicy": {"Condition": "on-failure"},
            },
            "Mode": mode,
            "DependsOn": [{"Service": "shop_0", "Condition": "service_healthy"}],
        });
        let services = (0..count).map(|number| {
            let awaited = json!({"Service": "shop_migrate", "Condition": "service_completed_successfully"});
            let depends_on = Vec::from_iter((number > 0).then_some(awaited));
            json!({
                "Name": format!("shop_{number}"),
                "DependsOn": depends_on,
                "TaskTemplate": {
                    "ContainerSpec": {"Image": "app:0", "Configs": [{"ConfigName": "shop_site"}]},
                    "Networks": [{"Target": "shop_net"}],
                },
                "Mode": {"Replicated": {"Replicas": self.random.range(1, 4)}},
                "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 18_000 + (number + shift) % count}]},
            })
        });
        let request = json!({
            "Networks": [{"Name": "shop_net"}],
            "Configs": [{"Name": "shop_site", "Data": content}],
            "Services": services.chain([migration]).collect::<Vec<_>>(),
        });
        serde_json::from_value(request).expect("a stack")
    }

    /// Proposes the next batch of a deploy or a rollback. True if there is nothing to do.
    fn deploy(&mut self, request: &StackRequest, rolls_back: bool) -> Result<bool, Broken> {
        let Some((state, context)) = self.admission() else { return Ok(false) };
        let options = DeployOptions { prune: Prune::All, ..DeployOptions::default() };
        let previous = state
            .stack(STACK)
            .and_then(|stack| revisions::last_served(state, stack, context.now).ok());
        let plan = match previous.filter(|_| rolls_back) {
            Some(target) => {
                stack::roll_back(state, STACK, target, Logins::default(), false, context)
            }
            None => stack::deploy(state, STACK, request, &options, context),
        };
        let plan = plan.map_err(|why| broken(format!("a valid stack was refused: {why}")))?;
        let Some(batch) = plan.batch else { return Ok(true) };
        self.submit(batch);
        Ok(false)
    }
}

/// The phase and the revision of each.
fn deploys(state: &State) -> impl Iterator<Item = (OperationPhase, u64)> {
    state.all_operations().filter_map(|it| match &it.spec.kind {
        OperationKind::Deploy(deploy) => Some((it.step.phase, deploy.revision)),
        _ => None,
    })
}

/// A deploy that has succeeded is a target for a rollback.
fn check_served(state: &State) -> Result<(), String> {
    let Some((OperationPhase::Done, number)) = deploys(state).last() else { return Ok(()) };
    match state.stack(STACK).and_then(|it| it.revision(number)?.outcome) {
        Some(DeployOutcome::Served) => Ok(()),
        other => {
            Err(format!("the deploy of revision {number} has succeeded, and that is {other:?}"))
        }
    }
}

fn broken(why: String) -> Broken {
    ("as-written".to_owned(), why)
}

/// The stack has exactly the services of the request, with their replicas, ports and content.
fn matches(state: &State, request: &StackRequest) -> Result<(), String> {
    let services = stack::services_of(state, STACK);
    if services.len() != request.services.len() {
        return Err(format!("the stack has {} services", services.len()));
    }
    for wanted in &request.services {
        let spec = &state.service_named(&wanted.name).ok_or("a deployed service is missing")?.spec;
        let configs = spec.task_template.container_spec.iter().flat_map(|c| &c.configs);
        let content = configs.filter_map(|it| Some(&state.config(it.config()?)?.spec.data));
        if (&spec.mode, &spec.endpoint_spec) != (&wanted.mode, &wanted.endpoint_spec)
            || content.ne([&request.configs[0].data])
        {
            return Err(format!("{} was deployed as {wanted:?}, it is {spec:?}", spec.name));
        }
    }
    Ok(())
}
