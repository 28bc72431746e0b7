//! Supervision of a fake manager.

use super::*;

/// A fake manager that records its arguments and then runs the script.
fn orchestrator(home: &Path, script: &str) -> Orchestrator {
    let program = home.join("orchestrator");
    let text = format!("#!/bin/sh\necho \"$@\" >> {}/runs\n{script}\n", home.display());
    // In a child: a file that is open here while another test forks could not be executed.
    let write = ["-c", r#"printf %s "$0" >"$1" && chmod +x "$1""#, &text];
    let written = std::process::Command::new("sh").args(write).arg(&program).status();
    assert!(written.expect("a shell").success());
    Orchestrator {
        program,
        data_dir: home.join("data"),
        listen: "127.0.0.1:2377".parse().expect("an address"),
        advertise: "127.0.0.1:2377".into(),
        api_socket: home.join("manager.sock"),
        log_format: LogFormat::Text,
        traces: None,
        peers: Vec::new(),
    }
}

async fn runs(home: &Path, wanted: usize) -> String {
    loop {
        let text = std::fs::read_to_string(home.join("runs")).unwrap_or_default();
        if text.lines().count() >= wanted {
            return text;
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn supervised_process_restarts_until_stopped() {
    let home = tempfile::tempdir().expect("a directory");
    let script = format!("[ $(wc -l < {0}/runs) -ge 2 ] && exec sleep 60", home.path().display());
    let orchestrator = orchestrator(home.path(), &script);
    let stop = CancellationToken::new();
    let keeping = tokio::spawn(orchestrator.clone().keep(None, stop.clone()));
    let text = runs(home.path(), 2).await;
    assert!(text.contains("--advertise-addr 127.0.0.1:2377"), "{text}");
    stop.cancel();
    keeping.await.expect("ends");
    assert_eq!(orchestrator.left_running(), None);
}

#[tokio::test]
async fn surviving_process_is_adopted_after_agent_restart() {
    let home = tempfile::tempdir().expect("a directory");
    let orchestrator = orchestrator(home.path(), "exec sleep 60");
    let (child, process) = orchestrator.spawn(&mut orchestrator.command()).expect("started");
    runs(home.path(), 1).await;
    let process = process.expect("it lives");
    assert_eq!(orchestrator.left_running(), Some(process));
    let stop = CancellationToken::new();
    let keeping = tokio::spawn(orchestrator.clone().keep(None, stop.clone()));
    // Reaps it when it ends, as the init of the host would.
    let reaping = tokio::spawn(async move {
        let mut child = child;
        child.wait().await
    });
    stop.cancel();
    keeping.await.expect("ends");
    reaping.await.expect("reaped").expect("a status");
    assert!(!process.lives());
    assert_eq!(runs(home.path(), 1).await.lines().count(), 1, "no second one was started");
}

#[test]
fn a_pid_of_an_earlier_boot_is_not_adopted() {
    let home = tempfile::tempdir().expect("a directory");
    let orchestrator = orchestrator(home.path(), "");
    let own = Process::of(Pid::this().as_raw()).expect("this process");
    for (boot, adopted) in [("", Some(own)), (r#","boot_id":"earlier""#, None)] {
        let text = format!(r#"{{"pid":{},"started":{}{boot}}}"#, own.pid, own.started);
        disk::write(&orchestrator.pid_file(), text.as_bytes(), Care::Quick).expect("written");
        assert_eq!(orchestrator.left_running(), adopted);
    }
}

#[tokio::test]
async fn manager_leftovers_are_removed_after_crash() {
    let home = tempfile::tempdir().expect("a directory");
    let orchestrator = orchestrator(home.path(), "exec sleep 60");
    std::fs::create_dir_all(orchestrator.folder()).expect("created");
    let (mut child, process) = orchestrator.spawn(&mut orchestrator.command()).expect("started");
    runs(home.path(), 1).await;
    // Reaps it when it ends, as the init of the host would.
    let reaping = tokio::spawn(async move { child.wait().await });
    orchestrator.remove().await;
    reaping.await.expect("reaped").expect("a status");
    assert!(!process.expect("it lived").lives());
    assert!(!orchestrator.folder().exists());
    assert!(!orchestrator.pid_file().exists());
    orchestrator.remove().await;
}

#[tokio::test]
async fn a_new_cluster_that_fails_says_why_and_leaves_nothing() {
    let home = tempfile::tempdir().expect("a directory");
    let script = "mkdir -p \"$2/manager\"; echo 'address in use' >&2; exit 1";
    let orchestrator = orchestrator(home.path(), script);
    let error = orchestrator.bootstrap(Path::new("start.json")).await;
    let text = error.err().expect("it fails").to_string();
    assert_eq!(text, "the manager ended at once: address in use");
    assert!(!orchestrator.folder().exists());
}
