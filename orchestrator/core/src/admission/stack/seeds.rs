//! Decides which writable bind mounts start with the project's content.
//!
//! Such a mount stays a path of the host, and gets a seed: a [copy](super::copies) at the same
//! target, from which the node fills and updates that path. A path that a node already has gets none,
//! because it may be the project itself. One that began empty gets it for as long as it is empty:
//! after that the client's files may be the data of a local run, which must not mix with the node's.

use std::collections::BTreeSet;

use model::api::StackRequest;
use model::archive::Kind;
use model::exclusive::exclusive_mounts;
use model::object::{Node, StackData, VolumeContent};
use model::spec::{BindSource, BindUse, CopyPolicy, DIALECT_LABEL, Mount, Project, ServiceSpec};
use model::storage::{SAME_NODE_TARGET, VolumeName, is_content};
use model::wire::agent_call::{OldPath, PathComparison};

use super::copies::{OPT_OUT, find_mount, has_copy, obstacle, runs_with};
use super::directories::{PathComparisons, are_nested, contains, holders, place_of};
use super::dry_run::DryRun;
use super::kept_files::unpack;
use crate::State;
use crate::released::level3;
use crate::specs::creates_source;
use crate::volumes::stack_data::is_absent_on_client;

const IF_ABSENT: &str = "Create each missing path on a node. Or give its mount \
    `bind: {create_host_path: true}` to start with an empty directory, or `x-copy: false` to wait for it";

/// A running program may overwrite a file that is copied in, and `swarmctl cp` changes its owner.
pub(super) const BY_HAND: &str = "To put a file on the node, stop the service and write it in place: see \
    \"Change a file on the node\" in docs/concepts/project-files.md";

/// The mounts that get a seed, by service and target.
pub(super) type Seeds = BTreeSet<(String, String)>;

/// What earlier deploys have done with a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    /// No task has run with it.
    Unused,
    Seeded,
    /// Tasks have run with it, and nothing in it came with the project.
    BeganEmpty,
}

/// A mount that may get a seed.
pub(super) struct Candidate<'a> {
    source: &'a BindSource,
    pub(super) used: &'a BindUse,
    spec: &'a ServiceSpec,
    mount: &'a Mount,
    /// On the hosts.
    pub(super) path: String,
    pub(super) history: History,
}

impl Candidate<'_> {
    /// Whether Compose would mount files of the client, which no other service can make.
    fn has_client_files(&self) -> bool {
        !self.source.data.is_empty() || self.source.inode.is_some() && !self.used.is_empty
    }
}

pub(super) fn candidates<'a>(
    state: &State,
    data: &StackData,
    project: &Project,
    request: &'a StackRequest,
) -> Vec<Candidate<'a>> {
    if level3::lets_data_go(state) {
        return Vec::new();
    }
    // Older clients send neither the content nor why they cannot.
    let sources =
        request.bind_sources.iter().filter(|it| !it.data.is_empty() || !it.problem.is_empty());
    let uses = sources.flat_map(|source| source.mounts.iter().map(move |used| (source, used)));
    let of_hosts = uses.filter(|(_, used)| {
        !(used.is_empty && is_relative(project, used))
            && matches!(used.copy, CopyPolicy::Written | CopyPolicy::Auto)
    });
    let found = of_hosts.filter_map(|(source, used)| {
        let spec = request.services.iter().find(|it| it.name == used.service)?;
        let mount = spec.task_template.mounts().find(|it| it.target == used.target)?;
        let place = project.relative_source(&spec.name, mount).and_then(|it| place_of(data, &it));
        let known = place.as_ref().map(|(by, _)| &data.directories[*by]);
        let path = place.map_or_else(|| mount.source.clone(), |it| it.1);
        let history = match known {
            Some(known) if known.has_seed => History::Seeded,
            None if data.seeded.contains(&path) => History::Seeded,
            _ if !is_used(state, &path) => History::Unused,
            Some(known) if known.since.is_none() && !mount.read_only => History::BeganEmpty,
            _ => return None,
        };
        // A reader gets a copy, unless that would hide what was written to a delivered path.
        if used.copy == CopyPolicy::Auto && !source.data.is_empty() {
            let is_written = history == History::Seeded && is_used(state, &path);
            if !is_written || has_copy(state, &used.service, &used.target) {
                return None;
            }
        }
        let is_open = (!creates_source(mount) || !source.data.is_empty()) && !path.contains("{{");
        is_open.then_some(Candidate { source, used, spec, mount, path, history })
    });
    found.collect()
}

/// The volumes that stand for a directory of the host, with that directory, if no task has had them.
pub(super) fn new_devices<'a>(
    state: &State,
    request: &'a StackRequest,
) -> BTreeSet<(&'a str, &'a str)> {
    let services = request
        .services
        .iter()
        .filter(|it| !level3::lets_data_go(state) && !awaits_node(state, it));
    let volumes =
        services.flat_map(|it| it.task_template.mounts()).filter(|it| it.r#type == "volume");
    let devices = volumes.filter_map(|it| Some((it.source.as_str(), it.host_path()?)));
    let new = devices.filter(|(name, path)| {
        !path.contains("{{") && !is_used(state, name) && !may_be_made(request, path)
    });
    new.collect()
}

/// The devices of the host that a service has not had before, each after that service.
pub(super) fn new_host_devices<'a>(
    state: &State,
    request: &'a StackRequest,
) -> Vec<(&'a ServiceSpec, &'a str)> {
    let services = request.services.iter().filter(|it| {
        !level3::lets_data_go(state) && it.mode.global.is_none() && !awaits_node(state, it)
    });
    let all = services.flat_map(|it| it.task_template.devices().map(move |path| (it, path)));
    let new = all.filter(|(spec, path)| {
        state.service_named(&spec.name).is_none_or(|it| it.task().devices().all(|it| it != *path))
    });
    new.collect()
}

fn is_used(state: &State, source: &str) -> bool {
    state.volumes_named(&VolumeName(source.to_owned())).any(|it| it.holds_data())
        || state.live_services().any(|it| runs_with(state, it, &|it| it.source == source))
}

/// Lets nodes make the project's empty directories, however their mounts are spelt. A service that
/// runs without that is left as it is, and so is one for which an absolute path was made.
fn create_empty(state: &State, project: &Project, request: &mut StackRequest) {
    let uses = request.bind_sources.iter().flat_map(|it| &it.mounts);
    for used in uses.filter(|_| !level3::lets_data_go(state)) {
        let is_required = |it: &Mount| it.target == used.target && !creates_source(it);
        let old = state.service_named(&used.service);
        let is_made = if is_relative(project, used) {
            used.is_empty && old.is_none_or(|it| !runs_with(state, it, &is_required))
        } else {
            let new = find_mount(&mut request.services, used);
            let new = new.filter(|it| used.is_empty || it.read_only).map(|it| &it.source);
            old.iter()
                .flat_map(|it| it.task().mounts())
                .any(|it| Some(&it.source) == new && creates_source(it))
        };
        if is_made {
            create(&mut request.services, project, used);
        }
    }
}

fn is_relative(project: &Project, used: &BindUse) -> bool {
    project.relative_mounts.get(&used.service).is_some_and(|it| it.contains(&used.target))
}

fn create(services: &mut [ServiceSpec], project: &Project, used: &BindUse) {
    if let Some(mount) = find_mount(services, used) {
        let options = mount.bind_options.get_or_insert_default();
        (options.create_mountpoint, options.if_new) = (true, is_relative(project, used));
    }
}

/// Those whose answers decide. As for a new volume, a node that is down holds nothing up.
pub(super) fn asked_nodes(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().map(|it| &**it).filter(|it| it.status.takes_orders())
}

impl DryRun {
    /// Chooses the seeds, and refuses the mounts that every node would reject.
    pub(super) fn choose_seeds(
        &mut self,
        data: &StackData,
        project: &Project,
        request: &mut StackRequest,
        comparisons: &PathComparisons,
    ) -> Seeds {
        let state = &self.state;
        create_empty(state, project, request);
        // An empty directory counts only if it can be filled.
        let is_absent = |path: &str, can_fill: bool| {
            asked_nodes(state).next().is_some()
                && asked_nodes(state).all(|node| {
                    comparisons.get(&(node.id, path.to_owned())).is_some_and(|it| {
                        it.old == OldPath::Missing
                            || can_fill && (it.old, it.new) == (OldPath::Same, VolumeContent::Empty)
                    })
                })
        };
        let answers = |it: &Candidate<'_>| {
            let mut nodes = holders(state, &data.stack, &it.path);
            if nodes.is_empty() {
                nodes.extend(asked_nodes(state).map(|it| it.id));
            }
            Vec::from_iter(nodes.into_iter().map(|node| comparisons.get(&(node, it.path.clone()))))
        };
        // A node has made it along with a directory inside, so it lacks the project's files.
        let is_only_parent = |it: &Candidate<'_>| {
            let mut known = data.directories.values();
            let is_other = |found: &Option<&PathComparison>| {
                found.is_some_and(|found| found.inode != it.source.inode)
            };
            it.source.inode.is_some()
                && known.any(|inner| inner.path != it.path && contains(&it.path, &inner.path))
                && answers(it).iter().all(is_other)
        };
        // On a server that the data has moved away from, the project's directory is its old copy.
        let is_old_copy = |it: &Candidate<'_>| {
            state.volumes_named(&VolumeName(it.path.clone())).any(|copy| {
                let inode = comparisons.get(&(copy.node, it.path.clone())).and_then(|it| it.inode);
                copy.superseded && inode.is_some() && inode == it.source.inode
            })
        };
        let mut all = candidates(state, data, project, request);
        all.retain(|it| it.history != History::BeganEmpty || !is_old_copy(it));
        let why_not = |it: &Candidate<'_>| {
            let only_read = || "it overlaps a writable mount, so remove its `:ro`".to_owned();
            let is_new_reader = it.mount.read_only && it.history != History::Seeded;
            obstacle(state, &data.stack, it.source)
                .or((is_new_reader && !is_around_writer(request, it)).then(only_read))
        };
        let (mut seeded, others): (Vec<_>, Vec<_>) = all.iter().partition(|it| {
            why_not(it).is_none()
                && match it.history {
                    History::Unused => is_absent(&it.path, true) || is_only_parent(it),
                    History::Seeded => true,
                    History::BeganEmpty => {
                        !has_database(request, it) && is_still_empty(state, it, &answers(it))
                    }
                }
        });
        let (inner, others): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|it| seeded.iter().any(|top| contains(&top.path, &it.path)));
        // A reader may start before the writer, and has to be replaced when its files change.
        seeded.extend(
            inner.into_iter().filter(|it| {
                it.mount.read_only && obstacle(state, &data.stack, it.source).is_none()
            }),
        );
        // Whether it is to be copied depends on that node alone.
        let silent = |it: &Candidate<'_>| {
            let answer = |node: &Node| comparisons.get(&(node.id, it.path.clone()));
            let is_open = it.history == History::Unused
                && why_not(it).is_none()
                && asked_nodes(state).filter_map(answer).all(|it| it.new != VolumeContent::Data);
            asked_nodes(state).find(|node| is_open && answer(node).is_none())
        };
        // A node that does not answer may have the data.
        let have_all_answered = asked_nodes(state).count() == state.nodes().count();
        let (mut absent, mut made, mut new_paths) = (Vec::new(), Vec::new(), BTreeSet::new());
        for it in others {
            let (name, why) = (&it.spec.name, why_not(it).unwrap_or_default());
            if let Some(node) = silent(it) {
                self.problems.push(format!(
                    "service {name}: {} did not say whether it has {}, so that cannot be copied yet; \
                     see `swarmctl status`, and deploy again",
                    node.description.hostname, it.path
                ));
            } else if it.history == History::BeganEmpty
                && is_ignored_edit(request, it, &answers(it))
            {
                self.problems.push(format!(
                    "{}: service {name}: the files in {} would not arrive, because the service has made \
                     its own there. To deploy without them, move them out of that directory, or set \
                     `x-copy: false` on the mount. {BY_HAND}",
                    it.used.location, it.source.path
                ));
            } else if it.history == History::BeganEmpty {
                self.warnings.extend(left_out(request, it, why_not(it), &answers(it)));
            } else if it.history == History::Seeded && (!it.mount.read_only || has_seed(state, it))
            {
                let path = &it.source.path;
                self.problems
                    .push(format!("service {name}: {path} cannot be copied: {why}; {OPT_OUT}"));
            } else if it.mount.read_only && is_empty_on_some(&answers(it)) {
                // Nodes report the content of a path that they may make, and placement follows it.
                made.push(it.used.clone());
            } else if !(is_absent(&it.path, false)
                || it.path == project.directory && is_only_parent(it))
            {
                let is_compared = it.source.inode.is_some() && !answers(it).contains(&None);
                self.warnings
                    .extend(left_out(request, it, None, &answers(it)).filter(|_| is_compared));
            } else if it.used.is_empty && have_all_answered && !awaits_node(state, it.spec) {
                made.push(it.used.clone());
                new_paths.insert(it.path.as_str());
            } else if !(awaits_node(state, it.spec)
                || creates_source(it.mount)
                || !it.has_client_files() && may_be_made(request, &it.mount.source))
            {
                let at = &it.used.location;
                let at = if at.is_empty() { String::new() } else { format!("{at}: ") };
                absent.push(format!(
                    "{at}service {name}: no node has {}, and it is not copied from here: {why}",
                    it.path
                ));
            }
        }
        self.warnings.extend((!new_paths.is_empty()).then(|| {
            let paths = Vec::from_iter(new_paths).join(", ");
            format!(
                "no node has {paths}: an empty directory is made on the node that gets the task"
            )
        }));
        let remedy = (!absent.is_empty()).then(|| IF_ABSENT.to_owned());
        self.problems.extend(absent.into_iter().chain(remedy));
        for (name, path) in
            new_devices(state, request).into_iter().filter(|it| is_absent(it.1, false))
        {
            self.problems.push(format!(
                "volume {name}: no node has its device {path}. Mount the directory itself, which is \
                 then copied if it is part of the project, or put it on a node with all its files"
            ));
        }
        let devices = new_host_devices(state, request).into_iter();
        let required =
            devices.filter(|(it, path)| it.task_template.required_devices().any(|it| it == *path));
        for (ServiceSpec { name, .. }, path) in
            required.filter(|it| have_all_answered && is_absent(it.1, false))
        {
            self.problems.push(format!(
                "service {name}: no node has the device {path}. Attach it, or remove it from `devices`"
            ));
        }
        let seeded = seeded.iter().map(|it| (it.spec.name.clone(), it.mount.target.clone()));
        let seeds = Seeds::from_iter(seeded);
        self.warnings.extend(emptied(state, request));
        // From here on it is the stack's data, as a directory that starts empty is.
        for used in request.bind_sources.iter().flat_map(|it| &it.mounts) {
            if made.contains(used) || seeds.contains(&(used.service.clone(), used.target.clone())) {
                create(&mut request.services, project, used);
            }
        }
        seeds
    }
}

/// The warnings for delivered paths that this checkout has nothing for. It may only lack ignored files.
fn emptied(state: &State, request: &StackRequest) -> Vec<String> {
    let mut warnings = Vec::new();
    for spec in &request.services {
        let old = state.service_named(&spec.name).and_then(|it| it.task().container_spec.as_ref());
        for (old, _) in old.iter().flat_map(|it| it.seeds()) {
            if spec
                .task_template
                .mounts()
                .any(|it| it.target == old.target && is_absent_on_client(it))
            {
                warnings.push(format!(
                    "service {}: the project has nothing for {} any more, so its files stay on the node; \
                     to delete them, use `swarmctl exec`",
                    spec.name, old.target
                ));
            }
        }
    }
    warnings
}

fn has_seed(state: &State, it: &Candidate<'_>) -> bool {
    let old = state.service_named(&it.spec.name).and_then(|it| it.task().container_spec.as_ref());
    old.is_some_and(|old| old.seeds().any(|(mount, _)| mount.target == it.mount.target))
}

/// Whether it mounts a directory around a writable one, and runs on the node of that.
fn is_around_writer(request: &StackRequest, it: &Candidate<'_>) -> bool {
    let is_tied = it.spec.task_template.mounts().any(|it| it.target == SAME_NODE_TARGET);
    let near = request.services.iter().filter(|other| is_tied || other.name == it.spec.name);
    near.flat_map(|it| it.task_template.mounts()).any(|inner| {
        !inner.read_only
            && inner.source != it.mount.source
            && contains(&it.mount.source, &inner.source)
    })
}

/// Whether one node has content and another an empty directory, as with an unused mount point.
fn is_empty_on_some(answers: &[Option<&PathComparison>]) -> bool {
    let is_found = |content| answers.iter().flatten().any(|it| it.new == content);
    is_found(VolumeContent::Data) && is_found(VolumeContent::Empty)
}

/// A database's directory that looks empty may only lack its disk.
fn has_database(request: &StackRequest, it: &Candidate<'_>) -> bool {
    let mut all = request.services.iter().flat_map(|it| exclusive_mounts(&it.task_template));
    all.any(|other| other.r#type == "bind" && are_nested(&other.source, &it.mount.source))
}

/// `answers` has one for each node that may have the path.
fn is_still_empty(state: &State, it: &Candidate<'_>, answers: &[Option<&PathComparison>]) -> bool {
    let is_empty = |found: &PathComparison| {
        found.old != OldPath::Written
            && matches!(found.new, VolumeContent::Empty | VolumeContent::Missing)
    };
    let mut written = state
        .volumes_named(&VolumeName(it.path.clone()))
        .filter(|it| it.writers().next().is_some());
    !answers.is_empty()
        && answers.iter().all(|it| it.is_some_and(is_empty))
        && written.all(|it| it.is_intact() && it.content != VolumeContent::Data)
}

/// Whether the client has files there that Compose would mount. Large ones, and those of a database,
/// are taken for the data of a local run.
fn is_ignored_edit(
    request: &StackRequest,
    it: &Candidate<'_>,
    answers: &[Option<&PathComparison>],
) -> bool {
    // A project on the node, or a copy that was made there, has the service's own files.
    let is_elsewhere = |found: &PathComparison| {
        found.inode != it.source.inode
            && (it.path == it.mount.source || found.new != VolumeContent::Data)
    };
    it.spec.labels.contains_key(DIALECT_LABEL)
        && !has_database(request, it)
        && answers.iter().all(|found| found.is_some_and(is_elsewhere))
        && unpack(&it.source.data).is_some_and(|all| {
            let mut files = all.entries().filter(|it| it.1.kind == Kind::File);
            files.any(|(path, _)| path.rsplit('/').next().is_some_and(is_content))
        })
}

/// The warning for content that tasks will not see, although their directory has its path.
fn left_out(
    request: &StackRequest,
    it: &Candidate<'_>,
    obstacle: Option<String>,
    answers: &[Option<&PathComparison>],
) -> Option<String> {
    let is_other = |found: &PathComparison| found.inode.is_some() && found.inode != it.source.inode;
    let was_seen = it.source.inode.is_some() || !it.source.data.is_empty();
    // Another checkout is told where the directory stays.
    if !was_seen || it.path != it.mount.source || !answers.iter().any(|it| it.is_none_or(is_other))
    {
        return None;
    }
    let why = match obstacle {
        _ if has_database(request, it) => "a database keeps its own data there",
        Some(ref why) => why,
        None if answers.contains(&None) => "its node does not answer",
        None => "the node has its own files there",
    };
    Some(format!(
        "service {}: what {} has here is not copied to the node: {why}; {OPT_OUT}. {BY_HAND}",
        it.spec.name, it.source.path
    ))
}

/// Whether its constraints ask for a node that has yet to join or return.
fn awaits_node(state: &State, spec: &ServiceSpec) -> bool {
    let nodes = Vec::from_iter(asked_nodes(state));
    spec.task_template
        .placement
        .iter()
        .any(|it| model::constraint::unmet(&it.constraints, &nodes).is_some())
}

/// Whether another service may create the path.
fn may_be_made(request: &StackRequest, path: &str) -> bool {
    let mounts = request.services.iter().flat_map(|it| it.task_template.mounts());
    mounts.filter(|it| it.r#type == "bind").any(|other| {
        let is_parent = other.source != path && !other.read_only;
        (is_parent || creates_source(other)) && contains(&other.source, path)
    })
}
