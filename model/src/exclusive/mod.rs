//! Exclusive mounts: data that two tasks must never write to at the same time.
//!
//! A declaration is a container label, `swarmctl.exclusive./data=true`, because every client keeps
//! labels and they are rolled out and back with the mount. The default for databases is derived
//! where it is used and never stored, so it changes no template.

mod databases;
mod kind;
#[cfg(test)]
mod tests;
mod unnamed;

use std::path::{Path, PathBuf};

pub use databases::{
    RedisFile, has_save_points, image_name, is_server, known_directories, may_start_server,
    outline, redis_file, with_redis_config,
};
pub use kind::DatabaseKind;
pub use unnamed::{is_database, lacks_database_mount, with_volume};

use crate::Millis;
use crate::spec::{ContainerSpec, Mount, TaskSpec};
use crate::storage::{VolumeName, data_path};

/// Docker's default time between the stop signal and the kill.
const DEFAULT_GRACE: Millis = Millis::from_secs(10);
/// The default for a server that loses its last writes if it is killed while it saves them.
const SAVING_GRACE: Millis = Millis::from_secs(60);

/// Followed by the mount's path in the container.
pub const LABEL_PREFIX: &str = "swarmctl.exclusive.";

/// Which other writers a mount tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusivity {
    /// All that tolerate it.
    Shared,
    /// All but another database that could open its files.
    Database,
    /// None.
    Declared,
}

/// The data that a task writes to through one mount.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteClaim {
    pub volume: VolumeName,
    /// The volume's name or the host's directory, followed by the part of it that is used.
    pub path: PathBuf,
    /// The same part as a path of the host, if the volume is a directory under another name.
    device: Option<PathBuf>,
    pub exclusivity: Exclusivity,
    /// The image's name, if nothing but the path suggests a database: it may be a backup tool.
    unknown_image: Option<String>,
    kinds: Vec<DatabaseKind>,
    /// Only of a database's claim.
    evidence: Option<ServerEvidence>,
}

/// How evidently a container runs a database's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ServerEvidence {
    None,
    Possible,
    Certain,
}

impl ServerEvidence {
    #[must_use]
    pub fn of(container: &ContainerSpec) -> ServerEvidence {
        if is_server(container) {
            ServerEvidence::Certain
        } else if may_start_server(container) {
            ServerEvidence::Possible
        } else {
            ServerEvidence::None
        }
    }
}

impl WriteClaim {
    /// Whether the two tasks must not run on one node together.
    #[must_use]
    pub fn conflicts_with(&self, other: &WriteClaim) -> bool {
        use Exclusivity::{Database, Declared};
        let is_exclusive = match (self.exclusivity, other.exclusivity) {
            (Declared, _) | (_, Declared) => true,
            (Database, Database) => {
                self.unknown_image == other.unknown_image
                    && (self.kinds.is_empty()
                        || other.kinds.is_empty()
                        || self.kinds.iter().any(|it| other.kinds.contains(it)))
            }
            _ => false,
        };
        let overlaps =
            |own: &PathBuf| other.paths().any(|it| own.starts_with(it) || it.starts_with(own));
        is_exclusive && self.paths().any(overlaps)
    }

    /// Whether both are exclusive only by default, and the other is more evidently the server.
    #[must_use]
    pub fn is_sidecar_of(&self, other: &WriteClaim) -> bool {
        self.evidence.zip(other.evidence).is_some_and(|(own, other)| own < other)
    }

    /// Each name that the data goes by.
    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.path).chain(&self.device)
    }
}

/// The container label that declares the mount at `target` exclusive, or not.
#[must_use]
pub fn label(target: &str) -> String {
    [LABEL_PREFIX, target].concat()
}

/// The task's declarations as they are written: target and value.
pub fn declarations(task: &TaskSpec) -> impl Iterator<Item = (&str, &str)> {
    let labels = task.container_spec.iter().flat_map(|container| &container.labels);
    labels.filter_map(|(key, value)| Some((key.strip_prefix(LABEL_PREFIX)?, value.as_str())))
}

/// Whether the task declares a mount exclusive.
#[must_use]
pub fn is_declared(task: &TaskSpec) -> bool {
    declarations(task).any(|(_, value)| value == "true")
}

/// The mounts that are exclusive, by declaration or by default.
pub fn exclusive_mounts(task: &TaskSpec) -> impl Iterator<Item = &Mount> {
    let exclusive = claims(task).filter(|(_, claim)| claim.exclusivity != Exclusivity::Shared);
    exclusive.map(|(mount, _)| mount)
}

/// Each writable mount whose data another task could mount too, with its claim.
pub fn claims(task: &TaskSpec) -> impl Iterator<Item = (&Mount, WriteClaim)> {
    task.mounts()
        .filter_map(move |mount| Some((mount, claim(task.container_spec.as_ref()?, mount)?)))
}

/// The mount that a path of the container lies in.
#[must_use]
pub fn innermost_mount<'a>(task: &'a TaskSpec, path: &Path) -> Option<&'a Mount> {
    task.mounts().filter(|it| path.starts_with(&it.target)).max_by_key(|it| Path::new(&it.target))
}

/// If a database keeps its data in the mount of `old`: its directory in that container, and those in
/// which the server of `new` may look.
#[must_use]
pub fn database_directories(
    old: &TaskSpec,
    mount: &Mount,
    new: &TaskSpec,
) -> Option<(PathBuf, Vec<PathBuf>)> {
    let (was, is) = (old.container_spec.as_ref()?, new.container_spec.as_ref()?);
    let holds_database = |container, mount| {
        databases::data_directory(container, mount).is_some()
            && !databases::is_unused(container, mount)
    };
    if !holds_database(was, mount) || databases::runs_only_tools(was) {
        return None;
    }
    let (mut before, mut after) =
        (databases::known_directories(was), databases::known_directories(is));
    // A version says nothing beside a tag such as `latest`.
    if before.is_empty() || after.is_empty() {
        (before, after) =
            (databases::configured_directories(was), databases::configured_directories(is));
    }
    let own = before.iter().find(|it| innermost_mount(old, it) == Some(mount));
    let directory = own.cloned().unwrap_or_else(|| PathBuf::from(&mount.target));
    // Bitnami's directories mean nothing to the official image that follows its own.
    let is_left = directory.starts_with("/bitnami")
        && databases::official_directory(was).is_none()
        && new.mounts().any(|it| it.target == mount.target)
        && databases::configured_directories(is).is_empty();
    if let Some(official) = databases::official_directory(is).filter(|_| is_left) {
        after = vec![official];
    } else if own.is_none() && (after.is_empty() || !before.is_empty()) {
        after = vec![directory.clone()];
    } else if after.is_empty() {
        after.extend(
            new.mounts().filter(|it| holds_database(is, it)).map(|it| PathBuf::from(&it.target)),
        );
    }
    Some((directory, after))
}

/// Paths below the root of the mount's volume, one of which a database is certain to look for.
/// Empty if that is unknown, or the root itself.
#[must_use]
pub fn database_files(task: &TaskSpec, mount: &Mount) -> Vec<PathBuf> {
    let found = || {
        let container = task.container_spec.as_ref()?;
        let is_certain = databases::is_official(container, "postgres")
            || !databases::configured_directories(container).is_empty();
        let (directory, _) = database_directories(task, mount, task)?;
        let redis = databases::certain_redis_file(container)
            .filter(|_| is_certain || directory == Path::new("/data"));
        let below = Path::new(mount.subpath()).join(directory.strip_prefix(&mount.target).ok()?);
        match redis {
            Some(file) => Some(file.paths().iter().map(|it| below.join(it)).collect()),
            None => is_certain.then(|| vec![below]),
        }
    };
    let mut paths = found().unwrap_or_default();
    paths.retain(|it| it.to_str().is_some_and(|it| !it.is_empty() && !it.contains("{{")));
    paths
}

/// Whether it is Redis or a fork with a volume, and may save the last writes only as it shuts down.
#[must_use]
pub fn saves_on_exit(task: &TaskSpec) -> bool {
    let saves = |it| matches!(redis_file(it), Some(RedisFile::Snapshot(_))) && has_save_points(it);
    task.container_spec.as_ref().is_some_and(saves) && exclusive_mounts(task).next().is_some()
}

/// Whether Redis has its append-only file at that mount point. It compacts one that has doubled.
#[must_use]
pub fn is_compacted(task: &TaskSpec, target: &str) -> bool {
    matches!(task.container_spec.as_ref().and_then(redis_file), Some(RedisFile::AppendOnly(_)))
        && exclusive_mounts(task).any(|it| it.target == target)
}

/// The time between the stop signal and the kill.
#[must_use]
pub fn stop_grace_period(task: &TaskSpec) -> Millis {
    let given = task.container_spec.as_ref().and_then(|it| it.stop_grace_period);
    // A script may not pass the signal on, and would only be down for longer.
    let is_plain = task.container_spec.as_ref().is_some_and(is_server);
    let default = || if is_plain && saves_on_exit(task) { SAVING_GRACE } else { DEFAULT_GRACE };
    given.map_or_else(default, Millis::from_nanos)
}

/// Whether the mount may have files that no database's tool knows of. Those tools decide which files
/// of the database's own directory matter.
#[must_use]
pub fn may_have_other_files(task: &TaskSpec, mount: &Mount) -> bool {
    database_directories(task, mount, task).is_none()
        || !database_files(task, mount).is_empty()
        || mount.target == "/data" && task.container_spec.as_ref().and_then(redis_file).is_some()
}

/// Whether the mount is a local volume that is declared exclusive, or in which a database would
/// keep its data.
fn keeps_data_in(container: &ContainerSpec, mount: &Mount) -> bool {
    mount.is_local_volume()
        && claim(container, mount).is_some_and(|claim| match claim.exclusivity {
            Exclusivity::Shared => false,
            Exclusivity::Database => !databases::is_unused(container, mount),
            Exclusivity::Declared => true,
        })
}

/// Whether the task uses a database's image as a client, and declares nothing else for `target`.
#[must_use]
pub fn runs_only_tools(task: &TaskSpec, target: &str) -> bool {
    let container = task.container_spec.as_ref();
    container
        .is_some_and(|it| !it.labels.contains_key(&label(target)) && databases::runs_only_tools(it))
}

fn claim(container: &ContainerSpec, mount: &Mount) -> Option<WriteClaim> {
    if mount.source.is_empty() || !mount.is_writable_data() {
        return None;
    }
    let (root, device) = match mount.r#type.as_str() {
        "" | "bind" => (data_path(&mount.source)?, None),
        _ => (PathBuf::from(&mount.source), mount.host_path().and_then(data_path)),
    };
    let volume = VolumeName(root.to_string_lossy().into_owned());
    let mut part = PathBuf::from(mount.subpath());
    let exclusivity = match container.labels.get(&label(&mount.target)).map(String::as_str) {
        Some("true") => Exclusivity::Declared,
        Some("false") => Exclusivity::Shared,
        _ => match databases::data_directory(container, mount) {
            Some(directory) => {
                part.push(directory);
                Exclusivity::Database
            }
            None => Exclusivity::Shared,
        },
    };
    let unknown_image = databases::unknown_image(container).map(str::to_owned);
    let (path, device) = (root.join(&part), device.map(|it| it.join(&part)));
    let kinds = DatabaseKind::candidates(container, mount);
    let evidence = (exclusivity == Exclusivity::Database).then(|| ServerEvidence::of(container));
    Some(WriteClaim { volume, path, device, exclusivity, unknown_image, kinds, evidence })
}
