//! Converts the containers of a `docker compose` project to a Compose file that reuses the project's data.
//!
//! Input: the engine's JSON of the containers, their images and networks, and the host's name.
//! Volumes keep their names, and a service with data on the host is pinned to it. Deliberately
//! absent: configs and secrets without a file, which the plugin copies into a container without a
//! trace.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::inspect::{making, strings};
use super::{ConvertError, Converted, entry, list, map, text, to_yaml};
use crate::path::contains;
use crate::yaml::{Map, Value};

const SERVICE: &str = "com.docker.compose.service";
const NUMBER: &str = "com.docker.compose.container-number";
const DEPENDS_ON: &str = "com.docker.compose.depends_on";
const NETWORK: &str = "com.docker.compose.network";

/// Where the plugin mounts the files of secrets.
const SECRETS: &str = "/run/secrets/";

/// Paths that every host has: a mount of one binds no task to a host.
const EVERYWHERE: &[&str] =
    &["/var/run/docker.sock", "/run/docker.sock", "/etc/localtime", "/etc/timezone"];
const EVERYWHERE_BELOW: &[&str] = &["/proc", "/sys", "/dev"];

/// The engine's description of a project.
#[derive(Clone, Copy, Debug)]
pub struct Project<'j> {
    /// The host's name, as `node.hostname` has it.
    pub host: &'j str,
    /// `GET /containers/{id}/json` of each, those of `docker compose run` left out.
    pub containers: &'j [Json],
    /// `GET /images/{id}/json` of their images, as far as there are any.
    pub images: &'j [Json],
    /// `GET /networks`, at least those of the project.
    pub networks: &'j [Json],
}

#[derive(Default)]
struct Sections {
    services: Map,
    networks: Map,
    volumes: Map,
    secrets: Map,
    notes: Vec<String>,
}

/// Converts a project's containers to a Compose file.
///
/// # Errors
/// An item of `containers` is not a container of a project.
pub fn project(project: &Project<'_>) -> Result<Converted, ConvertError> {
    let mut services = BTreeMap::<&str, Vec<&Json>>::new();
    for container in project.containers {
        let name = label(container, SERVICE).ok_or(ConvertError::NotContainer)?;
        services.entry(name).or_default().push(container);
    }
    let names: BTreeSet<&str> = services.keys().copied().collect();
    let mut made = Sections::default();
    for (name, mut containers) in services {
        containers.sort_by_key(|c| label(c, NUMBER).and_then(|n| n.parse::<u64>().ok()));
        let service = service(project, &mut made, name, &containers, &names)?;
        made.services.insert(name.into(), entry(Value::Map(service)));
    }
    let mut file = Map::new();
    for (key, section) in [
        ("services", made.services),
        ("networks", made.networks),
        ("volumes", made.volumes),
        ("secrets", made.secrets),
    ] {
        if !section.is_empty() {
            file.insert(key.into(), entry(Value::Map(section)));
        }
    }
    Ok(Converted { yaml: to_yaml(file), notes: made.notes })
}

fn label<'j>(container: &'j Json, key: &str) -> Option<&'j str> {
    container["Config"]["Labels"][key].as_str()
}

fn service(
    project: &Project<'_>,
    sections: &mut Sections,
    name: &str,
    containers: &[&Json],
    services: &BTreeSet<&str>,
) -> Result<Map, ConvertError> {
    let Some(first) = containers.first() else { return Err(ConvertError::NotContainer) };
    let mut container = (*first).clone();
    let image = project.images.iter().find(|image| image["Id"] == container["Image"]);
    let secrets = secrets(&mut container, sections, name);
    name_volumes(&mut container, sections, name, containers.len());
    let mut making = making(&container, image)?;
    for volume in making.volumes.drain(..) {
        let external = map([("external", Value::Bool(true))]);
        sections.volumes.insert(volume.into(), entry(external));
    }
    making.networks.clear();
    sections.notes.extend(making.notes.drain(..).map(|note| format!("{name}: {note}")));
    if !secrets.is_empty() {
        making.set("secrets", list(secrets));
    }
    // By default containers run once, whereas tasks are replaced.
    if !making.service.contains_key("restart") {
        if container["State"]["Status"] == "exited" && container["State"]["ExitCode"] == 0 {
            making.set("restart", text("no"));
        } else {
            sections.notes.push(format!(
                "{name}: it had no restart policy; in a cluster its tasks are replaced when they end, unless the file sets `restart: \"no\"`"
            ));
        }
    }
    if !making.service.contains_key("network_mode") {
        let networks = networks(project, containers, sections, name);
        if !networks.is_empty() {
            making.set("networks", Value::Map(networks));
        }
    }
    // `db:service_healthy:false,cache:service_started:true`; the last part is `restart`.
    for item in label(&container, DEPENDS_ON).unwrap_or("").split(',') {
        let mut parts = item.split(':');
        let Some(other) = parts.next().filter(|name| services.contains(name)) else { continue };
        let condition = ("condition", text(parts.next().unwrap_or("service_started")));
        let how = match parts.next() {
            Some("true") => map([condition, ("restart", Value::Bool(true))]),
            _ => map([condition]),
        };
        making.set_under("depends_on", other, how);
    }
    let unpushed = image.is_some_and(|image| strings(&image["RepoDigests"]).is_empty());
    if unpushed {
        let image = container["Config"]["Image"].as_str().unwrap_or("");
        let note = format!(
            "the image `{image}` is in no registry, so only {} has it: push it, and remove the constraint where there is no data",
            project.host
        );
        if !sections.notes.contains(&note) {
            sections.notes.push(note);
        }
    }
    if containers.len() > 1 {
        let replicas = i64::try_from(containers.len()).unwrap_or(i64::MAX);
        making.set_under("deploy", "replicas", Value::Int(replicas));
    }
    if unpushed || has_data(&container) {
        let here = text(&format!("node.hostname == {}", project.host));
        making.set_under("deploy", "placement", map([("constraints", list(vec![here]))]));
    }
    Ok(making.service)
}

/// Takes the files of secrets out of the mounts: they become secrets of the cluster.
fn secrets(container: &mut Json, sections: &mut Sections, service: &str) -> Vec<Value> {
    let mut found = Vec::new();
    let mut take = |source: &str, target: &str| {
        let Some(target) = target.strip_prefix(SECRETS).filter(|t| !t.contains('/')) else {
            return false;
        };
        let definition = map([("file", text(source))]);
        let taken =
            sections.secrets.get(target).is_some_and(|known| known.node.value != definition);
        let key = if taken { format!("{service}_{target}") } else { target.to_owned() };
        found.push(if taken {
            map([("source", text(&key)), ("target", text(target))])
        } else {
            text(&key)
        });
        sections.secrets.insert(key.into(), entry(definition));
        true
    };
    let host = &mut container["HostConfig"];
    if let Some(mounts) = host["Mounts"].as_array_mut() {
        mounts.retain(|mount| {
            let part = |key: &str| mount[key].as_str().unwrap_or("");
            part("Type") != "bind" || !take(part("Source"), part("Target"))
        });
    }
    // Older versions of the plugin write them as `-v` does.
    if let Some(binds) = host["Binds"].as_array_mut() {
        binds.retain(|bind| {
            let mut parts = bind.as_str().unwrap_or("").split(':');
            let (source, target) = (parts.next().unwrap_or(""), parts.next().unwrap_or(""));
            !source.starts_with('/') || !take(source, target)
        });
    }
    found
}

/// Anonymous volumes hold data too, so they are mounted by the engine's name. With several replicas
/// each has its own, which a file cannot express.
fn name_volumes(container: &mut Json, sections: &mut Sections, service: &str, replicas: usize) {
    let mounted = container["Mounts"].as_array().cloned().unwrap_or_default();
    let host = &mut container["HostConfig"];
    let binds = strings(&host["Binds"]);
    for mount in mounted.iter().filter(|mount| mount["Type"] == "volume") {
        let (Some(name), Some(target)) = (mount["Name"].as_str(), mount["Destination"].as_str())
        else {
            continue;
        };
        let named = host["Mounts"].as_array().into_iter().flatten().any(|asked| {
            asked["Target"] == target && asked["Source"].as_str().is_some_and(|s| !s.is_empty())
        });
        if named || binds.iter().any(|bind| bind.split(':').nth(1) == Some(target)) {
            continue;
        }
        if replicas > 1 {
            sections.notes.push(format!(
                "{service}: the {replicas} volumes at `{target}`, one of each container, are left behind: new tasks begin with empty ones"
            ));
            continue;
        }
        if host["Mounts"].is_null() {
            host["Mounts"] = json!([]);
        }
        let Some(asked) = host["Mounts"].as_array_mut() else { continue };
        if let Some(asked) = asked.iter_mut().find(|asked| asked["Target"] == target) {
            asked["Source"] = json!(name);
        } else {
            let read_only = mount["RW"] == false;
            asked.push(
                json!({"Type": "volume", "Source": name, "Target": target, "ReadOnly": read_only}),
            );
        }
        sections.notes.push(format!(
            "{service}: the volume at `{target}` has no name of its own: `docker volume prune` removes it while nothing uses it"
        ));
    }
}

fn networks(
    project: &Project<'_>,
    containers: &[&Json],
    sections: &mut Sections,
    service: &str,
) -> Map {
    let mut found = Map::new();
    let Some(joined) = containers[0]["NetworkSettings"]["Networks"].as_object() else {
        return found;
    };
    // The plugin's own: the service, and each container by its name and id.
    let usual = |alias: &str| {
        alias == service
            || containers.iter().any(|container| {
                let named = container["Name"].as_str().unwrap_or("").trim_start_matches('/');
                let number = label(container, NUMBER).unwrap_or("1");
                let numbered = named.ends_with(&format!("{service}-{number}"))
                    || named.ends_with(&format!("{service}_{number}"));
                (named == alias && numbered)
                    || container["Id"].as_str().is_some_and(|id| id.starts_with(alias))
            })
    };
    for (name, place) in joined.iter().filter(|(name, _)| *name != "bridge") {
        let known = project.networks.iter().find(|network| network["Name"] == **name);
        let key = known.and_then(|network| network["Labels"][NETWORK].as_str());
        let mut definition = Map::new();
        if key.is_none() {
            definition.insert("external".into(), entry(Value::Bool(true)));
            if !sections.networks.contains_key(name.as_str()) {
                sections.notes.push(format!(
                    "the network `{name}` is not the project's: create it in the cluster with `swarmctl network create {name}`"
                ));
            }
        } else if known.is_some_and(|network| network["Internal"] == true) {
            definition.insert("internal".into(), entry(Value::Bool(true)));
        }
        let key = key.unwrap_or(name);
        let aliases = strings(&place["Aliases"]);
        let aliases: Vec<Value> =
            aliases.iter().filter(|alias| !usual(alias)).map(|alias| text(alias)).collect();
        let how = if aliases.is_empty() { Value::Null } else { map([("aliases", list(aliases))]) };
        found.insert(key.into(), entry(how));
        if key != "default" || !definition.is_empty() {
            sections.networks.insert(key.into(), entry(Value::Map(definition)));
        }
    }
    let only = found.get("default").filter(|_| found.len() == 1);
    if only.is_some_and(|default| default.node.value == Value::Null) {
        return Map::new();
    }
    found
}

/// Whether something is mounted that only this host has.
fn has_data(container: &Json) -> bool {
    let host = &container["HostConfig"];
    let everywhere = |source: &str| {
        EVERYWHERE.contains(&source) || EVERYWHERE_BELOW.iter().any(|it| contains(it, source))
    };
    let binds = strings(&host["Binds"]);
    let mut sources = binds.iter().filter_map(|bind| bind.split(':').next());
    let mut mounts = host["Mounts"].as_array().into_iter().flatten();
    sources.any(|source| !everywhere(source))
        || mounts.any(|mount| {
            mount["Source"].as_str().is_some_and(|source| !source.is_empty() && !everywhere(source))
        })
}
