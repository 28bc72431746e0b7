//! Finds out whether a container that the engine calls running has started its program.

use agent_core::net::gate::{WAIT_TIMEOUT, has_started};
use jiff::Timestamp;
use serde_json::Value;

use super::compat::Gates;
use super::http::UnixEndpoint;

/// Whether the gate still holds the program, or has exited and the engine has not noticed yet.
/// Where the container's processes are not visible, the engine's word counts.
pub async fn holds(engine: &UnixEndpoint, document: &Value) -> bool {
    let Some(pid) = first_process(document, Timestamp::now()) else { return false };
    let read = |file| std::fs::read(format!("/proc/{pid}/{file}"));
    let runs =
        read("comm").is_ok_and(|comm| has_started(&comm, &read("cmdline").unwrap_or_default()));
    !runs && shares_pid_namespace(engine).await
}

/// The first process of a running container whose gate cannot have timed out yet.
fn first_process(document: &Value, now: Timestamp) -> Option<i64> {
    let mounts = document.pointer("/HostConfig/Mounts")?.as_array()?;
    let started: Timestamp = document.pointer("/State/StartedAt")?.as_str()?.parse().ok()?;
    let is_young = now.duration_since(started).unsigned_abs() < WAIT_TIMEOUT * 2;
    let pid = document.pointer("/State/Pid")?.as_i64()?;
    (pid > 0 && is_young && mounts.iter().any(Gates::is_mount)).then_some(pid)
}

/// Whether the engine's process IDs are those of this process's `/proc`.
async fn shares_pid_namespace(engine: &UnixEndpoint) -> bool {
    let Ok(stream) = tokio::net::UnixStream::connect(engine.socket()).await else { return false };
    let Some(pid) = stream.peer_cred().ok().and_then(|peer| peer.pid()) else { return false };
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
    ids.is_some_and(|ids| ids.split_whitespace().count() == 1)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn container(source: &str, pid: i64, started: Timestamp) -> Value {
        json!({
            "HostConfig": {"Mounts": [{"Source": source, "Target": "/sbin/docker-init"}]},
            "State": {"Pid": pid, "StartedAt": started.to_string()},
        })
    }

    #[test]
    fn only_young_running_containers_with_our_gate_are_checked() {
        let now = Timestamp::now();
        let long_ago = now - WAIT_TIMEOUT * 3;
        assert_eq!(first_process(&container("/lib/container-gate", 7, now), now), Some(7));
        assert_eq!(first_process(&container("/lib/container-init", 7, now), now), Some(7));
        assert_eq!(first_process(&container("/bin/tini", 7, now), now), None);
        assert_eq!(first_process(&container("/lib/container-gate", 0, now), now), None);
        assert_eq!(first_process(&container("/lib/container-gate", 7, long_ago), now), None);
    }

    #[tokio::test]
    async fn a_process_that_is_gone_has_not_started_unless_the_engine_is_not_visible() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = UnixEndpoint::new(folder.path().join("docker.sock"));
        let gated = |pid| container("/lib/container-gate", pid, Timestamp::now());
        let gone = gated(i64::from(i32::MAX));
        assert!(!holds(&engine, &gone).await);
        let _listener = tokio::net::UnixListener::bind(engine.socket()).expect("bound");
        assert!(holds(&engine, &gone).await);
        assert!(!holds(&engine, &gated(i64::from(std::process::id()))).await);
    }
}
