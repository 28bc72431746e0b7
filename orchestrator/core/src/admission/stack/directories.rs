//! Gives the relative paths of a deploy the places that they have in the stack's record.
//!
//! `./data` stays where it was first used, from whichever checkout it is deployed. It goes to the
//! new checkout only if a user says so, or if the nodes find that this leaves nothing behind: the
//! project was moved, both paths are links to one place, or it is configuration that nobody has
//! written to.

mod split_trees;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::api::StackRequest;
use model::object::{StackData, StackDirectory, Task, VolumeContent};
use model::spec::{BindOptions, Mount, Project, ServiceSpec};
use model::storage::VolumeName;
use model::wire::agent_call::{OldPath, PathComparison, PathPair};
use model::{NodeId, Timestamp};

use super::dry_run::DryRun;
use super::seeds::{self, History, Seeds};
use super::{DeployOptions, services_of};
use crate::State;
use crate::command::Command;
use crate::english::few;
use crate::specs::creates_source;
use crate::upgrade::Feature;
use crate::volumes::operations::hostname;
use crate::volumes::stack_data::{
    self, is_absent_on_client, is_all_data, project_of, writes_directory,
};

/// The answers to [`paths_to_compare`], by node and old path.
pub type PathComparisons = BTreeMap<(NodeId, String), PathComparison>;

/// A mount whose source is relative in the files.
struct RelativeMount<'a> {
    relative: String,
    spec: &'a ServiceSpec,
    mount: &'a Mount,
}

/// What to ask which nodes before a deploy. Nothing, unless it comes from another checkout or has
/// paths that may need the project's content.
#[must_use]
pub fn paths_to_compare(
    state: &State,
    stack: &str,
    request: &StackRequest,
    now: Timestamp,
) -> BTreeMap<NodeId, Vec<PathPair>> {
    let project = project_of(request);
    let (data, _) = super::found_directories::record(state, stack, &project, request);
    let mut pairs: BTreeMap<NodeId, Vec<PathPair>> = BTreeMap::new();
    for relative in
        displaced(&data, &project, &relative_mounts(state, &data, &project, request)).keys()
    {
        let known = &data.directories[relative];
        let pair = PathPair {
            old: fixed_part(&known.path).to_owned(),
            new: fixed_part(&project.absolute(relative)).to_owned(),
            age: known.since.map(|since| now.since(since)),
        };
        // Relocated data may have been put on any node.
        let holders = project.relocated.is_empty().then(|| holders(state, stack, &known.path));
        for node in or_all(state, holders.unwrap_or_default()) {
            pairs.entry(node).or_default().push(pair.clone());
        }
    }
    let new = seeds::candidates(state, &data, &project, request).into_iter();
    let new = new.filter(|it| it.history != History::Seeded).map(|it| it.path);
    let of_volumes = seeds::new_devices(state, request).into_iter().map(|it| it.1);
    let of_hosts = seeds::new_host_devices(state, request).into_iter().map(|it| it.1);
    let devices = of_volumes.chain(of_hosts).map(str::to_owned);
    let changed = super::permissions::changed_paths(state, request);
    let unsent = super::unsent_files::mounts(&data, &project, request).into_iter();
    let unsent = unsent.map(|(.., path)| path);
    for path in BTreeSet::from_iter(new.chain(devices).chain(changed).chain(unsent)) {
        for node in seeds::asked_nodes(state) {
            let own = pairs.entry(node.id).or_default();
            if own.iter().all(|it| it.old != path) {
                own.push(PathPair { old: path.clone(), new: path.clone(), age: None });
            }
        }
    }
    pairs
}

/// Whether admission may give the mount another source than the client has sent.
pub(crate) fn may_be_replaced(
    data: &StackData,
    project: &Project,
    service: &str,
    mount: &Mount,
) -> bool {
    let place = project.relative_source(service, mount).and_then(|it| place_of(data, &it));
    place.is_some_and(|(_, path)| path != mount.source) || successor(data, mount).is_some()
}

impl DryRun {
    /// Rewrites the request's relative sources. Returns the stack's record after the deploy.
    pub(super) fn place_directories(
        &mut self,
        before: &StackData,
        project: &Project,
        request: &mut StackRequest,
        seeds: &Seeds,
        options: &DeployOptions,
    ) -> StackData {
        let mut data = before.clone();
        let mounts = relative_mounts(&self.state, before, project, request);
        self.relocate(&mut data, project, &mounts, &options.comparisons);
        let seeded = mounts
            .iter()
            .filter(|it| seeds.contains(&(it.spec.name.clone(), it.mount.target.clone())));
        let seeded = Vec::from_iter(seeded.map(|it| it.relative.clone()));
        for (relative, has_content) in displaced(&data, project, &mounts) {
            let Some(known) = data.directories.get_mut(&relative) else { continue };
            let new = project.absolute(&relative);
            let (stack, comparisons) = (&before.stack, &options.comparisons);
            self.keep_or_follow(stack, (&relative, known), (new, has_content), comparisons);
        }
        let placed = self.record_new(&mut data, project, &mounts);
        self.problems.extend(split_trees::problems(&self.state, before, &mounts, &placed));
        // Each time, because the path stays when the stack is deployed from a permanent checkout.
        let written = mounts.iter().filter(|it| writes_directory(it.mount));
        let paths = written.filter_map(|it| placed.get_key_value(&it.relative));
        let temporary = BTreeMap::from_iter(paths.filter(|(_, path)| path.starts_with("/tmp/")));
        self.warnings.extend(temporary.into_iter().map(|(relative, path)| {
            format!(
                "{relative} is {path} on the node, where a reboot may empty /tmp. To keep its data, \
                 stop its services, move it there with `mv` to the path that it has in a permanent \
                 checkout, and deploy from that"
            )
        }));
        for (_, known) in data.directories.iter_mut().filter(|it| seeded.contains(it.0)) {
            known.has_seed = true;
        }
        for spec in &request.services {
            let absolute = spec.task_template.mounts().filter(|it| {
                seeds.contains(&(spec.name.clone(), it.target.clone()))
                    && project.relative_source(&spec.name, it).is_none()
            });
            data.seeded.extend(absolute.map(|it| it.source.clone()));
        }
        if !options.accepts_data_loss {
            let stays = |name: &str| {
                !options.prune.removes(request, name)
                    && request.services.iter().all(|it| it.name != name)
            };
            self.refuse_other_data((before, &data), project, &mounts, request, &stays);
        }
        for (relative, mount) in project.mounts_of(&mut request.services) {
            let Some(path) = placed.get(&relative) else { continue };
            if project.absolute(&mount.source) == *path {
                continue;
            }
            mount.source.clone_from(path);
            // It came with the first checkout, so a node must not create an empty one.
            if data.directories.get(&relative).is_some_and(|it| it.since.is_some()) {
                require_existing(mount);
            }
            self.kept_paths.insert(relative, path.clone());
        }
        if !project.directory.is_empty() {
            data.checkout.clone_from(&project.directory);
        }
        data
    }

    /// A rollback finds data where it is now.
    pub(super) fn follow_moves(&mut self, stack: &str, request: &mut StackRequest) {
        let data = stack_data::of(&self.state, stack);
        let containers =
            request.services.iter_mut().flat_map(|it| &mut it.task_template.container_spec);
        for mount in containers.flat_map(|it| &mut it.mounts) {
            if let Some((relative, path)) = successor(&data, mount) {
                mount.source.clone_from(&path);
                self.kept_paths.insert(relative.clone(), path);
            }
        }
    }

    /// Stores the record, if there is anything new in it.
    pub(super) fn record_data(&mut self, mut data: StackData, taken: Vec<String>) {
        let revisions = self.state.stack(&data.stack).into_iter().flat_map(|it| &it.revisions);
        let specs = revisions.flat_map(|it| &it.request.services);
        let sources =
            Vec::from_iter(specs.flat_map(|it| it.task_template.mounts()).map(|it| &it.source));
        for known in data.directories.values_mut() {
            known.former.retain(|path| sources.iter().any(|it| Path::new(it).starts_with(path)));
        }
        let is_new = match self.state.stack_data(&data.stack) {
            Some(stored) => *stored != data,
            // Without a record, a volume that it only shares would pass for its own.
            None => [&data, &stack_data::of(&self.state, &data.stack)].iter().any(|it| {
                !(it.directories.is_empty() && it.volumes.is_empty() && it.seeded.is_empty())
            }),
        };
        let mut command = Command::RecordStackData { data: Box::new(data), taken };
        if is_new && self.state.require_for(&command).is_ok() {
            match self.apply(&mut command, self.source) {
                Ok(_) => self.data_records.push(command),
                Err(refusal) => self.problems.push(refusal.to_string()),
            }
        }
    }

    fn relocate(
        &mut self,
        data: &mut StackData,
        project: &Project,
        mounts: &[RelativeMount<'_>],
        comparisons: &PathComparisons,
    ) {
        for top in project.relocated.iter().map(|it| project.relative(it)) {
            let below = Vec::from_iter(mounts.iter().filter(|it| contains(&top, &it.relative)));
            if below.is_empty() {
                self.problems
                    .push(format!("--relocate: no service mounts the relative path {top}"));
            }
            for RelativeMount { relative, spec, mount } in below {
                let path = project.absolute(relative);
                let since = (!is_all_data(spec, mount)).then_some(self.context.now);
                let Some((_, old)) = place_of(data, relative).filter(|it| it.1 != path) else {
                    continue;
                };
                let is_missing = self.state.nodes().all(|node| {
                    let answer = comparisons.get(&(node.id, old.clone()));
                    answer.is_some_and(|it| it.new == VolumeContent::Missing)
                });
                if is_missing && !creates_source(mount) {
                    self.problems.push(format!(
                        "--relocate: no node has {path}, and nothing is copied there; the data \
                         is in {old}. {}",
                        super::seeds::BY_HAND
                    ));
                }
                let known = data.directories.entry(relative.clone()).or_default();
                known.former.insert(old);
                known.former.remove(&path);
                // Data that was copied there is no part of the checkout either.
                known.since = known.since.and(since);
                known.path = path;
            }
        }
    }

    /// Decides on a recorded path that is elsewhere in this checkout, which may have content there.
    fn keep_or_follow(
        &mut self,
        stack: &str,
        (relative, known): (&str, &mut StackDirectory),
        (new, has_content): (String, bool),
        comparisons: &PathComparisons,
    ) {
        let (state, old) = (&self.state, known.path.clone());
        let holders = holders(state, stack, &old);
        let (mut found, mut silent) = (Vec::new(), Vec::new());
        for node in or_all(state, holders.clone()) {
            match comparisons.get(&(node, fixed_part(&old).to_owned())) {
                Some(answer) => found.push(*answer),
                None => silent.push(hostname(state, node)),
            }
        }
        let was_empty = || {
            let mut copies = state.volumes().filter(|it| contains(fixed_part(&old), &it.name.0));
            copies.all(|it| it.content == VolumeContent::Empty)
        };
        // Neither a README nor an older copy is the moved data of a directory that is not mounted.
        let is_gone = found.iter().any(|it| it.old == OldPath::Missing);
        let copies = state
            .volumes_named(&VolumeName(old.clone()))
            // Each checkout brings its own configuration file.
            .filter(|it| !it.superseded && (!it.is_file || it.has_sqlite))
            .filter(|it| known.since.is_none() || is_gone && !it.is_as_given());
        let expected = Vec::from_iter(copies.filter_map(|it| Some(it.expected()?.timeline)));
        let has_successor = |it: &PathComparison| match (it.old, it.new) {
            (OldPath::Missing | OldPath::Unwritten, VolumeContent::Data)
                if !expected.is_empty() =>
            {
                it.timeline.is_some_and(|found| expected.iter().any(|it| found.has_reached(*it)))
            }
            (OldPath::Same, _) | (_, VolumeContent::Data) => true,
            (OldPath::Missing, VolumeContent::Empty) => was_empty(),
            _ => false,
        };
        let is_written = found.iter().any(|it| it.old == OldPath::Written);
        let is_ready = found.iter().any(has_successor)
            && (holders.is_empty() || found.iter().all(has_successor));
        let choice = format!(
            "To keep it there, deploy from the same directory as before, or write {old} as the \
             mount's source. To use whatever {new} has, deploy with --relocate {relative}"
        );
        if is_ready && !is_written && silent.is_empty() {
            self.followed.insert(fixed_part(&old).to_owned(), fixed_part(&new).to_owned());
            // A rollback returns to the configuration of its own checkout.
            if known.since.is_none() || found.iter().all(|it| it.old != OldPath::Unwritten) {
                known.former.insert(old);
            }
            if found.iter().all(|it| it.old != OldPath::Same) {
                known.since = known.since.map(|_| self.context.now);
            }
            known.former.remove(&new);
            known.path = new;
        } else if has_content && !is_written && !silent.is_empty() {
            let silent = few(&silent);
            self.problems.push(format!(
                "{relative} of this stack is {old}, and this checkout has content of its own there. \
                 To tell which is meant, {silent} must be up, and as new as the managers. {choice}"
            ));
        } else if !expected.is_empty()
            && found.iter().any(|it| it.old == OldPath::Missing && it.new == VolumeContent::Data)
        {
            self.problems.push(format!(
                "{relative} of this stack is {old}, which is gone, and {new} has older or other \
                 data. Put the data back at either path. To use whatever {new} has, deploy with \
                 --relocate {relative}"
            ));
        } else if let Some(steps) = state.steps_to(Feature::StackData) {
            self.problems.push(format!(
                "{relative} of this stack is {old}. Other checkouts get that path once the upgrade \
                 is finalized ({steps}). {choice}"
            ));
        } else if has_content {
            // `--relocate` copies nothing, so it helps only where a node has the checkout.
            let way = if found.iter().any(|it| it.new != VolumeContent::Missing) {
                format!("To use that instead, deploy with --relocate {relative}")
            } else {
                seeds::BY_HAND.to_owned()
            };
            self.warnings.push(format!(
                "{relative} stays at {old}, so what this checkout has there is not used. If \
                 services only read it, mount it with :ro. {way}"
            ));
        }
    }

    /// Records the new paths whose content arises on the nodes. Returns the place of each relative path.
    fn record_new(
        &self,
        data: &mut StackData,
        project: &Project,
        mounts: &[RelativeMount<'_>],
    ) -> BTreeMap<String, String> {
        let (known, mut placed) = (data.clone(), BTreeMap::new());
        for RelativeMount { relative, spec, mount } in mounts {
            let (since, path) = match place_of(&known, relative) {
                Some((by, path)) => (known.directories[by].since, path),
                None => {
                    let path = project.absolute(relative);
                    let same = known.directories.values().find(|it| it.path == path);
                    let since = (!is_all_data(spec, mount)).then_some(self.context.now);
                    (same.map_or(since, |it| it.since), path)
                }
            };
            let is_filled_there =
                is_absent_on_client(mount) && place_of(&known, relative).is_none();
            if writes_directory(mount) || is_filled_there {
                let (path, is_read_only) = (path.clone(), true);
                let new = StackDirectory { path, since, is_read_only, ..Default::default() };
                let entry = data.directories.entry(relative.clone()).or_insert(new);
                entry.is_read_only &= mount.read_only;
                if !known.directories.contains_key(relative) && is_all_data(spec, mount) {
                    entry.since = None;
                }
            }
            placed.insert(relative.clone(), path);
        }
        placed
    }

    /// Another checkout may lack a `.env`, or have its Compose file in another directory. Unlike
    /// `data_loss`, this needs no service and no record of a copy, so it covers removed stacks and files.
    fn refuse_other_data(
        &mut self,
        (before, after): (&StackData, &StackData),
        project: &Project,
        mounts: &[RelativeMount<'_>],
        request: &StackRequest,
        stays: &dyn Fn(&str) -> bool,
    ) {
        if !project.directory.is_empty() && project.directory == before.checkout {
            return;
        }
        let services = services_of(&self.state, &before.stack);
        let running = services.iter().flat_map(|it| it.spec.task_template.mounts());
        // Each path, and whether all of it is known to be data.
        let mut had: BTreeMap<String, bool> = running
            .filter(|it| writes_directory(it))
            .map(|it| (project.absolute(&it.source), creates_source(it)))
            .collect();
        for known in before.directories.values().filter(|it| !it.is_read_only) {
            if services.is_empty() || had.contains_key(&known.path) {
                had.insert(known.path.clone(), known.since.is_none());
            }
        }
        let requested = || {
            let specs = request.services.iter();
            specs.flat_map(|spec| std::iter::repeat(spec).zip(spec.task_template.mounts()))
        };
        let is_used = |path: &str| {
            let by_record = |it: &RelativeMount<'_>| {
                place_of(before, &it.relative).is_some_and(|(_, it)| are_nested(&it, path))
            };
            let staying = services.iter().filter(|it| stays(&it.spec.name));
            mounts.iter().any(by_record)
                || staying.flat_map(|it| it.task().mounts()).any(|it| it.source == path)
                || requested().any(|(_, it)| Path::new(&it.source) == Path::new(path))
        };
        let left = Vec::from_iter(had.iter().filter(|(path, _)| !is_used(path)));
        for (spec, mount) in requested().filter(|(_, it)| writes_directory(it)) {
            let relative = project.relative_source(&spec.name, mount);
            let is_new = match &relative {
                Some(it) => {
                    place_of(before, it).is_none()
                        && after.directories.contains_key(it)
                        && !project.relocated.iter().any(|top| contains(&project.relative(top), it))
                }
                None => is_absent_on_client(mount),
            };
            let lost = left.iter().filter(|(_, is_data)| **is_data || creates_source(mount));
            let lost = Vec::from_iter(lost.map(|(path, _)| path.as_str()));
            if is_new && !lost.is_empty() && !had.contains_key(&project.absolute(&mount.source)) {
                self.problems.push(format!(
                    "service {}: this deploy comes from another directory than the last, and would \
                     mount {} at {} while the stack no longer mounts {}. To keep the data, deploy \
                     from the same directory as before, or write its path as the mount's source. \
                     To use whatever the new path has, deploy with --relocate {}",
                    spec.name,
                    mount.source,
                    mount.target,
                    few(&lost),
                    relative.as_ref().unwrap_or(&mount.source),
                ));
            }
        }
    }
}

/// Those that the nodes get a copy of are left out: they come from the client.
fn relative_mounts<'a>(
    state: &State,
    data: &StackData,
    project: &Project,
    request: &'a StackRequest,
) -> Vec<RelativeMount<'a>> {
    let of_hosts = seeds::candidates(state, data, project, request);
    let sent = request.bind_sources.iter().filter(|it| !it.data.is_empty());
    let copied = sent.flat_map(|it| &it.mounts).filter(|it| it.copy.wants_copy());
    let copied = Vec::from_iter(copied.filter(|used| of_hosts.iter().all(|it| it.used != *used)));
    let mut found = Vec::new();
    for spec in &request.services {
        for mount in spec.task_template.mounts() {
            let is_copied =
                copied.iter().any(|it| it.service == spec.name && it.target == mount.target);
            let relative = project.relative_source(&spec.name, mount).filter(|_| !is_copied);
            found.extend(relative.map(|relative| RelativeMount { relative, spec, mount }));
        }
    }
    found
}

/// The recorded paths in use that this checkout has elsewhere, and whether it may have content there.
fn displaced(
    data: &StackData,
    project: &Project,
    mounts: &[RelativeMount<'_>],
) -> BTreeMap<String, bool> {
    let mut found = BTreeMap::new();
    for RelativeMount { relative, mount, .. } in mounts {
        if let Some((by, path)) = place_of(data, relative)
            && path != project.absolute(relative)
        {
            *found.entry(by.clone()).or_default() |= !mount.read_only && !creates_source(mount);
        }
    }
    found
}

/// The recorded path that decides where a relative one is, and that place. It is the nearest that
/// contains it, or else one inside it.
pub(super) fn place_of<'a>(data: &'a StackData, relative: &str) -> Option<(&'a String, String)> {
    let mut known = data.directories.iter();
    let above =
        known.clone().rev().find_map(|(by, it)| Some((by, rebased(relative, by, &it.path)?)));
    above.or_else(|| {
        // The project's own directory holds more than data.
        let name = Path::new(relative).file_name().and(Some(relative))?;
        known.find_map(|(by, it)| Some((by, it.path.strip_suffix(below(name, by)?)?.to_owned())))
    })
}

/// The relative path and the present place of a mount that a stored revision has at a former one.
fn successor<'a>(data: &'a StackData, mount: &Mount) -> Option<(&'a String, String)> {
    let is_current = data.directories.values().any(|it| it.path == mount.source);
    let known = data.directories.iter().rev().filter(|_| mount.r#type == "bind" && !is_current);
    let mut former =
        known.flat_map(|(by, it)| it.former.iter().map(move |old| (by, old, &it.path)));
    former.find_map(|(by, old, new)| Some((by, rebased(&mount.source, old, new)?)))
}

/// The nodes that are known to have the path. Files and the data of global services have no records.
pub(super) fn holders(state: &State, stack: &str, path: &str) -> BTreeSet<NodeId> {
    let copies = state.volumes().filter(|it| it.holds_data() && it.writers().next().is_some());
    let is_match =
        |name: &str| name == path || path.contains("{{") && contains(fixed_part(path), name);
    let mut nodes = BTreeSet::from_iter(copies.filter(|it| is_match(&it.name.0)).map(|it| it.node));
    for service in services_of(state, stack) {
        let uses = |task: &Task| {
            let template = service.templates.get(&task.template);
            template.is_some_and(|it| it.task.mounts().any(|it| it.source == path))
        };
        let live =
            state.tasks_of(service.id).filter(|it| it.has_run() && !it.status.state.is_terminal());
        nodes.extend(live.filter(|it| uses(it)).filter_map(|it| it.node));
    }
    nodes
}

fn or_all(state: &State, nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    if nodes.is_empty() { state.nodes().map(|it| it.id).collect() } else { nodes }
}

fn require_existing(mount: &mut Mount) {
    if let Some(options) = mount.bind_options.take_if(|it| it.if_new) {
        let options = BindOptions { create_mountpoint: false, if_new: false, ..options };
        mount.bind_options = Some(options).filter(|it| *it != BindOptions::default());
    }
}

/// The directory above the first placeholder.
fn fixed_part(path: &str) -> &str {
    path.split_once("{{").and_then(|(start, _)| start.rsplit_once('/')).map_or(path, |it| it.0)
}

/// What follows `top` in a path at or below it: nothing, or a slash and more.
fn below<'a>(top: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(top).filter(|rest| {
        rest.is_empty() || rest.starts_with('/') && !Path::new(&rest[1..]).starts_with("..")
    })
}

fn rebased(path: &str, from: &str, to: &str) -> Option<String> {
    below(from, path).map(|rest| format!("{to}{rest}"))
}

pub(super) fn contains(top: &str, path: &str) -> bool {
    below(top, path).is_some()
}

pub(super) fn are_nested(one: &str, other: &str) -> bool {
    contains(one, other) || contains(other, one)
}
