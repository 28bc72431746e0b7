//! Gives the paths that nodes make or fill the permissions that they have on the client.
//!
//! Git keeps none, and each checkout has another owner. So those of a mount change only by a choice.

use model::api::StackRequest;
use model::object::VolumeContent;
use model::spec::{BindSource, BindUse, Mount, Permissions, ServiceSpec};

use super::directories::PathComparisons;
use super::dry_run::DryRun;
use super::seeds::Seeds;
use crate::State;
use crate::released::level3;
use crate::specs::creates_source;

fn deployed<'a>(state: &'a State, service: &str, target: &str) -> Option<&'a Mount> {
    state.service_named(service)?.task().mounts().find(|it| it.target == target)
}

fn differ(found: Permissions, had: Permissions) -> bool {
    (found.owner, found.write_mode) != (had.owner, had.write_mode)
        || found.file_write_mode & !had.file_write_mode != 0
}

/// The paths on nodes for which the client has chosen other permissions.
pub(super) fn changed_paths(state: &State, request: &StackRequest) -> Vec<String> {
    let chosen = request.bind_sources.iter().filter(|it| it.permissions.is_chosen);
    let uses = chosen.flat_map(|it| it.mounts.iter().map(move |used| (it.permissions, used)));
    let changed = uses.filter_map(|(found, used)| {
        deployed(state, &used.service, &used.target).filter(|it| differ(found, it.permissions()))
    });
    changed.map(|it| it.source.clone()).collect()
}

impl DryRun {
    pub(super) fn set_permissions(
        &mut self,
        services: &mut [ServiceSpec],
        sources: &[BindSource],
        seeds: &Seeds,
        comparisons: &PathComparisons,
    ) {
        let state = &self.state;
        for spec in services.iter_mut().filter(|_| !level3::lets_data_go(state)) {
            let name = &spec.name;
            let mounts = spec.task_template.container_spec.iter_mut().flat_map(|it| &mut it.mounts);
            for mount in mounts.filter(|it| !it.read_only) {
                let is_this = |it: &BindUse| (&it.service, &it.target) == (name, &mount.target);
                let is_seeded = seeds.contains(&(name.clone(), mount.target.clone()));
                let source = sources.iter().find(|it| it.mounts.iter().any(is_this)).filter(|it| {
                    creates_source(mount)
                        && it.permissions != Permissions::default()
                        && (is_seeded || it.data.is_empty())
                });
                let old = deployed(state, name, &mount.target);
                let had = old.filter(|it| it.source == mount.source).map(Mount::permissions);
                let wanted = match (source, had) {
                    (Some(source), None) => source.permissions,
                    (Some(source), Some(had)) if differ(source.permissions, had) => {
                        let answers = comparisons.iter().filter(|it| it.0.1 == mount.source);
                        let answers =
                            Vec::from_iter(answers.map(|it| it.1).filter(|it| it.inode.is_some()));
                        // On a node, the client sees what the service has made of its own directory.
                        let is_meant = source.permissions.is_chosen
                            && !answers.is_empty()
                            && answers.iter().all(|it| it.inode != source.inode);
                        let is_filled = answers.iter().any(|it| it.new == VolumeContent::Data);
                        if is_meant && is_filled && !is_seeded {
                            self.warnings.push(format!(
                                "service {name}: {} has files on its node, and keeps its owner and mode there; change them with `swarmctl exec`",
                                source.path
                            ));
                            had
                        } else if is_meant {
                            source.permissions
                        } else {
                            had
                        }
                    }
                    (_, had) => had.unwrap_or_default(),
                };
                if wanted != mount.permissions() {
                    mount.bind_options.get_or_insert_default().permissions = wanted;
                }
            }
        }
    }
}
