//! Admits a one-off command: a temporary job with a copy of a service's container.

mod files;
mod spec;

use model::api::OneOffRequest;
use model::exclusive::claims;
use model::object::{OneOffOrigin, Service, Slot, Task};
use model::spec::TaskSpec;
use model::{Desired, lease};

use crate::command::{Command, OneOffChange};
use crate::refusal::Refusal;
use crate::upgrade::Feature;
use crate::{State, check, volumes};

/// The command that creates the job.
pub(super) fn create(
    state: &State,
    service: &Service,
    request: &OneOffRequest,
) -> Result<Command, Refusal> {
    state.require(Feature::OneOffs)?;
    if request.detach {
        state.require(Feature::DetachedOneOffs)?;
    }
    check_ordinary(service)?;
    let name = &service.spec.name;
    let has_command =
        !request.cmd.is_empty() || request.entrypoint.as_ref().is_some_and(|it| !it.is_empty());
    if !has_command && request.entrypoint.is_some() {
        return Err(Refusal::Invalid("an empty entrypoint needs a command".to_owned()));
    }
    if !has_command && lease::of(&service.spec.task_template).is_some() {
        return Err(Refusal::Invalid(format!(
            "{name} runs at most one task, and its own command could become a second; give a command"
        )));
    }
    let slot = first_slot(state, service);
    let mut spec = spec::job(service, slot, request);
    files::renew(state, service, &mut spec)?;
    check_exclusive(state, service, slot, &spec.task_template)?;
    let spec = Box::new(check::service(state, &spec, None)?.spec);
    let stack = service.spec.stack().map(str::to_owned);
    let origin = OneOffOrigin { service: name.clone(), slot, stack };
    let registry_auth = service.registry_auth.clone();
    Ok(Command::OneOff(OneOffChange::Create { origin, spec, registry_auth }))
}

/// Says so if the command gets a version that is held back, as after a failed migration.
pub(super) fn version_warning(state: &State, service: &Service) -> Option<String> {
    let (name, blocked) = (&service.spec.name, crate::dependencies::blocked(state, service)?);
    Some(format!(
        "this command runs the new version of {name}, while the old one still serves: its update is {blocked}"
    ))
}

/// Refuses the job of a one-off command, which can only be removed.
pub(super) fn check_ordinary(service: &Service) -> Result<(), Refusal> {
    let Some(one_off) = &service.one_off else { return Ok(()) };
    let (name, origin) = (&service.spec.name, &one_off.origin.service);
    Err(Refusal::Invalid(format!(
        "{name} is a one-off command of {origin}, and cannot be changed or repeated; \
         to stop it: swarmctl job rm {name}"
    )))
}

/// The replica whose data and placeholders the command gets.
fn first_slot(state: &State, service: &Service) -> Option<u64> {
    volumes::mounts::replicas(service)?;
    let held = state.tasks_of(service.id).find(|task| task.desired <= Desired::Running);
    held.and_then(|task| number(task.slot)).or(Some(u64::from(service.job.is_none())))
}

fn number(slot: Slot) -> Option<u64> {
    match slot {
        Slot::Replica(number) => Some(number),
        Slot::Node(_) => None,
    }
}

/// Scheduler and agent would let the command wait for as long as the other task runs. On shared
/// storage they would not keep the two apart at all.
fn check_exclusive(
    state: &State,
    service: &Service,
    slot: Option<u64>,
    wanted: &TaskSpec,
) -> Result<(), Refusal> {
    let template = service.templates.get(&service.template);
    let home = template.zip(slot).and_then(|(template, slot)| {
        volumes::node_of(state, service, template, Slot::Replica(slot))
    });
    for (mount, claim) in claims(wanted) {
        let is_in_the_way = |task: &Task| {
            // Another node has another copy, and an agent waits for a task that is stopping.
            let is_apart = task.desired > Desired::Running
                || task.node.zip(home).is_some_and(|(node, home)| node != home);
            !(task.status.state.is_terminal() || (is_apart && mount.is_local_volume()))
        };
        let conflicts = |other: &Service, task: &Task| {
            other.templates.get(&task.template).is_some_and(|template| {
                let theirs = spec::expanded(&template.task, other, number(task.slot));
                claims(&theirs).any(|(_, theirs)| claim.conflicts_with(&theirs))
            })
        };
        let holder = state.services().find(|other| {
            let may_mount = other.id == service.id
                || other.spec.task_template.mounts().any(|it| it.source == mount.source);
            may_mount && state.tasks_of(other.id).any(|t| is_in_the_way(t) && conflicts(other, t))
        });
        if let Some(holder) = holder {
            return Err(Refusal::Conflict(in_use(&claim.volume.to_string(), service, holder)));
        }
    }
    Ok(())
}

fn in_use(volume: &str, service: &Service, holder: &Service) -> String {
    let (name, other) = (&service.spec.name, &holder.spec.name);
    let alone = match (holder.job, volumes::mounts::replicas(holder)) {
        (None, Some(_)) => format!("swarmctl scale {other}=0, then try again"),
        _ => format!("try again when {other} has stopped"),
    };
    format!(
        "{volume} is exclusive, and {other} uses it\n  \
         as a client, without the data:  swarmctl run --no-volumes {name} COMMAND\n  \
         in the running container:       swarmctl exec -it {other} COMMAND\n  \
         alone with the data:            {alone}"
    )
}
