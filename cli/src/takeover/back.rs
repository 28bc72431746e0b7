//! The steps that return a group to the Swarm.

use std::collections::BTreeMap;
use std::time::Instant;

use model::api::{Backup, Service, Task};
use model::object::Volume;
use model::takeover;

use super::api::{self, say, text, until};
use super::host::{Request, Socket};
use super::journal::{InSwarm, Member};
use super::session::Session;
use super::snapshot::{container_of, is_running, is_wanted, live, slots};
use super::steps::Direction;
use super::{containers, homes, specs, strays};

/// Removes services of the new cluster, and waits until their containers have ended.
async fn remove_services(session: &Session, is_meant: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let all: Vec<Service> = session.cluster.get("/services").await?;
    let meant: Vec<&str> =
        all.iter().filter(|it| is_meant(&it.spec.name)).map(|it| &*it.id).collect();
    // The tasks of a removed service could not be watched, and one of them may be about to start.
    for id in &meant {
        api::update_service(&session.cluster, id, |now| {
            let mut spec = specs::stopped(now);
            spec.labels.retain(|key, _| !key.starts_with("swarmctl."));
            Some(spec)
        })
        .await?;
    }
    let node_of = |id: &str| session.journal.hosts.get(id).and_then(|it| it.node.as_deref());
    until(session.limit, async || {
        let tasks = api::tasks(&session.cluster, &meant).await?;
        let is_starting = |it: &Task| {
            !super::snapshot::has_ended(it)
                && it.status.state != "running"
                && session.links.keys().any(|id| node_of(id) == Some(&it.node_id))
        };
        Ok(tasks.iter().any(is_starting).then(|| "a task has yet to be called off".to_owned()))
    })
    .await?;
    for id in &meant {
        api::remove(&session.cluster, &format!("/services/{id}")).await?;
    }
    let is_writer = |node: &str, labels: &serde_json::Value| {
        node_of(node) == Some(text(&labels["com.docker.swarm.node.id"]))
            && is_meant(text(&labels["com.docker.swarm.service.name"]))
    };
    until(session.limit, async || session.find_writer(is_writer).await).await
}

pub async fn remove_added(session: &Session) -> anyhow::Result<()> {
    let journal = &session.journal;
    let begun = journal.groups.iter().take(journal.progress.groups());
    let returning: Vec<&str> = begun.flat_map(|it| &it.services).map(Member::name).collect();
    remove_services(session, |name| !returning.contains(&name)).await
}

/// The Swarm's nodes on which the service's slots have run, or have their data now.
pub async fn current_homes(
    session: &Session,
    member: &Member,
    records: &[Volume],
) -> anyhow::Result<BTreeMap<u64, String>> {
    let (journal, mut found) = (&session.journal, member.homes.clone());
    let moved = api::service(&session.cluster, member.name()).await?;
    if let Some(service) = moved.filter(|it| !specs::is_stopped(&it.spec)) {
        let tasks = api::tasks(&session.cluster, &[&service.id]).await?;
        let slots = slots(&tasks, &service.id).into_iter();
        for (slot, task) in slots.filter(|(_, it)| container_of(it).is_some()) {
            let host = journal.hosts.iter().find(|(_, it)| it.node.as_ref() == Some(&task.node_id));
            // A node that only the new cluster's labels or constraints allow is no way back.
            let host = host.filter(|(id, _)| {
                homes::objection(journal, &session.snapshot, member, id).is_none()
            });
            found.extend(host.map(|(id, _)| (slot, id.clone())));
        }
    }
    found.extend(homes::of_data(journal, member, records));
    Ok(found)
}

pub async fn relocate(session: &mut Session, group: usize) -> anyhow::Result<()> {
    // Nobody has moved the data of a group that did not come up. The records may be of older copies.
    let records = match session.journal.progress.direction {
        Direction::Back => session.cluster.get::<Backup>("/backup").await?.volumes,
        _ => Vec::new(),
    };
    let mut members = session.journal.groups[group].services.clone();
    for member in &mut members {
        let old = api::service(&session.swarm, &member.id).await?;
        if old.is_some_and(|it| specs::is_stopped(&it.spec)) {
            member.in_swarm = InSwarm::Stopped;
        }
        member.homes = current_homes(session, member, &records).await?;
        let before = member.homes.len();
        member.homes.retain(|_, node| session.journal.hosts.contains_key(node));
        // Swarm may have no other node for the tasks of one that was given up.
        member.running = member.running.saturating_sub(before - member.homes.len());
    }
    session.journal.groups[group].services = members;
    containers::locate(session, group, Socket::Agent).await
}

pub async fn remove(session: &mut Session, group: usize) -> anyhow::Result<()> {
    session.pause_began = Some(Instant::now());
    say("  stopping in the new cluster");
    let members = &session.journal.groups[group].services;
    remove_services(session, |name| members.iter().any(|it| it.name() == name)).await?;
    containers::disconnect(session, group, Socket::Agent).await?;
    session.await_release(group, "bridge").await
}

pub async fn start_in_swarm(session: &mut Session, group: usize) -> anyhow::Result<()> {
    say("  starting in the Swarm");
    for member in &mut session.journal.groups[group].services {
        if member.in_swarm == InSwarm::Stopped {
            member.in_swarm = InSwarm::Returned;
        }
    }
    session.save()?;
    // As on the way here, the next step reports a failure.
    let _ = containers::connect(session, group, Socket::Engine).await;
    strays::stop(session, group).await?;
    let group = &session.journal.groups[group];
    for member in group.members(InSwarm::Untouched) {
        unname_volumes(session, member).await?;
    }
    let mut members: Vec<Member> = group.members(InSwarm::Returned).cloned().collect();
    members.retain(|it| session.snapshot.has_service(&it.id));
    let placed = place(session, &members).await;
    session.pause_nodes(|_| true).await?;
    placed?;
    for member in &members {
        let spec = member.pinned(&session.journal);
        api::update_service(&session.swarm, &member.id, |_| Some(spec.clone())).await?;
    }
    Ok(())
}

/// Swarm replaces no task whose node meets the new constraints.
pub async fn unpin(session: &Session) -> anyhow::Result<()> {
    let members = || session.journal.members().filter(|it| it.in_swarm == InSwarm::Returned);
    // Twice, so that `docker service rollback` returns to no spec of the takeover.
    for member in members().chain(members()) {
        api::update_service(&session.swarm, &member.id, |now| {
            let mut spec = now.clone();
            if let Some(placement) = &mut spec.task_template.placement {
                placement.constraints.retain(|it| !it.starts_with(takeover::PIN));
            }
            Some(spec)
        })
        .await?;
    }
    Ok(())
}

/// For a service that was never stopped.
async fn unname_volumes(session: &Session, member: &Member) -> anyhow::Result<()> {
    for it in &member.anonymous {
        if let Some(link) = session.links.get(&it.node)
            && link.ask::<Option<u64>>(Request::Inode(it.volume.clone())).await?.is_some()
        {
            let from = member.volume_name(&session.journal.salt, &it.target, Some(it.slot));
            link.move_data(&from, &it.volume, it.inode).await?;
        }
    }
    Ok(())
}

/// Swarm does not know where data is. So each slot is added while only its node takes tasks.
async fn place(session: &mut Session, members: &[Member]) -> anyhow::Result<()> {
    let salt = session.journal.salt.clone();
    let mut rounds: BTreeMap<(u64, &str), Vec<&Member>> = BTreeMap::new();
    for member in members.iter().filter(|it| it.is_tied_to_nodes()) {
        let count = takeover::count(&member.returned(&salt)).unwrap_or(0);
        let now = api::service(&session.swarm, &member.id).await?;
        let is_placed = now.is_some_and(|it| {
            !specs::is_stopped(&it.spec) && takeover::count(&it.spec) == Some(count)
        });
        for (slot, node) in member.homes.range(..=count).filter(|_| !is_placed) {
            rounds.entry((*slot, node)).or_default().push(member);
        }
    }
    for ((slot, node), members) in rounds {
        session.pause_nodes(|it| it == node).await?;
        let with = |member: &Member, count| {
            let mut spec = member.pinned(&session.journal);
            takeover::set_count(&mut spec, count);
            spec
        };
        for member in &members {
            api::update_service(&session.swarm, &member.id, |now| {
                (specs::is_stopped(now) || takeover::count(now) < Some(slot))
                    .then(|| with(member, slot))
            })
            .await?;
        }
        let mut open = members;
        let assigned = until(session.limit, async || {
            let tasks = api::tasks(&session.swarm, &Vec::from_iter(open.iter().map(|it| &*it.id))).await?;
            let is_placed = |it: &Task| it.slot == slot && !it.node_id.is_empty() && is_wanted(it);
            open.retain(|member| !tasks.iter().any(|it| it.service_id == member.id && is_placed(it)));
            Ok(open.first().map(|it| format!("Swarm does not place {}.{slot} on {}, which has its data (`docker service ps {0}`)", it.name(), session.journal.host_name(node))))
        })
        .await;
        // Or they would start elsewhere, with empty volumes.
        for member in open {
            api::update_service(&session.swarm, &member.id, |_| Some(with(member, slot - 1)))
                .await?;
        }
        assigned?;
    }
    Ok(())
}

/// A service may use up its `max_attempts` while what it needs is still starting. It gets a new start
/// once the others run, unless its replicas could then swap their nodes.
async fn revive(session: &Session, group: usize) -> anyhow::Result<()> {
    let members = || session.journal.groups[group].members(InSwarm::Returned);
    let limited = Vec::from_iter(members().filter(|it| {
        let policy = it.original.task_template.restart_policy.as_ref();
        it.running > 0
            && policy.is_some_and(|it| it.max_attempts > Some(0))
            && (it.homes.len() < 2 || !it.is_tied_to_nodes())
    }));
    if limited.is_empty() {
        return Ok(());
    }
    let mut tasks: Vec<Task> = Vec::new();
    let others_run = until(session.limit, async || {
        tasks = session.swarm.get("/tasks").await?;
        let starting = members().find(|member| {
            let is_new = |it: &Task| it.service_id == member.id && it.desired_state != "remove";
            if member.running > 0 && !tasks.iter().any(is_new) {
                return session.snapshot.has_service(&member.id);
            }
            let count =
                |test: fn(&Task) -> bool| live(&tasks, &member.id).filter(|it| test(it)).count();
            count(is_running) < member.running.min(count(|_| true))
        });
        Ok(starting.map(|it| format!("{} is starting", it.name())))
    });
    others_run.await?;
    for member in limited {
        let has_failed = |it: &Task| it.service_id == member.id && it.status.state == "failed";
        if live(&tasks, &member.id).count() < member.running && tasks.iter().any(has_failed) {
            say(&format!("  {} has used up its attempts; starting it again", member.name()));
            api::update_service(&session.swarm, &member.id, |now| {
                let mut spec = now.clone();
                spec.task_template.force_update += 1;
                Some(spec)
            })
            .await?;
        }
    }
    Ok(())
}

pub async fn await_swarm_start(session: &mut Session, group: usize) -> anyhow::Result<()> {
    let (swarm, journal) = (session.swarm.clone(), session.journal.clone());
    let started = async {
        revive(session, group).await?;
        session.await_tasks(Socket::Engine, group).await?;
        anyhow::Ok(strays::find(&swarm, &journal).await?.first().map(|it| it.0))
    };
    let strayed = tokio::select! {
        outcome = started => outcome?,
        group = strays::watch(&swarm, &journal) => Some(group),
    };
    if let Some(group) = strayed {
        session.journal.progress.repeat_return(group);
        return Ok(());
    }
    // On the way back it stays pinned until no other group has to pause.
    if journal.progress.direction == Direction::Forward {
        unpin(session).await?;
    }
    let mut found = Vec::new();
    let tasks: Vec<Task> = session.swarm.get("/tasks").await?;
    let members = journal.groups[group].services.iter();
    for member in members.filter(|it| it.in_swarm == InSwarm::Returned || !it.claimed.is_empty()) {
        let name = member.name();
        if !member.anonymous.is_empty() {
            say(&format!(
                "  {name} mounts its anonymous volumes by name; the next `docker stack deploy` gives it empty ones"
            ));
        }
        let own = strays::of(&journal, member, &tasks).into_iter();
        found.extend(own.map(|it| format!("{it}; give it a constraint")));
    }
    containers::connect(session, group, Socket::Engine).await?;
    let journal = &mut session.journal;
    journal.strays.extend(found);
    if journal.progress.direction == Direction::Forward {
        journal.groups[group].services.iter_mut().for_each(|it| it.settle(&journal.salt));
        journal.paused.clear();
    }
    Ok(())
}
