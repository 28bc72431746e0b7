//! The local engine: [`Docker`] has the operations that the agent needs from it.
//!
//! Every operation has a deadline and is idempotent. It succeeds, is rejected (with the engine's
//! message), or has an unknown outcome. Our containers are identified by their [`labels`].
//!
//! Read `create` for how a task becomes a container, `compat` for differences between engines,
//! `security` for hardened engines, `image` for when an image is pulled, `inspect` for how a
//! container's state is read, `gate` for whether its program has started, `resources` for which
//! generic resources it gets, `devices` for device requests, `expansion` for secrets and configs
//! that are templates, `http` for the wire.

pub mod compat;
pub mod create;
pub mod devices;
mod directories;
pub mod docker;
mod expansion;
pub mod files;
mod gate;
pub mod health_check;
pub mod http;
pub mod image;
pub mod inspect;
mod lease;
mod log_rotation;
mod logins;
pub mod pulled;
pub mod resources;
pub mod security;
mod unpack;
pub(crate) mod user;
mod volumes;

use model::TaskId;
use model::object::NodeDescription;
use serde_json::Value;
use transport::image_archive::strings;

pub use docker::Docker;
pub use http::{EngineError, EngineResult};
pub use image::ImageRequest;
pub use inspect::ContainerState;

/// The labels by which the agent knows its containers again.
pub mod labels {
    /// The task's id.
    pub const TASK: &str = "swarmctl.task";
    /// The id of the node that it was created for.
    pub const NODE: &str = "com.docker.swarm.node.id";
    /// The task's name, under which its container is created.
    pub const NAME: &str = "swarmctl.name";
    /// Describes how the container deviates from its spec; usually empty.
    pub const WARNING: &str = "swarmctl.warning";
    /// The directories of the host that were created for the container, as a JSON array.
    pub const CREATED_DIRECTORIES: &str = "swarmctl.created-directories";
    /// Which named generic resources the container holds.
    pub const RESOURCES: &str = "swarmctl.resources";
    /// On a staging volume or helper container: the token of the operation that it was made for.
    pub const OPERATION: &str = "swarmctl.operation";

    /// Whether a container with these labels has its name from us. One that carries them under
    /// another name was created externally, from an image committed from one of ours.
    #[must_use]
    pub fn is_given_name(labels: &serde_json::Value, name: &serde_json::Value) -> bool {
        let name = name.as_str().map(|it| it.trim_start_matches('/'));
        let keys = [NAME, model::spec::CONTAINER_NAME_LABEL];
        name.is_some() && keys.iter().any(|key| labels[key].as_str() == name)
    }
}

/// An event for one of our containers, which should be inspected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerEvent {
    pub task: TaskId,
    /// `start`, `die`, `health_status`, `destroy` …
    pub action: String,
    /// The exit code of a command that ended inside of it: a health check's, a hook's or a user's.
    pub exit_code: Option<i64>,
    /// The signal of a `kill`: `docker stop` and `docker restart` begin with the container's stop signal.
    pub signal: Option<i64>,
}

/// A hook's command has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookResult {
    pub exit_code: i64,
    /// Its output, at most a few KiB.
    pub output: String,
}

/// The host in the words of the cluster, from the engine's `GET /info`.
#[must_use]
pub fn describe(info: &Value, hostname: &str, address: &str) -> NodeDescription {
    let text = |key: &str| info.get(key).and_then(Value::as_str).unwrap_or("").to_owned();
    let number = |key: &str| info.get(key).and_then(Value::as_i64).unwrap_or(0);
    let mut description = NodeDescription {
        level: Some(model::FeatureLevel::LATEST),
        capabilities: vec![model::object::INVENTORY_CAPABILITY.to_owned()],
        hostname: hostname.to_owned(),
        address: address.to_owned(),
        agent_version: telemetry::version().to_owned(),
        ..NodeDescription::default()
    };
    description.platform.architecture = text("Architecture");
    description.platform.os = text("OSType");
    description.resources.nano_cpus = number("NCPU").saturating_mul(1_000_000_000);
    description.resources.memory_bytes = number("MemTotal");
    description.resources.generic_resources = resources::of_host(info);
    let path = std::env::var_os("PATH").unwrap_or_default();
    description.devices = Some(devices::offered(info, &path));
    description.engine.version = text("ServerVersion");
    for label in strings(&info["Labels"]) {
        let (key, value) = label.split_once('=').unwrap_or((&label, ""));
        description.engine.labels.insert(key.to_owned(), value.to_owned());
    }
    for kind in ["Volume", "Network", "Log"] {
        let mut names = strings(&info["Plugins"][kind]);
        // Ours: the cluster's overlay is on every node, whatever the engine has.
        if kind == "Network" && !names.iter().any(|n| n == "overlay") {
            names.push(String::from("overlay"));
        }
        description.engine.plugins.insert(kind.to_owned(), names);
    }
    description
}

/// The elements of a JSON array. The engine writes an empty one as `null`, or leaves it out.
pub(crate) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
