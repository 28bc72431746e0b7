//! The state matches the clients' writes, and stale writes are rejected.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::object::{DeployOutcome, Node, Revision, Service};
use model::spec::ServiceSpec;
use model::{FeatureLevel, NetworkId, NodeId, ServiceId};
use orchestrator_core::command::{AppliedEntry, Command, ObjectRef, ServiceChange};
use orchestrator_core::{Entry, State};

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) = (
    "as-written",
    "a service matches its last accepted write and keeps its endpoint; plans older \
     than that write are rejected",
);

/// Services and nodes as they were after the last entry.
#[derive(Default)]
pub(super) struct WrittenSpecs {
    revision: Revision,
    services: BTreeMap<ServiceId, Arc<Service>>,
    nodes: BTreeMap<NodeId, Arc<Node>>,
}

pub(super) fn check(
    world: &mut SimCluster,
    entry: &Entry,
    applied: &AppliedEntry,
) -> Result<(), String> {
    let Some((_, state)) = world.managers.leading() else { return Ok(()) };
    let known = &mut world.watch.written;
    let mut judged = Ok(());
    if known.revision.0 + 1 == applied.revision.0 {
        let answers = entry.batch.commands.iter().zip(&applied.responses);
        for (command, _) in answers.filter(|(_, answer)| answer.is_ok()) {
            judged = judged.and_then(|()| match entry.batch.base {
                None => known.client(state, command),
                Some(base) => known.planner(state, command, base, applied.revision),
            });
        }
        known.take_in(state, applied);
        // These write services without listing them as changed.
        let is_silent =
            |it: &Command| matches!(it, Command::RecordServed { .. } | Command::RaiseLevel { .. });
        if entry.batch.commands.iter().any(is_silent) {
            known.services = state.services().map(|s| (s.id, s.clone())).collect();
        }
    } else {
        // A new leader caught up meanwhile.
        known.services = state.services().map(|s| (s.id, s.clone())).collect();
        known.nodes = state.nodes().map(|n| (n.id, n.clone())).collect();
    }
    known.revision = applied.revision;
    judged
}

impl WrittenSpecs {
    fn take_in(&mut self, state: &State, applied: &AppliedEntry) {
        for change in &applied.changes {
            match change.object {
                ObjectRef::Service(id) => match state.service(id) {
                    Some(service) => drop(self.services.insert(id, service.clone())),
                    None => drop(self.services.remove(&id)),
                },
                ObjectRef::Node(id) => match state.node(id) {
                    Some(node) => drop(self.nodes.insert(id, node.clone())),
                    None => drop(self.nodes.remove(&id)),
                },
                _ => {}
            }
        }
    }

    /// A client's command that was accepted.
    fn client(&self, state: &State, command: &Command) -> Result<(), String> {
        match command {
            Command::UpdateService { id, version, change, .. } => {
                let (Some(before), Some(after)) = (self.services.get(id), state.service(*id))
                else {
                    return Err(format!("service {id} was updated, it is not there"));
                };
                let name = &before.spec.name;
                if before.meta.version != *version {
                    return Err(format!("an update of {name} overwrote one that it had not seen"));
                }
                // A spec that has only crashed since its record is no target of a rollback.
                let has_failed =
                    matches!(change, ServiceChange::Judged { replaced: DeployOutcome::Failed, .. });
                let before = &mut Service::clone(before);
                before.outcomes.has_served &= !has_failed || state.level() < FeatureLevel::V4;
                match change {
                    ServiceChange::Spec(spec) | ServiceChange::SpecAndStatus { spec, .. } => {
                        same(spec, &after.spec)?
                    }
                    ServiceChange::Judged { spec, replaced, rollback, .. } => {
                        same(spec, &after.spec)?;
                        if rollback.is_none() {
                            keeps_served(before, after, *replaced)?;
                        }
                    }
                    ServiceChange::Rollback => {
                        let previous = before.previous_spec.as_ref();
                        same(previous.ok_or("there is nothing to go back to")?, &after.spec)?;
                    }
                }
                renewed(before, after)
            }
            Command::StepService(step) => {
                match self.services.get(&step.service).zip(state.service(step.service)) {
                    Some((before, after)) if before.meta.version == step.version => {
                        renewed(before, after)
                    }
                    Some(_) | None => {
                        Err(format!("{step:?} overwrote a write that it had not seen"))
                    }
                }
            }
            Command::UpdateNode { id, version, spec } => {
                let (Some(before), Some(after)) = (self.nodes.get(id), state.node(*id)) else {
                    return Err(format!("node {id} was updated, it is not there"));
                };
                let name = &before.description.hostname;
                if before.meta.version != *version {
                    return Err(format!("an update of {name} overwrote one that it had not seen"));
                }
                if after.spec.availability != spec.availability || after.spec.labels != spec.labels
                {
                    return Err(format!("{name} is {:?}, not {spec:?}", after.spec));
                }
                Ok(())
            }
            Command::RemoveService { id }
                if state.service(*id).is_some_and(|s| s.removed.is_none()) =>
            {
                Err(format!("service {id} was removed and is there"))
            }
            Command::CreateService { spec, .. } => {
                let after = state.service_named(&spec.name);
                same(spec, &after.ok_or("a service was created and is not there")?.spec)
            }
            _ => Ok(()),
        }
    }

    /// A command of the planner that was accepted.
    fn planner(
        &self,
        state: &State,
        command: &Command,
        base: Revision,
        now: Revision,
    ) -> Result<(), String> {
        let (service, node) = match command {
            Command::CreateTask(new) => (Some(new.service), new.node),
            Command::Assign { task, node } => (state.task(*task).map(|t| t.service), Some(*node)),
            Command::SetDesired { task, .. } | Command::SetWaiting { task, .. } => {
                (state.task(*task).map(|t| t.service), None)
            }
            Command::StepRollout { service, .. } | Command::RollBack { service, .. } => {
                (Some(*service), None)
            }
            _ => (None, None),
        };
        let service = service.and_then(|id| self.services.get(&id));
        let node = node.and_then(|id| self.nodes.get(&id));
        let written =
            service.map(|s| s.meta.version).into_iter().chain(node.map(|n| n.meta.version));
        if let Some(version) = written.into_iter().find(|v| v.0 > base.0) {
            return Err(format!(
                "a command planned at {base:?} went into the log at {now:?}, after a write at \
                 {version:?}: {command:?}"
            ));
        }
        let Some(before) = service else { return Ok(()) };
        let Some(after) = state.service(before.id) else { return Ok(()) };
        if let Command::RollBack { .. } = command {
            let previous = before.previous_spec.as_ref();
            same(previous.ok_or("there is nothing to go back to")?, &after.spec)?;
            return renewed(before, after);
        }
        Ok(())
    }
}

/// The parts of a request that are stored verbatim.
fn same(requested: &ServiceSpec, is: &ServiceSpec) -> Result<(), String> {
    let image =
        |spec: &ServiceSpec| spec.task_template.container_spec.as_ref().map(|c| c.image.clone());
    let constraints = |spec: &ServiceSpec| spec.task_template.placement.clone();
    let force = |spec: &ServiceSpec| spec.task_template.force_update;
    reached!();
    if (image(requested), force(requested), constraints(requested))
        != (image(is), force(is), constraints(is))
        || requested.mode.kind() != is.mode.kind()
        || requested.effective_update() != is.effective_update()
        || requested.labels != is.labels
    {
        return Err(format!("{} was requested as {requested:?}, it is {is:?}", is.name));
    }
    Ok(())
}

/// After an update of the tasks, a rollback goes to the last spec that has served.
fn keeps_served(before: &Service, after: &Service, replaced: DeployOutcome) -> Result<(), String> {
    let served = if replaced == DeployOutcome::Served {
        Some(&before.spec)
    } else {
        before.last_served_spec()
    };
    if served.is_none() || before.spec.task_template == after.spec.task_template {
        return Ok(());
    }
    reached!();
    if after.rollback_spec() != served {
        return Err(format!("{} cannot go back to what last served", after.spec.name));
    }
    Ok(())
}

/// Another task's template is another template; the spec before is kept to go back to, or an earlier
/// one if only that has served.
fn renewed(before: &Service, after: &Service) -> Result<(), String> {
    let name = &after.spec.name;
    let task = |service: &Service| service.spec.task_template.clone();
    if task(before) != task(after) && before.template == after.template {
        return Err(format!("{name} was changed, its tasks need not"));
    }
    let other = |(network, address): &(&NetworkId, &Ipv4Addr)| {
        after.endpoint.vips.get(*network).is_some_and(|new| new != *address)
    };
    if let Some((_, address)) = before.endpoint.vips.iter().find(other) {
        return Err(format!("{name} was changed and has another virtual address than {address}"));
    }
    let (was, is) = (&before.endpoint.ports, &after.endpoint.ports);
    if before.spec.endpoint_spec == after.spec.endpoint_spec && was != is {
        return Err(format!("{name} was changed and is published as {is:?}, not {was:?}"));
    }
    let by_user = model::object::AutomationStatus::acted(before, after).is_none();
    let kept = after.previous_spec.as_ref();
    let can_go_back =
        kept.is_some_and(|kept| *kept == before.spec || Some(kept) == before.last_served_spec());
    if by_user && before.spec != after.spec && !can_go_back {
        return Err(format!("{name} was changed and cannot go back"));
    }
    Ok(())
}
