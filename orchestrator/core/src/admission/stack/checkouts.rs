//! Refuses a deploy that leaves a directory's data behind because it comes from another checkout.
//!
//! `./data` is a path on the client, so the same file names another directory from elsewhere. A
//! mount that was edited to name other data is deliberate, and gets only a warning
//! (`diagnosis::impact`).

use std::path::Path;

use model::api::StackRequest;
use model::object::Volume;
use model::spec::{BindSource, Mount, ServiceSpec, StackSource};
use model::storage::VolumeName;

use crate::State;
use crate::volumes::{self, Policy, mounts};

/// One for each mount. `after` is the state once `request`, as the client sent it, is deployed.
pub(super) fn problems(before: &State, after: &State, request: &StackRequest) -> Vec<String> {
    let mut problems = Vec::new();
    for spec in &request.services {
        let Some(service) = after.service_named(&spec.name) else { continue };
        if Policy::of(&spec.labels).is_some_and(Policy::leaves_data) {
            continue;
        }
        let mounted = mounts::of_service(service);
        let old = before.service_named(&spec.name);
        let had = old.map(|it| mounts::of_service(it));
        for mount in spec.task_template.mounts().filter(|it| !it.read_only) {
            let Some(new) = mounts::directory(&mount.source) else { continue };
            if had.as_ref().is_some_and(|it| it.contains_key(&new))
                || !is_implicit(request, spec, mount)
                || is_configuration(mount) && filled_source(request, spec, mount).is_some()
            {
                continue;
            }
            let is_link = filled_source(request, spec, mount).is_some_and(|it| it.is_link);
            let is_like =
                |path: &str| is_project(request, mount) || ends_alike(&mount.source, path);
            // The cluster has no records of single files, or of a global service's data.
            let unrecorded = old.and_then(|old| {
                let mut all = old.spec.task_template.mounts().filter(|it| !it.read_only);
                let former =
                    all.find(|it| it.target == mount.target && it.source != mount.source)?;
                let name = mounts::directory(&former.source)?;
                let is_file = volumes::has_records(before)
                    && !former.source.contains("{{")
                    && Policy::of(&old.spec.labels) != Some(Policy::Shared)
                    && (mounts::replicas(old) == Some(0)
                        || before.tasks_of(old.id).any(|it| it.has_run()))
                    && before.volumes_named(&name).next().is_none();
                ((old.spec.mode.global.is_some() || is_file) && is_like(&former.source))
                    .then_some(former)
            });
            if let Some(former) = unrecorded.filter(|_| !is_link) {
                problems.push(problem(spec, mount, &former.source, "its nodes"));
                continue;
            }
            let written = |it: &Volume| {
                it.last_written.filter(|_| it.writers().any(|claim| claim.service == spec.name))
            };
            let is_predecessor = |copy: &Volume| match old.zip(had.as_ref()) {
                Some((old, had)) => {
                    let mut all = old.spec.task_template.mounts();
                    had.contains_key(&copy.name)
                        && all.any(|it| it.target == mount.target && is_named(&it.source, copy))
                        && is_like(&copy.name.0)
                }
                // The claims of a removed service remain, but say nothing of targets.
                None => {
                    is_like(&copy.name.0)
                        && before.volumes_named(&new).all(|it| written(it) < written(copy))
                }
            };
            let has_moved = |copy: &Volume| {
                volumes::has_vanished(before, copy) && filled_source(request, spec, mount).is_some()
            };
            // A link leads to the old place even after the data has been moved away from there.
            let is_linked = |copy: &Volume| {
                is_link && !before.volumes_named(&copy.name).any(|it| it.superseded)
            };
            let left = before.volumes().filter(|it| {
                it.name.is_directory()
                    && it.holds_data()
                    && !mounted.contains_key(&it.name)
                    && (written(it).is_some() && is_predecessor(it)
                        || is_counterpart(before, request, &service.spec, &new, it))
                    && !has_moved(it)
                    && !is_linked(it)
            });
            let left = left.max_by_key(|it| it.last_written);
            problems.extend(left.map(|it| problem(spec, mount, &it.name.0, &it.hostname)));
        }
    }
    problems
}

/// Whether `copy` is what the same relative path was to the stack in another checkout, whichever
/// service mounted it there, and wherever.
fn is_counterpart(
    before: &State,
    request: &StackRequest,
    spec: &ServiceSpec,
    new: &VolumeName,
    copy: &Volume,
) -> bool {
    let Some(project) = request.source.as_ref().map(|it| Path::new(&it.directory)) else {
        return false;
    };
    let (old, relative) = (Path::new(&copy.name.0), Path::new(&new.0).strip_prefix(project));
    let mut writers = copy.writers().filter_map(|it| before.service_named(&it.service));
    let mut requested = request.services.iter().flat_map(|it| it.task_template.mounts());
    relative.is_ok_and(|it| it.iter().next().is_some() && old.ends_with(it))
        && !old.starts_with(project)
        && writers.any(|it| {
            it.spec.stack() == spec.stack() && mounts::of_service(it).contains_key(&copy.name)
        })
        && !requested.any(|it| is_named(&it.source, copy))
        && before.volumes_named(new).all(|it| it.last_written < copy.last_written)
}

fn problem(spec: &ServiceSpec, mount: &Mount, path: &str, hosts: &str) -> String {
    format!(
        "service {}: its data is in {path} on {hosts}, but this deploy would mount {} at {} \
         instead. To keep the data, deploy from the same directory as before, or write {path} as \
         the mount's source. To go on with whatever the new path has, deploy with \
         --accept-data-loss. If the service only reads it, mount it with :ro",
        spec.name, mount.source, mount.target,
    )
}

/// Whether the files leave the path to the client's directory or variables.
fn is_implicit(request: &StackRequest, spec: &ServiceSpec, mount: &Mount) -> bool {
    let is_in_no_file = |source: &StackSource| {
        source.files.iter().all(|it| !it.text.contains(fixed_part(&mount.source)))
    };
    mount.bind_options.as_ref().is_some_and(|it| it.if_new)
        || filled_source(request, spec, mount).is_some()
        || request.source.as_deref().is_some_and(is_in_no_file)
}

/// The mount's source, if it is a relative path with content on the client.
fn filled_source<'a>(
    request: &'a StackRequest,
    spec: &ServiceSpec,
    mount: &Mount,
) -> Option<&'a BindSource> {
    let mut relative = request.bind_sources.iter().filter(|it| it.path.starts_with('.'));
    relative.find(|source| {
        source.mounts.iter().any(|it| it.service == spec.name && it.target == mount.target)
    })
}

/// Many files mount their configuration without `:ro`.
fn is_configuration(mount: &Mount) -> bool {
    const ENDINGS: [&str; 12] =
        ["cfg", "cnf", "conf", "d", "ini", "properties", "sh", "sql", "toml", "xml", "yaml", "yml"];
    let target = Path::new(&mount.target);
    target.extension().is_some_and(|ending| ENDINGS.iter().any(|it| ending == *it))
        || ["Caddyfile", "config.json", "settings.json"].iter().any(|it| target.ends_with(it))
}

fn is_project(request: &StackRequest, mount: &Mount) -> bool {
    request.source.as_ref().is_some_and(|it| Path::new(&it.directory) == Path::new(&mount.source))
}

/// What precedes the first placeholder.
fn fixed_part(source: &str) -> &str {
    source.split("{{").next().unwrap_or(source)
}

fn is_named(source: &str, copy: &Volume) -> bool {
    Path::new(source) == Path::new(&copy.name.0)
        || source.contains("{{") && copy.name.0.starts_with(fixed_part(source))
}

/// Whether the last names of the two paths are the same, up to a placeholder.
fn ends_alike(source: &str, other: &str) -> bool {
    let last = |path: &str| Path::new(path).file_name().map(|it| it.to_string_lossy().into_owned());
    last(source).zip(last(other)).is_some_and(|(new, old)| {
        new == old || new.contains("{{") && old.starts_with(fixed_part(&new))
    })
}
