//! Which directories and volumes belong to which stack.
//!
//! A deploy records them (`admission/stack/directories`). Of a stack that an earlier release has
//! deployed, its revisions say the same until then.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::Timestamp;
use model::api::StackRequest;
use model::exclusive::exclusive_mounts;
use model::object::{StackData, StackDirectory, StackHistory, StackRevision, VolumeContent};
use model::spec::{Mount, Project, STACK_LABEL, ServiceSpec};
use model::storage::VolumeName;

use crate::State;
use crate::volumes::mounts;

/// The record of a stack, which is empty for an unknown one.
pub(crate) fn of(state: &State, stack: &str) -> StackData {
    state.stack_data(stack).cloned().unwrap_or_else(|| {
        let mut data = state.stack(stack).map(|it| of_revisions(it)).unwrap_or_default();
        let own = state.live_services().filter(|it| it.spec.stack() == Some(stack));
        data.volumes.extend(own.flat_map(|it| prefixed_volumes(stack, &it.spec)).cloned());
        StackData { stack: stack.to_owned(), ..data }
    })
}

/// The records of all stacks that have one, or revisions.
pub(crate) fn all(state: &State) -> impl Iterator<Item = Cow<'_, StackData>> {
    let unrecorded = state.stacks().filter(|it| state.stack_data(&it.name).is_none());
    let unrecorded = unrecorded.map(|it| Cow::Owned(of_revisions(it)));
    state.all_stack_data().map(Cow::Borrowed).chain(unrecorded)
}

/// What the newest revision mounts.
pub(crate) fn of_revisions(history: &StackHistory) -> StackData {
    let mut data = StackData { stack: history.name.clone(), ..StackData::default() };
    let Some(newest) = history.newest() else { return data };
    let project = project_of(&newest.request);
    for spec in &newest.request.services {
        data.volumes.extend(prefixed_volumes(&history.name, spec).cloned());
        for mount in spec.task_template.mounts().filter(|it| writes_directory(it)) {
            let Some(relative) = project.relative_source(&spec.name, mount) else { continue };
            let path = project.absolute(&mount.source);
            let since = first_use(history, &mount.source).filter(|_| !is_all_data(spec, mount));
            data.directories.insert(relative, StackDirectory { path, since, ..Default::default() });
        }
    }
    StackData { checkout: project.directory, ..data }
}

/// When the stack began to mount the path, if that revision is still kept.
fn first_use(history: &StackHistory, path: &str) -> Option<Timestamp> {
    let mounts = |revision: &StackRevision| {
        let mut all = revision.request.services.iter().flat_map(|it| it.task_template.mounts());
        all.any(|it| it.source == path)
    };
    let first = history.revisions.iter().find(|it| mounts(it))?;
    (first.number <= 1 || history.revision(first.number - 1).is_some()).then_some(first.at)
}

/// What the client says. Earlier releases send only their files, which is also what revisions keep.
pub(crate) fn project_of(request: &StackRequest) -> Project {
    if let Some(project) = &request.project {
        return Project::clone(project);
    }
    let Some(source) = &request.source else { return Project::default() };
    let mut project = Project { directory: source.directory.clone(), ..Project::default() };
    let is_written = |path: &str| {
        let words = source.files.iter().flat_map(|it| it.text.split([' ', '"', '\'', '[', '\n']));
        words.filter_map(|it| it.split(':').next()).any(|it| Path::new(it) == Path::new(path))
    };
    for spec in &request.services {
        let relative = spec.task_template.mounts().filter(|it| it.r#type == "bind").filter(|it| {
            let is_inside = Path::new(&it.source).starts_with(&source.directory);
            is_absent_on_client(it)
                || is_written(&project.relative(&it.source))
                || is_inside && !is_written(&it.source)
        });
        let targets: BTreeSet<String> = relative.map(|it| it.target.clone()).collect();
        project.relative_mounts.insert(spec.name.clone(), targets);
    }
    project
}

/// Whether it is a path of the host at which a service may keep data.
pub(crate) fn writes_directory(mount: &Mount) -> bool {
    mount.r#type == "bind" && !mount.read_only && mounts::directory(&mount.source).is_some()
}

/// Whether it is a relative path at which the checkout has no content.
pub(crate) fn is_absent_on_client(mount: &Mount) -> bool {
    mount.bind_options.as_ref().is_some_and(|it| it.if_new)
}

/// Whether none of its content can have come with the checkout.
pub(crate) fn is_all_data(spec: &ServiceSpec, mount: &Mount) -> bool {
    is_absent_on_client(mount)
        || exclusive_mounts(&spec.task_template).any(|it| it.target == mount.target)
}

/// The volumes that the service's stack declares, and that begin with its name.
pub(crate) fn prefixed_volumes<'a>(
    stack: &'a str,
    spec: &'a ServiceSpec,
) -> impl Iterator<Item = &'a String> {
    let is_declared = move |mount: &&Mount| {
        let label = mount.volume_options.as_ref().and_then(|it| it.labels.get(STACK_LABEL));
        label.is_some_and(|it| it == stack)
            && mount.source.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
    };
    spec.task_template.mounts().filter(is_declared).map(|it| &it.source)
}

/// The stacks that a volume belongs to: several only if they shared it before there were records.
pub(crate) fn owners_of_volume<'a>(state: &State, name: &'a str) -> Vec<&'a str> {
    let owns = |stack: &&str| {
        let declares = |spec: &ServiceSpec| prefixed_volumes(stack, spec).any(|it| it == name);
        if let Some(data) = state.stack_data(stack) {
            return data.volumes.contains(name) && is_in_force(state, stack, name);
        }
        let newest = state.stack(stack).and_then(|it| it.newest());
        let users = state.services_mounting(&VolumeName(name.to_owned()));
        newest.is_some_and(|it| it.request.services.iter().any(declares))
            || users.iter().any(|(it, _)| it.spec.stack() == Some(*stack) && declares(&it.spec))
    };
    name.match_indices('_').map(|(at, _)| &name[..at]).filter(owns).collect()
}

/// The volumes and directories that several stacks write to, each taking it for its own.
pub(crate) fn shared_unknowingly(state: &State) -> Vec<(VolumeName, Vec<&str>)> {
    let mut writers: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for service in state.live_services() {
        let Some(stack) = service.spec.stack() else { continue };
        let mounts = service.spec.task_template.mounts();
        for mount in mounts.filter(|it| it.is_writable_data() && !it.source.contains(".Service.")) {
            writers.entry(&mount.source).or_default().insert(stack);
        }
    }
    let shared = writers.into_iter().filter(|it| it.1.len() > 1).filter_map(|(name, stacks)| {
        let owns = |stack: &&str| {
            let data = of(state, stack);
            (data.volumes.contains(name) || data.directories.values().any(|it| it.path == name))
                && !data.spelled_out.contains(name)
        };
        let owners = Vec::from_iter(stacks.into_iter().filter(owns));
        (owners.len() > 1).then(|| (VolumeName(name.to_owned()), owners))
    });
    shared.collect()
}

/// A removed stack keeps a volume or directory from others for as long as data is known there.
pub(crate) fn is_in_force(state: &State, stack: &str, name: &str) -> bool {
    let mut copies = state.volumes_named(&VolumeName(name.to_owned()));
    state.has_stack(stack)
        || copies.any(|it| it.holds_data() || it.content == VolumeContent::Shared)
}
