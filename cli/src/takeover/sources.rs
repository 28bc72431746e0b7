//! Asks the hosts for the sources of mounts and for images, which the plan cannot see through the Swarm.

use model::api::{Backup, Task};
use model::spec::TaskSpec;
use model::storage::directory;
use model::takeover;

use super::api::say;
use super::back::current_homes;
use super::findings::Findings;
use super::forward::anonymous_volumes;
use super::homes::objection;
use super::host::{Request, Socket};
use super::journal::InSwarm;
use super::session::Session;
use super::snapshot::{container_of, image_of, is_started, live, may_be_pulled, slots};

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

/// On the way back, the Swarm's specs may name paths and images that the new cluster's no longer do.
pub async fn check_former(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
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
        let is_global = member.original.mode.global.is_some();
        // Swarm tries another node for a task that is not tied to its own.
        let needs = |lacking: Vec<&String>, is_tied: bool| {
            let is_everywhere = lacking.len() == allowed.clone().count();
            let is_home = |id: &String| is_tied && homes.clone().any(|it| it.1 == id);
            let needed = lacking.into_iter().filter(|it| is_global || is_everywhere || is_home(it));
            let names = Vec::from_iter(needed.map(|it| journal.host_name(it)));
            (!names.is_empty()).then(|| names.join(", "))
        };
        for path in paths(&member.original.task_template) {
            let mut lacking = Vec::new();
            for (id, link) in allowed.clone() {
                if !link.ask::<bool>(Request::Exists(path.to_owned())).await? {
                    lacking.push(id);
                }
            }
            found.obstacles.extend(needs(lacking, true).map(|hosts| {
                format!(
                    "{0} mounts {path} in the Swarm, which is missing on {hosts}; put it there, or `docker service rm {0}` in the Swarm",
                    member.name(),
                )
            }));
        }
        let (image, mut lacking) = (image_of(&member.original.task_template), Vec::new());
        for (id, link) in allowed.clone() {
            if link.get(Socket::Engine, &format!("/images/{image}/json")).await?.is_null() {
                lacking.push(id);
            }
        }
        if let Some(hosts) = needs(lacking, member.is_tied_to_nodes())
            && !may_be_pulled(&session.swarm, image).await
        {
            let what = format!(
                "the Swarm would start it with {image}, which is missing on {hosts}, and no registry offers that without a login. Pull or load it there"
            );
            found.lose("image", member.name(), what);
        }
    }
    Ok(())
}

/// Swarm gives a restarted task new anonymous volumes, and the pause of an earlier run may be the cause.
pub async fn check_anonymous(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    for member in session.journal.members().filter(|it| it.in_swarm == InSwarm::Untouched) {
        let (planned, tasks) = (&member.planned_tasks, &session.snapshot.tasks);
        let is_new = |it: &&Task| !planned.is_empty() && !planned.contains(&it.id);
        for task in live(tasks, &member.id).filter(is_new) {
            let place = container_of(task).zip(session.links.get(&task.node_id));
            let Some((container, link)) = place else { continue };
            if let Some((_, target)) = anonymous_volumes(&link.container(container).await?).first()
            {
                let what = format!(
                    "Swarm has restarted it since the plan, with a new anonymous volume at {target}. The earlier one exists only as long as its ended container (`docker service ps {}`); copy what you need from there",
                    member.name()
                );
                found.lose("volume", member.name(), what);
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
