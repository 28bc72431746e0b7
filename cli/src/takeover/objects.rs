//! Copies networks, secrets and configs, and checks that the new cluster accepts every service.

use std::collections::BTreeMap;

use anyhow::Context as _;
use model::api::{Backup, BackupService, RestoreReply, Secret};
use model::spec::{Availability, Role, SecretSpec};
use serde_json::Value;

use super::api::{say, text};
use super::helpers::Place;
use super::host::Request;
use super::link::Link;
use super::session::Session;
use crate::client::Client;

pub async fn copy(session: &mut Session) -> anyhow::Result<()> {
    say("Copying networks, secrets and configs");
    let Session { cluster, journal, snapshot, .. } = &*session;
    let there: Backup = cluster.get("/backup").await?;
    for spec in
        journal.networks.values().filter(|it| there.networks.iter().all(|old| old.name != it.name))
    {
        create(cluster, "network", &spec.name, spec).await?;
    }
    for config in snapshot.configs.iter().filter(|it| journal.files.contains(&it.id)) {
        if there.configs.iter().all(|old| old.name != config.spec.name) {
            create(cluster, "config", &config.spec.name, &config.spec).await?;
        }
    }
    let mut secrets = Vec::from_iter(&snapshot.secrets);
    secrets.retain(|it| {
        journal.files.contains(&it.id) && there.secrets.iter().all(|old| old.name != it.spec.name)
    });
    if !secrets.is_empty() {
        let reader =
            reader(session, secrets.iter().map(|it| (&*it.id, &*it.spec.name)).collect()).await?;
        for secret in secrets {
            let data = reader.ask(Request::Secret(secret.id.clone())).await?;
            let spec = SecretSpec { data, ..secret.spec.clone() };
            create(cluster, "secret", &spec.name, &spec).await?;
        }
    }
    let mut trial: Backup = cluster.get("/backup").await?;
    let specs = journal.members().filter_map(|it| it.moved(&journal.salt));
    trial.services = specs.map(|spec| BackupService { spec, registry_auth: None }).collect();
    let reply =
        cluster.post::<_, RestoreReply>("/backup?dryRun=true&replace=true&jobs=true", &trial).await;
    for warning in
        reply.context("the new cluster would refuse services, so none was stopped")?.warnings
    {
        say(&format!("  warning: {warning}"));
    }
    session.journal.secrets = secret_ids(&session.cluster).await?;
    Ok(())
}

/// By name. A secret's value never changes, so another id may mean another value.
pub async fn secret_ids(cluster: &Client) -> anyhow::Result<BTreeMap<String, String>> {
    let all: Vec<Secret> = cluster.get("/secrets").await?;
    Ok(all.into_iter().map(|it| (it.spec.name, it.id)).collect())
}

/// Swarm gives secrets only to tasks, in a tmpfs. A manager has them all anyway, so it is preferred.
async fn reader(session: &Session, secrets: Vec<(&str, &str)>) -> anyhow::Result<Link> {
    let Session { snapshot, journal, .. } = session;
    let mut nodes =
        Vec::from_iter(snapshot.nodes.iter().filter(|it| journal.hosts.contains_key(&it.id)));
    nodes.retain(|it| it.spec.availability == Availability::Active);
    nodes.sort_by_key(|it| (it.id != snapshot.local, it.spec.role != Role::Manager));
    let mut failure = anyhow::anyhow!("no node is active");
    for node in nodes {
        let name = &node.description.hostname;
        let present =
            session.link(&node.id)?.get(super::host::Socket::Engine, "/images/json").await?;
        // Swarm pulls no image that is named by its id.
        let mut images = Vec::from_iter(present.get(0).map(|it| text(&it["Id"]).to_owned()));
        images.extend(session.images_for(node, &[]));
        if node.spec.role != Role::Manager {
            say(&format!(
                "  no manager can run a task, so the secrets pass through the memory of {name}"
            ));
        }
        let place = Place { node: &node.id, name, images, secrets: secrets.clone() };
        match session.helpers.start(&place).await {
            Ok((link, _)) => return Ok(link),
            Err(error) => failure = error,
        }
    }
    Err(failure.context("cannot read the secrets"))
}

async fn create(
    cluster: &Client,
    kind: &str,
    name: &str,
    spec: &(impl serde::Serialize + Sync),
) -> anyhow::Result<Value> {
    cluster.post(&format!("/{kind}s/create"), spec).await.with_context(|| format!("{kind} {name}"))
}
