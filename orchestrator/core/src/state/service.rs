//! Commands about services: create, update, roll back, remove; and the progress of a change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::automation::{AUTOSCALE, AutomationSettings};
use model::object::{
    ANY_PORT, AutomationState, AutomationStatus, DeployOutcome, JobStatus, MANUAL_ROLLBACK,
    RollbackCause, Rollout, RolloutKind, RolloutState, RunRecord, Service, ServiceEndpoint,
    SpecOutcomes, SupersededSpec, TakeoverHold, Template, TemplateVersion, Trial, Version,
};
use model::spec::{PortConfig, ServiceSpec};
use model::{NetworkId, NodeId, ServiceId, Timestamp};

use super::cluster::fresh_enough;
use super::outcomes::first_answers;
use super::transaction::Transaction;
use super::{State, released};
use crate::command::{
    CommandError, CommandResult, ObjectKind, RegistryAuth, Response, ServiceChange, ServiceStep,
};
use crate::released::{level2, level3};
use crate::specs::{has_failed_update, is_incidental, is_job, is_same_task_version, replicas};

/// The range of automatically assigned published ports, as in Docker.
const AUTO_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;

/// After more automatic changes of the spec than this, an update that has seen none of them is stale.
const MAX_SUPERSEDED: usize = 16;

/// Why a service gets a new spec.
enum SpecChange<'a> {
    /// By a client, with this status.
    Update(Option<AutomationStatus>),
    /// By a controller.
    Step(AutomationStatus),
    /// With the message of the rollout, and the status.
    Rollback(RollbackCause, &'a str, Option<AutomationStatus>),
}

impl Transaction<'_> {
    pub(super) fn create_service(
        &mut self,
        spec: &ServiceSpec,
        registry_auth: Option<String>,
        is_held: bool,
    ) -> CommandResult {
        let mut spec = self.stored_spec(spec, None)?;
        let id = ServiceId(self.make_id());
        if spec.name.is_empty() {
            // Docker generates one too.
            spec.name = format!("service-{}", &id.to_string()[..8]);
        }
        let version = TemplateVersion(self.revision.0);
        let template = template_for(self.state, &spec);
        let endpoint =
            self.or_undo(|step| step.endpoint(&spec, &template, &ServiceEndpoint::default()))?;
        let job = is_job(&spec).then_some(JobStatus { iteration: 0, last_execution: self.now });
        let status = first_status(&spec);
        self.put_with_spec(Service {
            id,
            meta: self.fresh(),
            spec: Arc::new(spec),
            previous_spec: None,
            outcomes: SpecOutcomes::default(),
            template: version,
            templates: BTreeMap::from([(version, Arc::new(template))]),
            endpoint,
            rollout: None,
            job,
            one_off: None,
            takeover: is_held.then_some(TakeoverHold::Stopped),
            registry_auth,
            removed: None,
            automation: AutomationState { status, ..AutomationState::default() },
            settings: AutomationSettings::default(),
        });
        Ok(Response::Created { id: id.0, warnings: Vec::new() })
    }

    pub(super) fn release_service(
        &mut self,
        id: ServiceId,
        nodes: &BTreeSet<NodeId>,
    ) -> CommandResult {
        let mut service = Service::clone(self.state.existing_service(id)?);
        if let Some(hold) = service.takeover.take() {
            // The nodes have to confirm the data that was claimed for it meanwhile.
            if hold == TakeoverHold::Stopped && service.task().mounts().next().is_some() {
                self.state.request_scan();
            }
            service.takeover = (!nodes.is_empty()).then(|| TakeoverHold::Pinned(nodes.clone()));
            self.written(&mut service.meta);
            self.put_service(service);
        }
        Ok(Response::Done)
    }

    pub(super) fn update_service(
        &mut self,
        id: ServiceId,
        version: Version,
        change: &ServiceChange,
        registry_auth: &RegistryAuth,
    ) -> CommandResult {
        let old = self.state.existing_service(id)?.clone();
        fresh_enough(ObjectKind::Service, version, old.meta.version)?;
        let mut service = Service { takeover: None, ..(*old).clone() };
        if let RegistryAuth::Set(auth) = registry_auth {
            service.registry_auth = Some(auth.clone());
        }
        let mut outcome = DeployOutcome::Pending;
        let (spec, change): (&ServiceSpec, _) = match change {
            ServiceChange::Judged { spec, status, replaced, rollback } => {
                outcome = *replaced;
                // A spec that has only failed since its record must not displace the one before it.
                if outcome == DeployOutcome::Failed && !level3::judges_by_convergence(self) {
                    service.outcomes.has_served = false;
                }
                let status = status.as_deref().cloned();
                match rollback {
                    Some(cause) => (spec, SpecChange::Rollback(*cause, MANUAL_ROLLBACK, status)),
                    None => (spec, SpecChange::Update(status)),
                }
            }
            ServiceChange::Spec(spec) => (spec, SpecChange::Update(old.automation.status.clone())),
            ServiceChange::SpecAndStatus { spec, status } => {
                (spec, SpecChange::Update(status.as_deref().cloned()))
            }
            ServiceChange::Rollback => {
                let Some(previous) = old.previous_spec.as_deref() else {
                    let message = format!("service {id} does not have a previous spec");
                    return Err(CommandError::invalid(message));
                };
                let status = old.automation.previous.clone();
                (previous, SpecChange::Rollback(RollbackCause::Requested, MANUAL_ROLLBACK, status))
            }
        };
        // A previous spec too: it may reference an object that has been removed.
        let spec = self.stored_spec(spec, Some(&old))?;
        self.change_spec(service, spec, change, outcome)?;
        Ok(Response::Updated { warnings: Vec::new() })
    }

    pub(super) fn step_service(&mut self, step: &ServiceStep) -> CommandResult {
        let service = self.state.existing_service(step.service)?;
        fresh_enough(ObjectKind::Service, step.version, service.meta.version)?;
        let (spec, status) = step.outcome(service);
        let change = SpecChange::Step(status);
        self.change_spec(Service::clone(service), spec, change, DeployOutcome::Pending)?;
        Ok(Response::Done)
    }

    /// Writes no version, so that no client's update becomes stale.
    pub(super) fn record_runs(
        &mut self,
        id: ServiceId,
        version: Version,
        runs: Option<Box<RunRecord>>,
    ) -> CommandResult {
        let service = self.state.service(id).filter(|s| s.meta.version == version);
        let outdated = || CommandError::outdated(format!("service {id}"));
        let mut service = Service::clone(service.ok_or_else(outdated)?);
        service.automation.runs = runs;
        self.put_service(service);
        Ok(Response::Done)
    }

    /// Stores a service whose spec is new.
    fn put_with_spec(&mut self, mut service: Service) {
        crate::volumes::sidecars::keep(&mut service);
        self.keep_named_volumes(&mut service);
        released::status::derive(&mut service, self.state.level);
        self.put_service(service);
    }

    /// Writes a new spec with everything that follows from it, in one go: endpoint, template, run
    /// of a job, and the change that the planner is to carry out. `outcome` is that of the old spec.
    fn change_spec(
        &mut self,
        mut service: Service,
        spec: ServiceSpec,
        change: SpecChange<'_>,
        outcome: DeployOutcome,
    ) -> Result<(), CommandError> {
        let was_on_trial = Trial::of(&service).is_some();
        let template = template_for(self.state, &spec);
        let old_endpoint = service.endpoint.clone();
        service.endpoint = self.or_undo(|step| step.endpoint(&spec, &template, &old_endpoint))?;
        for (network, address) in &old_endpoint.vips {
            if service.endpoint.vips.get(network) != Some(address) {
                self.give_back(*network, *address);
            }
        }
        // A template that tasks still have is reused, so a rollback replaces only the tasks that
        // were updated.
        let is_same = |known: &Template| *known.as_declared().as_ref().unwrap_or(known) == template;
        let known = service.templates.iter().rev().find(|(_, known)| is_same(known));
        let version = known.map(|(v, _)| *v);
        let keeps_template = version == Some(service.template);
        let has_same_tasks = keeps_template && service.spec.mode.kind() == spec.mode.kind();
        service.template = version.unwrap_or_else(|| {
            let version = TemplateVersion(self.revision.0);
            service.templates.insert(version, Arc::new(template));
            version
        });
        match change {
            SpecChange::Step(_) => supersede(&mut service),
            SpecChange::Update(_) | SpecChange::Rollback(..) => {
                service.automation.superseded.clear();
                service.outcomes.is_repeated = *service.spec == spec;
            }
        }
        let is_step = matches!(change, SpecChange::Step(_));
        let (status, rollback) = match change {
            SpecChange::Update(status) => (status, None),
            SpecChange::Step(status) => (Some(status), None),
            SpecChange::Rollback(cause, message, status) => (status, Some((cause, message))),
        };
        let status = self.status_at_level(&spec, status);
        let trial_end = status.as_ref().and_then(|status| status.trial_end.as_ref());
        let is_undone =
            rollback.is_some() || (was_on_trial && trial_end.is_some_and(|end| end.aborted));
        let unfinished =
            if is_undone { DeployOutcome::RolledBack } else { DeployOutcome::Superseded };
        let is_undone_alone = is_undone && !matches!(rollback, Some((RollbackCause::Stack, _)));
        if !keeps_template {
            service.outcomes.template_since = Version(self.revision.0);
            service.outcomes.is_undone = is_undone_alone;
        }
        if service.spec.stack().is_some() && self.replaces(&service, &spec, is_undone, is_step) {
            let is_of_another = is_undone_alone && self.is_inherited(&service.spec);
            let how = if is_of_another { DeployOutcome::Superseded } else { unfinished };
            self.end_revision(&service.spec, how);
            if !is_same_task_version(&service.spec, &spec) {
                self.end_version(&service.spec, is_undone && !service.outcomes.has_served);
            }
        }
        service.outcomes.has_served |= outcome == DeployOutcome::Served;
        let is_withdrawn = is_undone || !(is_step || service.outcomes.has_served);
        if is_withdrawn && !level3::has_loose_backups(self) {
            withdraw(&mut service, self.now);
        }
        if rollback.is_none() && is_automatic(&service, &spec, status.as_ref()) {
            // A rollback undoes the last change of a user, not a run or a step of the autoscaler.
            if service.previous_spec.is_none()
                || service.rollout.as_ref().is_some_and(|it| it.undid_itself)
            {
                (service.previous_spec, service.automation.previous) = (None, None);
            }
        } else if !level2::retire_spec(self, &mut service, &spec)
            && (*service.spec != spec || service.automation.status != status)
        {
            let goes_back = rollback.is_some_and(|(cause, _)| {
                cause != RollbackCause::Stack || service.previous_spec.as_deref() == Some(&spec)
            });
            let outcome = if outcome == DeployOutcome::Pending { unfinished } else { outcome };
            retire_spec(&mut service, outcome, goes_back);
            if !level3::rolls_back_into_takeovers(self)
                && service.previous_spec.take_if(|it| model::takeover::is_temporary(it)).is_some()
            {
                (service.outcomes.previous, service.automation.previous) = (None, None);
            }
        }
        // A scheduled run goes on through an update that leaves its tasks as they are.
        let keeps_run = !level2::omits_run_records(self)
            && has_same_tasks
            && status.as_ref().is_some_and(|status| status.run == Some(service.iteration()));
        let old_spec = service.spec.clone();
        (service.spec, service.automation.status) = (Arc::new(spec), status);
        if let Some(job) = service.job.as_mut().filter(|_| !keeps_run) {
            job.iteration += 1;
            job.last_execution = self.now;
        }
        let outdated = service.templates.len() > 1
            && self.state.wanted_tasks(service.id).any(|task| task.template != service.template);
        // Tasks that answer with errors look converged, so only the rollout knows of their failure.
        let bad_answers = service.answers().cloned().filter(|it| it.are_worse());
        // New tasks are watched to the end of their monitor time, also after scaling.
        let is_same = || crate::specs::is_same_version(&old_spec, &service.spec);
        let watched = service.rollout.clone().filter(|it| {
            let goes_on = match (it.cause, rollback) {
                (None, None) => keeps_template && it.kind == RolloutKind::Update,
                (Some(RollbackCause::Stack), None | Some((RollbackCause::Stack, _))) => is_same(),
                _ => false,
            };
            let is_open = it.state == RolloutState::Running
                || (it.state == RolloutState::Paused && keeps_template && bad_answers.is_some());
            goes_on && is_open && !level3::omits_watched_changes(self)
        });
        // Resuming would give the replicas that still serve the version that has failed.
        let halted = service.rollout.clone().filter(|_| {
            has_failed_update(&service)
                && (outdated && keeps_template && rollback.is_none() && !was_on_trial)
                && is_incidental(&old_spec, &service.spec)
                && !level3::omits_watched_changes(self)
        });
        let undoes_itself = is_undone
            && matches!(rollback, None | Some((RollbackCause::Failure, _)))
            && !level3::omits_incidents(self);
        let begun = (outdated && service.job.is_none()).then(|| Rollout {
            kind: if rollback.is_some() { RolloutKind::Rollback } else { RolloutKind::Update },
            state: RolloutState::Running,
            started_at: self.now,
            ended_at: None,
            message: rollback.map_or("update in progress", |(_, message)| message).to_owned(),
            last_batch_at: None,
            failures: 0,
            undid_itself: false,
            undoes: service.rollout.as_ref().filter(|_| undoes_itself).map(|it| it.started_at),
            open_ports: self.open_ports(&service),
            cause: rollback.map(|(cause, _)| cause),
            answers: first_answers(&service, rollback.map(|(cause, _)| cause), self.now)
                .map(Box::new),
        });
        if rollback.is_none()
            && !keeps_template
            && !service.settings.is_scheduled
            && let Some(stack) = service.spec.stack()
        {
            self.retry_updates(stack);
        }
        service.rollout = match (begun, watched) {
            _ if halted.is_some() => halted,
            (Some(new), Some(old)) if !was_on_trial && is_same() => {
                Some(Rollout { open_ports: new.open_ports, ..old })
            }
            (begun, watched) => begun.or(watched),
        };
        self.written(&mut service.meta);
        self.put_with_spec(service);
        for network in old_endpoint.vips.keys() {
            self.drop_network_if_unused(*network);
        }
        Ok(())
    }

    /// The checked ports, if every running task has them open. Otherwise those of the last change, so
    /// that one bad version does not excuse the next.
    fn open_ports(&self, service: &Service) -> BTreeSet<u16> {
        let running = self.state.tasks_of(service.id).filter(|task| task.status.serves());
        let mut found = running.map(|task| {
            let status = task.status.container.as_ref()?.port_status.as_ref()?;
            status.closed.is_empty().then_some(&status.ports)
        });
        let first = found.next().flatten();
        let of_all = first.filter(|_| found.all(|other| other == first));
        // A version that has served without listening is a worker now.
        let last = service
            .rollout
            .as_ref()
            .filter(|it| it.state != RolloutState::Completed || !it.open_ports.contains(&ANY_PORT));
        of_all.or(last.map(|it| &it.open_ports)).cloned().unwrap_or_default()
    }

    /// Allocates the addresses and ports of a spec, keeping those of the old endpoint. May fail midway.
    fn endpoint(
        &mut self,
        spec: &ServiceSpec,
        template: &Template,
        old: &ServiceEndpoint,
    ) -> Result<ServiceEndpoint, CommandError> {
        let requested = spec.endpoint_spec.clone().unwrap_or_default();
        let mut ports = Vec::with_capacity(requested.ports.len());
        for port in &requested.ports {
            let mut port = port.clone();
            if port.published_port == 0 && !port.publish_mode.is_host() {
                let taken: Vec<PortConfig> =
                    requested.ports.iter().chain(&ports).cloned().collect();
                port.published_port = self.published(&port, &taken, old)?;
            }
            ports.push(port);
        }
        let mut vips = BTreeMap::new();
        if !requested.is_dnsrr() {
            for network in overlay_networks(template) {
                let kept = old.vips.get(&network).copied();
                let address = kept
                    .or_else(|| self.take_static_address(network, spec))
                    .or_else(|| self.take_former_address(network, &spec.name))
                    .or_else(|| self.take_address(network, None));
                let address = address.ok_or_else(|| self.exhausted(network))?;
                vips.insert(network, address);
            }
        }
        Ok(ServiceEndpoint { ports, vips })
    }

    fn exhausted(&self, network: NetworkId) -> CommandError {
        let name = self.state.network(network).map_or("", |n| &n.spec.name);
        CommandError::precondition(format!("network {name} has no free address"))
    }

    /// Assigns an unspecified published port: the previous one, else the next free one.
    fn published(
        &mut self,
        port: &PortConfig,
        taken: &[PortConfig],
        old: &ServiceEndpoint,
    ) -> Result<u16, CommandError> {
        let protocol = port.protocol.effective();
        let taken_keys = || taken.iter().map(|it| (it.protocol.effective(), it.published_port));
        let had = old.ports.iter().find(|p| {
            p.target_port == port.target_port
                && p.protocol.effective() == protocol
                && !p.publish_mode.is_host()
                && AUTO_PORTS.contains(&p.published_port)
                && !taken.iter().any(|t| t.published_port == p.published_port)
        });
        if let Some(had) = had {
            return Ok(had.published_port);
        }
        let span = AUTO_PORTS.end() - AUTO_PORTS.start() + 1;
        for _ in 0..span {
            let number = AUTO_PORTS.start() + self.state.cursors.port % span;
            self.state.cursors.port = (self.state.cursors.port + 1) % span;
            let key = (protocol, number);
            if self.state.port_user(key).is_none() && taken_keys().all(|it| it != key) {
                return Ok(number);
            }
        }
        Err(CommandError::precondition("no published port is free"))
    }

    pub(super) fn remove_service(&mut self, id: ServiceId) -> CommandResult {
        let mut service = Service::clone(self.state.existing_service(id)?);
        self.remember_all_volumes(&service);
        self.remember_addresses(&service);
        if !level3::omits_watched_changes(self) {
            self.end_revision(&service.spec, DeployOutcome::Superseded);
        }
        self.end_version(&service.spec, false);
        service.removed = Some(self.now);
        self.written(&mut service.meta);
        self.put_service(service);
        self.drop_service_if_empty(id);
        Ok(Response::Done)
    }

    fn wanting(&self, id: ServiceId, template: TemplateVersion) -> Result<Service, CommandError> {
        let service = self.state.live_service(id).filter(|it| it.template == template);
        Ok(Service::clone(service.ok_or_else(|| CommandError::outdated(format!("service {id}")))?))
    }

    pub(super) fn step_rollout(
        &mut self,
        id: ServiceId,
        template: TemplateVersion,
        rollout: &Rollout,
    ) -> CommandResult {
        let mut service = self.wanting(id, template)?;
        let same = service.rollout.as_ref().is_some_and(|r| r.started_at == rollout.started_at);
        if !same {
            return Err(CommandError::outdated(format!("the change of service {id}")));
        }
        service.rollout = Some(rollout.clone());
        released::status::derive_cause(&mut service, self.level);
        self.put_service(service);
        Ok(Response::Done)
    }

    pub(super) fn roll_back(
        &mut self,
        id: ServiceId,
        template: TemplateVersion,
        message: &str,
    ) -> CommandResult {
        let service = self.wanting(id, template)?;
        let Some(previous) = service.previous_spec.clone() else {
            return Err(CommandError::outdated(format!("service {id} has no previous spec")));
        };
        let spec = self.stored_spec(&previous, Some(&service))?;
        let status = service.automation.previous.clone();
        let change = SpecChange::Rollback(RollbackCause::Failure, message, status);
        self.change_spec(service, spec, change, DeployOutcome::Failed)?;
        Ok(Response::Done)
    }
}

impl State {
    /// The networks on which a service needs a virtual address by this spec, and has none yet.
    pub(crate) fn wants_addresses_on(
        &self,
        spec: &ServiceSpec,
        has: &ServiceEndpoint,
    ) -> Vec<NetworkId> {
        if spec.endpoint_spec.as_ref().is_some_and(|endpoint| endpoint.is_dnsrr()) {
            return Vec::new();
        }
        let mut networks = overlay_networks(&template_for(self, spec));
        networks.retain(|network| !has.vips.contains_key(network));
        networks
    }
}

/// An autoscaled service has a status from the start. Clients that edit its spec send that back, which
/// tells them from those that deploy a file.
pub(super) fn first_status(spec: &ServiceSpec) -> Option<AutomationStatus> {
    // Not by the parsed settings: their rules may change, and those of `apply` may not.
    spec.labels.contains_key(&AUTOSCALE.label("max")).then(AutomationStatus::default)
}

/// Notes that the current spec does not stay. Several in a row make one span.
fn withdraw(service: &mut Service, now: Timestamp) {
    let since = service.rollout.as_ref().map_or(service.meta.created_at, |it| it.started_at);
    let earlier = service.outcomes.withdrawn.filter(|(_, until)| since <= *until);
    service.outcomes.withdrawn = Some((earlier.map_or(since, |(from, _)| from), now));
}

/// Makes the current spec the previous one, unless the last spec that has served would be lost.
/// `goes_back` says that the previous one becomes current.
fn retire_spec(service: &mut Service, outcome: DeployOutcome, goes_back: bool) {
    let SpecOutcomes { has_served, previous, .. } = service.outcomes;
    if !has_served && !goes_back && service.last_served_spec().is_some() {
        return;
    }
    service.outcomes = SpecOutcomes {
        has_served: goes_back && previous == Some(DeployOutcome::Served),
        previous: Some(if has_served { DeployOutcome::Served } else { outcome }),
        ..service.outcomes.clone()
    };
    service.previous_spec = Some(service.spec.clone());
    service.automation.previous = service.automation.status.take();
}

/// Whether the write records an action of the managers, and leaves the tasks as they are.
fn is_automatic(old: &Service, spec: &ServiceSpec, status: Option<&AutomationStatus>) -> bool {
    status.is_some_and(|status| status.at > AutomationStatus::of(old).at)
        && old.spec.task_template == spec.task_template
}

/// Remembers what clients have read at the version that a step is about to replace.
fn supersede(service: &mut Service) {
    let replicas = replicas(&service.spec);
    let force_update = service.spec.task_template.force_update;
    let known = &mut service.automation.superseded;
    if known.last().map(|it| (it.replicas, it.force_update)) != Some((replicas, force_update)) {
        known.push(SupersededSpec { since: service.meta.version, replicas, force_update });
    }
    if known.len() > MAX_SUPERSEDED {
        known.remove(0);
    }
}

/// The overlay networks of a template, in its order, each once.
pub(crate) fn overlay_networks(template: &Template) -> Vec<NetworkId> {
    let mut networks = Vec::new();
    for attached in &template.task.networks {
        if let Some(id) = attached.network()
            && !networks.contains(&id)
        {
            networks.push(id);
        }
    }
    networks
}

pub(crate) fn template_for(state: &State, spec: &ServiceSpec) -> Template {
    Template::of(spec, state.ingress_network().map(|network| network.id))
}

#[cfg(test)]
mod tests {
    use model::object::Revision;
    use serde_json::json;

    use crate::command::{Batch, ChangeKind, Command, Entry};
    use crate::test_kit::TestCluster;

    #[test]
    fn a_service_that_gets_only_some_of_its_addresses_takes_none_and_undoes_no_other() {
        let mut world = TestCluster::with_workers(1);
        for (name, subnet) in [("wide", "172.20.0.0/24"), ("narrow", "172.21.0.0/29")] {
            let spec = json!({"Name": name, "IPAM": {"Config": [{"Subnet": subnet}]}});
            let spec = serde_json::from_value(spec).expect("a network");
            world.client(Command::CreateNetwork { spec }).expect("created");
        }
        let mut state = world.state;
        let id = |name| state.network_named(name).expect("a network").id;
        let (wide, narrow) = (id("wide"), id("narrow"));
        let (before, fitting) = (state.free_addresses(wide), state.free_addresses(narrow));
        let create = |number| {
            let spec = json!({"Name": format!("s{number}"), "TaskTemplate": {
                "ContainerSpec": {"Image": "web:1"},
                "Networks": [{"Target": "wide"}, {"Target": "narrow"}],
            }});
            let spec = serde_json::from_value(spec).expect("a service");
            Command::CreateService { spec, registry_auth: None, is_held: false }
        };
        let batch = Batch { commands: (0..=fitting).map(create).collect(), base: None };
        let entry = Entry { at: state.clock(), by: None, level: None, batch };
        let applied = state.apply(Revision(state.revision().0 + 1), &entry);

        assert_eq!(applied.responses.iter().position(Result::is_err), Some(fitting));
        assert_eq!(state.free_addresses(wide), before - fitting);
        let kinds: Vec<_> = applied.changes.iter().map(|change| change.kind).collect();
        assert_eq!(kinds, vec![ChangeKind::Created; fitting]);
    }
}
