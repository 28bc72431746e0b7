//! Finds the directories that a stack has had in an earlier cluster, by the owners in their generations.
//!
//! Otherwise its first deploy from another checkout would start empty beside them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::api::StackRequest;
use model::object::{StackData, StackDirectory, Volume, VolumeContent};
use model::spec::Project;

use crate::State;
use crate::english::few;
use crate::volumes::stack_data::{self, writes_directory};

/// The stack's record, with the directories that hosts have found. The problems name those that they
/// have at several paths.
pub(super) fn record(
    state: &State,
    stack: &str,
    project: &Project,
    request: &StackRequest,
) -> (StackData, Vec<String>) {
    let (mut data, mut problems) = (stack_data::of(state, stack), Vec::new());
    if state.stack(stack).is_some() || state.stack_data(stack).is_some() {
        return (data, problems);
    }
    for (relative, paths) in find(state, project, request) {
        let paths = Vec::from_iter(paths);
        match paths[..] {
            _ if paths.contains(&&*project.absolute(&relative)) => {}
            [path] => {
                let found = StackDirectory { path: path.to_owned(), ..StackDirectory::default() };
                data.directories.insert(relative, found);
            }
            _ => problems.push(format!(
                "{relative} of this stack has been {}. Deploy from the directory of the one that you \
                 mean, or pass --accept-data-loss to use none",
                few(&paths)
            )),
        }
    }
    (data, problems)
}

/// By relative path: the hosts' paths that end in it, and that a service of the request has written to.
fn find<'a>(
    state: &'a State,
    project: &Project,
    request: &StackRequest,
) -> BTreeMap<String, BTreeSet<&'a str>> {
    let is_own = |copy: &Volume| {
        let generation = copy.generation.as_ref().filter(|it| it.dropped_at.is_none());
        let owner = generation.map(|it| &it.writer.owner.service);
        copy.name.is_directory()
            && copy.content == VolumeContent::Data
            && copy.is_spare()
            && request.services.iter().any(|it| Some(&it.name) == owner)
    };
    let own = Vec::from_iter(state.volumes().filter(|it| is_own(it)).map(|it| it.name.0.as_str()));
    let relative = request.services.iter().flat_map(|spec| {
        let written = spec.task_template.mounts().filter(|it| writes_directory(it));
        written.filter_map(|it| project.relative_source(&spec.name, it))
    });
    let all = Vec::from_iter(relative.filter(|it| it.starts_with("./")));
    let mut found = BTreeMap::<_, BTreeSet<_>>::new();
    for path in own {
        // `./db/data` is not `./data`.
        let ends = all.iter().filter(|it| Path::new(path).ends_with(&it[2..]));
        if let Some(relative) = ends.max_by_key(|it| it.len()) {
            found.entry(relative.clone()).or_default().insert(path);
        }
    }
    found
}
