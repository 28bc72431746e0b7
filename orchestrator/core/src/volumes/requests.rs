//! Turns a user's request into an operation, or refuses it with all of its problems.

use std::collections::BTreeSet;

use model::NodeId;
use model::api::MoveRequest;
use model::object::{
    Node, OperationKind, OperationSpec, RepositorySpec, Slot, Volume, VolumeClaim, VolumeContent,
};
use model::spec::Availability;
use model::storage::VolumeName;

use crate::State;
use crate::command::{StepResult, VolumeChange};
use crate::english::few;
use crate::refusal::Refusal;
use crate::upgrade::Feature;
use crate::volumes::backups::{self, BackupTarget};
use crate::volumes::location;
use crate::volumes::operations::{MAX_ACTIVE, blockers, hostname, jobs, obstacles};

const MAX_REPOSITORIES: usize = 16;
/// The nodes of which a refusal says why they cannot take data.
const MAX_REASONS: usize = 3;

/// Checks a client's command. Below level 4 clients plan the drains that they carry out with it.
///
/// # Errors
/// All of its problems.
pub fn check(state: &State, change: &VolumeChange) -> Result<(), Refusal> {
    state.require(Feature::VolumeOperations)?;
    let mut problems = Vec::new();
    match change {
        VolumeChange::SetRepository(spec) => return check_repository(state, spec),
        VolumeChange::RemoveRepository(name) => {
            let services = state.live_services();
            let users = services
                .filter(|it| it.settings.backup.as_ref().is_some_and(|it| it.repository == *name));
            problems.extend(users.map(|it| {
                format!("{} is backed up to {name}; change its x-backup first", it.spec.name)
            }));
        }
        VolumeChange::Begin(spec) if state.equal_operation(spec).is_some() => {}
        VolumeChange::Begin(spec) => problems = start_problems(state, spec),
        VolumeChange::Step { number, step, result: StepResult::Cancelled } => {
            if step.phase.is_final() {
                problems.push(format!("operation {number} has already ended"));
            } else if state
                .operation(*number)
                .is_some_and(|it| it.is_replacing() && it.error.is_none())
            {
                problems
                    .push(format!("operation {number} is replacing the data; wait for its end"));
            }
        }
        VolumeChange::Step { .. }
        | VolumeChange::BeginChild { .. }
        | VolumeChange::InheritBackups(_) => {}
        VolumeChange::ForgetBackups(_) => state.require(Feature::VerifiedBackups)?,
    }
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Conflict(problems.join("\n"))) }
}

fn is_name(text: &str) -> bool {
    (2..=128).contains(&text.len())
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

const INVALID_NAME: &str =
    "invalid name: use 2 to 128 letters, digits, -, _ and ., beginning with a letter or digit";

fn check_repository(state: &State, spec: &RepositorySpec) -> Result<(), Refusal> {
    let mut problems = spec.access.problems();
    problems.extend((!is_name(&spec.name)).then(|| INVALID_NAME.to_owned()));
    problems.extend(spec.timetable().err().map(|why| format!("invalid schedule: {why}")));
    let others = Vec::from_iter(state.repositories().filter(|it| it.spec.name != spec.name));
    let same = others.iter().find(|it| it.spec.access.url == spec.access.url);
    problems.extend(same.map(|it| format!("repository {} has this address already", it.spec.name)));
    if others.len() >= MAX_REPOSITORIES {
        problems.push(format!("a cluster has at most {MAX_REPOSITORIES} repositories; remove one"));
    }
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Invalid(problems.join("\n"))) }
}

/// There is one recovery at a time, and one drain of a node.
fn composite_rival(state: &State, spec: &OperationSpec) -> Option<String> {
    state.active_operations().find_map(|it| {
        let what = match (&spec.kind, &it.spec.kind) {
            (OperationKind::Recovery(_), OperationKind::Recovery(_)) => {
                "another recovery is under way".to_owned()
            }
            _ => {
                let node = it.spec.drained().iter().find(|it| spec.drained().contains(it))?;
                format!("{} is being drained", hostname(state, *node))
            }
        };
        let number = it.number;
        Some(format!(
            "{what}; run `swarmctl volume wait {number}`, or `swarmctl volume cancel {number}`"
        ))
    })
}

fn start_problems(state: &State, spec: &OperationSpec) -> Vec<String> {
    if spec.kind.is_composite() {
        return Vec::from_iter(composite_rival(state, spec));
    }
    let mut problems = obstacles::find(state, spec);
    problems.extend(blockers::absent_node(state, spec));
    let rival = state.active_operations().find(|it| {
        it.spec.kind.relocates()
            && it.spec.nodes().any(|node| spec.nodes().any(|own| own == node))
            && it.spec.volumes.iter().any(|name| spec.volumes.contains(name))
    });
    problems.extend(rival.map(|it| {
        format!(
            "a {} of this data is under way; wait for it, or run `swarmctl volume cancel {}`",
            it.spec.kind.name(),
            it.number
        )
    }));
    if let OperationKind::Restore { saved_as, .. } = &spec.kind
        && !saved_as.is_empty()
    {
        problems.extend(state.require(Feature::VerifiedBackups).err().map(|it| it.to_string()));
    }
    if let OperationKind::Restore { rehearsal: Some(name), .. } = &spec.kind {
        problems.extend((!is_name(name)).then(|| INVALID_NAME.to_owned()));
        let names = jobs::destinations(spec).into_iter().map(|(_, name)| name);
        let taken = names.filter(|it| {
            state.volumes_named(it).any(|copy| copy.superseded || !copy.forgotten)
                || !state.services_mounting(it).is_empty()
        });
        problems.extend(taken.map(|it| format!("{it} exists already; choose a new name")));
    }
    if state.active_operations().count() >= MAX_ACTIVE {
        problems
            .push(format!("{MAX_ACTIVE} operations are waiting; see `swarmctl volume operations`"));
    }
    problems
}

pub(crate) fn named_node(state: &State, name: &str) -> Result<NodeId, Refusal> {
    let node = state.find_node(name).one().map(|it| it.id);
    node.ok_or_else(|| {
        Refusal::NotFound(format!("node {name} not found, or ambiguous (swarmctl node ls)"))
    })
}

/// The operation for the least busy node that has no problem. A host named `former` comes first.
pub(super) fn on_best_node(
    state: &State,
    former: &str,
    is_allowed: impl Fn(&Node) -> bool,
    spec_for: impl Fn(NodeId) -> OperationSpec,
) -> Result<OperationSpec, Refusal> {
    let mut nodes = Vec::from_iter(state.nodes().filter(|it| is_allowed(it)));
    nodes.retain(|it| it.status.takes_orders() && it.spec.availability == Availability::Active);
    nodes.retain(|node| state.active_operations().all(|it| !it.spec.drained().contains(&node.id)));
    nodes.sort_by_cached_key(|it| {
        let jobs = state.active_operations().filter(|other| !other.spec.kind.is_composite());
        let arriving = Vec::from_iter(jobs.filter(|other| other.spec.node == it.id));
        let is_new = arriving.iter().all(|other| other.spec != spec_for(it.id));
        (is_new, it.description.hostname != former, arriving.len(), state.node_use(it.id).tasks)
    });
    let mut problems =
        vec!["none of the ready, active nodes can take the data (swarmctl node ls)".to_owned()];
    for spec in nodes.iter().map(|node| spec_for(node.id)) {
        match check(state, &VolumeChange::Begin(spec.clone())) {
            Ok(()) => return Ok(spec),
            Err(refusal) => problems.push(refusal.to_string()),
        }
    }
    problems.dedup();
    problems.truncate(1 + MAX_REASONS);
    Err(Refusal::Conflict(problems.join("\n")))
}

/// A move; `None` if the volume is on that node already.
///
/// # Errors
/// Unless exactly one copy is meant, and a node is found.
pub fn to_move(state: &State, request: &MoveRequest) -> Result<Option<OperationSpec>, Refusal> {
    state.require(Feature::VolumeOperations)?;
    let name = VolumeName(request.name.trim_end_matches('/').to_owned());
    let mut copies = Vec::from_iter(state.volumes_named(&name).filter(|it| !it.forgotten));
    if !request.from.is_empty() {
        copies.retain(|it| it.hostname == request.from || it.node.to_string() == request.from);
    } else if copies.iter().any(|it| it.writers().next().is_some()) {
        copies.retain(|it| it.writers().next().is_some());
    }
    let copy = match copies[..] {
        [] => {
            return Err(Refusal::NotFound(format!("found no {name} to move (swarmctl volume ls)")));
        }
        [copy] if copy.content == VolumeContent::Shared => {
            return Err(Refusal::Conflict(format!(
                "{name} is on shared storage, so it needs no move"
            )));
        }
        [copy] => copy,
        _ => {
            let hosts = few(&Vec::from_iter(copies.iter().map(|it| &it.hostname)));
            return Err(Refusal::Invalid(format!("{name} is on {hosts}; choose one with --from")));
        }
    };
    let kind = if request.use_old_copy {
        OperationKind::Revert
    } else {
        OperationKind::Move { rate: request.rate }
    };
    let spec_for = |node| OperationSpec {
        kind: kind.clone(),
        node,
        source: Some(copy.node),
        volumes: companions(state, copy, node),
    };
    if request.to.is_empty() {
        let is_allowed =
            |it: &Node| it.id != copy.node && !request.avoid.contains(&it.id.to_string());
        return on_best_node(state, "", is_allowed, spec_for).map(Some);
    }
    Ok(Some(named_node(state, &request.to)?).filter(|it| *it != copy.node).map(spec_for))
}

/// The copy's name, and all other data on its node that its users, and theirs, need on `target`.
fn companions(state: &State, copy: &Volume, target: NodeId) -> Vec<VolumeName> {
    let (mut names, mut open) = (BTreeSet::from([copy.name.clone()]), vec![copy]);
    let stack_of = |it: &VolumeClaim| state.service_named(&it.service)?.spec.stack();
    while let Some(volume) = open.pop() {
        let nested = state.nested_volumes(&volume.name).filter(|it| it.node == copy.node);
        // Another stack's mount of a parent, such as a file browser's, is not this data.
        let outer = nested.filter(|it| {
            it.name.contains(&volume.name)
                && !state.services_mounting(&it.name).is_empty()
                && it
                    .claims
                    .iter()
                    .filter_map(stack_of)
                    .any(|it| volume.claims.iter().filter_map(stack_of).any(|own| own == it))
        });
        let inner = super::inner_copies(state, std::slice::from_ref(&volume.name), copy.node);
        let all = outer.chain(inner).chain(unclaimed_beside(state, volume));
        open.extend(all.filter(|it| names.insert(it.name.clone())));
        for claim in &volume.claims {
            let service = state.service_named(&claim.service);
            let claims = match service.and_then(|it| Some((it, it.templates.get(&it.template)?))) {
                Some((service, template)) => {
                    location::own_claims(state, service, template, Slot::Replica(claim.slot))
                }
                None => state.claims_of(&claim.service, claim.slot),
            };
            if claims.iter().all(|(it, _)| it.name != volume.name) {
                continue;
            }
            for (other, _) in claims.into_iter().filter(|(it, _)| it.node == copy.node) {
                let is_everywhere = other.last_written.is_none()
                    && state.volume(&other.name, target).is_some_and(|it| it.holds_data());
                if !is_everywhere && names.insert(other.name.clone()) {
                    open.push(other);
                }
            }
        }
    }
    Vec::from_iter(names)
}

/// The other data on its node that services would mount with a copy which no replica has claimed yet,
/// as after its host has joined anew.
fn unclaimed_beside<'a>(state: &'a State, copy: &Volume) -> Vec<&'a Volume> {
    let is_unclaimed = |it: &Volume| it.is_spare() && it.claims.is_empty();
    let Some(found) = copy.generation.as_ref().filter(|_| is_unclaimed(copy)) else {
        return Vec::new();
    };
    let (slot, host) = (Slot::Replica(found.writer.owner.slot), location::host_of(state, copy));
    let mounted = state.services_mounting(&copy.name).into_iter().filter_map(|(service, _)| {
        Some(super::mounts::of(
            service,
            service.templates.get(&service.template)?,
            slot,
            Some(&host),
        ))
    });
    let beside = mounted.flatten().filter_map(|it| state.volume(&it.name, copy.node));
    beside.map(AsRef::as_ref).filter(|it| it.generation.is_some() && is_unclaimed(it)).collect()
}

/// The replicas that a service, `SERVICE.SLOT` or a volume stands for.
///
/// # Errors
/// If there is none.
pub fn targets<'a>(state: &'a State, name: &str) -> Result<Vec<BackupTarget<'a>>, Refusal> {
    state.require(Feature::VolumeOperations)?;
    let found = Vec::from_iter(backups::all_targets(state).filter(|it| {
        it.replica.service == name
            || it.replica.to_string() == name
            || it.volumes.iter().any(|it| it.0 == name)
    }));
    if found.is_empty() {
        return Err(Refusal::NotFound(format!(
            "no service or volume {name} has x-backup, which a restore needs too; deploy the service with it, or see in `swarmctl volume ls` which have it"
        )));
    }
    Ok(found)
}
