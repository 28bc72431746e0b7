//! Asks the hosts for the sources of mounts, which the plan cannot see through the Swarm.

use model::api::Backup;
use model::spec::TaskSpec;
use model::storage::directory;
use model::takeover;

use super::api::say;
use super::back::current_homes;
use super::findings::Findings;
use super::homes::objection;
use super::host::Request;
use super::journal::InSwarm;
use super::session::Session;
use super::snapshot::{container_of, is_started, slots};

/// A container outlives the paths that it has mounted. Its successor would start on neither side.
pub async fn check_paths(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    for task in session.snapshot.tasks.iter().filter(|it| is_started(it)) {
        let member = session.journal.members().find(|it| it.id == task.service_id);
        let Some((member, link)) = member.zip(session.links.get(&task.node_id)) else { continue };
        for path in paths(&task.spec) {
            if !link.ask::<bool>(Request::Exists(path.to_owned())).await? {
                found.obstacles.push(format!(
                    "{path} is gone from {}, and {} could not start again; put it back, for example with `docker cp` from its container",
                    link.name,
                    member.name()
                ));
            }
        }
    }
    Ok(())
}

/// On the way back, the Swarm's specs may name paths that the new cluster's no longer do.
pub async fn check_former_paths(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    let (journal, swarm) = (&session.journal, &session.snapshot);
    // The cluster may be half formed, or half removed.
    let records = session.cluster.get::<Backup>("/backup").await.ok().map(|it| it.volumes);
    for member in journal.returning().filter(|it| it.running > 0 && swarm.has_service(&it.id)) {
        let homes = match &records {
            Some(records) => current_homes(session, member, records).await?,
            None => member.homes.clone(),
        };
        let homes = homes.range(..=takeover::count(&member.original).unwrap_or(0));
        let allowed =
            session.links.iter().filter(|it| objection(journal, swarm, member, it.0).is_none());
        for path in paths(&member.original.task_template) {
            let mut lacking = Vec::new();
            for (id, link) in allowed.clone() {
                if !link.ask::<bool>(Request::Exists(path.to_owned())).await? {
                    lacking.push((id, &*link.name));
                }
            }
            if lacking.len() < allowed.clone().count() {
                lacking.retain(|(id, _)| homes.clone().any(|it| it.1 == *id));
            }
            if !lacking.is_empty() {
                found.obstacles.push(format!(
                    "{0} mounts {path} in the Swarm, which is missing on {1}; put it there, or `docker service rm {0}` in the Swarm",
                    member.name(),
                    Vec::from_iter(lacking.iter().map(|it| it.1)).join(", ")
                ));
            }
        }
    }
    Ok(())
}

fn paths(task: &TaskSpec) -> impl Iterator<Item = &str> {
    let all = task.mounts().filter_map(|it| it.host_path());
    all.filter(|it| !it.contains("{{") && directory(it).is_some())
}

/// Finds the volumes that several hosts have, while Swarm has no task left to tell which is current.
/// Whatever mounts one waits for the user's choice, so none of that may be running.
pub async fn check_copies(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    let (journal, tasks) = (&session.journal, &session.snapshot.tasks);
    let has_run = |id: &str| slots(tasks, id).values().any(|it| container_of(it).is_some());
    let (placed, idle): (Vec<_>, Vec<_>) = journal.members().partition(|it| has_run(&it.id));
    for member in idle.into_iter().filter(|it| it.in_swarm != InSwarm::Stopped) {
        let is_known = |volume| placed.iter().any(|it| it.written_volumes().any(|it| it == volume));
        for volume in member.written_volumes().filter(|it| !is_known(*it)) {
            let mut hosts = Vec::new();
            for link in session.links.values() {
                let inode: Option<u64> = link.ask(Request::Inode(volume.clone())).await?;
                hosts.extend(inode.map(|_| link.name.as_str()));
            }
            if hosts.len() < 2 {
                continue;
            }
            let (name, hosts) = (member.name(), hosts.join(", "));
            let reader = journal.members().find(|other| {
                other.original.mode.replicated.is_some()
                    && other.original.task_template.mounts().any(|it| it.source == *volume)
                    && tasks.iter().any(|it| it.service_id == other.id && is_started(it))
            });
            match reader.map(|it| it.name()) {
                Some(reader) => found.obstacles.push(format!(
                    "{volume} has copies on {hosts}, and {reader} would wait until you choose one for {name}; remove the old copies, or start {name} on the host with the current one"
                )),
                None => say(&format!(
                    "  {volume} has copies on {hosts}; before you start {name}, choose one: swarmctl volume use {volume} --node NODE"
                )),
            }
        }
    }
    Ok(())
}
