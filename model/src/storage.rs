//! Classifies mounts: which of them hold data, and whether that data is on the node's own disks.

use std::path::{Path, PathBuf};

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{Mount, TaskSpec};

/// Types of the `local` driver whose data is not on the node, or not kept.
const NOT_LOCAL: [&str; 9] =
    ["nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "glusterfs", "9p", "tmpfs"];

/// Every host has its own, and a task that mounts one means that of its host.
const SYSTEM_TREES: [&str; 6] =
    ["/dev", "/run", "/var/run", "/var/log", "/lib/modules", "/var/lib/docker/containers"];
/// The same, but what lies below them may be an application's data.
const SYSTEM_PATHS: [&str; 9] = [
    "/",
    "/etc",
    "/etc/localtime",
    "/etc/ssl/certs",
    "/etc/timezone",
    "/tmp",
    "/var/tmp",
    "/var/lib/docker",
    "/var/lib/docker/volumes",
];

/// Begins the names of the volumes in which agents assemble data. The cluster does not track them.
pub const STAGING_PREFIX: &str = "swarmctl-staging-";

/// Where services mount the empty volume that keeps them on one node.
pub const SAME_NODE_TARGET: &str = "/.swarmctl-same-node";

/// Identifies data on a node. Written as the volume's name or the directory's absolute path.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize, Display,
)]
#[display("{} {_0}", if self.is_directory() { "directory" } else { "volume" })]
#[serde(transparent)]
pub struct VolumeName(pub String);

impl VolumeName {
    /// Whether `other` is the same, or a directory below it.
    #[must_use]
    pub fn contains(&self, other: &VolumeName) -> bool {
        Path::new(&other.0).starts_with(&self.0)
    }

    /// Whether it is a directory of the host. The name of a volume cannot contain a slash.
    #[must_use]
    pub fn is_directory(&self) -> bool {
        self.0.starts_with('/')
    }
}

/// The normalised source of a bind mount; `None` for sockets and kernel interfaces, which hold no
/// data. Only the name decides, because asking the file system would hang on an unreachable file
/// server.
#[must_use]
pub fn data_path(source: &str) -> Option<PathBuf> {
    let path = crate::spec::resolve_dots(Path::new(source));
    let is_socket = path.extension().is_some_and(|end| end == "sock" || end == "socket");
    let is_interface = ["/proc", "/sys", "/dev/log"].iter().any(|top| path.starts_with(top));
    (!is_socket && !is_interface).then_some(path)
}

/// The name of a host path that may hold an application's data.
#[must_use]
pub fn directory(source: &str) -> Option<VolumeName> {
    let path = data_path(source).filter(|path| path.has_root())?;
    let is_system = SYSTEM_TREES.iter().any(|top| path.starts_with(top))
        || SYSTEM_PATHS.iter().any(|system| path == Path::new(system));
    (!is_system).then(|| VolumeName(path.to_string_lossy().into_owned()))
}

/// What SQLite appends to a database's name for its journals.
pub const SQLITE_JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];

/// Begins the name of the file in which a directory lists the project's files that it has got.
pub const MANIFEST_PREFIX: &str = ".swarmctl-files";

/// False for the entries that an empty directory may have: from a checkout, a deploy, or `mkfs`.
#[must_use]
pub fn is_content(name: &str) -> bool {
    !matches!(name, ".gitkeep" | ".keep" | ".gitignore" | ".DS_Store" | "lost+found")
        && !name.starts_with(MANIFEST_PREFIX)
}

/// Whether a volume of this driver and `type` option keeps its data on the node's own disks.
#[must_use]
pub fn is_local_driver(driver: &str, kind: &str) -> bool {
    matches!(driver, "" | "local") && !NOT_LOCAL.contains(&kind)
}

impl Mount {
    /// A named volume whose data is on the node's own disks. Feature level 2 applies log entries by
    /// this rule, so it must not change.
    #[must_use]
    pub fn is_local_volume(&self) -> bool {
        let driver = self.volume_options.as_ref().and_then(|o| o.driver_config.as_ref());
        let is_local = driver.is_none_or(|driver| {
            let kind = driver.options.get("type").map_or("", String::as_str);
            is_local_driver(&driver.name, kind)
        });
        self.r#type == "volume" && !self.source.is_empty() && is_local
    }

    /// The container can change data through it: in a volume, named or not, or on the host.
    #[must_use]
    pub fn is_writable_data(&self) -> bool {
        let holds_data = match self.r#type.as_str() {
            "volume" | "cluster" => true,
            "" | "bind" => data_path(&self.source).is_some(),
            _ => false,
        };
        holds_data && !self.read_only
    }

    /// Whether it is a named volume that gets the image's files while it is empty.
    #[must_use]
    pub fn is_filled_by_image(&self) -> bool {
        self.r#type == "volume"
            && !self.source.is_empty()
            && self.volume_options.as_ref().is_none_or(|it| !it.no_copy && it.subpath.is_empty())
    }

    /// Whether it gives the container a Docker API.
    #[must_use]
    pub fn is_docker_socket(&self) -> bool {
        self.source.ends_with("/docker.sock")
    }

    /// The part of its volume that is mounted, as a relative path. Empty for all of it.
    #[must_use]
    pub fn subpath(&self) -> &str {
        self.volume_options.as_ref().map_or("", |it| it.subpath.trim_matches('/'))
    }

    /// The source of a bind mount, or the device of a volume that is one.
    #[must_use]
    pub fn host_path(&self) -> Option<&str> {
        if matches!(self.r#type.as_str(), "" | "bind") {
            return Some(&self.source);
        }
        let options = &self.volume_options.as_ref()?.driver_config.as_ref()?.options;
        let is_bind = options.get("o")?.split(',').any(|flag| matches!(flag, "bind" | "rbind"));
        options.get("device").filter(|_| is_bind && self.is_local_volume()).map(String::as_str)
    }
}

impl TaskSpec {
    /// The mounts of its container.
    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.container_spec.iter().flat_map(|container| &container.mounts)
    }

    /// Whether it has `network_mode: host`.
    #[must_use]
    pub fn has_host_network(&self) -> bool {
        self.container_spec.iter().flat_map(|it| &it.engine).any(|it| it.network_mode == "host")
    }

    /// The paths of the devices without which its container cannot start. A privileged one has all
    /// of the host's under their own names anyway.
    pub fn required_devices(&self) -> impl Iterator<Item = &str> {
        let options = self.container_spec.iter().flat_map(|it| &it.engine);
        let devices = options.flat_map(|options| {
            options
                .devices
                .iter()
                .filter(|it| !options.privileged || it.path_on_host != it.path_in_container)
        });
        devices.map(|it| it.path_on_host.as_str()).filter(|it| it.starts_with('/'))
    }

    /// The paths of all devices that it names, also in its mounts.
    pub fn devices(&self) -> impl Iterator<Item = &str> {
        let options = self.container_spec.iter().flat_map(|it| &it.engine);
        let mapped = options.flat_map(|it| &it.devices).map(|it| it.path_on_host.as_str());
        let mounted =
            self.mounts().map(|it| it.source.as_str()).filter(|it| it.starts_with("/dev/"));
        mapped.filter(|it| it.starts_with('/')).chain(mounted)
    }

    /// The paths that it expects on its host, and that no move takes along: its devices, and the
    /// files and directories that it only reads.
    pub fn expected_paths(&self) -> impl Iterator<Item = &str> {
        let read = self.mounts().filter(|it| {
            let is_made = it.bind_options.as_ref().is_some_and(|it| it.create_mountpoint);
            it.read_only && !is_made && !it.source.contains("{{") && directory(&it.source).is_some()
        });
        self.devices().chain(read.map(|it| it.source.as_str()))
    }
}
