//! Finds what makes an operation unsafe or pointless. Asked at its start, and again before it stops
//! a service or installs data.

use std::collections::BTreeMap;

use model::ServiceId;
use model::object::{Node, OperationKind, OperationSpec, Service, Slot, Volume, VolumeContent};
use model::reason::Objection;
use model::storage::VolumeName;

use super::{hostname, is_interruptible, is_ready};
use crate::State;
use crate::node_filter::TaskRequirements;
use crate::released::level3;
use crate::volumes::advice::is_last_copy;
use crate::volumes::{self, Policy, generations, mounts};

/// One clause for each.
pub(crate) fn find(state: &State, spec: &OperationSpec) -> Vec<String> {
    let host = hostname(state, spec.node);
    let Some(node) = state.node(spec.node) else {
        return vec![format!("{host} is not in the cluster")];
    };
    let mut found = Vec::new();
    let old =
        spec.nodes().filter_map(|id| state.node(id)).filter(|it| crate::released::is_old_node(it));
    found.extend(
        old.map(|it| format!("the agent on {} is too old; upgrade it", it.description.hostname)),
    );
    let from = spec.origin();
    let reads = matches!(spec.kind, OperationKind::Move { .. } | OperationKind::Backup { .. });
    // A restore brings together a replica that has only some of its volumes there.
    let gathers = !level3::omits_generations(state)
        && matches!(&spec.kind, OperationKind::Restore { replica, .. }
            if state.volumes_on(from).any(|it| spec.volumes.contains(&it.name) && it.is_owned_by(replica)));
    for name in &spec.volumes {
        let (valid, own) = (state.volume(name, from), state.volume(name, spec.node));
        let is_gone = valid.is_none_or(|it| it.content == VolumeContent::Missing);
        let is_stale = !gathers
            && valid.is_some_and(|it| it.superseded && (reads || !is_last_copy(state, it)));
        if (reads && is_gone) || (is_stale && (reads || spec.kind.relocates())) {
            found.push(format!("{name} is no longer on {}", hostname(state, from)));
        }
        // With a rival, a service that is stopped would not start again.
        let stops = !matches!(spec.kind, OperationKind::Backup { stops: false, .. });
        let doubted = valid.filter(|it| reads && !is_gone && (stops || it.lacks.is_some()));
        let doubt = doubted.and_then(|it| generations::doubt(state, it));
        found.extend(doubt.map(|(text, _)| format!("{text}; see `swarmctl status`")));
        let Some(_) = spec.source else { continue };
        if let Some(claim) = own.and_then(|it| it.claims.first()) {
            found.push(format!(
                "{name} on {host} belongs to {}.{}; choose another node, or if no replica needs one of the copies, give that up with `swarmctl volume forget`",
                claim.service, claim.slot
            ));
        } else if spec.kind == OperationKind::Revert
            && !own.is_some_and(|it| it.superseded)
            && !mounts::is_tie(state, name)
        {
            found.push(format!("{host} has no old copy of {name}"));
        } else if reads
            && own.is_some_and(|it| {
                !it.superseded && matches!(it.content, VolumeContent::Data | VolumeContent::Shared)
            })
        {
            found.push(format!(
                "{host} already has a {name} with content; remove it there, or choose another node"
            ));
        }
    }
    found.extend(started_elsewhere(state, spec));
    if spec.kind == OperationKind::Revert && !level3::omits_generations(state) {
        found.extend(emptied(state, spec).map(|it| {
            format!(
                "the old copy of {} on {host} is empty. Put its files back, or restore a backup. To start on it as it is: {}",
                it.name,
                generations::use_command(state, it)
            )
        }));
    }
    if matches!(spec.kind, OperationKind::Move { .. }) {
        found.extend(spec.volumes.iter().filter_map(|it| with_driver_options(state, it)));
    }
    if spec.source.is_some() {
        found.extend(unplaceable(state, spec, node));
    }
    // A reader must not keep lost data from being restored.
    let has_copy =
        state.volumes_on(from).any(|it| spec.volumes.contains(&it.name) && it.is_intact());
    if spec.source.is_some() && has_copy && is_ready(state, from) {
        found.extend(readers_left_behind(state, spec));
    }
    found.dedup();
    found
}

/// A replica whose data was given up starts anywhere, also while a restore for it is on its way.
fn started_elsewhere(state: &State, spec: &OperationSpec) -> Option<String> {
    let OperationKind::Restore { replica, rehearsal: None, .. } = &spec.kind else { return None };
    let first = volumes::restores::first_node(state, replica)
        .filter(|_| state.claims_of(&replica.service, replica.slot).is_empty());
    if let Some(node) = first.filter(|node| spec.nodes().all(|it| it != *node)) {
        return Some(format!(
            "{replica} would start on {}, where another service has begun to use its data; restore it again",
            hostname(state, node)
        ));
    }
    let mut copies = spec.volumes.iter().flat_map(|it| state.volumes_named(it));
    let used = copies.find(|copy| {
        spec.nodes().all(|it| it != copy.node)
            && is_ready(state, copy.node)
            && copy.claim(&replica.service, replica.slot).is_some_and(|it| it.writes && it.in_use)
    })?;
    Some(format!(
        "{replica} has started on {} meanwhile, and would not get the data; restore it again",
        used.hostname
    ))
}

/// The engine mounts such a volume only while a container uses it.
fn with_driver_options(state: &State, name: &VolumeName) -> Option<String> {
    let users = state.services_mounting(name);
    let mut own = users.iter().flat_map(|it| it.0.task().mounts()).filter(|it| it.source == name.0);
    let mount = own.find(|it| {
        let driver = it.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        driver.is_some_and(|it| !it.options.is_empty())
    })?;
    let way = mount.host_path().map(|it| format!("; mount {it} itself, which can"));
    Some(format!("{name} has driver options, so it cannot move{}", way.unwrap_or_default()))
}

/// An old copy without the files that it once had. One of several may have been empty at the move.
fn emptied<'a>(state: &'a State, spec: &OperationSpec) -> Option<&'a Volume> {
    let old = Vec::from_iter(spec.volumes.iter().filter_map(|it| state.volume(it, spec.node)));
    let has_nothing = old.iter().all(|it| it.content != VolumeContent::Data);
    let found = old.into_iter().find(|it| {
        let valid = state.volume(&it.name, spec.origin());
        it.superseded
            && it.content == VolumeContent::Empty
            && valid.is_some_and(|it| it.content != VolumeContent::Empty)
            && (has_nothing || it.generation.as_ref().is_some_and(|it| it.timeline.marks > 0))
    });
    found.map(AsRef::as_ref)
}

/// Nodes do not look for a path that services only read, so it has no record that could move along.
/// Another stack's mount of a parent, such as a file browser's, is not this data. Nor is a global
/// service's, such as a monitor's.
fn readers_left_behind(state: &State, spec: &OperationSpec) -> Vec<String> {
    let live = state.tasks_on(spec.origin()).filter(|it| !it.status.state.is_terminal());
    let found = live.filter_map(|task| {
        let (service, all) = (state.service(task.service)?, mounts::of_task(state, task));
        if !is_interruptible(state, service) || all.iter().any(|it| spec.volumes.contains(&it.name))
        {
            return None;
        }
        let is_replica = matches!(task.slot, Slot::Replica(_));
        let moved = spec.volumes.iter().find(|name| {
            let is_of_stack = || {
                let stack = service.spec.stack();
                is_replica
                    && stack.is_some()
                    && state.services_mounting(name).iter().any(|it| it.0.spec.stack() == stack)
            };
            all.iter().any(|it| {
                !it.writes && (name.contains(&it.name) || it.name.contains(name) && is_of_stack())
            })
        })?;
        let way = if is_replica {
            "mount exactly that path in it too, so that it follows, or scale it to 0 first"
        } else {
            "first give it a constraint that excludes that node"
        };
        Some(format!("{} would go on reading the old copy of {moved}; {way}", service.spec.name))
    });
    found.collect()
}

/// The slots whose data the operation takes to its node.
pub(super) fn slots<'a>(
    state: &'a State,
    spec: &OperationSpec,
) -> BTreeMap<(ServiceId, Slot), &'a Service> {
    let copies = spec.volumes.iter().filter_map(|name| state.volume(name, spec.source?));
    let claimed = copies
        .flat_map(|copy| &copy.claims)
        .filter_map(|it| Some((state.service_named(&it.service)?, Slot::Replica(it.slot))));
    let running = state
        .volume_users(spec)
        .into_iter()
        .filter_map(|it| Some((state.service(it.service)?, it.slot)));
    let all = claimed.chain(running).filter(|(it, _)| it.one_off.is_none() && it.removed.is_none());
    all.map(|(service, slot)| ((service.id, slot), &**service)).collect()
}

/// Tries the tasks of all those slots on the node, together.
fn unplaceable(state: &State, spec: &OperationSpec, node: &Node) -> Vec<String> {
    let after = state.after_relocation(spec);
    let (mut used, mut added) =
        ((*state.node_use(node.id)).clone(), BTreeMap::<ServiceId, u32>::new());
    let (host, has_source) =
        (&node.description.hostname, spec.source.is_some_and(|it| is_ready(state, it)));
    let found = slots(state, spec).into_iter().filter_map(|((id, slot), service)| {
        let (name, template) = (&service.spec.name, service.templates.get(&service.template)?);
        let names = |node: Option<&Node>| volumes::names(service, template, slot, node);
        let source = spec.source.and_then(|it| state.node(it)).map(AsRef::as_ref);
        if !names(source).iter().any(|it| spec.volumes.contains(it)) {
            return None;
        }
        if matches!(slot, Slot::Node(_)) || Policy::of(&service.spec.labels) == Some(Policy::PerNode) || names(source) != names(Some(node)) {
            return has_source.then(|| format!("{name} uses each node's own data, so it would not follow"));
        }
        let is_lost = |it: &&str| state.lacks_path(node.id, it) && source.is_some_and(|from| has_source && !state.lacks_path(from.id, it));
        let is_moved = |it: &&str| spec.volumes.iter().any(|moved| moved.contains(&VolumeName((*it).to_owned())));
        if let Some(path) = template.task.expected_paths().filter(|it| !is_moved(it)).find(is_lost) {
            return Some(format!("{name} uses {path}, which {host} does not have; put it there, and allow a minute"));
        }
        let requirements = TaskRequirements::of(state, template);
        let mut objection = requirements.unsuited(node);
        if is_interruptible(state, service) && state.tasks_in(id, slot).any(|it| !it.status.state.is_terminal()) {
            let count = added.entry(id).or_insert_with(|| state.tally(id, node.id).live);
            objection = objection.or(requirements.no_room(node, &used, *count));
            *count += 1;
            used.add(&requirements.claim);
        }
        match objection {
            Some(Objection::Constraint) => Some(format!("the constraints of {name} exclude {host}; widen or remove them first (its tasks stay with their data anyway)")),
            Some(Objection::NotActive) => Some(format!("{name} cannot run on {host}, which is paused or drained; first run `swarmctl node update --availability active {}`", volumes::advice::node_argument(state, node.id, host))),
            Some(objection) => Some(format!("{name} cannot run on {host}: {objection}")),
            None => (has_source && !volumes::may_run_on(&after, service, template, slot, node.id)).then(|| {
                let required = volumes::location::of(&after, service, template, slot).required;
                let left = required.iter().filter(|it| !it.nodes.contains(&node.id));
                let left = Vec::from_iter(left.filter_map(|it| Some(it.copies.first()?.name.to_string())));
                format!("{name} also needs {}, which {host} would not have; see `swarmctl volume ls`", crate::english::few(&left))
            }),
        }
    });
    found.collect()
}
