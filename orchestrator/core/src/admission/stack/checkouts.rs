//! Refuses a deploy that leaves a directory's data behind because it comes from another checkout.
//!
//! `./data` is a path on the client, so the same file names another directory from elsewhere. A
//! mount that was edited to name other data is deliberate, and gets only a warning
//! (`diagnosis::impact`).

use std::path::Path;

use model::api::StackRequest;
use model::object::{Service, Volume};
use model::spec::{BindSource, Mount, ServiceSpec, StackSource};
use model::storage::VolumeName;

use crate::State;
use crate::volumes::{self, Policy, mounts};

/// One for each mount. `after` is the state once `request`, as the client sent it, is deployed.
pub(super) fn problems(
    before: &State,
    after: &State,
    stack: &str,
    request: &StackRequest,
) -> Vec<String> {
    let mut problems = Vec::new();
    let deployed = before.stack(stack).and_then(|it| it.newest()?.request.source.as_deref());
    // Nobody has edited a mount then: it differs by the directory, or by its `.env`.
    let is_copy = deployed.zip(request.source.as_deref()).is_some_and(|(old, new)| {
        old.directory != new.directory
            && old.files.iter().map(|it| &it.text).eq(new.files.iter().map(|it| &it.text))
    });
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
            let is_like = |path: &str| {
                is_copy || is_project(request, mount) || ends_alike(&mount.source, path)
            };
            let is_counterpart = |path: &str| {
                let expanded = mounted.keys().filter(|it| is_named(&mount.source, it));
                expanded.chain([&new]).any(|it| is_counterpart(request, it, path))
            };
            let mut siblings = before
                .services()
                .filter(|it| it.removed.is_none() && it.spec.stack() == Some(stack));
            let unrecorded = siblings.find_map(|other| {
                unrecorded_mounts(before, other).find(|it| {
                    let is_same = other.spec.name == spec.name && it.target == mount.target;
                    is_counterpart(&it.source)
                        || is_same && it.source != mount.source && is_like(&it.source)
                })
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
                        && all
                            .any(|it| it.target == mount.target && is_named(&it.source, &copy.name))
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
            let is_first_use =
                deployed.is_none() && before.volumes_named(&new).all(|it| written(it).is_none());
            let left = before.volumes().filter(|it| {
                it.name.is_directory()
                    && it.holds_data()
                    && !mounted.contains_key(&it.name)
                    && (written(it).is_some() && is_predecessor(it)
                        || is_counterpart(&it.name.0)
                            && was_used_by(before, stack, it, is_first_use)
                            && before
                                .volumes_named(&new)
                                .all(|own| own.last_written < it.last_written))
                    && !has_moved(it)
                    && !is_linked(it)
            });
            let left = left.max_by_key(|it| it.last_written);
            problems.extend(left.map(|it| problem(spec, mount, &it.name.0, &it.hostname)));
        }
    }
    problems
}

/// The writable mounts that the cluster has no records of: single files, and a global service's data.
fn unrecorded_mounts<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a Mount> {
    service.spec.task_template.mounts().filter(move |mount| {
        let Some(name) = mounts::directory(&mount.source) else { return false };
        let is_file = || {
            volumes::has_records(state)
                && !mount.source.contains("{{")
                && Policy::of(&service.spec.labels) != Some(Policy::Shared)
                && (mounts::replicas(service) == Some(0)
                    || state.tasks_of(service.id).any(|it| it.has_run()))
                && state.volumes_named(&name).next().is_none()
        };
        !mount.read_only && (service.spec.mode.global.is_some() || is_file())
    })
}

/// Whether `old` is in another checkout what `new` is in this one, and is no longer mounted.
fn is_counterpart(request: &StackRequest, new: &VolumeName, old: &str) -> bool {
    let (new, old) = (Path::new(&new.0), Path::new(old));
    let project = request.source.iter().flat_map(|it| Path::new(&it.directory).ancestors());
    // The checkout begins above the project if the path begins with `..`.
    let found = project
        .filter(|it| it.parent().is_some())
        .find_map(|it| Some((it, new.strip_prefix(it).ok()?)));
    let mut requested = request.services.iter().flat_map(|it| it.task_template.mounts());
    found.is_some_and(|(checkout, relative)| {
        relative.iter().next().is_some() && old.ends_with(relative) && !old.starts_with(checkout)
    }) && !requested.any(|it| Path::new(&it.source) == old)
}

/// A claim has only the name of its service, which may have been removed since. Then `shop_staging_db`
/// counts for the stack `shop` too, because it may be its `staging_db`; but only at the first use of
/// the new path by a stack that is not deployed.
fn was_used_by(state: &State, stack: &str, copy: &Volume, is_first_use: bool) -> bool {
    copy.writers().any(|claim| match state.service_named(&claim.service) {
        Some(it) => {
            it.spec.stack() == Some(stack) && mounts::of_service(it).contains_key(&copy.name)
        }
        None => {
            is_first_use
                && claim.service.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'))
        }
    })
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
        || ["Caddyfile", "config.json", "etc/nginx", "settings.json"]
            .iter()
            .any(|it| target.ends_with(it))
}

fn is_project(request: &StackRequest, mount: &Mount) -> bool {
    request.source.as_ref().is_some_and(|it| Path::new(&it.directory) == Path::new(&mount.source))
}

/// What precedes the first placeholder.
fn fixed_part(source: &str) -> &str {
    source.split("{{").next().unwrap_or(source)
}

fn is_named(source: &str, name: &VolumeName) -> bool {
    Path::new(source) == Path::new(&name.0)
        || source.contains("{{") && name.0.starts_with(fixed_part(source))
}

/// Whether the last names of the two paths are the same, up to a placeholder.
fn ends_alike(source: &str, other: &str) -> bool {
    let last = |path: &str| Path::new(path).file_name().map(|it| it.to_string_lossy().into_owned());
    last(source).zip(last(other)).is_some_and(|(new, old)| {
        new == old || new.contains("{{") && old.starts_with(fixed_part(&new))
    })
}
