//! What `leave` will cost. A worker, or a manager without a leader, has only its containers to go by.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::api::{Impact, ImpactKind, ImpactReply, ProposedChange, SwarmInfo};
use model::storage::data_path;
use serde_json::Value;
use tokio::time::timeout;

use super::{ImpactArgs, assess, show_plan};
use crate::client::{CallError, Client, filters};
use crate::warnings;

/// A host must be able to leave while its managers or its engine do not answer.
const TIMEOUT: Duration = Duration::from_secs(5);

const SERVICE_LABEL: &str = "com.docker.swarm.service.name";

/// Shows what it costs. Returns whether to leave.
pub async fn approve(client: &Client, args: &ImpactArgs, force: bool) -> anyhow::Result<bool> {
    let reply = cost(client, force).await;
    if args.plan {
        return show_plan(&reply).map(|()| false);
    }
    warnings::print(&reply.impacts);
    Ok(true)
}

async fn cost(client: &Client, force: bool) -> ImpactReply {
    let refused = |why: String| ImpactReply { refusal: Some(why), ..ImpactReply::default() };
    let swarm = match timeout(TIMEOUT, client.swarm_info()).await {
        Ok(Ok(info)) => info,
        Ok(Err(error @ CallError::Unreachable { .. })) => {
            return refused(error.to_string());
        }
        Ok(Err(_)) | Err(_) => SwarmInfo::default(),
    };
    if swarm.local_node_state == "inactive" {
        return refused("this host is not part of a cluster".to_owned());
    }
    if swarm.control_available {
        if !force {
            return refused("this host is a manager: demote it first, or use --force".to_owned());
        }
        let changes = vec![ProposedChange::Leave { node: swarm.node_id }];
        if let Ok(Ok(reply)) = timeout(TIMEOUT, assess(client, changes)).await {
            return reply;
        }
    }
    // Stopped containers too: the data of a drained node is still there.
    let path = format!("/containers/json?all=1&filters={}", filters(&[("label", SERVICE_LABEL)]));
    let impacts = match timeout(TIMEOUT, client.get::<Vec<Value>>(&path)).await {
        Ok(Ok(containers)) => of_containers(&containers),
        Ok(Err(_)) | Err(_) => {
            let summary = "cannot tell what this will cost: the engine did not list its containers";
            vec![Impact::new(ImpactKind::Unknown, "", summary.to_owned(), "")]
        }
    };
    ImpactReply { impacts, ..ImpactReply::default() }
}

fn of_containers(containers: &[Value]) -> Vec<Impact> {
    let mut data: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let mut running = BTreeSet::new();
    for container in containers {
        let Some(service) = container["Labels"][SERVICE_LABEL].as_str() else { continue };
        if container["State"] == "running" {
            running.insert(service);
        }
        for name in container["Mounts"].as_array().into_iter().flatten().filter_map(data_in) {
            data.entry(service).or_default().insert(name);
        }
    }
    let mut impacts = Vec::new();
    for (service, names) in data {
        let summary = format!(
            "{service} will be parted from its data, unless that has moved or is on shared storage: {}.",
            Vec::from_iter(names).join(", ")
        );
        let remedy = "To move it, run `swarmctl node drain --with-data NODE` on a manager. If that has succeeded, this host has only an old copy.";
        impacts.push(Impact::new(ImpactKind::DataLeftBehind, service, summary, remedy));
    }
    if !running.is_empty() {
        let summary = format!(
            "the tasks of {} on this host will stop, and it cannot tell whether they can run elsewhere.",
            Vec::from_iter(running).join(", ")
        );
        let remedy = "Drain it first, on a manager: `swarmctl node drain NODE`.";
        impacts.push(Impact::new(ImpactKind::Unknown, "", summary, remedy));
    }
    impacts
}

/// Names what a container writes to through one of its mounts.
fn data_in(mount: &Value) -> Option<String> {
    let text = |key: &str| mount[key].as_str().unwrap_or_default();
    let name = text("Name");
    // The engine's list has no other sign of it.
    let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    match text("Type") {
        _ if mount["RW"].as_bool() != Some(true) => None,
        "volume" if is_anonymous => Some(format!("anonymous volume at {}", text("Destination"))),
        "volume" => Some(format!("volume {name}")),
        "bind" => data_path(text("Source")).map(|_| text("Source").to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn worker_names_data_of_stopped_tasks_and_no_sockets() {
        let container = |service: &str, state: &str, mount: Value| json!({"Labels": {SERVICE_LABEL: service}, "State": state, "Mounts": [mount]});
        let impacts = of_containers(&[
            container("db", "exited", json!({"Type": "volume", "Name": "data", "RW": true})),
            container("viz", "running", json!({"Type": "bind", "Source": "/a.sock", "RW": true})),
            container("web", "running", json!({"Type": "bind", "Source": "/www", "RW": false})),
        ]);
        let [data, tasks] = &impacts[..] else { panic!("{impacts:?}") };
        assert!(data.service == "db" && data.summary.contains("volume data"), "{data}");
        assert!(tasks.summary.contains("of viz, web on"), "{tasks}");
    }
}
