//! The rule that a task starts only on the newest known generation of its data.
//!
//! A copy is out of the question while it lacks what its record says (`Volume::lacks`), and while
//! it has a rival. `records/generations` applies reports and choices.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{ClusterProblem, Moment};
use model::exclusive::exclusive_mounts;
use model::object::generation::Generation;
use model::object::{Replica, Service, Slot, Volume, VolumeContent};
use model::storage::VolumeName;
use model::wire::agent_call::{DiskUsage, InspectedCopies};
use model::wire::inventory::CopyOrder;
use model::{NodeId, Timestamp};

use super::backups::restore_advice;
use super::{Policy, location, mounts, users};
use crate::State;
use crate::english::{few, size, slot_name};
use crate::refusal::Refusal;
use crate::released::level3;

/// The copies that hosts have brought along, and that may have writes which `own` lacks.
pub(crate) fn rivals<'a>(state: &'a State, own: &Volume) -> Vec<&'a Volume> {
    if level3::omits_generations(state) || leaves_data(state, own) {
        return Vec::new();
    }
    // That a record has expected other data in its place makes a copy no less new.
    let has_data = |it: &Volume| {
        let is_current = it.generation.is_some() && !it.is_retired();
        it.is_spare() || it.content == VolumeContent::Data && !it.forgotten && is_current
    };
    let others = state.volumes_named(&own.name).map(AsRef::as_ref).filter(|it| it.node != own.node);
    Vec::from_iter(others.filter(|it| {
        is_written_since(state, own, it, it.modified) && needs_choice(state, own, it)
            || has_data(it) && is_unused(it) && is_rival(state, own, it)
    }))
}

/// Like [`Volume::is_spare`], but without content.
pub(crate) fn is_empty_spare(copy: &Volume) -> bool {
    copy.content == VolumeContent::Empty && copy.lacks.is_none() && !copy.forgotten
}

/// A reader takes any copy without a generation, so its claim says nothing for that copy.
fn is_unused(copy: &Volume) -> bool {
    copy.last_written.is_none()
        && copy.claims.iter().all(|it| !it.writes && copy.generation.is_none())
}

/// Whether something outside of the cluster has filled `other`, or written to it at that time, since
/// the last task on `own` has ended. No generation counts such writes. The date chooses no copy, but
/// makes the user do so.
pub(crate) fn is_written_since(
    state: &State,
    own: &Volume,
    other: &Volume,
    modified: Option<Timestamp>,
) -> bool {
    let is_spare = other.is_spare()
        && is_unused(other)
        && other.generation.as_ref().is_none_or(|it| it.is_copied);
    let is_old = other.superseded && other.is_retired() && other.content == VolumeContent::Data;
    let written = modified.filter(|_| own.generation.is_some() && modified > own.modified);
    let filled = other.copied_at.filter(|_| other.generation.is_none());
    (is_spare || is_old)
        && own.last_written.is_some()
        && written.max(filled) > own.last_written.max(other.last_used)
        && own.claims.iter().all(|it| !it.in_use)
        && users(state, other).is_empty()
}

fn is_rival(state: &State, own: &Volume, other: &Volume) -> bool {
    let is_unused = is_unused(own);
    let Some(theirs) = &other.generation else {
        return is_unused && needs_choice(state, own, other);
    };
    let was_given_up = state.is_written_here(theirs)
        && state.cluster().is_some_and(|it| it.given_up_nodes.contains(&theirs.writer.node));
    let is_same_data = own.is_owned_by(&theirs.writer.owner)
        || own.generation.as_ref().map_or(is_unused, |ours| {
            let (one, other) = (&ours.writer.owner, &theirs.writer.owner);
            // One replica may have been filled from another.
            one.slot == other.slot && (ours.data == theirs.data || one.service == other.service)
        });
    is_same_data
        && !was_given_up
        && own.generation.as_ref().is_none_or(|it| !it.has_writes_of(theirs))
}

/// Whether a service could write to either, and would leave files behind that may be newer.
/// No generation orders them.
fn needs_choice(state: &State, one: &Volume, other: &Volume) -> bool {
    let writers = state.services_mounting(&one.name).into_iter().filter(|(it, writes)| {
        *writes && !Policy::of(&it.spec.labels).is_some_and(Policy::leaves_data)
    });
    writers.map(|it| it.0).any(|service| {
        let selects = |copy: &Volume| {
            let wanted = location::requirements_of(state, service).zip(state.node(copy.node));
            wanted.is_some_and(|(wanted, node)| wanted.selects(node))
        };
        let is_its_data = |source: &str| {
            mounts::directory(source).map_or(source == one.name.0, |it| it == one.name)
        };
        // Other directories are often code or configuration that was put on every host.
        let is_state = !one.name.is_directory()
            || exclusive_mounts(service.task()).any(|it| is_its_data(&it.source));
        let is_equal = one.digest.is_some() && one.digest == other.digest;
        let copies = state
            .volumes_named(&one.name)
            .filter(|it| [one.node, other.node].contains(&it.node) || it.is_spare());
        let takers = takers(service, &one.name);
        let may_be_newer = match one.generation {
            Some(_) => (is_state || state.is_precious(one) || other.has_sqlite) && takers == 1,
            None => is_state || !is_equal,
        };
        may_be_newer
            && selects(one)
            && selects(other)
            && copies.filter(|it| selects(it)).count() as u64 > takers
    })
}

/// How many copies of this name the service's replicas can take.
fn takers(service: &Service, name: &VolumeName) -> u64 {
    let is_mounted_by = |slot| {
        service.templates.get(&service.template).is_some_and(|template| {
            mounts::of(service, template, Slot::Replica(slot), None)
                .iter()
                .any(|it| it.name == *name)
        })
    };
    mounts::replicas(service).filter(|_| is_mounted_by(1) && is_mounted_by(2)).unwrap_or(1).max(1)
}

/// Whether the copy's writers take whatever data they find.
pub(crate) fn leaves_data(state: &State, copy: &Volume) -> bool {
    let mut services = copy.writers().filter_map(|it| state.service_named(&it.service)).peekable();
    services.peek().is_some()
        && services.all(|it| Policy::of(&it.spec.labels).is_some_and(Policy::leaves_data))
}

/// What the copy's node is told about it.
pub(crate) fn order(copy: &Volume) -> Option<CopyOrder> {
    let generation = copy.generation.as_ref();
    if copy.superseded {
        return Some(CopyOrder::Retire { timeline: generation.map(|it| it.timeline.id) });
    }
    if copy.lacks.is_some() {
        return Some(CopyOrder::Refuse);
    }
    let writers = copy.claims.iter().filter(|it| it.writes);
    let owner = writers.min_by_key(|it| (it.since.is_none(), it.since, &it.service, it.slot))?;
    Some(CopyOrder::Keep {
        owner: Replica { service: owner.service.clone(), slot: owner.slot },
        known: generation.map(|it| it.timeline),
        is_written: owner.since.is_some(),
        is_chosen: generation.is_some_and(|it| it.is_retired),
        dropped_at: copy.dropped_at,
        replaces: copy.replaces.clone(),
    })
}

/// Why no task starts on the copy, and the ways out.
pub(crate) fn doubt(state: &State, own: &Volume) -> Option<(String, String)> {
    mismatch(state, own).or_else(|| conflict(state, own))
}

/// The same, if its node has something else in its place.
pub(crate) fn mismatch(state: &State, copy: &Volume) -> Option<(String, String)> {
    let lacks = copy.lacks.as_ref()?;
    let restore = restore_advice(state, copy).map(|it| format!(" {it}")).unwrap_or_default();
    let go_on = format!("To go on with what is there now: {}.", use_command(state, copy));
    let summary = |what: &str| format!("{} on {} {what}", copy.name, copy.hostname);
    let put_back = put_back(copy);
    let (what, first) = match &copy.generation {
        Some(found) if found.is_retired => {
            let what = "is an old copy: its data was moved or restored to another host";
            let mut others = state.volumes_named(&copy.name).filter(|it| {
                let is_same = |it: &Generation| !it.is_retired && it.data == found.data;
                let is_usable = it.is_spare() || (is_empty_spare(it) && it.content == copy.content);
                is_usable && it.claims.is_empty() && it.generation.as_ref().is_some_and(is_same)
            });
            if let Some(other) = others.find(|it| state.node(it.node).is_some()) {
                let (host, command) = (&other.hostname, use_command(state, other));
                let remedy = format!("To use the copy on {host}: {command}. {go_on}");
                return Some((summary(what), remedy));
            }
            (what, "Let that host join")
        }
        Some(found) if found.is_stale => {
            ("was replaced while a task ran, and lacks its last writes", "Put the original back")
        }
        Some(Generation { dropped_at: Some(at), writer, .. }) => {
            let (service, at) = (&writer.owner.service, Moment(*at).for_people());
            let what = format!(
                "may be out of date: {service} stopped using it at {at}, after the cluster's backup"
            );
            return Some((
                summary(&what),
                format!(
                    "Deploy {service} with the mounts that it had last, and with --accept-data-loss. {go_on}"
                ),
            ));
        }
        Some(found)
            if let Some(point) = copy.disk().filter(|it| *it != found.writer.disk)
                && lacks.passes_through(found.timeline.id) =>
        {
            let remedy = format!("Mount the disk that was at {point}.{restore} {go_on}");
            return Some((summary("has files from before the data came to its disk"), remedy));
        }
        // As after an earlier recovery, or a drill. Going back to a snapshot would lose those writes.
        Some(found) if found.data == lacks.data && !lacks.has_writes_of(found) => {
            let what = "has writes that the managers do not know of, and may lack others";
            if found.passes_through(lacks.timeline.id) {
                return Some((summary(what), format!("{go_on}{restore}")));
            }
            (what, "Let the host with the other copy join")
        }
        Some(found) if found.data == lacks.data => {
            ("is older than the data that was there", "Put the newer data back")
        }
        _ => ("has other files than the data that was there", put_back.as_str()),
    };
    Some((summary(what), format!("{first}.{restore} {go_on}")))
}

/// The harmless way to get data that is not in its place.
pub(crate) fn put_back(copy: &Volume) -> String {
    let disk = copy
        .disk()
        .map(|it| format!(". It was on the disk at {it}, so check that this is mounted"));
    format!("Put the data back{}", disk.unwrap_or_default())
}

fn conflict(state: &State, own: &Volume) -> Option<(String, String)> {
    let mut all = rivals(state, own);
    if all.is_empty() {
        return None;
    }
    all.insert(0, own);
    let describe = |copy: &&Volume| match copy.generation.as_ref().filter(|it| !it.is_copied) {
        _ if !is_there(state, copy) => format!("{} (not found now)", copy.hostname),
        Some(Generation { writer: it, .. }) => {
            let since = Moment(it.since).for_people();
            format!("{} ({} started there {since})", copy.hostname, it.owner)
        }
        None => copy.hostname.clone(),
    };
    let choice = |copy: &&Volume| {
        format!(" To use that on {}: {}.", copy.hostname, use_command(state, copy))
    };
    let places = Vec::from_iter(all.iter().map(describe)).join(" and ");
    let choices = String::from_iter(all.iter().filter(|it| is_there(state, it)).map(choice));
    let mut remedy = format!("Compare them.{choices} No file is deleted.");
    if let Some(restore) = restore_advice(state, own).filter(|_| !is_there(state, own)) {
        remedy.push_str(&format!(" {restore}"));
    }
    if own.name.is_directory() && all.iter().all(|it| it.generation.is_none()) {
        remedy.insert_str(
            0,
            "If each host has its own, set a constraint or `x-local-volumes: per-node`. ",
        );
    }
    if all.len() > 2 {
        remedy.push_str(" To keep one for each replica, `swarmctl volume forget` the others.");
    }
    if !users(state, own).is_empty() {
        remedy.push_str(" To change the copy, first scale its services to 0.");
    }
    Some((format!("{} has different copies on {places}", own.name), remedy))
}

/// Whether a node of the cluster has it, so that it can be chosen.
fn is_there(state: &State, copy: &Volume) -> bool {
    state.node(copy.node).is_some()
        && matches!(copy.content, VolumeContent::Data | VolumeContent::Empty)
}

pub(super) fn use_command(state: &State, copy: &Volume) -> String {
    let node = super::node_argument(state, copy.node, &copy.hostname);
    format!("`swarmctl volume use {} --node {node}`", copy.name.0)
}

/// The copies among which the problem lets a user choose.
fn offered<'a>(state: &'a State, problem: &ClusterProblem) -> Vec<&'a Volume> {
    let commands = problem.remedy.split("`swarmctl volume use ").skip(1);
    let names = commands.filter_map(|it| Some(VolumeName(it.split_once(" --node ")?.0.to_owned())));
    let names = BTreeSet::from_iter(names);
    let copies = names.iter().flat_map(|it| state.volumes_named(it)).map(AsRef::as_ref);
    Vec::from_iter(
        copies.filter(|it| is_there(state, it) && problem.remedy.contains(&use_command(state, it))),
    )
}

/// The copies that nodes have to measure for [`add_measurements`].
#[must_use]
pub fn to_measure(
    state: &State,
    problems: &[ClusterProblem],
) -> BTreeMap<NodeId, BTreeSet<VolumeName>> {
    let mut wanted = BTreeMap::<_, BTreeSet<_>>::new();
    for copy in problems.iter().flat_map(|it| offered(state, it)) {
        wanted.entry(copy.node).or_default().insert(copy.name.clone());
    }
    wanted
}

/// Puts the size and the last write of each copy before the commands that choose one.
pub fn add_measurements(
    state: &State,
    problems: &mut [ClusterProblem],
    found: &BTreeMap<NodeId, InspectedCopies>,
) {
    let describe = |copy: &Volume| {
        let what = match found.get(&copy.node).and_then(|it| it.get(&copy.name)?.usage) {
            Some(DiskUsage { bytes, last_write: Some(at) }) => {
                format!("has {}, last written {}", size(bytes), Moment(at).for_people())
            }
            Some(_) => "has no files".to_owned(),
            None => "is not measured yet".to_owned(),
        };
        format!("The copy on {} {what}. ", copy.hostname)
    };
    for problem in problems {
        let sentences = String::from_iter(offered(state, problem).into_iter().map(describe));
        problem.remedy.insert_str(0, &sentences);
    }
}

/// The copies that become old ones if a user chooses this one.
pub(crate) fn displaced<'a>(state: &'a State, chosen: &Volume) -> Vec<&'a Volume> {
    let mut found = rivals(state, chosen);
    if chosen.writers().next().is_none() {
        let mut claimed = Vec::from_iter(state.volumes_named(&chosen.name).map(AsRef::as_ref));
        claimed.retain(|it| it.node != chosen.node && it.writers().next().is_some());
        // Replicas have a copy each.
        if claimed.len() > 1 {
            let owner = chosen.generation.as_ref().map(|it| &it.writer.owner);
            claimed.retain(|it| owner.is_some_and(|owner| it.is_owned_by(owner)));
        }
        found.extend(claimed);
    }
    found
}

/// Admits a user's choice of a copy.
///
/// # Errors
/// If it is not there, or its place is not free.
pub(crate) fn check_choice(state: &State, name: &VolumeName, node: NodeId) -> Result<(), Refusal> {
    let copy = state.volume(name, node).filter(|it| is_there(state, it));
    let copy = copy.ok_or_else(|| {
        Refusal::Conflict(format!(
            "that node has no {name} that could be used (swarmctl volume ls)"
        ))
    })?;
    let (displaced, mut problems) = (displaced(state, copy), Vec::new());
    let is_claimed = |it: &Volume| it.writers().next().is_some();
    if state.volumes_named(name).any(|it| is_claimed(it))
        && !displaced.iter().copied().chain([&**copy]).any(is_claimed)
    {
        problems.push(format!(
            "several replicas have a {name}; first give up the one that this replaces, with `swarmctl volume forget`"
        ));
    }
    for other in displaced {
        let tasks = Vec::from_iter(users(state, other).iter().map(|it| slot_name(state, it)));
        if !tasks.is_empty() && state.node(other.node).is_some_and(|it| it.status.takes_orders()) {
            problems.push(format!(
                "{} uses {name} on {}; scale its service to 0 first",
                few(&tasks),
                other.hostname
            ));
        }
    }
    for it in state.active_operations().filter(|it| it.spec.volumes.contains(name)) {
        let (kind, number) = (it.spec.kind.name(), it.number);
        problems.push(format!("wait for the {kind} of {name}: `swarmctl volume wait {number}`"));
    }
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Conflict(problems.join("\n"))) }
}
