//! Refuses a deploy that would come to use another stack's data without its files saying so.
//!
//! Stacks that share already go on, with a warning.

use std::collections::BTreeSet;
use std::path::Path;

use model::api::StackRequest;
use model::object::{StackData, StackDirectory};
use model::spec::{Mount, Project, ServiceSpec};

use super::directories::contains;
use super::dry_run::DryRun;
use crate::State;
use crate::english::few;
use crate::volumes::stack_data::{
    self, is_in_force, owners_of_volume, prefixed_volumes, writes_directory,
};

impl DryRun {
    /// Adds the volumes that are the stack's own to its record.
    pub(super) fn claim_volumes(
        &mut self,
        data: &mut StackData,
        project: &Project,
        request: &StackRequest,
    ) {
        let stack = data.stack.clone();
        let declared = request.services.iter().flat_map(|it| prefixed_volumes(&stack, it));
        for name in BTreeSet::from_iter(declared) {
            let (own, others): (Vec<&str>, Vec<&str>) =
                owners_of_volume(&self.state, name).into_iter().partition(|it| *it == stack);
            let choice = format!(
                "Give the volume another key or a `name:` of its own. To share it, write `name: {name}`"
            );
            if others.is_empty() {
                data.volumes.insert(name.clone());
            } else if project.named_volumes.contains(name) {
                continue;
            } else if own.is_empty() {
                self.problems
                    .push(format!("volume {name} belongs to stack {}. {choice}", few(&others)));
            } else {
                self.warnings
                    .push(format!("stack {} uses volume {name} too. {choice}", few(&others)));
            }
        }
    }

    /// Checks the request's relative paths, which are placed. Returns those that other stacks lose.
    pub(super) fn claim_directories(
        &mut self,
        (before, after): (&StackData, &mut StackData),
        project: &Project,
        relative: &BTreeSet<String>,
    ) -> Vec<String> {
        let (state, stack, mut taken) = (self.state.clone(), &before.stack, Vec::new());
        let others = stack_data::all(&state).filter(|it| it.stack != *stack);
        let others = if relative.is_empty() { Vec::new() } else { others.collect() };
        for (name, own) in after.directories.iter_mut().filter(|it| relative.contains(it.0)) {
            let path = own.path.clone();
            if [".Service.", ".Task.ID", ".Task.Name"].iter().any(|it| path.contains(it)) {
                continue;
            }
            let overlapping = |path: &str| -> Vec<(&str, &StackDirectory)> {
                let all = others
                    .iter()
                    .flat_map(|data| data.directories.iter().map(move |it| (data, it)));
                let all = all.filter(|(_, (other, it))| {
                    !it.is_read_only && overlaps((name, path), (other, &it.path))
                });
                all.map(|(data, (_, it))| (data.stack.as_str(), it)).collect()
            };
            let writers = writers_of(&state, &path);
            let old = before
                .directories
                .get(name)
                .filter(|it| !it.is_read_only)
                .map(|it| it.path.as_str());
            let is_used = writers.contains(stack.as_str())
                || before.directories.values().any(|it| it.path == path && !it.is_read_only);
            let earlier = old.into_iter().chain(is_used.then_some(&*path)).flat_map(overlapping);
            let earlier =
                earlier.filter(|(other, it)| writers_of(&state, &it.path).contains(other));
            own.shared_with.extend(earlier.map(|(other, _)| other.to_owned()));
            let is_relocated =
                project.relocated.iter().any(|it| contains(&project.relative(it), name));
            let (mut sharing, mut owners) = (BTreeSet::new(), BTreeSet::new());
            for (other, known) in overlapping(&path) {
                let is_running = writers_of(&state, &known.path).contains(other);
                if is_used || own.shared_with.contains(other) || known.shared_with.contains(stack) {
                    sharing.extend(is_running.then_some(other));
                } else if is_running || is_in_force(&state, other, &known.path) && !is_relocated {
                    owners.insert(other);
                } else {
                    taken.push(known.path.clone());
                }
            }
            owners.extend(writers.iter().filter(|it| !is_used && !sharing.contains(*it)));
            let choice = format!(
                "Give this stack a path of its own, or mount it with :ro. To share it, write {path} as the mount's source"
            );
            if !owners.is_empty() {
                let take = if writers.is_empty() {
                    format!(
                        ". If no service writes to it any more, --relocate {name} takes it over"
                    )
                } else {
                    String::new()
                };
                let owners = few(&Vec::from_iter(owners));
                self.problems.push(format!(
                    "{name} is {path}, where stack {owners} keeps data. {choice}{take}"
                ));
            } else if !sharing.is_empty() {
                let sharing = few(&Vec::from_iter(sharing));
                self.warnings.push(format!(
                    "{name} is {path}, which stack {sharing} writes to too. {choice}"
                ));
            }
        }
        taken
    }
}

/// The relative paths that the request, as it was sent, writes to.
pub(super) fn written_paths(project: &Project, request: &StackRequest) -> BTreeSet<String> {
    let of_service = |spec: &ServiceSpec| -> Vec<String> {
        let written = spec.task_template.mounts().filter(|it| writes_directory(it));
        written.filter_map(|it| project.relative_source(&spec.name, it)).collect()
    };
    request.services.iter().flat_map(of_service).collect()
}

/// The recorded volumes that have a `name:`, and the recorded paths that are mounted as absolute ones.
pub(super) fn spelled_out(
    data: &StackData,
    project: &Project,
    request: &StackRequest,
) -> BTreeSet<String> {
    let mut found = &data.volumes & &project.named_volumes;
    for spec in &request.services {
        let mounts = spec.task_template.mounts();
        let absolute = mounts.filter(|it| project.relative_source(&spec.name, it).is_none());
        let recorded =
            absolute.filter(|mount| data.directories.values().any(|it| it.path == mount.source));
        found.extend(recorded.map(|it| it.source.clone()));
    }
    found
}

/// The stacks with a service that writes to the path.
fn writers_of<'a>(state: &'a State, path: &str) -> BTreeSet<&'a str> {
    let writes = |it: &Mount| !it.read_only && Path::new(&it.source) == Path::new(path);
    let writers = state.live_services().filter(|it| it.spec.task_template.mounts().any(writes));
    writers.filter_map(|it| it.spec.stack()).collect()
}

/// Each is a relative path and its place. A mount of a whole project does not claim the projects below it.
fn overlaps(one: (&str, &str), other: (&str, &str)) -> bool {
    let covers = |(relative, top): (&str, &str), path: &str| {
        top == path || Path::new(relative).file_name().is_some() && contains(top, path)
    };
    covers(one, other.1) || covers(other, one.1)
}
