//! Waits until all tasks of removed services have stopped.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::api::{Node, Service, Task};

use super::{POLL_INTERVAL, humane};
use crate::client::{Client, filters};
use crate::poller::Poller;
use crate::tasks::is_over;
use crate::tasks::name_of;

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
    let names: BTreeMap<&str, &str> =
        removed.iter().map(|s| (s.id.as_str(), s.spec.name.as_str())).collect();
    let path = format!("/tasks?filters={}", filters(&[("label", label)]));
    let began = Instant::now();
    let mut printed: BTreeMap<&str, usize> = BTreeMap::new();
    let (after, mut poller) = (humane(timeout), Poller::new(POLL_INTERVAL));
    loop {
        let retry_timeout = timeout.saturating_sub(began.elapsed());
        let mut left: Vec<Task> =
            match poller.poll(retry_timeout, async || client.get(&path).await).await {
                Err(error) if error.is_transient() => {
                    anyhow::bail!("the cluster does not answer after {after}: {error}")
                }
                tasks => tasks?,
            };
        // Others may have been deployed under the same name meanwhile.
        left.retain(|task| {
            names.contains_key(task.service_id.as_str()) && !is_over(&task.status.state)
        });
        print_changes(&names, &left, &mut printed);
        if left.is_empty() {
            return Ok(());
        }
        if began.elapsed() >= timeout {
            anyhow::bail!("{}", late(client, &names, &left, &after).await);
        }
    }
}

/// Prints a line for each service whose remaining task count has changed.
fn print_changes<'a>(
    names: &BTreeMap<&'a str, &'a str>,
    left: &[Task],
    printed: &mut BTreeMap<&'a str, usize>,
) {
    for (id, name) in names {
        let count = left.iter().filter(|task| task.service_id == *id).count();
        if printed.insert(id, count) == Some(count) {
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
