//! Forms the new cluster, and ends one of the two.

use std::net::{IpAddr, SocketAddr};

use futures_util::future::try_join_all;
use model::FeatureLevel;
use model::api::{ClusterInfo, InitRequest, JoinBody, Node, Swarm, UpgradeStatus};
use model::spec::{ClusterSpec, Role};
use model::takeover::SWARM_ID_LABEL;
use serde_json::{Value, json};

use super::api::{self, say, text, until};
use super::host::{Port, Request, Socket, any};
use super::journal::{Host, Ports};
use super::link::Link;
use super::session::Session;

/// The host's id in a cluster of ours.
async fn membership(link: &Link) -> anyhow::Result<Option<String>> {
    let info = link.get(Socket::Agent, "/info").await?;
    Ok((info["Swarm"]["LocalNodeState"] != "inactive")
        .then(|| text(&info["Swarm"]["NodeID"]).to_owned()))
}

/// Finds what would keep the hosts from forming a cluster.
pub async fn check_hosts(session: &Session) -> anyhow::Result<()> {
    let Ports { manager, data, .. } = session.journal.ports;
    let ports = [(data, false), (data, true), (manager, false)]
        .map(|(number, is_udp)| Port { number, is_udp });
    let (mut problems, mut hosts) = (Vec::new(), Vec::new());
    for (id, host) in &session.journal.hosts {
        let (link, address) = (session.link(id)?, host.address.parse::<IpAddr>()?);
        match membership(link).await {
            Ok(None) => {}
            Ok(Some(_)) => problems.push(format!(
                "{} is already in a cluster of swarmctl; run `swarmctl leave` there",
                host.name
            )),
            Err(error) => problems.push(error.to_string()),
        }
        let ports = &ports[..if host.spec.role == Role::Manager { 3 } else { 2 }];
        match link.ask(Request::Listen { ports: ports.to_vec(), is_ipv6: address.is_ipv6() }).await
        {
            Ok(()) => hosts.push((link, address, ports)),
            Err(error) => problems
                .push(format!("{error}; choose another with --manager-port or --data-path-port")),
        }
    }
    // Each tries the managers and one neighbour, so every firewall is passed in both directions.
    let closed = try_join_all(hosts.iter().enumerate().map(async |(own, (link, ..))| {
        let mut closed = Vec::new();
        for (index, (other, address, ports)) in hosts.iter().enumerate() {
            for port in
                ports.iter().filter(|it| it.number == manager || index == (own + 1) % hosts.len())
            {
                if index != own && !link.ask::<bool>(Request::Probe(*address, *port)).await? {
                    closed.push(format!(
                        "{} does not reach {} at {port}; open that port between all hosts",
                        link.name, other.name
                    ));
                }
            }
        }
        anyhow::Ok(closed)
    }));
    problems.extend(closed.await?.concat());
    for link in session.links.values() {
        link.ask::<()>(Request::Listen { ports: Vec::new(), is_ipv6: false }).await?;
    }
    api::ensure_none(&problems)
}

/// Whether this host is in the takeover's cluster. Any other cluster is an error.
pub async fn is_formed(session: &Session) -> anyhow::Result<bool> {
    let local = &session.snapshot.local;
    let Some(node) = membership(session.link(local)?).await? else { return Ok(false) };
    if session.journal.hosts.get(local).is_none_or(|it| it.node != Some(node)) {
        let cluster: ClusterInfo = session.cluster.get("/swarm").await?;
        anyhow::ensure!(
            cluster.spec.labels.get(SWARM_ID_LABEL) == Some(&session.journal.swarm_id),
            "this host is in a cluster that the takeover has not formed"
        );
    }
    Ok(true)
}

/// Whether the managers can hold a service back. Older ones would start it.
pub async fn has_holds(session: &Session) -> anyhow::Result<bool> {
    let mut upgrade: Option<UpgradeStatus> = None;
    until(session.limit, async || {
        upgrade = session.cluster.find("/swarm/upgrade").await?;
        Ok(None)
    })
    .await?;
    Ok(upgrade.is_some_and(|it| it.level >= FeatureLevel::V4))
}

pub async fn form(session: &mut Session) -> anyhow::Result<()> {
    say("Forming the cluster");
    let (ports, hosts) = (session.journal.ports, session.journal.hosts.clone());
    let addresses = |host: &Host| {
        let own: IpAddr = host.address.parse()?;
        anyhow::Ok(
            [own, any(own.is_ipv6())].map(|it| SocketAddr::new(it, ports.manager).to_string()),
        )
    };
    let [first, listen_addr] = addresses(&hosts[&session.snapshot.local])?;
    let old = &session.snapshot.cluster.spec;
    if !is_formed(session).await? {
        let mut spec = ClusterSpec {
            labels: old.labels.clone(),
            orchestration: old.orchestration.clone(),
            task_defaults: old.task_defaults.clone(),
            ..ClusterSpec::default()
        };
        spec.ca_config.node_cert_expiry = old.ca_config.node_cert_expiry;
        spec.labels.insert(SWARM_ID_LABEL.to_owned(), session.journal.swarm_id.clone());
        let request = InitRequest {
            listen_addr,
            advertise_addr: first.clone(),
            data_path_port: ports.data.into(),
            default_addr_pool: vec![session.journal.address_pool.clone()],
            subnet_size: session.journal.subnet_size,
            auto_lock_managers: old.encryption_config.auto_lock_managers,
            spec,
            ..InitRequest::default()
        };
        session.cluster.post::<_, Value>("/swarm/init", &request).await?;
    }
    if old.encryption_config.auto_lock_managers {
        say(
            "  Managers are locked as in the Swarm, with a new key. Save it now: swarmctl unlock-key",
        );
    }
    let tokens = session.cluster.get::<Swarm>("/swarm").await?.join_tokens;
    for (id, host) in &hosts {
        let (link, is_manager) = (session.link(id)?, host.spec.role == Role::Manager);
        if membership(link).await?.is_none() {
            let [advertise_addr, listen_addr] = addresses(host)?;
            let join_token = if is_manager { &tokens.manager } else { &tokens.worker }.clone();
            let body = JoinBody {
                listen_addr,
                advertise_addr,
                remote_addrs: vec![first.clone()],
                join_token,
                ..JoinBody::default()
            };
            link.post(Socket::Agent, "/swarm/join", json!(body)).await?;
        }
        let mut own = String::new();
        until(session.limit, async || {
            own = membership(link).await?.unwrap_or_default();
            let nodes: Vec<Node> = session.cluster.get("/nodes").await?;
            let votes = |it: &Node| {
                it.manager_status.as_ref().is_some_and(|it| it.reachability == "reachable")
            };
            let mut ready = nodes.iter().filter(|it| it.status.state == "ready");
            let is_ready = ready.any(|it| it.id == own && (!is_manager || votes(it)));
            Ok((!is_ready).then(|| format!("{} is not ready", host.name)))
        })
        .await?;
        api::update_node(&session.cluster, &own, |spec| {
            spec.clone_from(&host.spec);
            spec.labels.insert(SWARM_ID_LABEL.to_owned(), id.clone());
        })
        .await?;
        say(&format!("  {} is a {}", host.name, host.spec.role.name()));
        session.journal.hosts.entry(id.clone()).or_default().node = Some(own);
    }
    Ok(())
}

/// Ends the new cluster, which has no services any more.
pub async fn dissolve(session: &mut Session) -> anyhow::Result<()> {
    if !is_formed(session).await? {
        return Ok(());
    }
    say("Removing the new cluster");
    // An interrupted run may have joined hosts without noting it.
    if session.journal.hosts.values().any(|it| it.node.is_none()) {
        let nodes: Vec<Node> = session.cluster.get("/nodes").await?;
        for (id, link) in &session.links {
            let own = membership(link).await?.filter(|own| nodes.iter().any(|it| it.id == *own));
            session.journal.hosts.entry(id.clone()).or_default().node =
                Some(own.unwrap_or_default());
        }
        session.save()?;
    }
    let mut hosts = Vec::from_iter(&session.journal.hosts);
    hosts.sort_by_key(|(id, host)| (**id == session.snapshot.local, host.spec.role));
    for (id, host) in hosts {
        let link = session.link(id)?;
        if membership(link).await? == host.node {
            link.post(Socket::Agent, "/swarm/leave?force=1", Value::Null).await?;
        }
    }
    Ok(())
}

/// Ends the Swarm. This host goes last, so that an interrupted run still has a manager.
pub async fn leave_swarm(session: &Session) -> anyhow::Result<()> {
    let (swarm, local) = (&session.swarm, &session.snapshot.local);
    let mut managers = Vec::from_iter(&session.snapshot.nodes);
    managers.retain(|it| it.id != *local && it.manager_status.is_some());
    managers.sort_by_key(|it| session.snapshot.is_ready(&it.id));
    for node in managers {
        api::update_node(swarm, &node.id, |it| it.role = Role::Worker).await?;
        until(session.limit, async || {
            let now: Node = swarm.get(&format!("/nodes/{}", node.id)).await?;
            Ok(now
                .manager_status
                .map(|_| format!("{} is still a manager of the Swarm", now.description.hostname)))
        })
        .await?;
    }
    let others = session.links.iter().filter(|(id, _)| *id != local);
    try_join_all(others.map(async |(id, link)| {
        let left = link.post(Socket::Engine, "/swarm/leave?force=1", Value::Null).await;
        // The engine removes the helper before it answers.
        if !link.is_closed() {
            left?;
        }
        until(session.limit, async || {
            let node: Node = swarm.get(&format!("/nodes/{id}")).await?;
            Ok((node.status.state != "down")
                .then(|| format!("the Swarm still lists {}", link.name)))
        })
        .await?;
        say(&format!("{} has left the Swarm", link.name));
        anyhow::Ok(())
    }))
    .await?;
    swarm.post::<_, Value>("/swarm/leave?force=1", &()).await?;
    Ok(())
}
