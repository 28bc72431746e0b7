//! Finds the writes that would end with a task of the Swarm: the write-ahead log of an SQLite file that
//! is mounted alone, which lies in the container, and the memory of a Redis that gets no stop signal.

use futures_util::future::try_join_all;
use model::api::Task;
use model::exclusive::saves_on_exit;
use model::spec::Mount;
use serde_json::Value;

use super::api::{items, text};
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
    for task in tasks.iter().filter(|it| saves_on_exit(&it.spec)) {
        let Some((container, link)) = container_of(task).zip(session.links.get(&task.node_id))
        else {
            continue;
        };
        if is_behind_shell(
            &link.get(Socket::Engine, &format!("/containers/{container}/top")).await?,
        ) {
            let what = "a shell has started its Redis, and may not pass the stop signal on. Redis then loses all since its last save. To keep that, stop its writes, and run `redis-cli save` in the container";
            found.lose("memory", name(task), what);
        }
    }
    Ok(found)
}

/// `top` is the engine's list of a container's processes, as from `ps -ef`.
fn is_behind_shell(top: &Value) -> bool {
    let field = |row: &Value, title: &str| {
        let column = items(&top["Titles"]).position(|it| it == title);
        column.map_or("", |at| text(&row[at])).to_owned()
    };
    let runs = |row: &Value, programs: &[&str]| {
        let command = field(row, "CMD");
        let program = command.split(' ').next().and_then(|it| it.rsplit('/').next());
        program.is_some_and(|it| programs.contains(&it))
    };
    let all = || items(&top["Processes"]);
    all().filter(|it| runs(it, &["redis-server", "valkey-server", "keydb-server"])).any(|server| {
        all().any(|it| {
            field(it, "PID") == field(server, "PPID") && runs(it, &["sh", "ash", "bash", "dash"])
        })
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shell_keeps_the_signal_from_redis() {
        for (parent, is_behind) in [("/bin/sh /start.sh", true), ("/sbin/docker-init -- sh", false)]
        {
            let rows = [["7", "1", parent], ["8", "7", "redis-server *:6379"]];
            let top = serde_json::json!({"Titles": ["PID", "PPID", "CMD"], "Processes": rows});
            assert_eq!(is_behind_shell(&top), is_behind, "{parent}");
        }
    }
}
