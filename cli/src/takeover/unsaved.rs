//! Finds the writes that would end with a task: the write-ahead log of an SQLite file that
//! is mounted alone, which lies in the container, and the memory of a Redis that gets no stop signal.

use futures_util::future::try_join_all;
use model::api::{Service, Task};
use model::exclusive::{RedisFile, exclusive_mounts, redis_file, saves_on_exit};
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
    check_memory(session, Socket::Engine, &session.snapshot.tasks, name, &mut found).await?;
    Ok(found)
}

/// The same for the tasks that the way back stops in the new cluster.
pub async fn check_back(session: &Session, found: &mut Findings) -> anyhow::Result<()> {
    // It may be half formed, or half removed.
    let Ok(services) = session.cluster.get::<Vec<Service>>("/services").await else {
        return Ok(());
    };
    let mut tasks: Vec<Task> = session.cluster.get("/tasks").await?;
    for task in &mut tasks {
        let mut hosts = session.journal.hosts.iter();
        let host = hosts.find(|(_, it)| it.node.as_ref() == Some(&task.node_id));
        task.node_id = host.map(|it| it.0.clone()).unwrap_or_default();
    }
    let name = |task: &Task| {
        services.iter().find(|it| it.id == task.service_id).map_or("", |it| &*it.spec.name)
    };
    check_memory(session, Socket::Agent, &tasks, name, found).await
}

/// The `tasks` of either side have the ids that their nodes have in the Swarm.
async fn check_memory<'a>(
    session: &Session,
    side: Socket,
    tasks: &[Task],
    name: impl Fn(&Task) -> &'a str,
    found: &mut Findings,
) -> anyhow::Result<()> {
    let started = || tasks.iter().filter(|it| is_started(it));
    let at_risk = try_join_all(started().map(|it| may_lose_memory(session, side, it))).await?;
    for (task, _) in started().zip(at_risk).filter(|it| it.1) {
        let what = "another program has started its Redis, and may not pass the stop signal on. Without an append-only file, Redis then loses all since its last save. To keep that, stop its writes, and run `redis-cli save` in the container";
        found.lose("memory", name(task), what);
    }
    Ok(())
}

/// A spec shows neither what a script starts nor the volumes of its image.
async fn may_lose_memory(session: &Session, side: Socket, task: &Task) -> anyhow::Result<bool> {
    let place = container_of(task).zip(session.links.get(&task.node_id));
    let has_log = matches!(
        task.spec.container_spec.as_ref().and_then(redis_file),
        Some(RedisFile::AppendOnly(_))
    );
    let Some((container, link)) = place.filter(|_| !has_log) else { return Ok(false) };
    let details = link.container(container).await?;
    if !items(&details["Mounts"]).any(|it| it["RW"] == true && it["Type"] != "tmpfs") {
        return Ok(false);
    }
    // The engine needs `ps` for this, and a container that still runs.
    let top = link.get(Socket::Engine, &format!("/containers/{container}/top")).await;
    let passes_shell =
        matches!(side, Socket::Agent) && exclusive_mounts(&task.spec).next().is_some();
    Ok(top.map_or_else(|_| saves_on_exit(&task.spec), |it| misses_stop_signal(&it, passes_shell)))
}

/// Whether `top`, the engine's list of a container's processes as from `ps -ef`, has such a Redis.
/// An agent `passes_shell`: it signals the children of a first process that is `sh -c`.
fn misses_stop_signal(top: &Value, passes_shell: bool) -> bool {
    const SERVERS: &[&str] = &["redis-server", "valkey-server", "keydb-server"];
    const SUPERVISORS: &[&str] = &["runsv", "s6-supervise", "supervisord"];
    const SHELLS: &[&str] = &["sh", "ash", "dash", "bash"];
    const INITS: &[&str] = &["docker-init", "dumb-init", "tini"];
    let field = |row: &Value, title: &str| {
        let column = items(&top["Titles"]).position(|it| it == title);
        column.map_or("", |at| text(&row[at])).to_owned()
    };
    let runs = |row: &Value, programs: &[&str]| {
        let command = field(row, "CMD");
        let words = command.split(' ').take(if command.contains("python") { 2 } else { 1 });
        words.filter_map(|it| it.rsplit('/').next()).any(|it| programs.contains(&it))
    };
    let all = || items(&top["Processes"]);
    all().filter(|it| runs(it, SERVERS)).any(|server| {
        let id = field(server, "PPID");
        let is_only_child = all().filter(|it| field(it, "PPID") == id).count() == 1;
        all().find(|it| field(it, "PID") == id).is_some_and(|parent| {
            let is_first = all().all(|it| field(it, "PID") != field(parent, "PPID"));
            let is_shell = runs(parent, SHELLS) && field(parent, "CMD").contains("sh -c ");
            !(passes_shell && is_first && is_shell
                || runs(parent, SUPERVISORS)
                || runs(parent, INITS) && is_only_child)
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
    use serde_json::json;

    use super::*;

    #[test]
    fn redis_gets_the_signal_as_the_first_process_or_from_one_that_passes_it_on() {
        let (server, init) = ("redis-server *:6379", "/sbin/docker-init -- sh");
        let shell = "sh -c redis-server | tee log";
        for (commands, misses) in [
            (&[server][..], false),
            (&[init, server], false),
            (&["/usr/bin/python3 /usr/bin/supervisord", "nginx", server], false),
            (&["/bin/sh /start.sh", server], true),
            (&["tail -f /dev/null", server], true),
            (&[shell, server], true),
            (&[init, "tail -f /dev/null", server], true),
        ] {
            let row = |(at, command)| {
                json!([format!("{}", at + 7), if at == 0 { "1" } else { "7" }, command])
            };
            let rows = Vec::from_iter((0..).zip(commands).map(row));
            let top = json!({"Titles": ["PID", "PPID", "CMD"], "Processes": rows});
            assert_eq!(misses_stop_signal(&top, false), misses, "{commands:?}");
            assert_eq!(misses_stop_signal(&top, true), misses && commands[0] != shell);
        }
    }
}
