//! Decides which bind mounts of a deploy get a copy of the client's files.
//!
//! A copy is a secret of the stack that holds an [`archive`], and a reference to it replaces the
//! mount. From there on it is versioned, delivered, rolled back and backed up as any secret is.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use model::api::StackRequest;
use model::object::{Service, Task, VolumeContent};
use model::spec::{
    BindSource, BindUse, CopyPolicy, Driver, Mount, Project, STACK_LABEL, SecretSpec, ServiceSpec,
};
use model::storage::VolumeName;
use model::{TaskState, archive};
use xxhash_rust::xxh3::xxh3_64;

use super::dry_run::DryRun;
use super::seeds::Seeds;
use super::stack_of;
use crate::State;
use crate::command::ObjectKind;
use crate::released::level3;
use crate::specs::creates_source;
use crate::upgrade::Feature;

/// Bytes of all archives beyond which no large one is added. In base64 they must fit into a backup
/// and into the orders of a node, 64 MiB each.
const MAX_CLUSTER_BYTES: usize = 24 << 20;

/// An archive that is no larger than an ordinary secret is always accepted, as that would be.
const SMALL_BYTES: usize = 500 << 10;

/// Leaves room for a hash and a version in a secret's name.
const MAX_NAME_PREFIX: usize = 46;

const CHOOSE: &str =
    "set `x-copy: true` on the mount to copy it, or `x-copy: false` to use the hosts' path";
pub(super) const OPT_OUT: &str = "`x-copy: false` on the mount chooses the hosts' path";

/// The names of secrets by service and target.
pub(super) type Copies = BTreeMap<String, BTreeMap<String, String>>;

impl DryRun {
    /// Takes the bind sources out of the request, and turns those that are copied into secrets.
    pub(super) fn copy_mounts(
        &mut self,
        stack: &str,
        project: &Project,
        request: &mut StackRequest,
        seeds: &Seeds,
    ) -> Copies {
        let sources = std::mem::take(&mut request.bind_sources);
        self.refuse_empty_directories(&request.services, &sources);
        let mut copies = Copies::new();
        for source in &sources {
            let secret = secret(stack, source);
            let mut is_used = false;
            for used in &source.mounts {
                let of_service = copies.entry(used.service.clone()).or_default();
                let Some(mount) = find_mount(&mut request.services, used) else {
                    let BindUse { service, target, .. } = used;
                    self.problems.push(format!("service {service} has no bind mount at {target}"));
                    continue;
                };
                // Any other path is created only for as long as the file asks for that.
                let is_of_project = source.path.starts_with("./")
                    || project.relative_source(&used.service, mount).is_some();
                if used.copy == CopyPolicy::Written && is_of_project {
                    keep_creating(&self.state, &used.service, mount);
                }
                if seeds.contains(&(used.service.clone(), used.target.clone()))
                    || used.copy.wants_copy() && self.is_copied(stack, source, used, mount)
                {
                    of_service.insert(used.target.clone(), secret.name.clone());
                    is_used = true;
                }
            }
            request.secrets.extend(is_used.then_some(secret));
        }
        for service in &mut request.services {
            let Some(container) = &mut service.task_template.container_spec else { continue };
            for (target, secret) in copies.get(&service.name).into_iter().flatten() {
                let is_seed = seeds.contains(&(service.name.clone(), target.clone()));
                container.mount_copy(target, secret, is_seed);
                if !is_seed {
                    container.labels.remove(&model::exclusive::label(target));
                }
            }
        }
        copies
    }

    /// Tells the client what became of its mounts.
    pub(super) fn note_copies(&mut self, mut copies: Copies, seeds: &Seeds) {
        for change in self.changes.iter_mut().filter(|it| it.kind == ObjectKind::Service.name()) {
            change.copies = copies.remove(&change.name);
            let own = seeds.iter().filter(|(service, _)| *service == change.name);
            change.seeds = own.map(|(_, target)| target.clone()).collect();
            let updated =
                self.state.service_named(&change.name).filter(|_| !change.fields.is_empty());
            let mounts = updated.iter().flat_map(|it| it.task().mounts());
            change.bind_options = mounts
                .filter_map(|it| Some((it.target.clone(), it.bind_options.clone()?)))
                .collect();
        }
    }

    /// If not, notes why. A service that has a copy never falls back to the host's path unasked.
    fn is_copied(
        &mut self,
        stack: &str,
        source: &BindSource,
        used: &BindUse,
        mount: &Mount,
    ) -> bool {
        let state = &self.state;
        let is_settled =
            used.copy == CopyPolicy::Always || has_copy(state, &used.service, &used.target);
        let writable = (!mount.read_only).then(|| "the mount is writable".to_owned());
        let why = match writable.or_else(|| obstacle(state, stack, source)) {
            Some(why) if is_settled && used.is_empty => {
                format!("{why}; remove the mount, or put a file there")
            }
            Some(why) => format!("{why}; {OPT_OUT}"),
            None if is_settled => return true,
            None => match reason_for_host_path(state, stack, source, used, mount) {
                Some(why) => format!("{why}; {CHOOSE}"),
                None => return true,
            },
        };
        let subject = format!("service {}: {}", used.service, source.path);
        if is_settled || used.copy == CopyPolicy::Upload {
            self.problems.push(format!("{subject} cannot be copied to the nodes: {why}"));
        } else {
            let otherwise = if creates_source(mount) { ", or an empty directory" } else { "" };
            self.warnings.push(format!(
                "{subject} is not copied, so tasks get their node's {}{otherwise}: {why}",
                mount.source
            ));
        }
        false
    }

    /// Older clients send no sources, and ask for a missing directory to be created.
    fn refuse_empty_directories(&mut self, services: &[ServiceSpec], sources: &[BindSource]) {
        let uses = sources.iter().flat_map(|source| &source.mounts);
        let known: BTreeSet<_> = uses.map(|used| (&used.service, &used.target)).collect();
        for service in services {
            let mounts = service.task_template.mounts();
            for mount in mounts.filter(|it| it.read_only && creates_source(it)) {
                if !known.contains(&(&service.name, &mount.target))
                    && has_copy(&self.state, &service.name, &mount.target)
                {
                    self.problems.push(format!(
                        "service {}: an empty directory could replace the copied files at {}; \
                         deploy with those files and a current swarmctl; {OPT_OUT}",
                        service.name, mount.target
                    ));
                }
            }
        }
    }
}

pub(super) fn find_mount<'a>(
    services: &'a mut [ServiceSpec],
    used: &BindUse,
) -> Option<&'a mut Mount> {
    let service = services.iter_mut().find(|service| service.name == used.service)?;
    let mounts = &mut service.task_template.container_spec.as_mut()?.mounts;
    mounts.iter_mut().find(|mount| mount.r#type == "bind" && mount.target == used.target)
}

/// A service does not change because it has filled the directory that was created for it.
fn keep_creating(state: &State, service: &str, mount: &mut Mount) {
    let Some(old) = state.service_named(service) else { return };
    let is_same = |old: &Mount| (&old.source, &old.target) == (&mount.source, &mount.target);
    if old.spec.task_template.mounts().any(|old| is_same(old) && creates_source(old)) {
        let options = mount.bind_options.get_or_insert_default();
        (options.create_mountpoint, options.if_new) = (true, true);
    }
}

pub(super) fn has_copy(state: &State, service: &str, target: &str) -> bool {
    let Some(service) = state.service_named(service) else { return false };
    // Beside a mount it is a seed.
    if service.task().mounts().any(|it| it.target == target) {
        return false;
    }
    let secrets = service.spec.task_template.container_spec.iter().flat_map(|it| &it.secrets);
    secrets
        .filter(|it| {
            it.file.as_ref().is_some_and(|file| Path::new(&file.name) == Path::new(target))
        })
        .filter_map(|it| state.secret(it.secret()?))
        .any(|secret| secret.spec.is_archive())
}

/// Why a copy is impossible.
pub(super) fn obstacle(state: &State, stack: &str, source: &BindSource) -> Option<String> {
    if source.data.is_empty() {
        Some(source.problem.clone())
    } else if let Some(steps) = state.steps_to(Feature::CopiedFiles) {
        Some(format!("the upgrade is not finalized ({steps})"))
    } else if has_room(state, stack, source) {
        None
    } else {
        Some(format!(
            "the cluster would hold more than {} MiB of copied files (remove old versions with \
             `swarmctl secret rm`)",
            MAX_CLUSTER_BYTES >> 20
        ))
    }
}

/// The stack's own archives do not count: the deploy removes old ones.
fn has_room(state: &State, stack: &str, source: &BindSource) -> bool {
    let mut total = decoded_size(&source.data);
    if total <= SMALL_BYTES {
        return true;
    }
    for secret in state.secrets().filter(|secret| secret.spec.is_archive()) {
        if stack_of(&secret.spec.labels) != Some(stack) {
            total += decoded_size(&secret.spec.data);
        } else if secret.spec.data == source.data {
            return true;
        }
    }
    total <= MAX_CLUSTER_BYTES
}

pub(super) fn decoded_size(base64: &str) -> usize {
    base64.trim_end_matches('=').len() * 3 / 4
}

/// Why a copy could break what works with the host's path.
fn reason_for_host_path(
    state: &State,
    stack: &str,
    source: &BindSource,
    used: &BindUse,
    mount: &Mount,
) -> Option<String> {
    // The project may have been deployed from another checkout.
    let in_project = source.path.strip_prefix("./").unwrap_or_default();
    let is_same = |old: &Mount| {
        old.r#type == "bind"
            && !is_placeholder(state, old)
            && (old.source == mount.source
                || old.target == mount.target && Path::new(&old.source).ends_with(in_project))
    };
    if state.service_named(&used.service).is_some_and(|old| runs_with(state, old, &is_same)) {
        return Some("the service already runs on a path of its hosts".to_owned());
    }
    let project = mount.source.strip_suffix(in_project).unwrap_or(&mount.source);
    let is_below = |path: &str, above: &str| Path::new(path).starts_with(above);
    let overlaps = |path: &str| {
        (is_below(&mount.source, path) && is_below(path, project)) || is_below(path, &mount.source)
    };
    let writes = |it: &Mount| !it.read_only && overlaps(&it.source);
    let mut others = state.live_services().filter(|it| it.spec.name != used.service);
    if let Some(writer) = others.find(|it| it.spec.task_template.mounts().any(writes)) {
        return Some(format!("service {} writes to it", writer.spec.name));
    }
    // Its writer may be gone, as a certbot in a profile is after `stack rm`.
    let has_data = |path: &String| {
        state.volumes_named(&VolumeName(path.clone())).any(|it| it.content == VolumeContent::Data)
    };
    let mut recorded = state.stack_data(stack).into_iter().flat_map(|it| it.directories.values());
    if recorded.any(|it| !it.is_read_only && overlaps(&it.path) && has_data(&it.path)) {
        return Some("a service of this stack may have written to it".to_owned());
    }
    let old = state.old_nodes().next()?;
    Some(format!("{} runs an older swarmctl and would get no task", old.description.hostname))
}

/// Whether nodes have only made an empty directory, because the project had nothing there.
fn is_placeholder(state: &State, mount: &Mount) -> bool {
    let name = VolumeName(mount.source.clone());
    let found = || state.volumes_named(&name).map(|it| it.content);
    !level3::lets_data_go(state)
        && creates_source(mount)
        && found().next().is_some()
        && !found().any(|it| matches!(it, VolumeContent::Data | VolumeContent::Shared))
}

/// Whether the service has such a mount, unless nodes have only ever rejected it.
pub(super) fn runs_with(
    state: &State,
    service: &Service,
    is_same: &dyn Fn(&Mount) -> bool,
) -> bool {
    let has_it =
        |task: &Task| state.template_of(task).is_some_and(|it| it.task.mounts().any(is_same));
    let tasks = || state.tasks_of(service.id).filter(|task| has_it(task));
    service.spec.task_template.mounts().any(is_same)
        && (tasks().all(|task| task.status.state != TaskState::Rejected)
            || tasks().any(|task| {
                task.status.running_since.is_some() || task.status.state == TaskState::Complete
            }))
}

/// The hash is of the path: one of the content would let readers of the name guess a password.
pub(super) fn secret(stack: &str, source: &BindSource) -> SecretSpec {
    let words = source.path.split(|c: char| !c.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let words: Vec<&str> = std::iter::once("files").chain(words).collect();
    let prefix: String =
        format!("{stack}_{}", words.join("-")).chars().take(MAX_NAME_PREFIX).collect();
    let hash = xxh3_64(format!("{stack}:{}", source.path).as_bytes()) >> 32;
    SecretSpec {
        name: format!("{prefix}.{hash:08x}"),
        labels: [(STACK_LABEL.to_owned(), stack.to_owned())].into(),
        data: source.data.clone(),
        templating: Some(Driver { name: archive::DRIVER.to_owned(), ..Driver::default() }),
        ..SecretSpec::default()
    }
}
