//! Plans the commands that reconcile a stack, trying each on a copy of the state.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{StackAction, StackChange, StackRequest};
use model::object::{DeployOutcome, RollbackCause};
use model::spec::{ConfigSpec, DIALECT_LABEL, Labels, SecretSpec, ServiceSpec};

use super::one_shots::is_second_try;
use super::{DeployOptions, Prune, stack_of};
use crate::State;
use crate::admission::dependencies::prune_objection;
use crate::admission::{Context, Notes, Refusal, Source, admit_command};
use crate::command::{Batch, Command, CommandError, ObjectKind, RegistryAuth, ServiceChange};
use crate::progress::outdated_tasks;

/// A copy of the state and the commands tried on it.
pub(super) struct DryRun {
    pub(super) state: State,
    /// A stack may change only the objects with its label, a backup all.
    pub(super) source: Source,
    pub(super) context: Context,
    /// Services are updated as by a rollback: without a trial, and by their rollback config.
    pub(super) is_rollback: bool,
    /// Services that are neither deployed nor pruned: see `one_shots`.
    pub(super) spared: BTreeSet<String>,
    /// Those of them that must not run again: see `ended`.
    pub(super) scripts: BTreeSet<String>,
    /// The services of inactive profiles that stay deployed.
    pub(super) inactive: BTreeSet<String>,
    /// Commands that must be written before anything else can be planned: see `ports`.
    pub(super) first: Vec<Command>,
    /// In the order in which they are to be proposed; one for each change that is not `Keep`, then
    /// `silent`, then those that store or delete revisions.
    pub(super) commands: Vec<Command>,
    /// Replaces the source of the newest revision, which goes on and so gets no verdict.
    pub(super) amendment: Option<Command>,
    /// Store which data belongs to the stack, and get no verdict either.
    pub(super) data_records: Vec<Command>,
    pub(super) kept_paths: BTreeMap<String, String>,
    /// By former path: where the nodes have found the directories of a project that has moved.
    pub(super) followed: BTreeMap<String, String>,
    /// Commands that are not shown as changes in the plan.
    silent: Vec<Command>,
    pub(super) changes: Vec<StackChange>,
    pub(super) warnings: Vec<String>,
    pub(super) problems: Vec<String>,
}

impl DryRun {
    pub(super) fn new(state: &State, source: Source, context: Context) -> DryRun {
        DryRun {
            state: state.clone(),
            source,
            context,
            is_rollback: false,
            spared: BTreeSet::new(),
            scripts: BTreeSet::new(),
            inactive: BTreeSet::new(),
            first: Vec::new(),
            commands: Vec::new(),
            amendment: None,
            data_records: Vec::new(),
            kept_paths: BTreeMap::new(),
            followed: BTreeMap::new(),
            silent: Vec::new(),
            changes: Vec::new(),
            warnings: Vec::new(),
            problems: Vec::new(),
        }
    }

    /// Notes that the last change is about a version of this secret or config.
    pub(super) fn note_version_of(&mut self, name: &str) {
        if let Some(change) = self.changes.last_mut() {
            name.clone_into(&mut change.version_of);
        }
    }

    /// Whether an object of this name belongs to somebody else.
    pub(super) fn is_foreign(&self, old: &Labels, new: &Labels) -> bool {
        self.source == Source::Stack && stack_of(old) != stack_of(new)
    }

    /// Returns the effective request, with the names of the secrets' and configs' versions.
    pub(super) fn deploy(
        &mut self,
        stack: &str,
        request: &StackRequest,
        options: &DeployOptions,
    ) -> StackRequest {
        let prune = options.prune;
        if prune != Prune::Nothing {
            // First, as the docker CLI does: a port may move to another service.
            let spared = self.spared.clone();
            self.prune_services(|old| {
                old.stack() == Some(stack)
                    && !spared.contains(&old.name)
                    && prune.removes(request, &old.name)
            });
        }
        let inactive = request.project.iter().flat_map(|it| &it.inactive_services);
        self.inactive =
            inactive.filter(|it| self.state.service_named(it).is_some()).cloned().collect();
        request.networks.iter().for_each(|spec| self.network(spec));
        let request = self.files(stack, request, options.changed_files);
        let mut left: Vec<&ServiceSpec> = request.services.iter().collect();
        left.retain(|spec| !self.spared.contains(&spec.name));
        let mut restarted = self.restarted(&left);
        // What was refused would be reported again, as missing, for each of its services.
        let own = request.networks.iter().map(|network| &network.name);
        let refused = Vec::from_iter(own.filter(|name| self.state.network_named(name).is_none()));
        left.retain(|spec| {
            spec.effective_networks().iter().all(|it| !refused.contains(&&it.target))
        });
        let own = request.secrets.iter().map(|secret| &secret.name);
        let refused = Vec::from_iter(own.filter(|name| self.state.secret_named(name).is_none()));
        left.retain(|spec| {
            let mut used = spec.task_template.container_spec.iter().flat_map(|it| &it.secrets);
            used.all(|it| !refused.contains(&&it.secret_name))
        });
        // Static addresses are taken before any is allocated.
        left.sort_by_key(|spec| !spec.has_static_address());
        while !left.is_empty() {
            let spec = self.next_service(&mut left);
            let container = spec.task_template.container_spec.as_ref();
            let login = container.and_then(|container| options.logins.for_image(&container.image));
            let is_new = self.state.service_named(&spec.name).is_none();
            let login = login.or_else(|| options.logins.stored_for(spec).filter(|_| is_new));
            self.service(restarted.remove(&spec.name).as_ref().unwrap_or(spec), login);
        }
        self.name_orphans_with_ports(stack, &request.services);
        self.withdraw_one_shots(self.context.now);
        self.remove_unused(stack, &request, prune);
        self.commands.append(&mut self.silent);
        request
    }

    /// By name: the specs that restart a plain file's services with a dependency that is replaced,
    /// and that run a migration for the second try of its release.
    fn restarted(&self, specs: &[&ServiceSpec]) -> BTreeMap<String, ServiceSpec> {
        let is_replaced = |name: &String| {
            let mut trial = DryRun::new(&self.state, self.source, self.context);
            specs.iter().filter(|it| it.name == *name).for_each(|it| trial.service(it, None));
            let both = self.state.service_named(name).zip(trial.state.service_named(name));
            both.is_some_and(|(old, new)| !new.is_current(old.template))
        };
        let found = specs.iter().filter_map(|spec| {
            let old = self.state.service_named(&spec.name)?;
            let follows = spec.labels.contains_key(DIALECT_LABEL)
                && spec.depends_on.iter().any(|it| it.restart && is_replaced(&it.service));
            let repeats = || {
                !self.is_rollback
                    && is_second_try(&self.state, old, specs, is_replaced)
                    && !is_replaced(&spec.name)
            };
            if !follows && !repeats() {
                return None;
            }
            let mut spec = ServiceSpec::clone(spec);
            spec.task_template.force_update = old.spec.task_template.force_update.wrapping_add(1);
            Some((spec.name.clone(), spec))
        });
        found.collect()
    }

    /// Stores the request as the stack's next revision, unless it is what was deployed last.
    /// Another attempt at a revision that was given up is a new one.
    pub(super) fn record(&mut self, stack: &str, request: &StackRequest, rollback_to: Option<u64>) {
        let request = request.without_secrets();
        let newest = self.state.stack(stack).and_then(|s| s.newest());
        let newest = newest.filter(|it| it.is_good() || it.outcome == Some(DeployOutcome::Pending));
        // A service that comes back has another address, so the stack's routes are judged again.
        let creates = !crate::released::level3::judges_by_convergence(&self.state)
            && self.commands.iter().any(|it| matches!(it, Command::CreateService { .. }));
        let same = newest.filter(|newest| !creates && newest.request.has_same_specs(&request));
        if same.is_some_and(|it| request.source.is_none() || it.request.source == request.source) {
            return;
        }
        let amended = same.map(|it| it.number);
        let command = Command::RecordStack {
            name: stack.to_owned(),
            number: amended.unwrap_or_else(|| self.state.next_stack_revision(stack)),
            at: None,
            rollback_to,
            author: None,
            outcome: None,
            terms: None,
            request: Box::new(request),
        };
        if amended.is_some() {
            self.amendment = Some(command);
        } else {
            self.commands.push(command);
        }
    }

    /// The stack's revision after all commands.
    pub(super) fn revision(&self, stack: &str) -> Option<u64> {
        let recorded = self.commands.iter().find_map(|command| {
            if let Command::RecordStack { number, .. } = command { Some(*number) } else { None }
        });
        recorded.or_else(|| Some(self.state.stack(stack)?.newest()?.number))
    }

    /// Removes everything with the stack's label: services first, then their dependencies.
    pub(super) fn remove(&mut self, stack: &str) {
        self.remove_services(|service| service.stack() == Some(stack));
        // Its one-off commands lack the label, but use its networks and files.
        let state = self.state.clone();
        self.remove_services(|spec| {
            let one_off = state.service_named(&spec.name).and_then(|it| it.one_off.as_ref());
            one_off.is_some_and(|it| it.origin.stack.as_deref() == Some(stack))
        });
        let of_stack = |labels: &Labels| stack_of(labels) == Some(stack);
        self.remove_files(|secret: &SecretSpec| of_stack(&secret.labels));
        self.remove_files(|config: &ConfigSpec| of_stack(&config.labels));
        self.remove_networks(|network| of_stack(&network.labels));
        if self.state.stack(stack).is_some() {
            self.commands.push(Command::ForgetStack { name: stack.to_owned() });
        }
    }

    /// Removes the services that match `which`, except running migrations.
    fn prune_services(&mut self, which: impl Fn(&ServiceSpec) -> bool) {
        let mut kept = BTreeSet::new();
        for service in self.state.live_services().filter(|s| which(&s.spec)) {
            if let Some(warning) = prune_objection(&self.state, service) {
                self.warnings.push(warning);
                kept.insert(service.spec.name.clone());
            }
        }
        self.remove_services(|spec| which(spec) && !kept.contains(&spec.name));
    }

    /// Removes the services that match `which`.
    pub(super) fn remove_services(&mut self, which: impl Fn(&ServiceSpec) -> bool) {
        let state = self.state.clone();
        for service in state.live_services().filter(|s| which(&s.spec)) {
            let command = Command::RemoveService { id: service.id };
            self.try_one(StackAction::Remove, ObjectKind::Service, &service.spec.name, command);
            self.identify(service.id);
        }
    }

    /// Creates the service, or updates that of its name.
    pub(super) fn service(&mut self, spec: &ServiceSpec, login: Option<String>) {
        let (name, spec) = (&spec.name, Box::new(spec.clone()));
        let Some(old) = self.state.service_named(name).cloned() else {
            let command = Command::CreateService { spec, registry_auth: login, is_held: false };
            return self.try_one(StackAction::Create, ObjectKind::Service, name, command);
        };
        if self.is_foreign(&old.spec.labels, &spec.labels) {
            self.problems.push(format!("service {name} exists and is not of this stack"));
            return;
        }
        let change = if self.is_rollback {
            // Admission fills in the status and the outcome.
            let rollback = Some(RollbackCause::Stack);
            ServiceChange::Judged { spec, status: None, replaced: DeployOutcome::Pending, rollback }
        } else {
            ServiceChange::Spec(spec)
        };
        let command = Command::UpdateService {
            id: old.id,
            version: old.meta.version,
            change,
            registry_auth: login.map_or(RegistryAuth::Keep, RegistryAuth::Set),
        };
        self.try_one(StackAction::Update, ObjectKind::Service, name, command);
        self.identify(old.id);
        if let Some(change) = self.changes.last_mut().filter(|c| c.action == StackAction::Update)
            && let Some(service) = self.state.service(old.id)
        {
            let replaced = outdated_tasks(&self.state, service);
            change.replaced_tasks = Some(replaced.map(|task| task.id.to_string()).collect());
        }
    }

    /// Applies the command to the copy and notes what it did.
    pub(super) fn try_one(
        &mut self,
        action: StackAction,
        kind: ObjectKind,
        name: &str,
        mut command: Command,
    ) {
        let named = |text: String| format!("{kind} {name}: {text}");
        match self.apply(&mut command, self.source) {
            Ok(Notes { warnings, fields, is_unchanged }) => {
                self.warnings.extend(warnings.into_iter().map(named));
                if !is_unchanged {
                    self.commands.push(command);
                }
                let action = if is_unchanged { StackAction::Keep } else { action };
                self.note(action, kind.name(), name).fields = fields;
            }
            Err(Refusal::Command(CommandError::Invalid { problems })) => {
                self.problems.extend(problems.into_iter().map(named));
            }
            Err(other) => self.problems.push(named(other.to_string())),
        }
    }

    /// Admits a command, which completes it, and applies it to the copy.
    pub(super) fn apply(
        &mut self,
        command: &mut Command,
        source: Source,
    ) -> Result<Notes, Refusal> {
        let notes = admit_command(&self.state, command, source, self.context)?;
        if !notes.is_unchanged {
            let batch = Batch { commands: vec![command.clone()], base: None };
            self.state.apply_next(self.state.clock(), batch).responses.pop().transpose()?;
        }
        Ok(notes)
    }

    /// Applies a command to the copy, and notes no change.
    pub(super) fn try_silently(&mut self, mut command: Command) {
        if self.apply(&mut command, self.source).is_ok() {
            self.silent.push(command);
        }
    }

    pub(super) fn keep(&mut self, kind: ObjectKind, name: &str, id: impl ToString) {
        self.note(StackAction::Keep, kind.name(), name).id = id.to_string();
    }

    /// Adds a change to the plan that the client is shown.
    pub(super) fn note(&mut self, action: StackAction, kind: &str, name: &str) -> &mut StackChange {
        let (kind, name) = (kind.to_owned(), name.to_owned());
        self.changes.push_mut(StackChange { action, kind, name, ..StackChange::default() })
    }

    /// Writes the id of an existing object into the last change.
    pub(super) fn identify(&mut self, id: impl ToString) {
        if let Some(change) = self.changes.last_mut() {
            change.id = id.to_string();
        }
    }
}
