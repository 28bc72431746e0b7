//! The simulated users: their random requests, and the writes acknowledged to them.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{Node, NodeState, RolloutState, Service, Slot};
use model::reason::Reason;
use model::spec::{
    Availability, ConfigSpec, LOCAL_VOLUMES_LABEL, ModeKind, NetworkSpec, NodeSpec, Role,
    SecretSpec, ServiceMode, ServiceSpec,
};
use model::{Desired, Millis, NodeId, ServiceId, Timestamp};
use orchestrator_core::State;
use orchestrator_core::admission::{Admitted, Context, Refusal, Request, admit};
use orchestrator_core::command::{Command, Force, RegistryAuth, Response, ServiceChange};

use super::event::SimEvent;
use super::habits::Services;
use super::managers::Origin;
use super::random::Random;
use super::services::{new_service, otherwise, shown};
use super::world::SimCluster;

/// The users' state.
#[derive(Default)]
pub struct SimClient {
    number: u64,
    /// Creations without an answer yet.
    asked: BTreeSet<u64>,
    /// The cluster's responses, for callers that wait for them.
    pub(super) answers: BTreeMap<u64, Result<Response, Refusal>>,
    /// The service that the next wish is about, too.
    dwell: Option<ServiceId>,
    /// The next request is about a node, to race with a plan in flight.
    node_next: bool,
    /// The next request is to remove a secret that a service no longer uses.
    tidies: bool,
    /// A node that is maintained: it is to take tasks again soon.
    pub(super) maintained: Option<NodeId>,
    /// Services whose creation was acknowledged and whose removal was never requested.
    pub(super) promised: BTreeSet<ServiceId>,
    /// No new wishes, only repairs.
    pub(super) peace: bool,
    /// Every node takes tasks again.
    pub(super) activate: bool,
    /// Removes everything.
    pub(super) removing: bool,
    /// Keeps responses for a caller to read.
    pub(super) keeps_answers: bool,
}

impl SimClient {
    pub(super) fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    /// The cluster answered.
    pub(super) fn answered(&mut self, number: u64, answer: Result<Response, Refusal>) {
        if self.asked.remove(&number)
            && let Ok(Response::Created { id, .. }) = &answer
        {
            self.promised.insert(ServiceId(*id));
        }
        if self.keeps_answers {
            self.answers.insert(number, answer);
        }
    }

    /// The request will never get a response.
    pub(super) fn unknown(&mut self, number: u64) {
        self.asked.remove(&number);
    }
}

/// The most services at a time.
const SERVICES: usize = 6;

/// Where the ranges of wishes end, see [`SimCluster::choose`].
pub(super) const KINDS: &[u64] = &[34, 56, 65, 72, 80, 86, 88, 89, 92, 100];

impl SimCluster {
    /// Submits a request. Returns the number that identifies its response; `None` without a leader.
    pub(super) fn ask(&mut self, request: impl Into<Request>) -> Option<u64> {
        let (state, context) = self.admission()?;
        match admit(state, request.into(), context) {
            Ok((admitted, _)) => self.submit(admitted),
            Err(refusal) => {
                let number = self.client.next_number();
                self.client.answered(number, Err(refusal));
                Some(number)
            }
        }
    }

    /// What the leader admits requests against.
    pub(super) fn admission(&self) -> Option<(&State, Context)> {
        let (leader, state) = self.managers.leading()?;
        Some((state, Context::simulated(self.now + leader.ahead)))
    }

    /// Proposes what was admitted. The response is that to its first command.
    pub(super) fn submit(&mut self, admitted: Admitted) -> Option<u64> {
        let (number, batch) = (self.client.next_number(), admitted.into_batch());
        if let [Command::CreateService { .. }, ..] = batch.commands[..] {
            self.client.asked.insert(number);
        }
        for command in &batch.commands {
            if let Command::RemoveService { id } = command {
                self.client.promised.remove(id);
            }
        }
        self.propose(batch, Origin::Client(number)).then_some(number)
    }

    /// The users want something, then something else in a while.
    pub(super) fn image_request(&mut self, image_request: u64) {
        if self.client.peace {
            return;
        }
        let number = image_request * 2;
        let mut chance = Random::of_act(self.seed, number);
        // Some change their mind at once.
        let again = chance.chance(self.habits.hurry);
        let wait = match image_request {
            0..GROUNDWORK => chance.range(10, 150),
            _ if again => chance.range(5, 400),
            _ => chance.range(200, 4_000) * self.pace(),
        };
        self.later(wait, SimEvent::UserRequest(image_request + 1));
        if !self.admits(number) {
            return;
        }
        if let Some((mut command, mut what)) = self.choose(&mut chance, image_request) {
            if let Command::UpdateService { version, .. } | Command::UpdateNode { version, .. } =
                &mut command
                && chance.chance(5)
            {
                version.0 -= 1;
                what.push_str(", based on a stale version");
            }
            let drops_secrets = match &command {
                Command::UpdateService { change: ServiceChange::Spec(spec), .. } => {
                    let container = spec.task_template.container_spec.as_ref();
                    container.is_some_and(|c| is_ill(&c.image) && c.secrets.is_empty())
                }
                _ => false,
            };
            self.client.tidies = drops_secrets && chance.chance(50);
            self.client.dwell = match &command {
                Command::UpdateService { id, .. } if again && chance.chance(70) => Some(*id),
                _ => None,
            };
            if let Command::UpdateNode { id, spec, .. } = &command
                && spec.availability != Availability::Active
                && chance.chance(60)
            {
                self.client.maintained = Some(*id);
            }
            self.client.node_next = again && chance.chance(40);
            self.note_act(number, what);
            self.ask(command);
        }
    }

    fn choose(&mut self, chance: &mut Random, image_request: u64) -> Option<(Command, String)> {
        let (_, state) = self.managers.leading()?;
        if let Some(first) = groundwork(state, image_request) {
            return Some(first);
        }
        let services: Vec<_> = state.services().filter(|s| s.removed.is_none()).cloned().collect();
        let action = self.habits.users.spin(chance);
        if std::mem::take(&mut self.client.tidies) {
            let uses = |service: &Service, name: &str| {
                let container = service.spec.task_template.container_spec.iter();
                let mut secrets = container.flat_map(|c| &c.secrets);
                secrets.any(|secret| secret.secret_name == name)
            };
            let unused = |name: &&str| !services.iter().any(|service| uses(service, name));
            return ["secret0", "secret1"]
                .into_iter()
                .find(unused)
                .and_then(|name| remove_secret(state, name));
        }
        if chance.chance(50)
            && let Some(node) = self.client.maintained.take().and_then(|id| state.node(id))
        {
            return Some(activate(node));
        }
        let dwelt_on = services.iter().find(|s| self.client.dwell == Some(s.id));
        if std::mem::take(&mut self.client.node_next) {
            return change_node(chance, state);
        }
        if let Some(service) = dwelt_on {
            return change_service(chance, &self.habits.services, service, action % 72);
        }
        // Operators of large clusters quickly fix a service that fails on every host.
        if self.pace() > 1
            && let Some(service) = services.iter().find(|s| fails_everywhere(s))
            && chance.chance(60)
        {
            return Some(mend(service));
        }
        if services.is_empty() || (services.len() < SERVICES && chance.chance(25)) {
            let others: Vec<&str> = services.iter().map(|s| s.spec.name.as_str()).collect();
            let spec = Box::new(new_service(chance, &self.habits.services, image_request, &others));
            let what = format!("create service {}: {}", spec.name, shown(&spec));
            return Some((
                Command::CreateService { spec, registry_auth: None, is_held: false },
                what,
            ));
        }
        let service = &services[chance.index(services.len())];
        match action {
            0..86 => change_service(chance, &self.habits.services, service, action),
            86..88 => remove_node(state),
            88 => remove_thing(chance, state),
            89..92 => {
                // The request of a rebalance.
                let tasks: Vec<_> = state.tasks_of(service.id).map(|t| t.id).collect();
                let tasks: Vec<_> = tasks.into_iter().filter(|_| chance.chance(40)).collect();
                let what = format!("move {} tasks of {}", tasks.len(), service.spec.name);
                Some((Command::MoveTasks { tasks }, what))
            }
            _ => change_node(chance, state),
        }
    }

    /// Users repair what was broken on purpose, or remove everything.
    pub(super) fn users_fix(&mut self) {
        self.later(1_000, SimEvent::Repair);
        let Some((_, state)) = self.managers.leading() else { return };
        let commands = if self.client.removing { removals(state) } else { self.repairs(state) };
        for command in commands {
            self.ask(command);
        }
    }

    /// Fixes every image, unblocks every rollout, and optionally activates every node.
    fn repairs(&self, state: &State) -> Vec<Command> {
        let time = self.managers.leader.as_ref().map_or(self.now, |l| self.now + l.ahead);
        let mut commands = Vec::new();
        for node in state.nodes() {
            let idle = node.spec.availability != Availability::Active && self.client.activate;
            if idle {
                commands.push(activate(node).0);
            }
            // A host that joined again under another name left this one behind.
            if !self.hosts.iter().any(|h| h.node == node.id)
                && matches!(node.status.state, NodeState::Down | NodeState::Disconnected)
            {
                let (id, version) = (node.id, node.meta.version);
                // It may have been promoted as it left, and no manager can be removed.
                commands.push(if node.spec.role == Role::Manager {
                    let spec = NodeSpec { role: Role::Worker, ..node.spec.clone() };
                    Command::UpdateNode { id, version, spec: Box::new(spec) }
                } else {
                    Command::RemoveNode { id, force: Force::Yes }
                });
            }
        }
        for service in state.services().filter(|s| s.removed.is_none()) {
            let image = image_of(&service.spec);
            let paused = service.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Paused);
            // On a paused node nothing starts again, however often it is requested.
            let takes = |node: NodeId| {
                state.node(node).is_some_and(|n| n.spec.availability != Availability::Pause)
            };
            let given_up = state.tasks_of(service.id).any(|t| {
                let exhausted = matches!(t.waiting, Some(Reason::RestartsExhausted { .. }));
                exhausted && !matches!(t.slot, Slot::Node(node) if !takes(node))
            });
            // Outside the stack, a dependency may be one that no node can ever run.
            if service.spec.stack().is_none()
                && orchestrator_core::dependencies::blocked(state, service).is_some()
            {
                let mut spec = (*service.spec).clone();
                // Not emptied: admission takes that for a client that drops the field.
                spec.depends_on = vec![model::spec::Dependency {
                    service: "nothing".to_owned(),
                    optional: true,
                    ..Default::default()
                }];
                commands.push(update(service, ServiceChange::Spec(Box::new(spec))));
                continue;
            }
            if self.awaits_choice_of_copy(state, service) {
                // Choosing one would take the others from the global service that has written them.
                let mut spec = (*service.spec).clone();
                spec.labels.insert(LOCAL_VOLUMES_LABEL.to_owned(), "move".to_owned());
                commands.push(update(service, ServiceChange::Spec(Box::new(spec))));
                continue;
            }
            if is_ill(&image) || paused || (given_up && !is_advancing(state, service, time)) {
                let mut spec = (*service.spec).clone();
                if let Some(container) = &mut spec.task_template.container_spec {
                    let good = if image.starts_with("job:") { "job:0" } else { "app:mended" };
                    good.clone_into(&mut container.image);
                }
                spec.task_template.force_update += 1;
                commands.push(update(service, ServiceChange::Spec(Box::new(spec))));
            }
        }
        commands
    }
}

/// An update is working through the slots. Another would only make it start over.
fn is_advancing(state: &State, service: &Service, time: Timestamp) -> bool {
    let delay = Millis::from_nanos(service.spec.effective_update().delay);
    service.rollout.as_ref().is_some_and(|r| r.state == RolloutState::Running)
        && state.tasks_of(service.id).any(|task| {
            task.template == service.template
                && task.desired <= Desired::Running
                && task.node.is_some()
                && !task.status.state.is_terminal()
                && !matches!(task.waiting, Some(Reason::Dependency { .. }))
                && task.status.running_since.is_none_or(|at| at + delay + Millis(1_000) > time)
        })
}

/// It never starts, or ends by itself sooner or later.
fn is_ill(image: &str) -> bool {
    [":bad", ":flaky", ":missing", ":refused"].iter().any(|end| image.ends_with(end))
}

fn fails_everywhere(service: &Service) -> bool {
    let everywhere = matches!(service.spec.mode.kind(), ModeKind::Global);
    everywhere && is_ill(&image_of(&service.spec))
}

/// A good image, everywhere at once.
fn mend(service: &Service) -> (Command, String) {
    let mut spec = (*service.spec).clone();
    if let Some(container) = &mut spec.task_template.container_spec {
        "app:mended".clone_into(&mut container.image);
    }
    let mut config = spec.effective_update();
    config.parallelism = 0;
    spec.update_config = Some(config);
    let what = format!("repair {}", spec.name);
    (update(service, ServiceChange::Spec(Box::new(spec))), what)
}

fn image_of(spec: &ServiceSpec) -> String {
    spec.task_template.container_spec.as_ref().map(|c| c.image.clone()).unwrap_or_default()
}

fn update(service: &Service, change: ServiceChange) -> Command {
    let (id, version) = (service.id, service.meta.version);
    Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep }
}

fn removals(state: &State) -> Vec<Command> {
    let services = state.services().filter(|s| s.removed.is_none());
    let mut commands: Vec<Command> =
        services.map(|s| Command::RemoveService { id: s.id }).collect();
    if commands.is_empty() {
        let networks = state.networks().filter(|n| n.removed.is_none() && !n.spec.ingress);
        commands.extend(networks.map(|n| Command::RemoveNetwork { id: n.id }));
        commands.extend(state.secrets().map(|s| Command::RemoveSecret { id: s.id }));
        commands.extend(state.configs().map(|c| Command::RemoveConfig { id: c.id }));
    }
    commands
}

/// The first requests create the objects that services use, in quick succession.
const GROUNDWORK: u64 = 7;

/// Networks, secrets and a config that services use.
fn groundwork(state: &State, image_request: u64) -> Option<(Command, String)> {
    for number in 0..4 {
        let name = format!("net{number}");
        if state.network_named(&name).is_some() {
            continue;
        }
        // The last has few addresses.
        let spec = match number {
            3 => format!(
                r#"{{"Name":"{name}","IPAM":{{"Config":[{{"Subnet":"10.99.{}.0/28"}}]}}}}"#,
                image_request % 250
            ),
            _ => format!(r#"{{"Name":"{name}"}}"#),
        };
        let spec: NetworkSpec = serde_json::from_str(&spec).expect("a network");
        let what = format!("create network {}", spec.name);
        return Some((Command::CreateNetwork { spec: Box::new(spec) }, what));
    }
    for name in ["secret0", "secret1"] {
        if state.secret_named(name).is_some() {
            continue;
        }
        let what = format!("create secret {name}");
        let (name, data) = (name.to_owned(), "c2VjcmV0".to_owned());
        let spec = SecretSpec { name, data, ..SecretSpec::default() };
        return Some((Command::CreateSecret { spec: Box::new(spec) }, what));
    }
    if state.configs().len() == 0 {
        let name = "config0".to_owned();
        let spec = ConfigSpec { name, data: "Y29uZmln".to_owned(), ..ConfigSpec::default() };
        let what = "create config config0".to_owned();
        return Some((Command::CreateConfig { spec: Box::new(spec) }, what));
    }
    None
}

fn change_service(
    chance: &mut Random,
    often: &Services,
    service: &Service,
    action: u64,
) -> Option<(Command, String)> {
    let name = &service.spec.name;
    let mut spec = (*service.spec).clone();
    let what = match action {
        0..34 => {
            spec.mode.replicated.as_ref()?;
            let replicas = chance.range(0, 8);
            spec.mode = ServiceMode::replicated(replicas);
            format!("scale {name} to {replicas}")
        }
        34..56 => {
            if service.job.is_some() {
                // Another run of it, maybe in the middle of this one.
                spec.task_template.force_update += 1;
                let what = format!("run {name} again");
                return Some((update(service, ServiceChange::Spec(Box::new(spec))), what));
            }
            let image = match chance.range(0, 20) {
                _ if !chance.chance(often.ill_updates) => format!("app:{}", chance.range(0, 5)),
                0..10 => "app:bad".to_owned(),
                10..14 => "app:flaky".to_owned(),
                14..17 => "app:missing".to_owned(),
                _ => "app:refused".to_owned(),
            };
            let mut config = spec.effective_update();
            config.parallelism = chance.range(0, 3);
            config.failure_action = ["pause", "continue", "rollback"][chance.index(3)].to_owned();
            config.delay = i64::try_from(chance.range(0, 3)).unwrap_or(0) * 1_000_000_000;
            config.monitor = i64::try_from(chance.range(0, 3)).unwrap_or(0) * 1_500_000_000;
            config.max_failure_ratio = [0.0, 0.0, 0.3][chance.index(3)];
            let what = format!(
                "update {name} to {image}, {} at a time, {} s apart, on failure {}",
                config.parallelism,
                config.delay / 1_000_000_000,
                config.failure_action
            );
            if let Some(container) = &mut spec.task_template.container_spec {
                if is_ill(&image) && chance.chance(30) {
                    // It could go back only to a spec with secrets that a user may remove.
                    container.secrets.clear();
                }
                container.image = image;
            }
            spec.update_config = Some(config);
            what
        }
        56..65 => {
            let (spec, what) = otherwise(chance, service)?;
            return Some((update(service, ServiceChange::Spec(Box::new(spec))), what));
        }
        65..72 => {
            let what = format!("roll {name} back");
            return Some((update(service, ServiceChange::Rollback), what));
        }
        72..80 => {
            spec.task_template.force_update += 1;
            format!("update {name} by force")
        }
        _ => {
            let what = format!("remove {name}");
            return Some((Command::RemoveService { id: service.id }, what));
        }
    };
    Some((update(service, ServiceChange::Spec(Box::new(spec))), what))
}

/// The node takes tasks again.
fn activate(node: &Node) -> (Command, String) {
    let spec = NodeSpec { availability: Availability::Active, ..node.spec.clone() };
    let (id, version) = (node.id, node.meta.version);
    let what = format!("{} takes tasks again", node.description.hostname);
    (Command::UpdateNode { id, version, spec: Box::new(spec) }, what)
}

fn change_node(chance: &mut Random, state: &State) -> Option<(Command, String)> {
    let nodes: Vec<_> = state.nodes().collect();
    let node = nodes[chance.index(nodes.len())];
    let mut spec = node.spec.clone();
    let (id, version) = (node.id, node.meta.version);
    match chance.range(0, 100) {
        0..20 => {
            let zone = if spec.labels.get("zone").is_some_and(|z| z == "a") { "b" } else { "a" };
            spec.labels.insert("zone".to_owned(), zone.to_owned());
            let what = format!("{} is in zone {zone}", node.description.hostname);
            return Some((Command::UpdateNode { id, version, spec: Box::new(spec) }, what));
        }
        // One that has left cannot be removed as a manager.
        20..35 if node.status.state != NodeState::Disconnected => {
            let managers = nodes.iter().filter(|n| n.spec.role == Role::Manager).count();
            spec.role = match spec.role {
                Role::Worker => Role::Manager,
                // At least one node must remain.
                Role::Manager if managers > 2 => Role::Worker,
                Role::Manager => return None,
            };
            let what = format!("make {} a {:?}", node.description.hostname, spec.role);
            return Some((Command::UpdateNode { id, version, spec: Box::new(spec) }, what));
        }
        _ => {}
    }
    spec.availability =
        [Availability::Active, Availability::Active, Availability::Drain, Availability::Pause]
            [chance.index(4)];
    let what = format!("set {} to {:?}", node.description.hostname, spec.availability);
    Some((Command::UpdateNode { id, version, spec: Box::new(spec) }, what))
}

/// A worker that is down is removed; when its host comes back it has to join again.
fn remove_node(state: &State) -> Option<(Command, String)> {
    let gone =
        state.nodes().find(|n| n.status.state == NodeState::Down && n.spec.role == Role::Worker)?;
    let what = format!("remove node {}", gone.description.hostname);
    Some((Command::RemoveNode { id: gone.id, force: Force::No }, what))
}

fn remove_secret(state: &State, name: &str) -> Option<(Command, String)> {
    let id = state.secret_named(name)?.id;
    Some((Command::RemoveSecret { id }, format!("remove {name}")))
}

/// A network or secret that may be in use; then it stays.
fn remove_thing(chance: &mut Random, state: &State) -> Option<(Command, String)> {
    if chance.chance(50) {
        return remove_secret(state, ["secret0", "secret1"][chance.index(2)]);
    }
    let network = state.network_named(["net1", "net2", "net3"][chance.index(3)])?;
    let what = format!("remove {}", network.spec.name);
    Some((Command::RemoveNetwork { id: network.id }, what))
}
