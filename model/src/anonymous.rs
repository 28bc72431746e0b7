//! Anonymous volumes: those of an image's `VOLUME`, and mounts without a source.
//!
//! One that would be [exclusive](crate::exclusive) if it had a name holds a database, and gets a
//! name. Only the agent sees the image, so it names the volume first and reports the path. The
//! managers then add the mount to the service's templates, and from there on it is a named volume
//! like any other. The name spells out its service, slot and path, so it outlives the service and
//! the cluster.

use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

pub use crate::exclusive::{is_database, with_volume};
use crate::object::{Slot, Template};
use crate::spec::Mount;
use crate::wire::orders::TaskOrder;

const INFIX: &str = ".anonymous.";
/// In place of a slot's number: a node gets another id when it joins again.
const GLOBAL: &str = "global";

/// An anonymous volume of a container, or one that has been given a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnonymousVolume {
    /// In the container.
    pub path: String,
    /// The engine's name.
    pub name: String,
    /// Where the host has its files.
    pub directory: String,
}

impl AnonymousVolume {
    /// Whether it outlives its container.
    #[must_use]
    pub fn is_named(&self) -> bool {
        parse(&self.name).is_some()
    }
}

/// The writable ones of an inspected container that are on the host's own disk, by path.
#[must_use]
pub fn of_container(container: &Value) -> Vec<AnonymousVolume> {
    let host = &container["HostConfig"];
    // Which of them belong to another container is unknown.
    if host["VolumesFrom"].as_array().is_some_and(|it| !it.is_empty()) {
        return Vec::new();
    }
    let read =
        |mount: &Value| {
            let (path, name) = (mount["Destination"].as_str()?, mount["Name"].as_str()?);
            let mut requests = host["Mounts"].as_array().into_iter().flatten();
            let request =
                requests.find(|it| it["Target"].as_str().map(Path::new) == Some(Path::new(path)));
            let is_plain = |it: &Value| {
                it["Source"].as_str().is_none_or(str::is_empty)
                    && it["VolumeOptions"]["DriverConfig"]["Options"]
                        .as_object()
                        .is_none_or(|it| it.is_empty())
            };
            let is_random = name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit());
            let counts = parse(name).is_some() || is_random && request.is_none_or(is_plain);
            let (path, name, directory) =
                (path.to_owned(), name.to_owned(), mount["Source"].as_str()?.to_owned());
            (counts && mount["Driver"] == "local" && mount["RW"] != false)
                .then_some(AnonymousVolume { path, name, directory })
        };
    let mut all =
        Vec::from_iter(container["Mounts"].as_array().into_iter().flatten().filter_map(read));
    all.sort_by(|a, b| a.path.cmp(&b.path));
    all
}

/// Such as `shop_db.1.anonymous.var.lib.mysql`.
fn volume_name(service: &str, slot: &str, path: &str) -> String {
    let mut name = format!("{service}.{slot}{INFIX}");
    for byte in path.trim_matches('/').bytes() {
        match byte {
            b'/' => name.push('.'),
            _ if byte.is_ascii_alphanumeric() || byte == b'-' => name.push(byte.into()),
            _ => _ = write!(name, "_{byte:02x}"),
        }
    }
    name
}

/// The service and the path in its containers, if the name is of a formerly anonymous volume.
#[must_use]
pub fn parse(name: &str) -> Option<(&str, String)> {
    let (owner, rest) = name.split_once(INFIX)?;
    let (mut path, mut bytes) = (vec![b'/'], rest.bytes());
    while let Some(byte) = bytes.next() {
        path.push(match byte {
            b'.' => b'/',
            b'_' => u8::from_str_radix(str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16)
                .ok()?,
            _ => byte,
        });
    }
    Some((owner.rsplit_once('.')?.0, String::from_utf8(path).ok()?))
}

impl TaskOrder {
    /// The name for the anonymous volume at `path`, if it holds a database.
    #[must_use]
    pub fn database_volume(&self, path: &str) -> Option<String> {
        let name = match self.slot {
            Slot::Replica(number) => volume_name(&self.service_name, &number.to_string(), path),
            Slot::Node(_) => volume_name(&self.service_name, GLOBAL, path),
        };
        let is_mounted = || self.spec.mounts().any(|it| it.source == name);
        (self.keeps_volumes && (is_mounted() || is_database(&self.spec, path))).then_some(name)
    }
}

impl Template {
    /// Mounts the service's volume for `path`, if that fits. Returns whether it has changed.
    pub fn name_volume(&mut self, service: &str, is_global: bool, path: &str) -> bool {
        let name = volume_name(service, if is_global { GLOBAL } else { "{{.Task.Slot}}" }, path);
        let Some(task) = with_volume(&self.task, path, &name, self.stack.as_deref()) else {
            return false;
        };
        let old = std::mem::replace(&mut self.task, task);
        self.declared_mounts.get_or_insert_with(|| old.mounts().cloned().collect());
        true
    }

    /// The mounts of formerly anonymous volumes.
    pub fn named_mounts(&self) -> impl Iterator<Item = &Mount> {
        let declared = self.declared_mounts.as_ref();
        self.task.mounts().filter(move |it| declared.is_some_and(|all| !all.contains(it)))
    }

    /// The template without the added mounts and labels; `None` if it has none.
    #[must_use]
    pub fn as_declared(&self) -> Option<Template> {
        if self.declared_mounts.is_none() && self.sidecar_mounts.is_empty() {
            return None;
        }
        let mut template = self.clone();
        let container = template.task.container_spec.as_mut()?;
        if let Some(mounts) = template.declared_mounts.take() {
            container.mounts = mounts;
        }
        for target in template.sidecar_mounts.drain(..) {
            container.labels.remove(&crate::exclusive::label(&target));
        }
        Some(template)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn name_gives_back_its_service_and_path() {
        assert_eq!(volume_name("a_db", "1", "/var/lib/mysql/"), "a_db.1.anonymous.var.lib.mysql");
        for path in ["/data", "/a.b/c_2e/d-e f/ü"] {
            assert_eq!(parse(&volume_name("a.b", "7", path)), Some(("a.b", path.to_owned())));
        }
        assert_eq!(parse("shop_data"), None);
    }

    #[test]
    fn only_a_directory_in_which_a_server_keeps_its_data_is_a_database() {
        const PG: &str = "/var/lib/postgresql";
        const DATA: &str = "/var/lib/postgresql/data";
        let at = |target: &str| json!([{"Type": "volume", "Source": "v", "Target": target}]);
        let bare = json!([{"Type": "volume", "Target": "/data"}]);
        let declared = |it: &str| json!({"swarmctl.exclusive./data": it});
        for (image, path, counts, mut container) in [
            ("redis:7", "/data", true, json!({})),
            ("redis:7", "/data", true, json!({"Mounts": bare, "Args": ["/etc/redis.conf"]})),
            ("redis:7", "/data", true, json!({"Args": ["sh", "-c", "sleep 1; /start.sh"]})),
            ("redis:7", "/data", true, json!({"Args": ["sh", "-c", "sleep 1; redis-server"]})),
            ("redis:7", "/data", true, json!({"Args": ["--dir", "."]})),
            ("redis:7", "/data", false, json!({"Args": ["--dir", "/other"]})),
            ("redis:7", "/data", false, json!({"Args": ["redis-cli", "monitor"]})),
            ("redis:7", "/data", false, json!({"Mounts": at("/data/")})),
            ("redis:7", "/data", false, json!({"Mounts": [{"Type": "tmpfs", "Target": "/data"}]})),
            ("redis:7", "/data", false, json!({"Engine": {"Tmpfs": {"/data": ""}}})),
            ("redis:7", "/data", false, json!({"Mounts": bare, "Labels": declared("false")})),
            ("own:1", "/data", true, json!({"Mounts": bare, "Labels": declared("true")})),
            ("own:1", "/data", false, json!({})),
            ("own:1", DATA, true, json!({})),
            ("postgres:17", DATA, true, json!({"Mounts": at(PG)})),
            ("postgres:18", PG, true, json!({"Mounts": at(DATA)})),
            (
                "postgres:18",
                PG,
                false,
                json!({"Mounts": at(DATA), "Env": [format!("PGDATA={DATA}")]}),
            ),
            ("postgres:17", DATA, false, json!({"Args": ["pg_dump", "-h", "postgres"]})),
            ("postgres:17", DATA, false, json!({"Args": ["sleep", "9"]})),
            ("mongo:8", "/data/db", true, json!({"Mounts": at("/data")})),
            ("mongo:8", "/data/configdb", false, json!({"Mounts": at("/data/db")})),
            ("mongo:8", "/data/configdb", true, json!({"Args": ["--configsvr"]})),
        ] {
            container["Image"] = json!(image);
            let task = serde_json::from_value(json!({"ContainerSpec": container})).expect("a task");
            assert_eq!(is_database(&task, path), counts, "{path} {container}");
        }
    }
}
