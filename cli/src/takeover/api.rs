//! Calls and waits that are the same for the Swarm and for the new cluster.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::{Duration, Instant};

use model::NodeId;
use model::api::{Node, Service, ServiceRelease, Task};
use model::spec::{NodeSpec, ServiceSpec};
use serde_json::Value;
use transport::backoff::Backoff;

use super::specs;
use crate::client::{CallError, Client};

/// Short, because services are down meanwhile.
const POLL: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
const REMINDER: Duration = Duration::from_secs(15);
/// Outlasts an election.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

/// Prints progress. A terminal that is gone must not end a move.
pub fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", output::strip_escapes(text));
}

/// Fails with all of the problems, if there are any.
pub fn ensure_none(problems: &[String]) -> anyhow::Result<()> {
    if problems.is_empty() { Ok(()) } else { Err(anyhow::anyhow!(problems.join("\n"))) }
}

/// Repeats `look` until it names nothing to wait for.
pub async fn until(
    limit: Duration,
    mut look: impl AsyncFnMut() -> anyhow::Result<Option<String>>,
) -> anyhow::Result<()> {
    let (began, mut backoff, mut reminder) = (Instant::now(), POLL, REMINDER);
    loop {
        let open = match look().await {
            Ok(None) => return Ok(()),
            Ok(Some(open)) => open,
            Err(error) if error.downcast_ref().is_some_and(is_passing) => error.to_string(),
            Err(error) => return Err(error),
        };
        anyhow::ensure!(began.elapsed() < limit, "gave up after {} s: {open}", limit.as_secs());
        if began.elapsed() > reminder {
            say(&format!("  waiting: {open}"));
            reminder *= 2;
        }
        backoff.pause().await;
    }
}

fn is_passing(error: &CallError) -> bool {
    error.is_transient() || error.is(crate::client::DockerError::StaleVersion)
}

/// By id or name, and not by the beginning of an id.
pub async fn service(client: &Client, name: &str) -> anyhow::Result<Option<Service>> {
    let found: Option<Service> = client.find(&format!("/services/{name}")).await?;
    Ok(found.filter(|it| it.id == name || it.spec.name == name))
}

pub async fn tasks(client: &Client, services: &[&str]) -> anyhow::Result<Vec<Task>> {
    let mut all = Vec::new();
    for some in services.chunks(100) {
        let query: Vec<(&str, &str)> = some.iter().map(|it| ("service", *it)).collect();
        all.extend(client.list::<Task>("/tasks", &query).await?);
    }
    Ok(all)
}

/// Writes the spec that `edit` returns, if the service exists. A stop passes the cluster's guards,
/// because the user has accepted what it loses by name.
pub async fn update_service(
    client: &Client,
    name: &str,
    edit: impl Fn(&ServiceSpec) -> Option<ServiceSpec>,
) -> anyhow::Result<()> {
    until(WRITE_TIMEOUT, async || {
        if let Some(old) = service(client, name).await?
            && let Some(spec) = edit(&old.spec)
        {
            let path = format!(
                "/services/{}/update?version={}&acceptDataLoss={}",
                old.id,
                old.version.index,
                specs::is_stopped(&spec)
            );
            client.post::<_, Value>(&path, &spec).await?;
        }
        Ok(None)
    })
    .await
}

/// Lets a service on hold run on these nodes, or without any on all.
pub async fn release_service(
    client: &Client,
    name: &str,
    nodes: BTreeSet<NodeId>,
) -> anyhow::Result<()> {
    let request = ServiceRelease { nodes };
    until(WRITE_TIMEOUT, async || {
        if let Some(held) = service(client, name).await? {
            client.post::<_, Value>(&format!("/services/{}/release", held.id), &request).await?;
        }
        Ok(None)
    })
    .await
}

/// Does nothing if the node has been removed.
pub async fn update_node(
    client: &Client,
    id: &str,
    edit: impl Fn(&mut NodeSpec),
) -> anyhow::Result<()> {
    until(WRITE_TIMEOUT, async || {
        let Some(old) = client.find::<Node>(&format!("/nodes/{id}")).await? else {
            return Ok(None);
        };
        let mut spec = old.spec.clone();
        edit(&mut spec);
        if spec != old.spec {
            let path = format!("/nodes/{id}/update?version={}", old.version.index);
            client.post::<_, Value>(&path, &spec).await?;
        }
        Ok(None)
    })
    .await
}

pub async fn remove(client: &Client, path: &str) -> anyhow::Result<()> {
    match client.delete(path).await {
        Err(error) if error.is_not_found() => Ok(()),
        removed => Ok(removed?),
    }
}

pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
