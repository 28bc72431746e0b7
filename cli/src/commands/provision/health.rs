//! Judges whether a node and its cluster are well enough for the next step.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use model::api::{ClusterHealth, ClusterStatus, Node};
use model::spec::Role;
use transport::backoff::Backoff;

use super::facts::Facts;

/// Fails unless the managers see the node as ready, and a manager as caught up.
fn node_is_ready(node: &Node) -> anyhow::Result<()> {
    let name = &node.description.hostname;
    ensure!(node.status.state == "ready", "node {name} is {}", node.status.state);
    if node.spec.role == Role::Manager {
        let status = node.manager_status.as_ref().filter(|it| it.reachability == "reachable");
        ensure!(status.is_some_and(|it| it.behind == 0), "manager {name} is unreachable or behind");
    }
    Ok(())
}

/// What is wrong with each manager that is not ready.
pub(super) fn unready_managers(nodes: &[Node]) -> impl Iterator<Item = anyhow::Error> {
    nodes.iter().filter(|it| it.manager_status.is_some()).filter_map(|it| node_is_ready(it).err())
}

/// Fails unless the host runs its installed programs and is ready, by its own word and the managers'.
pub(super) fn host_is_ready<'a>(host: &Facts, nodes: &'a [Node]) -> anyhow::Result<&'a Node> {
    let agent = host.agent.as_ref().context("its agent does not answer")?;
    ensure!(agent.error.is_empty(), "its agent reports: {}", agent.error);
    ensure!(agent.local_node_state == "active", "its agent is {}", agent.local_node_state);
    let node = host.node(nodes).context("the managers do not know it")?;
    node_is_ready(node)?;
    let version = &node.description.agent_version;
    ensure!(*version == host.program, "the managers still see version {version}");
    Ok(node)
}

/// Services are judged by their tasks alone: a new leader may find old faults in them.
pub(super) fn is_no_worse(before: &ClusterStatus, now: &ClusterStatus) -> anyhow::Result<()> {
    for (what, before, now) in [
        ("managers", before.managers, now.managers),
        ("nodes", before.nodes, now.nodes),
        ("tasks", before.tasks, now.tasks),
    ] {
        let is_worse = now.all.saturating_sub(now.good) > before.all.saturating_sub(before.good);
        ensure!(!is_worse, "only {} of {} {what} are ready", now.good, now.all);
    }
    let [old, new] = [before, now]
        .map(|status| status.problems.iter().filter(|it| it.severity == ClusterHealth::Critical));
    for problem in new.filter(|it| it.kind != "service") {
        let is_old = old.clone().any(|it| it.kind == problem.kind && it.id == problem.id);
        ensure!(is_old, "{}: {}", problem.name, problem.summary);
    }
    Ok(())
}

/// Repeats `attempt` until it succeeds, and otherwise fails with its last error.
pub(super) async fn until<T>(
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let (began, mut backoff) =
        (Instant::now(), Backoff::new(Duration::from_millis(500), Duration::from_secs(4)));
    loop {
        match attempt().await {
            Err(error) if began.elapsed() > limit => {
                bail!("after {} s, {error:#}", limit.as_secs())
            }
            Err(_) => tokio::time::sleep(backoff.next_delay()).await,
            done => return done,
        }
    }
}
