//! What a restore has to do with the other services that write to its data, or inside of it.

use model::NodeId;
use model::api::BackupSnapshot;
use model::object::{OperationSpec, Replica, Service, Slot, Volume, VolumeContent};
use model::storage::VolumeName;

use crate::State;
use crate::refusal::Refusal;
use crate::volumes::backups::{BackupTarget, targets};
use crate::volumes::{advice, inner_copies, location};

/// The other services that write to this name, also if they have not run yet.
fn other_writers<'a>(
    state: &'a State,
    target: &BackupTarget<'_>,
    name: &VolumeName,
) -> impl Iterator<Item = &'a Service> + use<'a> {
    let (own, all) = (target.service.id, state.services_mounting(name).into_iter());
    all.filter(move |(it, writes)| {
        *writes && it.id != own && it.removed.is_none() && it.one_off.is_none()
    })
    .map(|it| it.0)
}

/// Where a replica without data of its own will start, because of data that it shares with other services.
pub(crate) fn first_node(state: &State, replica: &Replica) -> Option<NodeId> {
    let service = state.service_named(&replica.service)?;
    let template = service.templates.get(&service.template)?;
    let mut found = location::of(state, service, template, Slot::Replica(replica.slot));
    found.required.retain(|it| {
        let writers = || it.copies.iter().flat_map(|it| &it.claims).filter(|it| it.writes);
        writers().next().is_some() && writers().all(|it| it.service != replica.service)
    });
    found.home(state)
}

/// Where its stack has the same data, or a directory inside or around its own.
pub(super) fn node_of_relatives(state: &State, target: &BackupTarget<'_>) -> Option<NodeId> {
    let all = target
        .volumes
        .iter()
        .flat_map(|it| state.volumes_named(it).map(AsRef::as_ref).chain(state.nested_volumes(it)));
    let mut used = all.filter(|it| it.is_spare() || !it.forgotten && it.writers().next().is_some());
    let is_relative = |it: &Service| it.spec.stack() == target.service.spec.stack();
    let found = used.find(|it| {
        it.claims.iter().all(|it| it.service != target.replica.service)
            && other_writers(state, target, &it.name).any(is_relative)
    });
    found.map(|it| it.node).filter(|it| crate::volumes::operations::is_ready(state, *it))
}

/// What another service writes inside of a directory is not this one's to replace.
pub(super) fn check_inner(state: &State, spec: &OperationSpec) -> Result<(), Refusal> {
    // What has just been restored has yet to be listed.
    let has_files = |it: &&Volume| it.holds_data() && it.content != VolumeContent::Empty;
    let inner = inner_copies(state, &spec.volumes, spec.node).into_iter().filter(has_files);
    let mut written = inner.filter_map(|it| Some((it, &it.writers().next()?.service)));
    let Some((copy, other)) = written.next() else { return Ok(()) };
    let stop = state.service_named(other).map(|_| format!("scale {other} to 0 and "));
    Err(Refusal::Conflict(format!(
        "that would also replace {}, which has the data of {other}. --into NAME restores the snapshot into new volumes. To set that back too, {}run {} first",
        copy.name.0,
        stop.unwrap_or_default(),
        advice::forget_command(state, copy)
    )))
}

/// Services that share a volume would each go on with a copy of their own.
pub(super) fn check_single_copy(
    state: &State,
    target: &BackupTarget<'_>,
    spec: &OperationSpec,
) -> Result<(), Refusal> {
    let mut copies = spec.volumes.iter().flat_map(|it| state.volumes_named(it));
    let shared = copies.find(|it| {
        it.is_owned_by(&target.replica)
            && super::is_at_hand(state, it)
            && spec.nodes().all(|node| node != it.node)
            && it.writers().any(|it| it.service != target.replica.service)
    });
    shared.map_or(Ok(()), |it| {
        Err(Refusal::Conflict(format!(
            "{} shares {} on {} with other services, and this would make a second copy. Move the data of {0} there, or use --into NAME",
            target.replica, it.name, it.hostname
        )))
    })
}

/// Production and staging share a volume if their common file gives it a `name:`.
pub(super) fn check_other_stacks(
    state: &State,
    target: &BackupTarget<'_>,
    spec: &OperationSpec,
) -> Result<(), Refusal> {
    let copies = spec.volumes.iter().flat_map(|it| state.volumes_named(it));
    for copy in copies.filter(|it| target.node.is_none_or(|node| it.node == node)) {
        let mut writers = other_writers(state, target, &copy.name)
            .filter(|it| copy.writers().any(|claim| claim.service == it.spec.name));
        if let Some(other) = writers.find(|it| it.spec.stack() != target.service.spec.stack()) {
            return Err(Refusal::Conflict(format!(
                "that would set back the data of {} too, which has {} from another stack. Give {} a volume or directory of its own, or use --into NAME. To restore it for both, add --force",
                other.spec.name, copy.name.0, target.replica
            )));
        }
    }
    Ok(())
}

/// Services that share data, or nest it, restore it one after the other.
pub(super) fn check_filled(
    state: &State,
    target: &BackupTarget<'_>,
    spec: &OperationSpec,
    snapshot: &BackupSnapshot,
) -> Result<(), Refusal> {
    let holds = |it: &VolumeName| spec.volumes.iter().any(|own| it.contains(own));
    let shared = state.volumes_on(spec.node).filter(|it| holds(&it.name));
    let others = shared.flat_map(|it| other_writers(state, target, &it.name));
    for other in others.flat_map(|it| targets(state, it)) {
        let restored = other.data_record(state).and_then(|it| it.restored.as_ref());
        let later = restored.filter(|it| it.made > Some(snapshot.time.0));
        if let Some(name) = later.and_then(|it| it.volumes.iter().find(|it| holds(it))) {
            let lost = spec.volumes.iter().filter_map(|it| state.volume(it, spec.source?));
            let keep =
                String::from_iter(lost.filter(|it| name.contains(&it.name)).map(|it| {
                    format!(" To go on with that: {}.", advice::forget_command(state, it))
                }));
            return Err(Refusal::Conflict(format!(
                "{} has filled {name} from a later snapshot.{keep} To replace that data all the same, add `--snapshot latest`; where both use the same volume, then repeat the command that has restored {0}",
                other.replica
            )));
        }
    }
    Ok(())
}
