//! Finds SQLite files that tasks of the Swarm mount alone. The write-ahead log of such a file is in the
//! container, which the Swarm deletes as it stops it.

use futures_util::future::try_join_all;
use model::api::Task;
use model::spec::Mount;

use super::api::items;
use super::findings::Findings;
use super::host::Socket;
use super::session::Session;
use super::snapshot::{container_of, is_started};

pub async fn check(session: &Session) -> anyhow::Result<Findings> {
    let tasks = Vec::from_iter(session.snapshot.tasks.iter().filter(|it| is_started(it)));
    let name = |task: &Task| {
        let member = session.journal.members().find(|it| it.id == task.service_id);
        member.map_or("", |it| it.name())
    };
    let logged = try_join_all(tasks.iter().map(|it| with_log(session, it))).await?;
    let mut found = Findings::default();
    for (task, mounts) in tasks.iter().zip(logged) {
        for Mount { source, .. } in mounts {
            let (own, host) = (name(task), session.journal.host_name(&task.node_id));
            let what = format!(
                "the last commits to {source} on {host} are inside of its container, and end with that unless the program closes the database as it stops. To keep them, stop its writes, and run `PRAGMA wal_checkpoint(TRUNCATE)` in the container"
            );
            found.lose("journal", own, what);
            let others = tasks.iter().filter(|it| it.id != task.id && it.node_id == task.node_id);
            let sharing = others.filter(|it| written(it).any(|other| other.source == *source));
            found.obstacles.extend(sharing.map(|it| {
                format!(
                    "{own} and {} both mount {source} on {host}, an SQLite file in WAL mode that two containers cannot share; mount its directory instead, or mount it read-only in one",
                    name(it)
                )
            }));
        }
    }
    Ok(found)
}

fn written(task: &Task) -> impl Iterator<Item = &Mount> {
    task.spec.mounts().filter(|it| it.r#type == "bind" && it.is_writable_data())
}

/// The task's mounts that have a write-ahead log beside them.
async fn with_log<'a>(session: &Session, task: &'a Task) -> anyhow::Result<Vec<&'a Mount>> {
    let place = container_of(task).zip(session.links.get(&task.node_id));
    let Some((container, link)) = place.filter(|_| written(task).next().is_some()) else {
        return Ok(Vec::new());
    };
    let changes = link.get(Socket::Engine, &format!("/containers/{container}/changes")).await?;
    let has_log =
        |it: &&Mount| items(&changes).any(|new| new["Path"] == format!("{}-wal", it.target));
    Ok(written(task).filter(has_log).collect())
}
