//! Moves plain containers between Swarm's networks and ours. They keep running.

use serde_json::{Value, json};

use super::api::{ensure_none, items, text};
use super::findings::Findings;
use super::host::Socket;
use super::journal::Attachment;
use super::session::Session;

/// An attachable network on both sides.
struct Network<'a> {
    name: &'a str,
    in_swarm: &'a str,
    /// The name of our bridge on an engine that had Swarm's network at the time.
    second_name: String,
}

impl<'a> Network<'a> {
    async fn find(session: &'a Session, in_swarm: &'a str) -> anyhow::Result<Option<Network<'a>>> {
        let spec = session.journal.networks.get(in_swarm).filter(|it| it.attachable);
        let Some(name) = spec.map(|it| &*it.name) else { return Ok(None) };
        let all: Value = session.cluster.get("/networks").await?;
        let own = items(&all)
            .find(|it| it["Name"] == name && it["Scope"] == "swarm" && it["Id"] != in_swarm);
        let second_name = format!("{name}-{:.8}", own.map_or("", |it| text(&it["Id"])));
        Ok(Some(Network { name, in_swarm, second_name }))
    }

    /// The container's endpoint on the side that this socket serves. It has no id until it has run.
    fn endpoint<'c>(&self, container: &'c Value, side: Socket) -> Option<(&'c String, &'c Value)> {
        container["NetworkSettings"]["Networks"].as_object()?.iter().find(|(key, it)| {
            let (id, has_name) = (text(&it["NetworkID"]), *key == self.name);
            match side {
                Socket::Engine => {
                    id == self.in_swarm || *key == self.in_swarm || (has_name && id.is_empty())
                }
                Socket::Agent => **key == self.second_name || (has_name && id != self.in_swarm),
            }
        })
    }
}

/// Adds those on one side's networks to the journal, also stopped ones.
pub async fn locate(session: &mut Session, group: usize, side: Socket) -> anyhow::Result<()> {
    let mut found = session.journal.groups[group].containers.clone();
    for in_swarm in &session.journal.groups[group].networks {
        let Some(network) = Network::find(session, in_swarm).await? else { continue };
        for (node, link) in &session.links {
            let all = link.get(Socket::Engine, "/containers/json?all=1").await?;
            let plain = items(&all).filter(|it| it["Labels"]["com.docker.swarm.task.id"].is_null());
            for listed in plain {
                let container = text(&listed["Id"]).to_owned();
                let details = link.container(&container).await?;
                let Some((_, old)) = network.endpoint(&details, side) else { continue };
                let mut endpoint = json!({"Aliases": old["Aliases"]});
                // An address can only have been asked for in a subnet that was.
                if session.journal.networks[in_swarm].ipam.is_some() {
                    endpoint["IPAMConfig"] =
                        json!({"IPv4Address": text(&old["IPAMConfig"]["IPv4Address"])});
                }
                if !found.iter().any(|it| it.container == container && it.network == *in_swarm) {
                    let (node, network) = (node.clone(), in_swarm.clone());
                    found.push(Attachment { node, container, network, endpoint });
                }
            }
        }
    }
    session.journal.groups[group].containers = found;
    Ok(())
}

/// An engine that leaves its Swarm empties every attachable network, also the local ones of Compose.
/// Its helper has ended by then, so we cannot connect them again.
pub async fn check_leave(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    for link in session.links.values() {
        let networks = link.get(Socket::Engine, "/networks").await?;
        let running = link.get(Socket::Engine, "/containers/json").await?;
        for network in
            items(&networks).filter(|it| it["Attachable"] == true && it["Scope"] == "local")
        {
            let (name, host) = (text(&network["Name"]), &link.name);
            let members =
                items(&running).filter(|it| !it["NetworkSettings"]["Networks"][name].is_null());
            let members =
                Vec::from_iter(members.map(|it| text(&it["Names"][0]).trim_start_matches('/')));
            if !members.is_empty() {
                let what = format!(
                    "as {host} leaves the Swarm, its engine takes {} off the network {name}, which ends their published ports too. Create them again afterwards, as with `docker compose up -d --force-recreate`, or stop them until then",
                    members.join(", ")
                );
                found.lose("bridge", &format!("{host}/{name}"), what);
            }
        }
    }
    Ok(())
}

pub async fn disconnect(session: &Session, group: usize, side: Socket) -> anyhow::Result<()> {
    set_all(session, group, side, false).await
}

pub async fn connect(session: &Session, group: usize, side: Socket) -> anyhow::Result<()> {
    set_all(session, group, side, true).await
}

/// Tries all of them, and fails at the end.
async fn set_all(
    session: &Session,
    group: usize,
    side: Socket,
    is_wanted: bool,
) -> anyhow::Result<()> {
    let mut problems = Vec::new();
    for it in &session.journal.groups[group].containers {
        if let Err(error) = set(session, it, side, is_wanted).await {
            let id = &it.container;
            problems
                .push(format!("cannot move container {id:.12}; restart or remove it: {error:#}"));
        }
    }
    ensure_none(&problems)
}

async fn set(
    session: &Session,
    it: &Attachment,
    side: Socket,
    is_wanted: bool,
) -> anyhow::Result<()> {
    let id = &it.network;
    let Some(found) = Network::find(session, id).await? else { return Ok(()) };
    let Some(link) = session.links.get(&it.node) else { return Ok(()) };
    let details = link.container(&it.container).await?;
    let is_running = details["State"]["Running"] == true;
    // By the name, the engine might find our bridge. But it cannot disconnect a stopped container that
    // was connected by id.
    let network = if is_running && matches!(side, Socket::Engine) { id } else { found.name };
    match found.endpoint(&details, side) {
        None if is_wanted && !details.is_null() => {
            let body = json!({"Container": it.container, "EndpointConfig": it.endpoint});
            link.post(side, &format!("/networks/{network}/connect"), body).await
        }
        Some((key, _)) if !is_wanted => {
            let network = if is_running || matches!(side, Socket::Agent) { network } else { key };
            let body = json!({"Container": it.container, "Force": !is_running});
            link.post(side, &format!("/networks/{network}/disconnect"), body).await
        }
        _ => Ok(()),
    }
}
