//! Plans the commands that reconcile a stack, trying each on a copy of the state.

use std::collections::BTreeSet;

use model::api::{Backup, StackAction, StackChange, StackRequest};
use model::automation::{STATUS_LABEL, Schedule};
use model::diff::{KeyChange, Lists, differences};
use model::object::Revision;
use model::spec::{ConfigSpec, Labels, SecretSpec, ServiceSpec};
use orchestrator_core::command::{
    Batch, Command, CommandError, Entry, ObjectKind, RegistryAuth, Response, ServiceChange,
};
use orchestrator_core::progress::outdated_tasks;
use orchestrator_core::state::State;
use orchestrator_core::{automation, check};
use serde::Serialize;

use super::versions::ChangedFiles;
use super::{stack_of, versions};
use crate::api::kept;
use crate::api::logins::{self, Logins};
use crate::api::render::complete;

/// Whether objects missing from the request are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::api) enum Prune {
    Yes,
    No,
}

/// How a stack is deployed.
#[derive(Clone, Copy)]
pub(in crate::api) struct DeployOptions {
    pub(in crate::api) prune: Prune,
    pub(in crate::api) changed_files: ChangedFiles,
}

/// What may be changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Objects with the stack's label.
    Stack,
    /// Everything.
    Cluster,
}

/// A copy of the state and the commands tried on it.
pub(in crate::api) struct Trial {
    pub(super) state: State,
    pub(super) scope: Scope,
    /// Commands that must be written before anything else can be planned: see `ports`.
    pub(in crate::api) first: Vec<Command>,
    /// In the order in which they are to be proposed; one for each change that is not `Keep`, then
    /// `silent`, then those that store or delete revisions.
    pub(in crate::api) commands: Vec<Command>,
    /// Commands that are not shown as changes in the plan.
    silent: Vec<Command>,
    pub(in crate::api) changes: Vec<StackChange>,
    pub(in crate::api) warnings: Vec<String>,
    pub(in crate::api) problems: Vec<String>,
}

impl Trial {
    pub(in crate::api) fn new(state: &State) -> Trial {
        Trial {
            state: state.clone(),
            scope: Scope::Stack,
            first: Vec::new(),
            commands: Vec::new(),
            silent: Vec::new(),
            changes: Vec::new(),
            warnings: Vec::new(),
            problems: Vec::new(),
        }
    }

    /// A trial that may change any object.
    pub(in crate::api) fn of_everything(state: &State) -> Trial {
        Trial { scope: Scope::Cluster, ..Trial::new(state) }
    }

    /// The state after what has been tried so far.
    pub(in crate::api) fn state(&self) -> &State {
        &self.state
    }

    /// Whether only a stack is changed.
    pub(super) fn is_of_stack(&self) -> bool {
        self.scope == Scope::Stack
    }

    /// Notes that the last change is about a version of this secret or config.
    pub(super) fn note_version_of(&mut self, name: &str) {
        if let Some(change) = self.changes.last_mut() {
            name.clone_into(&mut change.version_of);
        }
    }

    /// Whether an object of this name belongs to somebody else.
    pub(super) fn is_foreign(&self, old: &Labels, new: &Labels) -> bool {
        self.scope == Scope::Stack && stack_of(old) != stack_of(new)
    }

    /// Returns the effective request, with the names of the secrets' and configs' versions.
    pub(in crate::api) fn deploy(
        &mut self,
        stack: &str,
        request: &StackRequest,
        options: DeployOptions,
        logins: &Logins,
    ) -> StackRequest {
        let prune = options.prune;
        if prune == Prune::Yes {
            // First, as the docker CLI does: a port may move to another service.
            let named: BTreeSet<&str> = request.services.iter().map(|s| s.name.as_str()).collect();
            self.remove_services(stack, |name| !named.contains(name));
        }
        request.networks.iter().for_each(|spec| self.network(spec));
        let request = self.files(stack, request, options.changed_files);
        let mut left: Vec<&ServiceSpec> = request.services.iter().collect();
        while !left.is_empty() {
            let spec = self.next_service(&mut left);
            let mut spec = spec.clone();
            versions::follow(&self.state, &mut spec, None);
            let container = spec.task_template.container_spec.as_ref();
            let login = container.and_then(|container| logins.for_image(&container.image));
            match check::routes(
                &self.state,
                &spec,
                self.state.service_named(&spec.name).map(AsRef::as_ref),
            ) {
                Ok(warnings) => self
                    .warnings
                    .extend(warnings.iter().map(|w| format!("service {}: {w}", spec.name))),
                Err(refusal) => self.refused(ObjectKind::Service, &spec.name, &refusal),
            }
            self.service(&spec, login.as_deref());
        }
        self.remove_unused(stack, &request, prune);
        self.commands.append(&mut self.silent);
        request
    }

    /// Stores the request as the stack's next revision, unless it is what was deployed last.
    pub(in crate::api) fn record(
        &mut self,
        stack: &str,
        request: &StackRequest,
        rollback_to: Option<u64>,
    ) {
        let request = request.without_secrets();
        let newest = self.state.stack(stack).and_then(|s| s.newest());
        if newest.is_some_and(|newest| newest.request == request) {
            return;
        }
        self.commands.push(Command::RecordStack {
            name: stack.to_owned(),
            number: self.state.next_stack_revision(stack),
            at: None,
            rollback_to,
            request: Box::new(request),
        });
    }

    /// The stack's revision after all commands.
    pub(in crate::api) fn revision(&self, stack: &str) -> Option<u64> {
        let recorded = self.commands.iter().find_map(|command| {
            if let Command::RecordStack { number, .. } = command { Some(*number) } else { None }
        });
        recorded.or_else(|| Some(self.state.stack(stack)?.newest()?.number))
    }

    /// Removes everything with the stack's label: services first, then their dependencies.
    pub(in crate::api) fn remove(&mut self, stack: &str) {
        self.remove_services(stack, |_| true);
        let of_stack = |labels: &Labels| stack_of(labels) == Some(stack);
        self.remove_files(|secret: &SecretSpec| of_stack(&secret.labels));
        self.remove_files(|config: &ConfigSpec| of_stack(&config.labels));
        self.remove_networks(|network| of_stack(&network.labels));
        if self.state.stack(stack).is_some() {
            self.commands.push(Command::ForgetStack { name: stack.to_owned() });
        }
    }

    /// Removes every service whose name is not `known`.
    pub(in crate::api) fn remove_services_but(&mut self, known: impl Fn(&str) -> bool) {
        let state = self.state.clone();
        for service in state.services().filter(|s| s.removed.is_none()) {
            if !known(&service.spec.name) {
                let command = Command::RemoveService { id: service.id };
                self.try_one(StackAction::Remove, ObjectKind::Service, &service.spec.name, command);
                self.identify(service.id);
            }
        }
    }

    /// Removes the secrets, configs and networks that are not in the backup.
    pub(in crate::api) fn remove_unnamed(&mut self, backup: &Backup) {
        self.remove_files(|old: &SecretSpec| backup.secrets.iter().all(|s| s.name != old.name));
        self.remove_files(|old: &ConfigSpec| backup.configs.iter().all(|c| c.name != old.name));
        self.remove_networks(|old| backup.networks.iter().all(|n| n.name != old.name));
    }

    fn remove_services(&mut self, stack: &str, which: impl Fn(&str) -> bool) {
        let state = self.state.clone();
        for service in super::services_of(&state, stack) {
            if which(&service.spec.name) {
                let command = Command::RemoveService { id: service.id };
                self.try_one(StackAction::Remove, ObjectKind::Service, &service.spec.name, command);
                self.identify(service.id);
            }
        }
    }

    pub(in crate::api) fn service(&mut self, spec: &ServiceSpec, registry_auth: Option<&str>) {
        if let Err(refusal) = check::probes(spec) {
            self.refused(ObjectKind::Service, &spec.name, &refusal);
            return;
        }
        let state = self.state.clone();
        let mut settled = kept::mounts(&state, spec).into_owned();
        // That of a backup is out of date.
        settled.labels.remove(STATUS_LABEL);
        let old = state.service_named(&spec.name).map(AsRef::as_ref);
        if let Err(refusal) = automation::admit(&mut settled, old) {
            return self.refused(ObjectKind::Service, &spec.name, &refusal);
        }
        self.warnings
            .extend(Schedule::warning(spec).map(|w| format!("service {}: {w}", spec.name)));
        let spec = &settled;
        let Some(old) = self.state.service_named(&spec.name).cloned() else {
            let spec = Box::new(spec.clone());
            let name = spec.name.clone();
            let registry_auth = registry_auth.map(str::to_owned);
            let command = Command::CreateService { spec, registry_auth };
            self.try_one(StackAction::Create, ObjectKind::Service, &name, command);
            return;
        };
        if self.is_foreign(&old.spec.labels, &spec.labels) {
            self.problems.push(format!("service {} exists and is not of this stack", spec.name));
            return;
        }
        let mut spec = spec.clone();
        // Incremented by `service update --force`; files do not set it.
        if spec.task_template.force_update == 0 {
            spec.task_template.force_update = old.spec.task_template.force_update;
        }
        // Compared as it would be shown, so that an unchanged file changes nothing, even after a
        // client has written the shown defaults back.
        let fields = match check::service(&self.state, &spec, Some(&old)) {
            Ok(checked) => fields(&*complete(&old.spec), &*complete(&checked.spec)),
            Err(refusal) => {
                self.refused(ObjectKind::Service, &spec.name, &refusal);
                return;
            }
        };
        let registry_auth = logins::after(&old, &spec, registry_auth, logins::AuthFrom::Spec);
        if fields.is_empty() && registry_auth == RegistryAuth::Keep {
            self.keep(ObjectKind::Service, &spec.name, old.id);
            return;
        }
        let now = crate::api::events::now();
        if let Err(refusal) = automation::rollouts::admit_update(&state, &mut spec, &old, now) {
            return self.refused(ObjectKind::Service, &spec.name, &refusal);
        }
        let name = spec.name.clone();
        let command = Command::UpdateService {
            id: old.id,
            version: old.meta.version,
            change: ServiceChange::Spec(Box::new(spec)),
            registry_auth,
        };
        self.try_one(StackAction::Update, ObjectKind::Service, &name, command);
        self.identify(old.id);
        let changed = self.state.service(old.id);
        let replaced = changed.map(|service| outdated_tasks(&self.state, service));
        let replaced = replaced.map(|tasks| tasks.map(|task| task.id.to_string()).collect());
        if let Some(change) = self.changes.last_mut() {
            change.fields = fields;
            change.replaced_tasks = replaced;
        }
    }

    /// Applies the command to the copy and notes what it did.
    pub(in crate::api) fn try_one(
        &mut self,
        action: StackAction,
        kind: ObjectKind,
        name: &str,
        command: Command,
    ) {
        match self.apply(command.clone()) {
            Some(Ok(response)) => {
                if let Response::Created { warnings, .. } | Response::Updated { warnings } =
                    response
                {
                    let named = warnings.into_iter().map(|w| format!("{kind} {name}: {w}"));
                    self.warnings.extend(named);
                }
                self.commands.push(command);
                self.changes.push(StackChange {
                    action,
                    kind: kind.name().to_owned(),
                    name: name.to_owned(),
                    ..StackChange::default()
                });
            }
            Some(Err(refusal)) => self.refused(kind, name, &refusal),
            None => {}
        }
    }

    /// Applies a command to the copy.
    pub(super) fn apply(&mut self, command: Command) -> Option<Result<Response, CommandError>> {
        let next = Revision(self.state.revision().0 + 1);
        let entry = Entry {
            at: self.state.clock(),
            by: None,
            level: None,
            batch: Batch { commands: vec![command], base: None },
        };
        self.state.apply(next, &entry).responses.into_iter().next()
    }

    /// Applies a command to the copy, and notes no change.
    pub(super) fn try_silently(&mut self, command: Command) {
        if let Some(Ok(_)) = self.apply(command.clone()) {
            self.silent.push(command);
        }
    }

    fn refused(&mut self, kind: ObjectKind, name: &str, refusal: &CommandError) {
        match refusal {
            CommandError::Invalid { problems } => {
                self.problems.extend(problems.iter().map(|p| format!("{kind} {name}: {p}")));
            }
            other => self.problems.push(format!("{kind} {name}: {other}")),
        }
    }

    pub(super) fn keep(&mut self, kind: ObjectKind, name: &str, id: impl ToString) {
        self.changes.push(StackChange {
            action: StackAction::Keep,
            kind: kind.name().to_owned(),
            name: name.to_owned(),
            id: id.to_string(),
            ..StackChange::default()
        });
    }

    /// Writes the id of an existing object into the last change.
    pub(super) fn identify(&mut self, id: impl ToString) {
        if let Some(change) = self.changes.last_mut() {
            change.id = id.to_string();
        }
    }

    pub(super) fn changed(&mut self, place: &str, fields: Vec<String>) {
        if let Some(change) = self.changes.last_mut() {
            change.fields = fields.into_iter().map(|f| format!("{place}.{f}")).collect();
        }
    }
}

/// Writes the ids of what was created into the changes that the responses belong to.
pub(in crate::api) fn write_ids(
    changes: &mut [StackChange],
    responses: &[Result<Response, CommandError>],
) {
    let done = changes.iter_mut().filter(|change| change.action != StackAction::Keep);
    for (change, response) in done.zip(responses) {
        if let Ok(Response::Created { id, .. }) = response {
            change.id = id.to_string();
        }
    }
}

/// The differences; a list counts as one value.
pub(super) fn changes<T: Serialize>(old: &T, new: &T) -> Vec<KeyChange> {
    let json = |value: &T| serde_json::to_value(value).unwrap_or_default();
    differences(&json(old), &json(new), "", Lists::Whole)
}

pub(super) fn fields<T: Serialize>(old: &T, new: &T) -> Vec<String> {
    changes(old, new).into_iter().map(|change| change.path).collect()
}
