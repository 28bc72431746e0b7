//! Drains nodes with their data, and waits for a drain: says what holds it up and what it has left down.

use std::time::{Duration, Instant};

use model::FeatureLevel;
use model::api::{
    DrainRequest, Explanation, Impact, ImpactKind, OperationPlan, Task, UpgradeStatus,
};
use model::object::OperationPhase;

use crate::client::{Client, DockerError};
use crate::commands::volume::moves::evacuate;
use crate::tasks::is_over;
use crate::wait::operation::{Follower, verdict, with_pauses};
use crate::wait::{retry, until};
use crate::warnings;

/// How long after the node is empty a service that is starting elsewhere is reported as down.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// `--with-data`. Returns false if the cluster is too old for it, and the data has been moved from
/// here instead, so that only the drain itself is left.
pub(super) async fn with_data(
    client: &Client,
    nodes: &[(&String, String)],
    is_plan: bool,
    timeout: Option<Duration>,
) -> anyhow::Result<bool> {
    let ids = Vec::from_iter(nodes.iter().map(|(_, id)| id.clone()));
    let upgrade: Option<UpgradeStatus> = client.find("/swarm/upgrade").await?;
    let is_current = upgrade.is_some_and(|it| it.level >= FeatureLevel::V4);
    let request = DrainRequest { nodes: ids.clone(), dry_run: is_plan || !is_current };
    let begin = async || client.post::<_, OperationPlan>("/operations/drain", &request).await;
    let plan = match retry(begin).await {
        Err(error) if error.is(DockerError::UnknownPath) => None,
        Err(error) if !error.is_transient() => anyhow::bail!("{error}\nnothing was changed"),
        plan => Some(plan?),
    };
    let Some(OperationPlan { operation, planned, .. }) = plan.filter(|_| is_current) else {
        return evacuate(client, &ids, is_plan).await.map(|()| is_plan);
    };
    planned.iter().for_each(|it| println!("planned: {}", with_pauses(it)));
    warnings::print(Some(&operation.warning).filter(|it| !it.is_empty()));
    match timeout {
        _ if is_plan => {}
        None => println!("{}", operation.id),
        Some(timeout) => {
            let mut follower = Follower::new(client, operation.id);
            follower.until(OperationPhase::Draining).await?;
            nodes.iter().for_each(|(name, _)| println!("{name}: draining"));
            let emptied = async {
                for (name, id) in nodes {
                    wait(client, name, id, timeout).await?;
                }
                anyhow::Ok(())
            };
            tokio::try_join!(emptied, verdict(client, operation.id))?;
            follower.until(OperationPhase::Done).await?;
        }
    }
    Ok(true)
}

/// Waits until nothing is left on a drained node.
pub(super) async fn wait(
    client: &Client,
    name: &str,
    id: &str,
    timeout: Duration,
) -> anyhow::Result<()> {
    let mut empty_since: Option<Instant> = None;
    let mut shown: Vec<Impact> = Vec::new();
    until(Some(timeout), async |waiter| {
        let tasks: Vec<Task> = client.list("/tasks", &[("node", id)]).await?;
        let left = tasks.iter().filter(|task| !is_over(&task.status.state)).count();
        // Older managers lack the route.
        let impacts = client.find(&format!("/nodes/{id}/impact")).await?;
        let impacts: Vec<Impact> = impacts.unwrap_or_default();
        if left == 0 {
            let waited = empty_since.get_or_insert_with(Instant::now).elapsed();
            let is_starting = impacts.iter().any(|impact| impact.kind == ImpactKind::Starting);
            if !is_starting || waiter.is_late() || waited >= START_TIMEOUT {
                warnings::print(&impacts);
                println!("{name}: {}", outcome(&impacts));
                return Ok(Some(()));
            }
        } else if waiter.is_late() {
            let why: Explanation = client.get(&format!("/explain/node/{id}")).await?;
            anyhow::bail!(
                "{name} still has {left} tasks; it stays drained\n  {}\n\
                 more: swarmctl node ps {name}",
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
        Ok(None)
    })
    .await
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
