//! Reads the engine's description of a container (`GET /containers/{id}/json`).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use agent_core::net::LocalContainer;
use agent_core::worker::{
    ContainerExit, ContainerHealth, ContainerPhase, ObservedContainer, WritableMount,
};
use jiff::Timestamp;
use model::legacy_status::decode_warning;
use model::spec::{PortConfig, Protocol, PublishMode};
use model::{NodeId, TaskId, anonymous};
use serde_json::Value;

use super::health_check::HealthCheck;
use super::{items, labels};

/// How much of a health check's output is kept, bytes.
const MAX_OUTPUT: usize = 1024;

/// A container with our labels, as the engine described it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerState {
    pub task: TaskId,
    /// The node that it was created for.
    pub node: Option<NodeId>,
    /// False if it was renamed, or is a copy that has inherited the task's labels.
    pub has_task_name: bool,
    pub container: ObservedContainer,
    /// By the host's clock. `None` if it has never ended, or a power loss has left no record.
    pub ended_at: Option<model::Timestamp>,
    /// Its addresses on the engine's networks.
    pub addresses: BTreeSet<Ipv4Addr>,
    /// The details that the data plane needs.
    pub local: LocalContainer,
    /// That of its spec or its image; empty for the default.
    pub stop_signal: String,
    pub health_check: Option<Box<HealthCheck>>,
}

impl ContainerState {
    /// None for a container without our labels. `began` is when the engine that describes it
    /// started: a container that exited earlier was stopped with the previous engine, or with the
    /// host.
    #[must_use]
    pub fn read(document: &Value, began: Option<Timestamp>) -> Option<ContainerState> {
        let label = |key: &str| document.pointer("/Config/Labels")?.get(key)?.as_str();
        let task = label(labels::TASK)?.parse().ok()?;
        label(labels::NAME)?;
        let has_task_name =
            labels::is_given_name(&document["Config"]["Labels"], document.get("Name")?);
        let typed =
            label(labels::CREATED_DIRECTORIES).and_then(|list| serde_json::from_str(list).ok());
        let (created_directories, warning) =
            decode_warning(typed.unwrap_or_default(), label(labels::WARNING).unwrap_or(""));
        let warnings = Some(warning).filter(|it| !it.is_empty()).into_iter();
        let warning = Vec::from_iter(warnings.chain(shadowed_mount(document))).join("; ");
        let container = ObservedContainer {
            id: document.get("Id")?.as_str()?.to_owned(),
            phase: phase(document.get("State")?, began),
            ports: ports(document),
            failing: is_failing(document),
            warning,
            created_directories,
            lacks_changes: false,
            writable_mounts: writable_mounts(document),
            anonymous_volumes: anonymous::of_container(document)
                .into_iter()
                .map(|it| it.path)
                .collect(),
        };
        let text = |place: &str| document.pointer(place).and_then(Value::as_str).unwrap_or("");
        let networks = document.pointer("/NetworkSettings/Networks").and_then(Value::as_object);
        let address = |network: &Value| network.get("IPAddress")?.as_str()?.parse().ok();
        let addresses = networks.into_iter().flat_map(|n| n.values()).filter_map(address).collect();
        let local = LocalContainer {
            task,
            // Empty while it does not run.
            netns: Some(text("/NetworkSettings/SandboxKey").to_owned()).filter(|n| !n.is_empty()),
            engine_address: text("/NetworkSettings/Networks/bridge/IPAddress").parse().ok(),
            host_network: text("/HostConfig/NetworkMode") == "host",
        };
        Some(ContainerState {
            task,
            node: label(labels::NODE).and_then(|id| id.parse().ok()),
            has_task_name,
            container,
            ended_at: text("/State/FinishedAt").parse().ok().and_then(|it: Timestamp| {
                it.as_millisecond().try_into().ok().map(model::Timestamp)
            }),
            addresses,
            local,
            stop_signal: text("/Config/StopSignal").to_owned(),
            health_check: HealthCheck::read(document).map(Box::new),
        })
    }
}

fn phase(state: &Value, began: Option<Timestamp>) -> ContainerPhase {
    let text = |key: &str| state.get(key).and_then(Value::as_str).unwrap_or("");
    match text("Status") {
        "created" => ContainerPhase::Created,
        "running" | "paused" | "restarting" => ContainerPhase::Running {
            pid: state.get("Pid").and_then(Value::as_i64).unwrap_or(0),
            health: health(&state["Health"]),
        },
        // exited, dead, removing, and whatever a later engine calls an end.
        _ => ContainerPhase::Ended(ContainerExit {
            code: state.get("ExitCode").and_then(Value::as_i64).unwrap_or(0),
            error: text("Error").to_owned(),
            out_of_memory: state.get("OOMKilled").and_then(Value::as_bool).unwrap_or(false),
            terminated: false,
            interrupted: text("FinishedAt").parse().is_ok_and(|finished| Some(finished) < began),
        }),
    }
}

fn health(health: &Value) -> ContainerHealth {
    match health["Status"].as_str() {
        Some("starting") => ContainerHealth::Starting,
        Some("healthy") => ContainerHealth::Healthy,
        Some("unhealthy") => {
            let output = items(&health["Log"]).last().and_then(|entry| entry["Output"].as_str());
            ContainerHealth::Unhealthy { output: shortened(output.unwrap_or(""), MAX_OUTPUT) }
        }
        _ => ContainerHealth::Unchecked,
    }
}

/// A container counts as healthy until as many checks in a row have failed as its retries allow.
/// One that was restarted externally was healthy before, and has to pass its first check again.
fn is_failing(document: &Value) -> bool {
    let health = &document["State"]["Health"];
    let has_failed = health["FailingStreak"].as_i64() > Some(0);
    health["Status"] == "starting" || (health["Status"] == "healthy" && has_failed)
}

/// At most `limit` bytes, cut between two characters.
pub(crate) fn shortened(text: &str, limit: usize) -> String {
    text[..text.floor_char_boundary(limit)].to_owned()
}

/// The engine's list also has the mounts that came from `volumes_from` or from the image.
fn writable_mounts(document: &Value) -> Vec<WritableMount> {
    let listed = items(&document["Mounts"]);
    let read = |mount: &Value| match mount["Type"].as_str()? {
        "volume" => Some(WritableMount::Volume(mount["Name"].as_str()?.to_owned())),
        "bind" => WritableMount::bind(mount["Source"].as_str()?),
        _ => None,
    };
    let mut mounts: Vec<_> = listed.filter(|mount| mount["RW"] != false).filter_map(read).collect();
    // The engine's order varies from one answer to the next.
    mounts.sort();
    mounts
}

/// Warns of an image's `VOLUME` below a writable mount. Its data goes to an anonymous volume.
fn shadowed_mount(document: &Value) -> Option<String> {
    let requested = document["HostConfig"]["Mounts"].as_array()?;
    let targets =
        || requested.iter().filter_map(|it| Some((Path::new(it["Target"].as_str()?), it)));
    let volumes = document["Mounts"].as_array()?.iter().filter(|it| it["Type"] == "volume");
    volumes.filter_map(|it| it["Destination"].as_str()).find_map(|path| {
        let around = targets().filter(|(target, _)| Path::new(path).starts_with(target));
        let (target, mount) = around.max_by_key(|(target, _)| *target)?;
        let source = mount["Source"].as_str().filter(|it| !it.is_empty())?;
        (target != Path::new(path) && mount["ReadOnly"] != true).then(|| {
            format!(
                "data in {path} goes to an anonymous volume, because the image's VOLUME there hides \
                 {source}: save the data, mount a volume at {path} with --accept-data-loss, and \
                 put the data back"
            )
        })
    })
}

/// Host-mode ports as the engine opened them.
fn ports(document: &Value) -> Vec<PortConfig> {
    let mut ports = Vec::new();
    for (target, bindings) in document["NetworkSettings"]["Ports"].as_object().into_iter().flatten()
    {
        let (number, protocol) = target.split_once('/').unwrap_or((target, "tcp"));
        let protocol = match protocol {
            "udp" => Protocol::Udp,
            "sctp" => Protocol::Sctp,
            _ => Protocol::Tcp,
        };
        for binding in items(bindings) {
            let published = binding["HostPort"].as_str().unwrap_or("").parse();
            let (Ok(target_port), Ok(published_port)) = (number.parse(), published) else {
                continue;
            };
            let address = binding.get("HostIp").and_then(Value::as_str).unwrap_or_default();
            let is_one = address.parse::<IpAddr>().is_ok_and(|address| !address.is_unspecified());
            let port = PortConfig {
                host_ip: if is_one { address.to_owned() } else { String::new() },
                protocol,
                target_port,
                published_port,
                publish_mode: PublishMode::Host,
                ..PortConfig::default()
            };
            // One entry for IPv4 and IPv6 together.
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
    }
    ports
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn document(state: Value) -> Value {
        json!({
            "Id": "abc", "Name": "/web.1.x", "State": state,
            "Config": {"Labels": {
                "swarmctl.task": TaskId::default().to_string(), "swarmctl.name": "web.1.x",
            }},
            "NetworkSettings": {"SandboxKey": "/run/docker/netns/1", "Ports": {
                "80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}, {"HostIp": "::", "HostPort": "8080"}],
                "90/udp": null,
            }},
        })
    }

    #[test]
    fn every_state_of_the_engine_is_a_phase() {
        for (state, phase) in [
            (json!({"Status": "created", "Pid": 0, "ExitCode": 0}), ContainerPhase::Created),
            (
                json!({"Status": "running", "Pid": 7}),
                ContainerPhase::Running { pid: 7, health: ContainerHealth::Unchecked },
            ),
            (
                json!({"Status": "paused", "Pid": 7, "Health": {"Status": "starting"}}),
                ContainerPhase::Running { pid: 7, health: ContainerHealth::Starting },
            ),
            (
                json!({"Status": "running", "Pid": 7, "Health": {"Status": "unhealthy",
                       "Log": [{"Output": "old"}, {"Output": "new"}]}}),
                ContainerPhase::Running {
                    pid: 7,
                    health: ContainerHealth::Unhealthy { output: "new".into() },
                },
            ),
            (
                json!({"Status": "exited", "ExitCode": 137, "OOMKilled": true, "Error": "e"}),
                ContainerPhase::Ended(ContainerExit {
                    code: 137,
                    error: "e".into(),
                    out_of_memory: true,
                    interrupted: false,
                    terminated: false,
                }),
            ),
        ] {
            let seen = ContainerState::read(&document(state), None).expect("ours");
            assert_eq!(seen.container.phase, phase);
            assert_eq!(seen.container.ports.len(), 1);
            assert_eq!(seen.local.netns.as_deref(), Some("/run/docker/netns/1"));
        }
    }

    #[test]
    fn a_healthy_container_fails_from_its_first_failed_check_on() {
        for (status, streak, failing) in
            [("healthy", 0, false), ("healthy", 1, true), ("starting", 0, true)]
        {
            let health = json!({"Status": status, "FailingStreak": streak});
            let state = json!({"Status": "running", "Health": health});
            let seen = ContainerState::read(&document(state), None).expect("ours");
            assert_eq!(seen.container.failing, failing, "{status} {streak}");
        }
    }

    #[test]
    fn container_ended_before_engine_start_counts_as_interrupted() {
        let began = "2026-03-01T12:00:05.1+01:00".parse().expect("a time");
        for (finished, interrupted) in [
            ("2026-03-01T11:00:04.9Z", true),
            ("2026-03-01T11:00:05.2Z", false),
            // The host lost power: the exit time is unknown.
            ("0001-01-01T00:00:00Z", true),
        ] {
            let state = json!({"Status": "exited", "ExitCode": 0, "FinishedAt": finished});
            let exit = |began| match ContainerState::read(&document(state.clone()), began) {
                Some(ContainerState {
                    container: ObservedContainer { phase: ContainerPhase::Ended(exit), .. },
                    ..
                }) => exit,
                other => panic!("{other:?}"),
            };
            assert_eq!(exit(Some(began)).interrupted, interrupted, "{finished}");
            assert!(!exit(None).interrupted);
        }
    }

    #[test]
    fn created_directories_come_from_their_label_or_a_released_warning() {
        for (list, path) in [(Value::Null, "/a"), (json!(r#"["/a; b"]"#), "/a; b")] {
            let mut document = document(json!({"Status": "created"}));
            document["Config"]["Labels"][labels::WARNING] = json!(format!("made {path}; other"));
            document["Config"]["Labels"][labels::CREATED_DIRECTORIES] = list;
            let seen = ContainerState::read(&document, None).expect("ours").container;
            assert_eq!(seen.created_directories, [path]);
            assert_eq!(seen.warning, "other");
        }
    }

    #[test]
    fn writable_mounts_omit_read_only_ones_sockets_and_tmpfs() {
        let mut document = document(json!({"Status": "created"}));
        document["Mounts"] = json!([
            {"Type": "bind", "Source": "/srv/db", "RW": true},
            {"Type": "volume", "Name": "data", "Source": "/volumes/data/_data", "RW": true},
            {"Type": "volume", "Name": "assets", "RW": false},
            {"Type": "bind", "Source": "/run/swarmctl/docker.sock", "RW": true},
            {"Type": "tmpfs", "Source": "", "RW": true},
        ]);
        let seen = ContainerState::read(&document, None).expect("ours").container;
        let expected =
            [WritableMount::Volume("data".into()), WritableMount::Bind("/srv/db".into())];
        assert_eq!(seen.writable_mounts, expected);
    }

    #[test]
    fn image_volume_below_a_mount_is_a_warning() {
        for (target, warns) in [("/pg", true), ("/pg/data/", false), ("/p", false)] {
            let mut document = document(json!({"Status": "created"}));
            document["HostConfig"]["Mounts"] = json!([{"Source": "db", "Target": target}]);
            document["Mounts"] = json!([{"Type": "volume", "Destination": "/pg/data"}]);
            let seen = ContainerState::read(&document, None).expect("ours").container;
            assert_eq!(seen.warning.contains("mount a volume at /pg/data"), warns, "{target}");
        }
    }

    #[test]
    fn another_name_and_missing_labels_are_noticed() {
        let mut copied = document(json!({"Status": "running"}));
        copied["Name"] = json!("/experiment");
        assert!(!ContainerState::read(&copied, None).expect("labelled").has_task_name);
        let mut bare = document(json!({"Status": "running"}));
        bare["Config"]["Labels"] = Value::Null;
        assert_eq!(ContainerState::read(&bare, None), None);
    }
}
