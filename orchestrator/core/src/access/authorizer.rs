//! Holds the writes of a caller who is not an admin to its stacks and their grants.
//!
//! A request is checked twice. As it was sent, so that a refusal comes before any other error and
//! reveals nothing. And as it was admitted, because that is what takes effect.

use std::collections::{BTreeMap, BTreeSet};

use model::ServiceId;
use model::access::{AccessRole, Grant, GrantKind, Permissions};
use model::api::StackRequest;
use model::object::{OperationKind, Task};
use model::routing::IngressSecret;
use model::spec::{
    Labels, NetworkSpec, STACK_LABEL, SecretSpec, ServiceMode, ServiceSpec, VERSION_OF_LABEL,
};

use super::allow_list::Needs;
use super::ownership;
use super::references::StackScope;
use crate::State;
use crate::admission::Refusal;
use crate::admission::stack::{may_be_replaced, stack_of};
use crate::command::{Command, ObjectRef, OneOffChange, ServiceChange, StepResult, VolumeChange};
use crate::volumes::stack_data;

/// Collects all problems of one request. Each public method returns them in one line, as
/// [`Refusal::Forbidden`].
pub struct Authorizer<'a> {
    state: &'a State,
    permissions: &'a Permissions,
    /// The hosts of the certificate in a secret's data. The core has no X.509 code.
    hosts_of: fn(&str) -> Vec<String>,
    created: BTreeSet<Grant>,
    problems: Vec<String>,
    /// By stack.
    missing: BTreeMap<String, BTreeSet<Grant>>,
}

impl<'a> Authorizer<'a> {
    #[must_use]
    pub fn new(
        state: &'a State,
        permissions: &'a Permissions,
        hosts_of: fn(&str) -> Vec<String>,
    ) -> Authorizer<'a> {
        Authorizer {
            state,
            permissions,
            hosts_of,
            created: BTreeSet::new(),
            problems: Vec::new(),
            missing: BTreeMap::new(),
        }
    }

    /// Checks a command as the client sent it.
    pub fn request(self, command: &Command) -> Result<(), Refusal> {
        self.run(|this| {
            this.command(command);
            if let Command::CreateNetwork { spec } = command
                && let Some(stack) = ownership::of_labelled(this.state, &spec.name, &spec.labels)
            {
                this.network_settings(stack, spec);
            }
        })
    }

    /// Checks a stack as the client sent it.
    pub fn deploy(self, stack: &str, request: &StackRequest) -> Result<(), Refusal> {
        self.run(|this| {
            let state = this.state;
            for spec in &request.networks {
                let old = state.network_named(&spec.name).map(|it| ObjectRef::Network(it.id));
                this.declared(stack, GrantKind::Network, &spec.name, old);
                if old.is_none() {
                    this.network_settings(stack, spec);
                }
            }
            for spec in &request.secrets {
                let old = state.secret_named(&spec.name).map(|it| ObjectRef::Secret(it.id));
                this.declared(stack, GrantKind::Secret, &spec.name, old);
                this.file_labels(stack, &format!("secret {}", spec.name), &spec.labels);
            }
            for spec in &request.configs {
                let old = state.config_named(&spec.name).map(|it| ObjectRef::Config(it.id));
                this.declared(stack, GrantKind::Config, &spec.name, old);
            }
            let (data, project) = (stack_data::of(state, stack), stack_data::project_of(request));
            for spec in &request.services {
                let old = state.service_named(&spec.name).map(|it| ObjectRef::Service(it.id));
                this.declared(stack, GrantKind::Service, &spec.name, old);
                let mut settled = spec.clone();
                let uses = request.bind_sources.iter().flat_map(|source| &source.mounts);
                let copied = uses.filter(|it| it.service == spec.name && it.copy.wants_copy());
                // The second check sees which became copies, and which path the others get.
                if let Some(container) = &mut settled.task_template.container_spec {
                    copied.for_each(|used| container.mounts.retain(|it| it.target != used.target));
                    container.mounts.retain(|it| !may_be_replaced(&data, &project, &spec.name, it));
                }
                this.service_spec(stack, &settled);
            }
        })
    }

    /// Checks what admission has made of a request.
    pub fn admitted(self, commands: &[Command]) -> Result<(), Refusal> {
        self.run(|this| commands.iter().for_each(|command| this.command(command)))
    }

    /// Checks access to a task's container. If an admin deployed it, it may have more than the
    /// stack is granted.
    pub fn exec(self, task: &Task) -> Result<(), Refusal> {
        self.run(|this| {
            let Some(stack) = this.existing(ObjectRef::Service(task.service)) else { return };
            let Some(service) = this.state.service(task.service) else { return };
            let Some(template) = service.templates.get(&task.template) else {
                return this.problems.push("the task's spec is no longer known".to_owned());
            };
            let needs = this.scope(stack).task_needs(&service.spec.name, &template.task);
            this.require(stack, &format!("service {}", service.spec.name), needs);
        })
    }

    fn run(mut self, check: impl FnOnce(&mut Self)) -> Result<(), Refusal> {
        if !self.permissions.is_admin() {
            check(&mut self);
        }
        if self.problems.is_empty() {
            return Ok(());
        }
        self.problems.dedup();
        let mut line = format!("permission denied: {}", self.problems.join("; "));
        for (stack, grants) in &self.missing {
            let flags: String =
                grants.iter().map(|it| format!(" --{} {}", it.kind, quoted(&it.value))).collect();
            let stack = quoted(stack);
            line += &format!("; an admin can allow it with `swarmctl stack grant {stack}{flags}`");
        }
        if self.missing.values().flatten().any(Grant::exposes_host) {
            line.push_str(", which can give control of the hosts");
        }
        if self.missing.values().flatten().any(|it| it.kind == GrantKind::Volume) {
            line.push_str(
                ". A granted volume is shared, so rename one that only your stack may use",
            );
        }
        Err(Refusal::Forbidden(line.replace(char::is_control, " ")))
    }

    fn command(&mut self, command: &Command) {
        match command {
            Command::RemoveNetwork { id } => _ = self.existing(ObjectRef::Network(*id)),
            Command::RemoveSecret { id } => _ = self.existing(ObjectRef::Secret(*id)),
            Command::RemoveConfig { id } => _ = self.existing(ObjectRef::Config(*id)),
            Command::SetDesired { task, .. } => _ = self.existing(ObjectRef::Task(*task)),
            Command::StepService(step) => _ = self.existing(ObjectRef::Service(step.service)),
            Command::RemoveService { id }
            | Command::StepRollout { service: id, .. }
            | Command::RecordServed { service: id, .. }
            | Command::OneOff(OneOffChange::Start { id } | OneOffChange::Renew { id }) => {
                _ = self.existing(ObjectRef::Service(*id))
            }
            Command::RecordStack { name, .. }
            | Command::ForgetStack { name }
            | Command::RecordOutcome { stack: name, .. } => {
                self.deploys(&format!("stack {name}"), Some(name));
            }
            Command::RecordStackData { data, .. } => {
                self.deploys(&format!("stack {}", data.stack), Some(&data.stack));
            }
            Command::CreateService { spec, .. } => self.create_service(spec),
            Command::UpdateService { id, change, .. } => self.update_service(*id, change),
            Command::OneOff(OneOffChange::Create { origin, spec, .. }) => {
                let name = origin.service.clone();
                let stack = self.deploys(&format!("service {name}"), origin.stack.as_deref());
                if let Some(stack) = stack {
                    self.service_spec(stack, &ServiceSpec { name, ..(**spec).clone() });
                }
            }
            Command::CreateNetwork { spec } => {
                self.create(GrantKind::Network, &spec.name, &spec.labels)
            }
            Command::CreateSecret { spec } => {
                self.create(GrantKind::Secret, &spec.name, &spec.labels);
                self.certificate(spec, &spec.data);
            }
            Command::CreateConfig { spec } => {
                self.create(GrantKind::Config, &spec.name, &spec.labels)
            }
            Command::UpdateSecret { id, spec, .. } => {
                self.relabel(ObjectRef::Secret(*id), &spec.name, &spec.labels);
                if let Some(old) = self.state.secret(*id).filter(|it| !is_certificate(&it.spec)) {
                    self.certificate(spec, &old.spec.data);
                }
            }
            Command::UpdateConfig { id, spec, .. } => {
                self.relabel(ObjectRef::Config(*id), &spec.name, &spec.labels)
            }
            Command::Volumes(change)
                if let Some(OperationKind::Backup { replica, .. }) =
                    self.requested_kind(change)
                    && let Some(service) = self.state.service_named(&replica.service) =>
            {
                self.existing(ObjectRef::Service(service.id));
            }
            _ => self.problems.push("this change needs the admin role".to_owned()),
        }
    }

    /// The kind of the operation that is begun or cancelled.
    fn requested_kind<'c>(&'c self, change: &'c VolumeChange) -> Option<&'c OperationKind> {
        match change {
            VolumeChange::Begin(spec) => Some(&spec.kind),
            VolumeChange::Step { number, result: StepResult::Cancelled, .. } => {
                Some(&self.state.operation(*number)?.spec.kind)
            }
            _ => None,
        }
    }

    /// The stack, if the caller is its deployer.
    fn deploys<'s>(&mut self, subject: &str, stack: Option<&'s str>) -> Option<&'s str> {
        let stack = stack.filter(|it| self.permissions.allows(AccessRole::Deployer, Some(it)));
        if stack.is_none() {
            self.problems.push(format!(
                "{subject} is not in a stack that you deploy (your role: {})",
                self.permissions
            ));
        }
        stack
    }

    fn existing(&mut self, object: ObjectRef) -> Option<&'a str> {
        let name = ownership::name_of(self.state, object).map_or("", String::as_str);
        self.deploys(&format!("{} {name}", object.kind()), ownership::of_object(self.state, object))
    }

    /// A new name must begin with the stack's, or one stack could take the names of another.
    fn declared(&mut self, stack: &str, kind: GrantKind, name: &str, old: Option<ObjectRef>) {
        let is_own = match old {
            Some(old) => ownership::of_object(self.state, old) == Some(stack),
            None => ownership::is_named_after(self.state, name, stack),
        };
        if !is_own {
            let is_prefixed = name.starts_with(&format!("{stack}_"));
            let remedy =
                if is_prefixed { "choose another name" } else { "in a file, drop its `name:`" };
            self.problems.push(format!(
                "{kind} {name} is not of stack {stack}, whose names begin with {stack}_ ({remedy})"
            ));
        }
        self.created.insert(Grant::new(kind, name));
    }

    fn create(&mut self, kind: GrantKind, name: &str, labels: &Labels) {
        let (state, subject) = (self.state, format!("{kind} {name}"));
        let Some(stack) =
            self.deploys(&subject, stack_of(labels).or(ownership::of_name(state, name)))
        else {
            return self.problems.push("its name must begin with STACK_".to_owned());
        };
        // An admin may have chosen the name of the first version.
        let first = labels.get(VERSION_OF_LABEL).filter(|first| {
            name.rsplit_once('-')
                .is_some_and(|(stem, number)| stem == *first && number.parse::<u64>().is_ok())
        });
        let first = first.and_then(|first| match kind {
            GrantKind::Secret => state.secret_named(first).map(|it| ObjectRef::Secret(it.id)),
            GrantKind::Config => state.config_named(first).map(|it| ObjectRef::Config(it.id)),
            _ => None,
        });
        self.declared(stack, kind, name, first);
        self.file_labels(stack, &subject, labels);
    }

    /// A certificate serves every route of its hosts, so these must be the stack's.
    fn certificate(&mut self, spec: &SecretSpec, data: &str) {
        let stack = ownership::of_labelled(self.state, &spec.name, &spec.labels);
        if let Some(stack) = stack.filter(|_| is_certificate(spec)) {
            let needs = self.scope(stack).certificate_needs(&(self.hosts_of)(data));
            self.require(stack, &format!("certificate {}", spec.name), needs);
        }
    }

    fn relabel(&mut self, object: ObjectRef, name: &str, labels: &Labels) {
        let Some(stack) = self.existing(object) else { return };
        let subject = format!("{} {name}", object.kind());
        self.stays_in(stack, &subject, ownership::with_labels(self.state, object, labels));
        self.file_labels(stack, &subject, labels);
    }

    fn stays_in(&mut self, stack: &str, subject: &str, new: Option<&str>) {
        if new != Some(stack) {
            self.problems.push(format!("{subject} must have the label {STACK_LABEL}={stack}"));
        }
    }

    fn create_service(&mut self, spec: &ServiceSpec) {
        let subject =
            format!("service {}", if spec.name.is_empty() { "without a name" } else { &spec.name });
        let Some(stack) = self.deploys(&subject, spec.stack()) else {
            return self
                .problems
                .push(format!("it needs --name STACK_NAME and --label {STACK_LABEL}=STACK"));
        };
        self.declared(stack, GrantKind::Service, &spec.name, None);
        self.service_spec(stack, spec);
    }

    fn update_service(&mut self, id: ServiceId, change: &ServiceChange) {
        let Some(stack) = self.existing(ObjectRef::Service(id)) else { return };
        let Some(old) = self.state.service(id) else { return };
        let spec: Option<&ServiceSpec> = match change {
            ServiceChange::Spec(spec)
            | ServiceChange::SpecAndStatus { spec, .. }
            | ServiceChange::Judged { spec, .. } => Some(spec),
            ServiceChange::Rollback => old.rollback_spec().map(AsRef::as_ref),
        };
        // Stopping a service is allowed whatever it uses, as removing it is.
        let stopped = ServiceSpec { mode: ServiceMode::replicated(0), ..(*old.spec).clone() };
        if let Some(spec) = spec.filter(|it| **it != stopped) {
            self.stays_in(stack, &format!("service {}", spec.name), spec.stack());
            self.service_spec(stack, spec);
        }
    }

    fn service_spec(&mut self, stack: &str, spec: &ServiceSpec) {
        let needs = self.scope(stack).service_needs(spec);
        self.require(stack, &format!("service {}", spec.name), needs);
    }

    fn file_labels(&mut self, stack: &str, subject: &str, labels: &Labels) {
        let mut needs = Needs::default();
        needs.file_labels(labels);
        self.require(stack, subject, needs);
    }

    /// Only for a spec as it was sent: admission chooses subnets by itself.
    fn network_settings(&mut self, stack: &str, spec: &NetworkSpec) {
        let mut needs = Needs::default();
        needs.network_settings(spec);
        self.require(stack, &format!("network {}", spec.name), needs);
    }

    fn scope<'s>(&'s self, stack: &'s str) -> StackScope<'s> {
        StackScope { state: self.state, stack, created: &self.created }
    }

    fn require(&mut self, stack: &str, subject: &str, Needs(mut needs): Needs) {
        needs.retain(|need| !self.scope(stack).is_granted(need));
        if !needs.is_empty() {
            let list = Vec::from_iter(needs.iter().map(Grant::to_string)).join(", ");
            self.problems.push(format!("{subject} uses {list}"));
            self.missing.entry(stack.to_owned()).or_default().extend(needs);
        }
    }
}

fn is_certificate(spec: &SecretSpec) -> bool {
    IngressSecret::of(&spec.labels) == Some(IngressSecret::Certificate)
}

/// A deployer chooses these words, and an admin pastes them into a shell.
fn quoted(word: &str) -> String {
    let is_plain =
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-./:".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
