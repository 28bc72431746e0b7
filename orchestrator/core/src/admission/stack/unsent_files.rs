//! Notices files that the client has in a directory outside of the project.
//!
//! Compose would mount them, but only those of the project are copied.

use model::api::StackRequest;
use model::object::StackData;
use model::spec::{BindSource, BindUse, CopyPolicy, DIALECT_LABEL, Project};
use model::storage::VolumeName;

use super::directories::{PathComparisons, are_nested, holders, place_of};
use super::dry_run::DryRun;
use super::seeds::BY_HAND;
use crate::specs::creates_source;

/// A plain file's mounts of such directories, each with its path on the hosts.
pub(super) fn mounts<'a>(
    data: &StackData,
    project: &Project,
    request: &'a StackRequest,
) -> Vec<(&'a BindSource, &'a BindUse, String)> {
    let unsent = request.bind_sources.iter().filter(|it| it.data.is_empty() && it.inode.is_some());
    let uses = unsent.flat_map(|source| source.mounts.iter().map(move |used| (source, used)));
    let filled = uses.filter(|(_, used)| used.copy == CopyPolicy::Written && !used.is_empty);
    let found = filled.filter_map(|(source, used)| {
        let spec = request.services.iter().find(|it| it.name == used.service)?;
        let mount = spec.task_template.mounts().find(|it| it.target == used.target)?;
        let relative = project.relative_source(&spec.name, mount);
        // A relative directory that a service writes to counts as the project's.
        let is_outside = (relative.is_none() || mount.read_only)
            && !are_nested(&project.directory, &mount.source);
        let place = relative.and_then(|it| place_of(data, &it));
        let path = place.map_or_else(|| mount.source.clone(), |it| it.1);
        (is_outside && spec.labels.contains_key(DIALECT_LABEL)).then_some((source, used, path))
    });
    found.collect()
}

impl DryRun {
    /// Refuses them if the directory in use is another, which began empty on its node. One that a user
    /// has filled there may have the same files, so that gets a warning.
    pub(super) fn check_unsent_files(
        &mut self,
        data: &StackData,
        project: &Project,
        request: &StackRequest,
        comparisons: &PathComparisons,
    ) {
        for (source, used, path) in mounts(data, project, request) {
            let path = path.as_str();
            let (state, name) = (&self.state, VolumeName(path.to_owned()));
            let inode_on = |node| Some(comparisons.get(&(node, path.to_owned()))?.inode);
            let claimed =
                Vec::from_iter(state.volumes_named(&name).filter(|it| !it.claims.is_empty()));
            let mut nodes = holders(state, &data.stack, path);
            nodes.extend(claimed.iter().map(|it| it.node));
            let is_own = |node| inode_on(node).is_none_or(|it| it == source.inode);
            if nodes.iter().copied().any(is_own) {
                continue;
            }
            let Some(node) = nodes.first().and_then(|it| state.node(*it)) else { continue };
            let mut old =
                state.service_named(&used.service).into_iter().flat_map(|it| it.task().mounts());
            // After a move, the client may have the old copy.
            let began_empty =
                !state.volumes_named(&name).any(|it| it.superseded && is_own(it.node))
                    && (old.any(|it| it.source == path && creates_source(it))
                        || claimed.iter().flat_map(|it| &it.claims).any(|it| it.began_empty));
            let text = format!(
                "{}: service {}: the files that this machine has in {path} do not reach {}, because \
                 that is outside of the project. If the service needs none of them, or the node has \
                 them, set `x-copy: false` on the mount. {BY_HAND}",
                used.location, used.service, node.description.hostname
            );
            if began_empty { self.problems.push(text) } else { self.warnings.push(text) }
        }
    }
}
