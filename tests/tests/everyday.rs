//! The commands of every day, against tasks on another host: `status`, `stats`, `logs`, `cp`,
//! `port-forward`, `events`.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::{PROBE, program};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(120);

fn run(cluster: &TestCluster, line: &str) -> anyhow::Result<String> {
    cluster.swarmctl("m1", &line.split(' ').collect::<Vec<_>>())
}

fn files_go_there_and_back(cluster: &TestCluster) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    let copy = |line: &str| {
        run(cluster, &format!("cp {}", line.replace('~', &folder.path().display().to_string())))
    };
    let content: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
    fs::create_dir_all(path("site/sub")).expect("a folder");
    fs::write(path("site/sub/a"), &content).expect("a file");
    for (there, back, result) in [
        ("~/site web:/new", "web:/new ~/renamed", "renamed/sub/a"),
        ("~/site web.1:/new", "web.1:/new/site ~/renamed", "renamed/site/sub/a"),
        ("~/site/sub/. web:/new", "web:/new/. ~/renamed", "renamed/a"),
        ("~/site/sub/a web:/b", "web:/b ~/c", "c"),
    ] {
        copy(there).and_then(|_| copy(back)).expect("copied");
        assert!(fs::read(path(result)).expect(result) == content, "{result}");
    }
    for (line, message) in [
        ("web:/none ~", "web.1 has no file or directory /none"),
        ("~/c web:/none/c", "has no directory /none/"),
    ] {
        let error = copy(line).expect_err(line).to_string();
        assert!(error.contains(message), "{error}");
    }
}

fn an_unpublished_port_is_reached(cluster: &TestCluster) {
    eventually("the task listens", TIMEOUT, || {
        run(cluster, "service exec web /bin/probe get http://127.0.0.1:8080/")
    });
    let mut command = cluster.client(&program("swarmctl"), "m1", &["port-forward", "web", ":8080"]);
    let mut child = command.stdout(Stdio::piped()).spawn().expect("it starts");
    let line = BufReader::new(child.stdout.take().expect("piped")).lines().next();
    let line = line.and_then(Result::ok).unwrap_or_default();
    let response = http("GET", line.split(' ').nth(1).unwrap_or(""), "/bytes?n=1000000", None);
    child.kill().and_then(|()| child.wait()).expect("it ends");
    assert_eq!(response.expect("a response").body.len(), 1_000_000);
}

/// The engine sends each line by itself, and the merge leaves most logs unread for a while.
fn long_logs_arrive_whole(cluster: &TestCluster) {
    let lines = vec!["GET /index.html 200"; 3_000].join("\n");
    let job =
        "service create --no-resolve-image --constraint node.hostname==w1 --mode replicated-job";
    for options in ["--name chatty --replicas 6", "--name mute --log-driver none"] {
        let create = format!("{job} {options} {PROBE} echo");
        let words: Vec<&str> = create.split(' ').chain([&*lines]).collect();
        cluster.swarmctl("m1", &words).expect("it completes");
    }
    assert_eq!(run(cluster, "logs chatty").expect("a log").lines().count(), 18_000);
    let output = cluster.client(&program("swarmctl"), "m1", &["logs", "mute"]).output();
    let why = String::from_utf8_lossy(&output.expect("it runs").stderr).into_owned();
    assert!(why.contains("logging driver does not support reading"), "{why}");
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_task_on_another_host_is_measured_reached_and_remembered() {
        let cluster = TestCluster::up("daily", 1, 1);
        cluster.load_probe();
        let create = "service create --no-resolve-image --constraint node.hostname==w1";
        run(&cluster, &format!("{create} --verify 0s --name web {PROBE} serve")).expect("it runs");
        run(&cluster, &format!("{create} --detach --name typo {PROBE} serv")).expect("accepted");
        files_go_there_and_back(&cluster);
        an_unpublished_port_is_reached(&cluster);
        long_logs_arrive_whole(&cluster);
        eventually("the crash loop, with its log", TIMEOUT, || {
            let text = run(&cluster, "status").unwrap_or_else(|error| error.to_string());
            ensure!(
                text.contains("Crashing: exit code 2 (on w1)") && text.contains("| Usage: probe"),
                "{text}"
            );
            Ok(())
        });
        eventually("the task's usage", TIMEOUT, || {
            let stats: Value = serde_json::from_str(&run(&cluster, "stats web.1 --format json")?)?;
            let figures = [&stats[0]["Tasks"][0]["Used"], &stats[0]["History"]["Points"][0]];
            ensure!(figures.iter().all(|used| used["Memory"].as_f64() > Some(0.0)), "{stats}");
            Ok(())
        });

        let events = "events --since 1h --kind service";
        let before = run(&cluster, events).expect("a history");
        assert!(before.contains("service web created (by ") && before.contains("@m1)"), "{before}");
        cluster.run(&["kill", "m1"]);
        cluster.run(&["start", "m1"]);
        assert_eq!(eventually("the manager is back", TIMEOUT, || run(&cluster, events)), before);
    }
}
