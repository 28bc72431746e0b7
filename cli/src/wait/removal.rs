//! Waits until all tasks of removed services have stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use model::api::{Node, Service, Task};

use super::{humane, until};
use crate::client::{Client, is_transient};
use crate::tasks::{is_over, name_of, service_names};

/// The most tasks listed in the timeout error.
const MAX_LISTED: usize = 3;

/// Returns when no task of the `removed` services has a container that runs; `label` finds them.
///
/// # Errors
/// When an API call fails, or it takes longer than `timeout`.
pub async fn until_stopped(
    client: &Client,
    label: &str,
    removed: &[Service],
    timeout: Duration,
) -> anyhow::Result<()> {
    let names = service_names(removed);
    let (after, mut printed) = (humane(timeout), BTreeMap::new());
    let stopped = until(Some(timeout), async |waiter| {
        let mut left: Vec<Task> = client.list("/tasks", &[("label", label)]).await?;
        // Others may have been deployed under the same name meanwhile.
        left.retain(|it| names.contains_key(&*it.service_id) && !is_over(&it.status.state));
        for (&id, name) in &names {
            let count = left.iter().filter(|task| task.service_id == id).count();
            if printed.insert(id, count) != Some(count) {
                match count {
                    0 => eprintln!("{name}: stopped"),
                    1 => eprintln!("{name}: 1 task is stopping"),
                    _ => eprintln!("{name}: {count} tasks are stopping"),
                }
            }
        }
        if !left.is_empty() && waiter.is_late() {
            anyhow::bail!("{}", late(client, &names, &left, &after).await);
        }
        Ok(left.is_empty().then_some(()))
    });
    match stopped.await {
        Err(error) if is_transient(&error) => {
            anyhow::bail!("the cluster does not answer after {after}: {error}")
        }
        outcome => outcome,
    }
}

async fn late(client: &Client, names: &BTreeMap<&str, &str>, left: &[Task], after: &str) -> String {
    // Fall back to node ids if the names are unavailable.
    let nodes: Vec<Node> = client.get("/nodes").await.unwrap_or_default();
    let host = |task: &Task| {
        let node = nodes.iter().find(|node| node.id == task.node_id);
        node.map_or_else(|| task.node_id.clone(), |node| node.description.hostname.clone())
    };
    let mut tasks: Vec<String> = left
        .iter()
        .take(MAX_LISTED)
        .map(|task| format!("{} on {}", name_of(task, names), host(task)))
        .collect();
    if left.len() > MAX_LISTED {
        tasks.push(format!("{} more", left.len() - MAX_LISTED));
    }
    let more = left.first().map(host).unwrap_or_default();
    format!(
        "removed, but still stopping after {after}: {}; it goes on (more: swarmctl node ps {more})",
        tasks.join(", ")
    )
}
