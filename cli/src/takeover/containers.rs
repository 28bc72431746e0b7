//! Moves plain containers between Swarm's networks and ours. They keep running.

use serde_json::{Value, json};

use super::api::{items, text};
use super::host::Socket;
use super::journal::Attachment;
use super::session::Session;

/// The id of a network on the side that this socket serves, and its name.
async fn network<'a>(
    session: &'a Session,
    side: Socket,
    id: &str,
) -> anyhow::Result<Option<(String, &'a str)>> {
    let Some(spec) = session.journal.networks.get(id).filter(|it| it.attachable) else {
        return Ok(None);
    };
    if let Socket::Engine = side {
        return Ok(Some((id.to_owned(), &spec.name)));
    }
    let all: Value = session.cluster.get("/networks").await?;
    let own =
        items(&all).find(|it| it["Name"] == spec.name && it["Scope"] == "swarm" && it["Id"] != id);
    Ok(own.map(|it| (text(&it["Id"]).to_owned(), &*spec.name)))
}

/// A container that has never run knows its network only by name.
fn endpoint<'a>(
    container: &'a Value,
    side: Socket,
    id: &str,
    name: &str,
) -> Option<(&'a String, &'a Value)> {
    container["NetworkSettings"]["Networks"].as_object()?.iter().find(|(key, it)| {
        let is_named = text(&it["NetworkID"]).is_empty() && (*key == name || *key == id);
        it["NetworkID"] == id || (is_named && matches!(side, Socket::Engine))
    })
}

/// Adds those on one side's networks to the journal, also stopped ones.
pub async fn locate(session: &mut Session, group: usize, side: Socket) -> anyhow::Result<()> {
    let mut found = session.journal.groups[group].containers.clone();
    for in_swarm in &session.journal.groups[group].networks {
        let Some((id, name)) = network(session, side, in_swarm).await? else { continue };
        for (node, link) in &session.links {
            let all = link.get(Socket::Engine, "/containers/json?all=1").await?;
            for listed in
                items(&all).filter(|it| it["Labels"]["com.docker.swarm.task.id"].is_null())
            {
                let container = text(&listed["Id"]).to_owned();
                let details = link.get(side, &format!("/containers/{container}/json")).await?;
                let Some((_, old)) = endpoint(&details, side, &id, name) else { continue };
                let mut endpoint = json!({"Aliases": old["Aliases"]});
                // An address can only have been asked for in a subnet that was.
                if session.journal.networks[in_swarm].ipam.is_some() {
                    endpoint["IPAMConfig"] =
                        json!({"IPv4Address": text(&old["IPAMConfig"]["IPv4Address"])});
                }
                if !found.iter().any(|it| it.container == container && it.network == *in_swarm) {
                    found.push(Attachment {
                        node: node.clone(),
                        container,
                        network: in_swarm.clone(),
                        endpoint,
                    });
                }
            }
        }
    }
    session.journal.groups[group].containers = found;
    Ok(())
}

pub async fn disconnect(session: &Session, group: usize, side: Socket) -> anyhow::Result<()> {
    for it in &session.journal.groups[group].containers {
        set(session, it, side, false).await?;
    }
    Ok(())
}

/// Tries all of them, and fails at the end.
pub async fn connect(session: &Session, group: usize, side: Socket) -> anyhow::Result<()> {
    let mut problems = Vec::new();
    for it in &session.journal.groups[group].containers {
        if let Err(error) = set(session, it, side, true).await {
            problems.push(format!("cannot connect container {:.12}: {error:#}", it.container));
        }
    }
    anyhow::ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}

async fn set(
    session: &Session,
    it: &Attachment,
    side: Socket,
    is_wanted: bool,
) -> anyhow::Result<()> {
    let (Some(link), Some((id, name))) =
        (session.links.get(&it.node), network(session, side, &it.network).await?)
    else {
        return Ok(());
    };
    let details = link.get(side, &format!("/containers/{}/json", it.container)).await?;
    let is_running = details["State"]["Running"] == true;
    match endpoint(&details, side, &id, name) {
        None if is_wanted && !details.is_null() => {
            // The engine files the endpoint under the word by which it was connected.
            let body = json!({"Container": it.container, "EndpointConfig": it.endpoint});
            link.post(side, &format!("/networks/{name}/connect"), body).await
        }
        Some((key, _)) if !is_wanted => {
            let network = if is_running || matches!(side, Socket::Agent) { &id } else { key };
            link.post(
                side,
                &format!("/networks/{network}/disconnect"),
                json!({"Container": it.container, "Force": !is_running}),
            )
            .await
        }
        _ => Ok(()),
    }
}
