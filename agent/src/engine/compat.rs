//! Adapts a create request to the engine's version and adds the gate. Pure.
//!
//! From API 1.44 on, a create request carries all endpoints with their MAC addresses. Before, it takes one
//! and the others are connected afterwards; engines 28.0 to 29.2 would ignore a MAC address there.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value, json};

use super::create::CreateRequest;
use super::items;

/// The first API version that takes several endpoints, each with its MAC address, in a create request.
pub(crate) const ALL_ENDPOINTS: (u32, u32) = (1, 44);
/// Where an engine mounts its init in a container that asks for one. A mount of the container's own at that
/// place is used instead.
const INIT: &str = agent_core::net::gate::PATH;

const GATE_FILE: &str = "container-gate";
const INIT_FILE: &str = "container-init";

/// The capabilities of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EngineCapabilities {
    /// Its newest API version.
    pub api: (u32, u32),
    /// It has an init for containers; without one it refuses those that ask for it.
    pub init: bool,
}

impl EngineCapabilities {
    /// Reads the engine's `GET /version`.
    #[must_use]
    pub fn read(version: &Value) -> EngineCapabilities {
        let text = version.get("ApiVersion").and_then(Value::as_str).unwrap_or("");
        let (major, minor) = text.split_once('.').unwrap_or(("", ""));
        let components = version.get("Components").and_then(Value::as_array).into_iter().flatten();
        let mut names = components.filter_map(|component| component.get("Name")?.as_str());
        EngineCapabilities {
            api: (major.parse().unwrap_or(1), minor.parse().unwrap_or(0)),
            // Named after its file: `docker-init`, or whatever `--init-path` says.
            init: names.any(|name| name.contains("init") || name.contains("tini")),
        }
    }
}

/// The programs that hold a container's start until its network is ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gates {
    /// Becomes the container's program.
    pub gate: PathBuf,
    /// Stays as its init.
    pub init: PathBuf,
}

impl Gates {
    /// Those in a directory; none when one is missing.
    #[must_use]
    pub fn found_in(directory: &Path) -> Option<Gates> {
        let gates = Gates { gate: directory.join(GATE_FILE), init: directory.join(INIT_FILE) };
        (gates.gate.is_file() && gates.init.is_file()).then_some(gates)
    }

    /// Whether an entry of `HostConfig.Mounts` is one of the gates, of whichever installation.
    pub(super) fn is_mount(mount: &Value) -> bool {
        let source = Path::new(mount["Source"].as_str().unwrap_or(""));
        mount["Target"] == INIT && (source.ends_with(GATE_FILE) || source.ends_with(INIT_FILE))
    }
}

/// The requests to send to the engine.
#[derive(Clone, Debug, PartialEq)]
pub struct EngineRequests {
    /// The create body.
    pub create: Value,
    /// Networks to connect the created container to, with the endpoint's settings.
    pub connect: Vec<(String, Value)>,
}

/// The requests that create a container.
#[must_use]
pub fn requests(
    request: &CreateRequest,
    engine: EngineCapabilities,
    gates: Option<&Gates>,
) -> EngineRequests {
    let mut create = request.body.clone();
    let mut endpoints = request.endpoints.clone();
    let mut connect = Vec::new();
    if engine.api < ALL_ENDPOINTS {
        connect = endpoints.split_off(endpoints.len().min(1));
        if let Some(mac) = endpoints.first().and_then(|(_, endpoint)| endpoint.get("MacAddress")) {
            create["MacAddress"] = mac.clone();
        }
    }
    if !endpoints.is_empty() {
        let endpoints: Map<String, Value> = endpoints.into_iter().collect();
        create["NetworkingConfig"] = json!({"EndpointsConfig": endpoints});
    }
    if engine.init
        && (!request.endpoints.is_empty() && !is_sandboxed(&create)
            || super::lease::is_mounted(&create))
        && let Some(gates) = gates
    {
        hold(&mut create, gates, None);
    }
    EngineRequests { create, connect }
}

/// gVisor and Kata have their own network stack, in which the gate would never hear of the data plane.
fn is_sandboxed(create: &Value) -> bool {
    let runtime = create["HostConfig"]["Runtime"].as_str().unwrap_or("");
    ["runsc", "gvisor", "kata"].iter().any(|it| runtime.contains(it))
}

/// Puts the gate in front of the container's program, with a mount that it needs.
pub(crate) fn hold(create: &mut Value, gates: &Gates, needed: Option<Value>) {
    let host = &mut create["HostConfig"];
    let text = |key: &str| host.get(key).and_then(Value::as_str).unwrap_or("");
    // The engine gives no init to a container that sees other processes than its own.
    let alone = text("PidMode").is_empty() || text("PidMode") == "private";
    let mounts = host.get("Mounts").and_then(Value::as_array).cloned().unwrap_or_default();
    let binds = items(&host["Binds"]).filter_map(|it| it.as_str()?.split(':').nth(1));
    if !alone || mounts.iter().filter_map(|it| it["Target"].as_str()).chain(binds).any(covers_init)
    {
        return;
    }
    let wants_init = host.get("Init") == Some(&json!(true));
    let program = if wants_init { &gates.init } else { &gates.gate };
    let mount = json!({"Type": "bind", "Source": program, "Target": INIT, "ReadOnly": true});
    host["Init"] = json!(true);
    host["Mounts"] = mounts.into_iter().chain([mount]).chain(needed).collect();
}

/// Whether the gate's mount point would lie in this mount: the engine could not create it in a
/// read-only one, and would leave it behind in the others. In most images `/sbin` is `/usr/sbin`.
fn covers_init(target: &str) -> bool {
    !target.is_empty()
        && [INIT, "/usr/sbin/docker-init"].iter().any(|init| Path::new(init).starts_with(target))
}

#[cfg(test)]
mod tests {
    use model::TaskId;

    use super::super::resources::Reserved;
    use super::*;

    const OLD: EngineCapabilities = EngineCapabilities { api: (1, 41), init: true };
    const NEW: EngineCapabilities = EngineCapabilities { api: (1, 44), init: true };

    fn request(host: Value) -> CreateRequest {
        let endpoint = |mac: &str| json!({"MacAddress": mac});
        CreateRequest {
            task: TaskId::default(),
            name: "web.1".into(),
            platform: String::new(),
            body: json!({"Image": "web", "HostConfig": host}),
            endpoints: vec![
                ("front".to_owned(), endpoint("02:42:0a:00:01:0a")),
                ("back".to_owned(), endpoint("02:42:0a:00:02:0a")),
            ],
            directories: Vec::new(),
            reserved: Reserved::default(),
        }
    }

    fn gates() -> Gates {
        Gates { gate: "/lib/gate".into(), init: "/lib/init".into() }
    }

    #[test]
    fn engine_features_follow_its_version() {
        let version = |api: &str, components: &[&str]| {
            let components: Vec<_> = components.iter().map(|name| json!({"Name": name})).collect();
            EngineCapabilities::read(&json!({"ApiVersion": api, "Components": components}))
        };
        assert_eq!(version("1.41", &["Engine", "runc", "docker-init"]), OLD);
        assert_eq!(version("1.51", &["Engine"]), EngineCapabilities { api: (1, 51), init: false });
        assert_eq!(
            EngineCapabilities::read(&json!({})),
            EngineCapabilities { api: (1, 0), init: false }
        );
    }

    #[test]
    fn an_engine_gets_all_endpoints_at_once_if_it_takes_them() {
        let request = request(json!({}));
        let new = requests(&request, NEW, None);
        let endpoints: Map<String, Value> = request.endpoints.iter().cloned().collect();
        assert_eq!(new.create["NetworkingConfig"]["EndpointsConfig"], json!(endpoints));
        assert_eq!(new.create.get("MacAddress"), None);
        assert_eq!(new.connect, []);

        let old = requests(&request, OLD, None);
        let first = json!({"front": request.endpoints[0].1});
        assert_eq!(old.create["NetworkingConfig"]["EndpointsConfig"], first);
        assert_eq!(old.create["MacAddress"], "02:42:0a:00:01:0a");
        assert_eq!(old.connect, request.endpoints[1..]);
    }

    #[test]
    fn sandbox_with_its_own_network_stack_gets_no_gate() {
        let create = requests(&request(json!({"Runtime": "runsc"})), NEW, Some(&gates())).create;
        assert_eq!(create["HostConfig"], json!({"Runtime": "runsc"}));
    }

    #[test]
    fn the_gate_takes_the_place_of_the_engines_init() {
        let host = |host: Value| {
            requests(&request(host), NEW, Some(&gates())).create["HostConfig"].clone()
        };
        let mount = |source: &str| json!({"Type": "bind", "Source": source, "Target": INIT, "ReadOnly": true});
        let volume = json!({"Type": "volume", "Target": "/data"});
        assert_eq!(
            host(json!({"Mounts": [volume]})),
            json!({"Init": true, "Mounts": [volume, mount("/lib/gate")]})
        );
        assert_eq!(host(json!({"Init": false}))["Mounts"], json!([mount("/lib/gate")]));
        assert_eq!(host(json!({"Init": true}))["Mounts"], json!([mount("/lib/init")]));
    }

    #[test]
    fn a_container_that_cannot_be_held_is_left_as_it_is() {
        let own = [INIT, "/sbin/", "/usr"].map(
            |target| json!({"Mounts": [{"Type": "bind", "Source": "/mine", "Target": target}]}),
        );
        for host in own.into_iter().chain([json!({"PidMode": "host"})]) {
            let request = request(host.clone());
            assert_eq!(requests(&request, NEW, Some(&gates())).create["HostConfig"], host);
        }
        let without = EngineCapabilities { init: false, ..NEW };
        let request = CreateRequest { endpoints: Vec::new(), ..request(json!({})) };
        assert_eq!(requests(&request, NEW, Some(&gates())).create["HostConfig"], json!({}));
        assert_eq!(requests(&request, without, Some(&gates())).create["HostConfig"], json!({}));
    }
}
