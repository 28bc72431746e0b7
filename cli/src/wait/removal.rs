//! Waits until nothing runs any more of services that were removed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::api::{Node, Service, Task};

use super::{LOOK, humane};
use crate::client::{Client, filters};
use crate::tasks::is_over;
use crate::tasks::name_of;

/// Tasks that are named when time is up.
const NAMED: usize = 3;

/// Returns when no task of the `removed` services has a container that runs; `label` finds them.
///
/// # Errors
/// Those of the calls, and when it takes longer than `timeout`.
pub async fn until_stopped(
    client: &Client,
    label: &str,
    removed: &[Service],
    timeout: Duration,
) -> anyhow::Result<()> {
    let names: BTreeMap<&str, &str> =
        removed.iter().map(|s| (s.id.as_str(), s.spec.name.as_str())).collect();
    let path = format!("/tasks?filters={}", filters(&[("label", label)]));
    let began = Instant::now();
    let mut told: BTreeMap<&str, usize> = BTreeMap::new();
    let mut left = Vec::new();
    loop {
        let trouble = match client.get::<Vec<Task>>(&path).await {
            Ok(mut tasks) => {
                // Others may have been deployed under the same name meanwhile.
                tasks.retain(|task| {
                    names.contains_key(task.service_id.as_str()) && !is_over(&task.status.state)
                });
                left = tasks;
                tell(&names, &left, &mut told);
                if left.is_empty() {
                    return Ok(());
                }
                None
            }
            Err(error) if error.is_transient() => Some(error),
            Err(error) => return Err(error.into()),
        };
        if began.elapsed() >= timeout {
            let after = humane(timeout);
            if let Some(trouble) = trouble {
                anyhow::bail!("the cluster does not answer after {after}: {trouble}");
            }
            anyhow::bail!("{}", late(client, &names, &left, &after).await);
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// A line for each service of which another number of tasks is left.
fn tell<'a>(
    names: &BTreeMap<&'a str, &'a str>,
    left: &[Task],
    told: &mut BTreeMap<&'a str, usize>,
) {
    for (id, name) in names {
        let count = left.iter().filter(|task| task.service_id == *id).count();
        if told.insert(id, count) == Some(count) {
            continue;
        }
        match count {
            0 => eprintln!("{name}: stopped"),
            1 => eprintln!("{name}: 1 task is stopping"),
            _ => eprintln!("{name}: {count} tasks are stopping"),
        }
    }
}

async fn late(client: &Client, names: &BTreeMap<&str, &str>, left: &[Task], after: &str) -> String {
    // Without the nodes' names their ids have to do.
    let nodes: Vec<Node> = client.get("/nodes").await.unwrap_or_default();
    let host = |task: &Task| {
        let node = nodes.iter().find(|node| node.id == task.node_id);
        node.map_or_else(|| task.node_id.clone(), |node| node.description.hostname.clone())
    };
    let mut tasks: Vec<String> = left
        .iter()
        .take(NAMED)
        .map(|task| format!("{} on {}", name_of(task, names), host(task)))
        .collect();
    if left.len() > NAMED {
        tasks.push(format!("{} more", left.len() - NAMED));
    }
    let more = left.first().map(host).unwrap_or_default();
    format!(
        "removed, but still stopping after {after}: {}; it goes on (more: swarmctl node ps {more})",
        tasks.join(", ")
    )
}
