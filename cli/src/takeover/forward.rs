//! The steps that move a group from the Swarm into the new cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use anyhow::Context as _;
use model::api::{Backup, SlotNode, Task, VolumeClaims};
use model::spec::ServiceSpec;
use model::takeover::{self, FROM_SWARM_LABEL};
use serde_json::{Value, json};

use super::api::{self, items, say, text, until};
use super::host::{Request, Socket};
use super::journal::{AnonymousVolume, InSwarm, Member};
use super::session::Session;
use super::snapshot::{container_of, has_ended, image_of, is_started, live, slots};
use super::{containers, membership, plan, specs};
use crate::client::encoded;
use crate::commands::login::HEADER;

pub async fn locate(session: &mut Session, group: usize) -> anyhow::Result<()> {
    let mut members = session.journal.groups[group].services.clone();
    // One pass without a wait, so that all of it is fresh.
    until(session.limit, async || {
        for member in &mut members {
            if let Some(busy) = locate_tasks(session, member).await? {
                return Ok(Some(busy));
            }
        }
        Ok(None)
    })
    .await?;
    session.journal.groups[group].services = members;
    containers::locate(session, group, Socket::Engine).await
}

/// Returns why it is too early.
async fn locate_tasks(session: &Session, member: &mut Member) -> anyhow::Result<Option<String>> {
    let service = api::service(&session.swarm, &member.id).await?;
    if service.as_ref().is_some_and(|it| specs::is_stopped(&it.spec)) {
        member.in_swarm = InSwarm::Stopped;
        return Ok(None);
    }
    let service = service.filter(|it| !specs::differs(&it.spec, &member.original)).with_context(|| {
        format!("service {} has changed in the Swarm since the plan; undo that, or go back and begin again", member.name())
    })?;
    let tasks = api::tasks(&session.swarm, &[&member.id]).await?;
    if let Some(busy) = plan::busy(&service, &tasks) {
        return Ok(Some(busy));
    }
    // The pause of an earlier group can make tasks end, so those from the start of this run count.
    let mut earlier = Vec::from_iter(live(&session.snapshot.tasks, &member.id));
    earlier.retain(|it| is_started(it) && !specs::is_cron_job(&service.spec));
    let has_completed = plan::has_completed(&service, &tasks);
    anyhow::ensure!(
        !has_completed || earlier.is_empty(),
        "service {0} has ended in the Swarm since this run began. If it should run, `docker service update --force {0}` there",
        member.name()
    );
    member.in_swarm = if has_completed { InSwarm::Completed } else { InSwarm::Untouched };
    member.job_iteration = service.job_status.as_ref().map(|it| it.job_iteration.index);
    member.running = tasks.iter().filter(|it| is_started(it)).count().max(earlier.len());
    let placed: Vec<(u64, &Task)> = if service.spec.mode.replicated.is_some() {
        (1..).zip(slots(&tasks, &member.id).into_values()).collect()
    } else {
        tasks.iter().filter(|it| it.desired_state == "running").map(|it| (0, it)).collect()
    };
    let (known, mut anonymous) = (&member.anonymous, Vec::new());
    member.homes.clear();
    for (slot, now) in placed {
        let first = earlier.iter().copied().find(|it| {
            let is_same_place = it.slot == now.slot && (slot > 0 || it.node_id == now.node_id);
            is_same_place && container_of(it).is_some() && session.links.contains_key(&it.node_id)
        });
        let task = first.unwrap_or(now);
        let Some(container) = container_of(task) else { continue };
        if task.desired_state != "running" && !session.links.contains_key(&task.node_id) {
            continue;
        }
        let (node, link) = (&task.node_id, session.link(&task.node_id)?);
        member.homes.extend((slot > 0).then(|| (slot, node.clone())));
        if has_ended(task) {
            continue;
        }
        let details = link.container(container).await?;
        let volumes = anonymous_volumes(&details);
        if task.id != now.id {
            check_restart(session, member, now, &details).await?;
            if !volumes.is_empty() || *node != now.node_id && member.is_tied_to_nodes() {
                say(&format!(
                    "  Swarm has restarted {} meanwhile; it goes on with its earlier data on {}",
                    member.name(),
                    link.name
                ));
            }
        } else if details.is_null() {
            return Ok(Some(format!("a task of {} is being replaced", member.name())));
        }
        for (volume, target) in volumes {
            let inode = match known.iter().find(|it| it.volume == volume) {
                Some(known) => Some(known.inode),
                None => link.ask(Request::Inode(volume.clone())).await?,
            };
            let Some(inode) = inode else { continue };
            anonymous.push(AnonymousVolume { node: node.clone(), slot, target, volume, inode });
        }
    }
    let mut homes = member.homes.iter();
    anyhow::ensure!(
        homes.all(|(slot, home)| member.claimed.get(slot).is_none_or(|it| it == home)),
        "service {} has changed nodes in the Swarm since the new cluster has noted its data; go back and begin again",
        member.name()
    );
    member.anonymous = anonymous;
    Ok(None)
}

/// The names and targets of a container's anonymous volumes.
pub fn anonymous_volumes(container: &Value) -> Vec<(String, String)> {
    let volumes = items(&container["Mounts"]).filter(|it| it["Type"] == "volume");
    let all = volumes.map(|it| (text(&it["Name"]).to_owned(), text(&it["Destination"]).to_owned()));
    let is_named = |target: &str| {
        items(&container["HostConfig"]["Mounts"]).any(|it| {
            Path::new(text(&it["Target"])) == Path::new(target) && !text(&it["Source"]).is_empty()
        })
    };
    all.filter(|(_, target)| !is_named(target)).collect()
}

/// Swarm keeps only a few ended containers, and deletes the anonymous volumes of the others.
async fn check_restart(
    session: &Session,
    member: &Member,
    now: &Task,
    first_container: &Value,
) -> anyhow::Result<()> {
    let place = container_of(now).zip(session.links.get(&now.node_id));
    let Some((container, link)) = place.filter(|_| first_container.is_null()) else {
        return Ok(());
    };
    let details = link.container(container).await?;
    anonymous_volumes(&details).first().map_or(Ok(()), |(_, target)| {
        Err(anyhow::anyhow!(
            "Swarm has restarted {} since this run began, and has deleted its anonymous volume at {target}",
            member.name()
        ))
    })
}

pub async fn name_volumes(session: &Session, group: usize) -> anyhow::Result<()> {
    for member in &session.journal.groups[group].services {
        for it in &member.anonymous {
            let (name, link) = (member.name(), session.link(&it.node)?);
            let to = member.volume_name(&session.journal.salt, &it.target, Some(it.slot));
            link.post(Socket::Engine, "/volumes/create", json!({"Name": to})).await?;
            link.move_data(&it.volume, &to, it.inode).await?;
            say(&format!("  {} of {name} on {} is now the volume {to}", it.target, link.name));
        }
    }
    forget_earlier_attempt(session, group).await
}

/// A database that had no task in the Swarm then has got a volume of the cluster, which would refuse
/// to start it on the Swarm's later one.
async fn forget_earlier_attempt(session: &Session, group: usize) -> anyhow::Result<()> {
    let members = &session.journal.groups[group].services;
    if members.iter().all(|it| it.anonymous.is_empty()) {
        return Ok(());
    }
    for copy in session.cluster.get::<Backup>("/backup").await?.volumes {
        let Some((owner, path)) = model::anonymous::parse(&copy.name.0) else { continue };
        let mut named = members.iter().filter(|it| it.name() == owner).flat_map(|it| &it.anonymous);
        if !copy.forgotten && named.any(|it| it.target == path) {
            let (name, host) = (&copy.name.0, &copy.hostname);
            let path = format!("/cluster-volumes/forget?name={}&node={}", encoded(name), copy.node);
            session.cluster.post::<_, Value>(&path, &()).await?;
            say(&format!("  what {owner} wrote in an earlier attempt stays in {name} on {host}"));
        }
    }
    Ok(())
}

pub async fn stop_in_swarm(session: &mut Session, group: usize) -> anyhow::Result<()> {
    let members = &mut session.journal.groups[group].services;
    session.pause_began =
        members.iter().all(|it| it.in_swarm != InSwarm::Stopped).then(Instant::now);
    say("  stopping in the Swarm");
    for member in members.iter_mut().filter(|it| it.in_swarm == InSwarm::Untouched) {
        api::update_service(&session.swarm, &member.id, |it| Some(specs::stopped(it))).await?;
        member.in_swarm = InSwarm::Stopped;
    }
    // A failure must keep no service down; `await_start` reports it.
    let _ = containers::disconnect(session, group, Socket::Engine).await;
    Ok(())
}

/// Swarm's word rules out a late start, and that of the engines a container that it has given up on.
pub async fn await_swarm_stop(session: &Session, group: usize) -> anyhow::Result<()> {
    let mut members = Vec::from_iter(&session.journal.groups[group].services);
    members.retain(|it| matches!(it.in_swarm, InSwarm::Stopped | InSwarm::Completed));
    let ids: Vec<&str> = members.iter().map(|it| &*it.id).collect();
    let mut listed = ids.clone();
    listed.retain(|id| session.snapshot.has_service(id));
    until(session.limit, async || {
        let tasks = api::tasks(&session.swarm, &listed).await?;
        let may_run = |it: &&Task| {
            let is_called_off = matches!(&*it.desired_state, "shutdown" | "remove");
            let is_delivered = !matches!(&*it.status.state, "new" | "pending")
                && (session.links.contains_key(&it.node_id)
                    || session.snapshot.is_ready(&it.node_id));
            !has_ended(it) && (is_delivered || !is_called_off)
        };
        if let Some(task) = tasks.iter().find(may_run) {
            let name =
                members.iter().find(|it| it.id == task.service_id).map_or("", |it| it.name());
            let host = session.journal.host_name(&task.node_id);
            return Ok(Some(format!("Swarm's task of {name} on {host} is {}", task.status.state)));
        }
        session
            .find_writer(|_, labels| ids.contains(&text(&labels["com.docker.swarm.service.id"])))
            .await
    })
    .await
}

pub async fn start(session: &Session, group: usize) -> anyhow::Result<()> {
    let Session { cluster, journal, .. } = session;
    if let Some(began) = session.pause_began {
        say(&format!("  stopped after {:.1} s", began.elapsed().as_secs_f64()));
        session.await_release(group, "overlay").await?;
    }
    say("  starting");
    // First, so that no task takes their addresses. The next step reports a failure, so that it keeps
    // no service down.
    let _ = containers::connect(session, group, Socket::Agent).await;
    let members = journal.groups[group].services.iter();
    let members: Vec<_> = members.filter_map(|it| Some((it, it.moved(&journal.salt)?))).collect();
    // No task is placed before the cluster knows where all of the group's data is. Below level 4
    // only constraints can see to that.
    let has_holds = membership::has_holds(session).await?;
    for (member, spec) in &members {
        if api::service(cluster, &spec.name).await?.is_none() {
            let login = session.logins.header(image_of(&spec.task_template));
            let headers = Vec::from_iter(login.as_deref().map(|it| (HEADER, it)));
            let (query, spec) =
                if has_holds { ("?hold=true", spec) } else { ("", &specs::stopped(spec)) };
            let path = format!("/services/create{query}");
            let created = cluster.post_with::<_, Value>(&path, &headers, spec).await;
            created.with_context(|| format!("service {}", spec.name))?;
        }
        if spec.task_template.mounts().any(|it| it.is_writable_data()) {
            let slots = member.homes.iter().filter_map(|(slot, node)| {
                let node_id = journal.hosts.get(node)?.node.as_ref()?.parse().ok()?;
                Some(SlotNode { slot: *slot, node_id })
            });
            let path = format!("/cluster-volumes/claim?service={}", spec.name);
            cluster.post::<_, Value>(&path, &VolumeClaims { slots: slots.collect() }).await?;
        }
    }
    for (member, mut spec) in members {
        let nodes = member.first_nodes(journal);
        if member.running > 0 {
            takeover::constraints(&mut spec).extend(specs::pins(journal, &nodes));
        }
        let started = async {
            let is_placeholder = |it: &ServiceSpec| {
                specs::is_stopped(it) && !it.labels.contains_key(FROM_SWARM_LABEL)
            };
            api::update_service(cluster, member.name(), |now| {
                is_placeholder(now).then(|| spec.clone())
            })
            .await?;
            if has_holds {
                api::release_service(cluster, member.name(), nodes).await?;
            }
            anyhow::Ok(())
        };
        started.await.with_context(|| format!("service {}", member.name()))?;
    }
    Ok(())
}

pub async fn await_start(session: &mut Session, group: usize) -> anyhow::Result<()> {
    session.await_tasks(Socket::Agent, group).await?;
    let has_holds = membership::has_holds(session).await?;
    for member in &session.journal.groups[group].services {
        if has_holds {
            api::release_service(&session.cluster, member.name(), BTreeSet::new()).await?;
        }
        api::update_service(&session.cluster, member.name(), |now| {
            let mut spec = now.clone();
            takeover::constraints(&mut spec).retain(|it| !it.starts_with(takeover::PIN));
            takeover::is_temporary(now).then_some(spec)
        })
        .await?;
    }
    containers::disconnect(session, group, Socket::Engine).await?;
    containers::connect(session, group, Socket::Agent).await
}
