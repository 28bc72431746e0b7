//! Waits for a drain, and says what holds it up and what it has left down.

use std::time::{Duration, Instant};

use model::api::{Explanation, Impact, ImpactKind, Task};

use crate::client::{CallError, Client, filters};
use crate::commands::impact::warn;
use crate::poller::Poller;
use crate::tasks::is_over;

/// How often a draining node is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// How long after the node is empty a service that is starting elsewhere is reported as down.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until nothing is left on a drained node.
pub(super) async fn wait(client: &Client, name: &str, timeout: Duration) -> anyhow::Result<()> {
    let node = super::find(client, name).await?;
    let begin = Instant::now();
    let mut poller = Poller::new(POLL_INTERVAL);
    let mut empty_since: Option<Instant> = None;
    let mut shown: Vec<Impact> = Vec::new();
    loop {
        let (left, impacts) = match poll(client, &node.id).await {
            Ok((left, impacts)) => (Some(left), impacts),
            // The leader may be changing; retry.
            Err(CallError::Refused { status, .. }) if status.is_server_error() => {
                (None, Vec::new())
            }
            Err(error) => return Err(error.into()),
        };
        let is_late = begin.elapsed() >= timeout;
        if left == Some(0) {
            let waited = empty_since.get_or_insert_with(Instant::now).elapsed();
            let is_starting = impacts.iter().any(|impact| impact.kind == ImpactKind::Starting);
            if !is_starting || is_late || waited >= START_TIMEOUT {
                warn(&impacts);
                println!("{name}: {}", outcome(&impacts));
                return Ok(());
            }
        } else if is_late {
            let why: Explanation = client.get(&format!("/explain/node/{}", node.id)).await?;
            anyhow::bail!(
                "{name} still has {} tasks; it stays drained\n  {}\nmore: swarmctl node ps {name}",
                left.map_or("some".to_owned(), |left| left.to_string()),
                why.sentences.join("\n  ")
            );
        }
        for impact in impacts {
            let blocks = matches!(impact.kind, ImpactKind::HeldByBudget | ImpactKind::RunningJob);
            if blocks && !shown.contains(&impact) {
                eprintln!("{name}: waiting: {}", impact.summary);
                shown.push(impact);
            }
        }
        poller.pause(left.is_some()).await;
    }
}

/// How many tasks are left, and what the drain costs now.
async fn poll(client: &Client, node: &str) -> Result<(usize, Vec<Impact>), CallError> {
    let path = format!("/tasks?filters={}", filters(&[("node", node)]));
    let tasks: Vec<Task> = client.get(&path).await?;
    let impacts = match client.get::<Vec<Impact>>(&format!("/nodes/{node}/impact")).await {
        // Older managers lack the route.
        Err(error) if error.is_not_found() => Vec::new(),
        response => response?,
    };
    Ok((tasks.iter().filter(|task| !is_over(&task.status.state)).count(), impacts))
}

fn outcome(impacts: &[Impact]) -> String {
    let costs = impacts.iter().filter_map(|Impact { kind, service, .. }| match kind {
        ImpactKind::Down | ImpactKind::Starting => Some(format!("{service} is down")),
        ImpactKind::MajorityLost => Some(format!("{service} has no majority")),
        _ => None,
    });
    let costs: Vec<String> = costs.collect();
    if costs.is_empty() { "empty".to_owned() } else { format!("empty, but {}", costs.join(", ")) }
}
