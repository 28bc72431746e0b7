//! Keeps replicas with their data while services return to the Swarm.
//!
//! Constraints apply to a whole service, so Swarm may put the successor of a failed task on the node
//! of another replica. It waits there for its restart delay, in which its service is stopped again.

use std::time::Duration;

use model::api::Task;
use transport::backoff::Backoff;

use super::api::{self, say, until};
use super::journal::{InSwarm, Journal, Member};
use super::session::Session;
use super::snapshot::{has_ended, live};
use super::specs;
use crate::client::Client;

const WATCH_INTERVAL: Duration = Duration::from_millis(300);
pub const PAUSES: Backoff = Backoff::new(Duration::from_secs(2), Duration::MAX);

/// Describes each task of the service that Swarm has put apart from its data.
pub fn of(journal: &Journal, member: &Member, tasks: &[Task]) -> Vec<String> {
    let spec = member.returned(&journal.salt);
    let has_data =
        spec.task_template.mounts().any(|it| it.is_writable_data() || it.is_local_volume());
    let placed = live(tasks, &member.id)
        .filter(|it| has_data && !it.node_id.is_empty() && it.desired_state != "remove");
    let found = placed.filter_map(|task| {
        let home = member.homes.get(&task.slot).filter(|it| **it != task.node_id)?;
        Some(format!(
            "Swarm has put {}.{} on {}, but its data is on {}",
            member.name(),
            task.slot,
            journal.host_name(&task.node_id),
            journal.host_name(home)
        ))
    });
    found.collect()
}

/// The services that have returned and have a stray, each with its group and a description. The pause
/// of one group can make a service of another fail.
pub async fn find<'a>(
    swarm: &Client,
    journal: &'a Journal,
) -> anyhow::Result<Vec<(usize, &'a Member, String)>> {
    let (tasks, mut found): (Vec<Task>, _) = (swarm.get("/tasks").await?, Vec::new());
    for (index, group) in journal.groups.iter().enumerate() {
        let returned = group.members(InSwarm::Returned).filter(|it| it.running > 0);
        found.extend(returned.filter_map(|it| Some((index, it, of(journal, it, &tasks).pop()?))));
    }
    Ok(found)
}

/// Waits for a stray, and returns its group.
pub async fn watch(swarm: &Client, journal: &Journal) -> usize {
    loop {
        if let Ok([(group, ..), ..]) = find(swarm, journal).await.as_deref() {
            return *group;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Stops the group's services that have strays, and gives what they depend on time to start.
pub async fn stop(session: &mut Session, group: usize) -> anyhow::Result<()> {
    let mut found = find(&session.swarm, &session.journal).await?;
    found.retain(|it| it.0 == group);
    let Some((_, first, _)) = found.first() else { return Ok(()) };
    for (_, member, what) in &found {
        say(&format!("  {what}; starting that service again"));
        api::update_service(&session.swarm, &member.id, |it| Some(specs::stopped(it))).await?;
    }
    let ids = Vec::from_iter(found.iter().map(|it| &*it.1.id));
    until(session.limit, async || {
        let tasks = api::tasks(&session.swarm, &ids).await?;
        let may_run = |it: &Task| !has_ended(it) && !it.node_id.is_empty();
        Ok(tasks.iter().any(may_run).then(|| "its tasks have yet to stop".to_owned()))
    })
    .await?;
    let (pause, name) = (session.stray_pauses.next_delay(), first.name());
    anyhow::ensure!(pause < session.limit, "the tasks of {name} keep failing, so it is stopped");
    tokio::time::sleep(pause).await;
    Ok(())
}
