//! Finds the volumes that several hosts have, while Swarm has no task left to tell which copy is
//! current. Swarm lists no other host's volumes, so the plan could not.

use super::api::say;
use super::findings::Findings;
use super::host::Request;
use super::journal::InSwarm;
use super::session::Session;
use super::snapshot::{container_of, is_running, slots};

/// Whatever mounts such a volume waits for the user's choice, so none of that may be running.
pub async fn check(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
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
                    && tasks.iter().any(|it| it.service_id == other.id && is_running(it))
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
