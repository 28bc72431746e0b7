//! The container of a task.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::apply;

use super::{Extra, Labels, is_zero, nullable};
use crate::{ConfigId, SecretId};

/// Docker's `ContainerSpec`, with the fields Docker's services lack at the end.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[apply(Vec => #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerSpec {
    #[serde(deserialize_with = "nullable")]
    pub image: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    /// Replaces the image's entry point.
    pub command: Vec<String>,
    /// Replaces the image's command.
    pub args: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    /// `NAME=value`, or `NAME` to unset one of the image's.
    pub env: Vec<String>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub dir: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub user: String,
    pub groups: Vec<String>,
    pub privileges: Option<Privileges>,
    pub init: Option<bool>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub stop_signal: String,
    #[serde(rename = "TTY", deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub tty: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub open_stdin: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub read_only: bool,
    pub mounts: Vec<Mount>,
    /// Nanoseconds between stop signal and kill; absent means 10 s.
    pub stop_grace_period: Option<i64>,
    #[serde(alias = "HealthCheck")]
    pub healthcheck: Option<HealthConfig>,
    /// Lines of `/etc/hosts`: `IP name [name …]`.
    pub hosts: Vec<String>,
    #[serde(rename = "DNSConfig")]
    pub dns_config: Option<DnsConfig>,
    pub secrets: Vec<SecretReference>,
    pub configs: Vec<ConfigReference>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub isolation: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub sysctls: Labels,
    pub capability_add: Vec<String>,
    pub capability_drop: Vec<String>,
    pub ulimits: Vec<Ulimit>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub oom_score_adj: i64,
    /// Ours: everything else that an engine can do for a container.
    #[serde(rename = "Engine")]
    pub engine: Option<Box<EngineOptions>>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Ours: container options that Docker's engine has and Docker's services lack.
///
/// Each is handed to the engine under the name it has in the engine's `HostConfig` or `Config`.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EngineOptions {
    pub privileged: bool,
    /// `always`, `missing`, `never`, `build` or a Compose `every_…`; empty means `missing` for a
    /// digest and "try, else use what is here" for a tag.
    pub pull_policy: String,
    /// `os[/arch[/variant]]`.
    pub platform: String,
    pub domainname: String,
    pub mac_address: String,
    /// `host`, `none`, `bridge`: instead of networks.
    pub network_mode: String,
    pub devices: Vec<DeviceMapping>,
    pub device_cgroup_rules: Vec<String>,
    pub device_requests: Vec<DeviceRequest>,
    pub security_opt: Vec<String>,
    pub shm_size: i64,
    pub pid_mode: String,
    pub ipc_mode: String,
    pub uts_mode: String,
    pub userns_mode: String,
    pub cgroupns_mode: String,
    pub cgroup_parent: String,
    pub runtime: String,
    pub annotations: Labels,
    pub storage_opt: Labels,
    /// Target path to mount options.
    pub tmpfs: Labels,
    pub volumes_from: Vec<String>,
    pub oom_kill_disable: Option<bool>,
    pub cpu_shares: i64,
    pub cpu_period: i64,
    pub cpu_quota: i64,
    pub cpu_realtime_period: i64,
    pub cpu_realtime_runtime: i64,
    pub cpuset_cpus: String,
    pub memory_swap: i64,
    pub memory_swappiness: Option<i64>,
    pub blkio_weight: u16,
    /// The engine's `BlkioWeightDevice`, `BlkioDeviceReadBps` … by name.
    pub blkio: Extra,
    /// Commands run in the container after it has started, in order.
    pub post_start: Vec<Hook>,
    /// Commands run in the container before it gets its stop signal, in order.
    pub pre_stop: Vec<Hook>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// A command run inside the container at a point of its life.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Hook {
    pub command: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub user: String,
    #[serde(skip_serializing_if = "is_zero")]
    pub privileged: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub working_dir: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<String>,
}

/// A device of the host.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceMapping {
    pub path_on_host: String,
    pub path_in_container: String,
    pub cgroup_permissions: String,
}

/// GPUs and the like.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DeviceRequest {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub driver: String,
    /// -1 for all.
    #[serde(skip_serializing_if = "is_zero")]
    pub count: i64,
    #[serde(rename = "DeviceIDs", skip_serializing_if = "Vec::is_empty")]
    pub device_ids: Vec<String>,
    pub capabilities: Vec<Vec<String>>,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    pub options: Labels,
}

/// Docker's `Privileges` of a service.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Privileges {
    pub credential_spec: Option<serde_json::Value>,
    #[serde(rename = "SELinuxContext")]
    pub selinux_context: Option<SeLinuxContext>,
    pub seccomp: Option<SecurityMode>,
    pub app_armor: Option<SecurityMode>,
    pub no_new_privileges: bool,
    #[serde(flatten)]
    pub extra: Extra,
}

/// SELinux labels.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SeLinuxContext {
    pub disable: bool,
    pub user: String,
    pub role: String,
    pub r#type: String,
    pub level: String,
}

/// A seccomp or AppArmor setting: `default`, `unconfined`, `disabled` or `custom` with a profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SecurityMode {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub mode: String,
    /// Base64, as JSON has bytes.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub profile: String,
}

/// A volume, a directory of the host, a tmpfs or an image in the container's tree.
#[apply(Option => #[serde(skip_serializing_if = "Option::is_none")])]
#[apply(String => #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mount {
    /// `bind`, `volume`, `tmpfs`, `image`, `npipe` or `cluster`.
    pub r#type: String,
    pub source: String,
    pub target: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub read_only: bool,
    pub consistency: String,
    pub bind_options: Option<BindOptions>,
    pub volume_options: Option<VolumeOptions>,
    pub image_options: Option<ImageOptions>,
    pub tmpfs_options: Option<TmpfsOptions>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Options of a bind mount.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BindOptions {
    pub propagation: String,
    pub non_recursive: bool,
    /// The directory is made on the host where it is missing.
    pub create_mountpoint: bool,
    /// Ours, in requests for stacks and never stored: nobody has asked for `CreateMountpoint` in so many words.
    /// A service that has run without it goes on without it, because its data may be on one node.
    pub if_new: bool,
    /// Ours: who may write to what a node makes or delivers, instead of only the container's user.
    pub permissions: Permissions,
    #[serde(flatten)]
    pub extra: Extra,
}

impl Mount {
    /// Empty unless it is a bind mount whose path a node makes or fills.
    #[must_use]
    pub fn permissions(&self) -> Permissions {
        self.bind_options.as_ref().map(|it| it.permissions).unwrap_or_default()
    }
}

/// Who may write to a path on the client, and so to the one that a node makes in its place.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Permissions {
    /// The user and the group.
    pub owner: Option<[u32; 2]>,
    /// The write bits of group and others.
    pub write_mode: u32,
    /// Those that all files in a directory have.
    pub file_write_mode: u32,
    /// The owner is not that of the project's directory, or all may write. No checkout is so by chance.
    pub is_chosen: bool,
}

/// Options of a volume mount.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeOptions {
    #[serde(skip_serializing_if = "is_zero")]
    pub no_copy: bool,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subpath: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver_config: Option<Driver>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Options of an image mount.
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageOptions {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subpath: String,
    #[serde(flatten)]
    pub extra: Extra,
}

/// Options of a tmpfs mount.
#[apply(_ => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TmpfsOptions {
    pub size_bytes: i64,
    /// Permission bits, as a decimal number.
    pub mode: u32,
    pub options: Vec<Vec<String>>,
    #[serde(flatten)]
    pub extra: Extra,
}

/// A driver by name, with options.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Driver {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Labels::is_empty")]
    pub options: Labels,
}

/// How logs are kept.
pub type LogDriver = Driver;

/// Docker's health check. Times are nanoseconds; 0 means the image's, else the engine's default.
#[apply(i64 => #[serde(skip_serializing_if = "is_zero")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HealthConfig {
    /// Empty: the image's. `["NONE"]`: none. `["CMD", …]`, `["CMD-SHELL", "…"]`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub test: Vec<String>,
    pub interval: i64,
    pub timeout: i64,
    pub start_period: i64,
    pub start_interval: i64,
    pub retries: i64,
}

/// The container's resolver.
#[apply(_ => #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsConfig {
    pub nameservers: Vec<String>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// A secret as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SecretReference {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<FileTarget>,
    /// An id as text; clients also send a name here, which is resolved when stored.
    #[serde(rename = "SecretID")]
    pub secret_id: String,
    pub secret_name: String,
}

impl SecretReference {
    /// The secret of a stored spec; clients may have sent a name.
    #[must_use]
    pub fn secret(&self) -> Option<SecretId> {
        self.secret_id.parse().ok()
    }
}

/// A config as a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigReference {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<FileTarget>,
    /// Set instead of `File` when the config is used by the runtime (credential specs).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<super::Empty>,
    /// An id as text; clients also send a name here, which is resolved when stored.
    #[serde(rename = "ConfigID")]
    pub config_id: String,
    pub config_name: String,
}

impl ConfigReference {
    /// The config of a stored spec; clients may have sent a name.
    #[must_use]
    pub fn config(&self) -> Option<ConfigId> {
        self.config_id.parse().ok()
    }
}

/// Where and how a secret or config appears.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FileTarget {
    /// Relative to `/run/secrets` for secrets, to `/` for configs.
    pub name: String,
    #[serde(rename = "UID")]
    pub uid: String,
    #[serde(rename = "GID")]
    pub gid: String,
    /// Permission bits, as a decimal number.
    pub mode: u32,
}

/// One resource limit of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ulimit {
    pub name: String,
    pub hard: i64,
    pub soft: i64,
}
