//! What a container finds when it starts: names, virtual addresses, interfaces.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};

/// Long enough for all starts of a test on two busy cores.
const ALL: Duration = Duration::from_secs(180);

/// Services on w1 that are reached through one network each.
const STACK: &str = "
services:
  web:
    image: swarm-demo/probe:1
    command: [serve]
    networks: [front, middle, back]
    deploy: {placement: {constraints: [node.hostname == w1]}}
  own-mac:
    image: swarm-demo/probe:1
    command: [serve]
    init: true
    mac_address: 02:aa:00:00:00:07
    networks: [front]
    deploy: {placement: {constraints: [node.hostname == w1]}}
networks:
  front: {name: front}
  middle: {name: middle}
  back: {name: back}
";

/// Runs a program in `count` new containers on m1; each must end with exit code 0.
fn each_start(lab: &TestCluster, name: &str, network: &str, count: usize, command: &[&str]) {
    let count_text = count.to_string();
    let create = [
        ["service", "create", "--detach", "--name", name, "--network", network],
        [
            "--mode",
            "replicated-job",
            "--replicas",
            &count_text,
            "--max-concurrent",
            "10",
            "--quiet",
        ],
    ]
    .concat();
    let rest = [
        "--no-resolve-image",
        "--restart-condition",
        "none",
        "--constraint",
        "node.hostname==m1",
        "swarm-demo/probe:1",
    ];
    lab.docker("m1", &[&create[..], &rest, command].concat()).expect("created");
    let states = || -> Result<Vec<String>> {
        let format = "{{.CurrentState}} {{.Error}}";
        let text = lab.docker("m1", &["service", "ps", name, "--no-trunc", "--format", format])?;
        Ok(text.lines().map(str::to_owned).collect())
    };
    eventually("all starts have ended", ALL, || {
        let states = states()?;
        let ended = |state: &&String| {
            ["Complete", "Failed", "Rejected"].iter().any(|end| state.starts_with(end))
        };
        ensure!(states.iter().filter(ended).count() >= count, "{states:#?}");
        Ok(())
    });
    let failed: Vec<String> =
        states().expect("listed").into_iter().filter(|s| !s.starts_with("Complete")).collect();
    let said = lab.docker("m1", &["service", "logs", name]).unwrap_or_default();
    assert!(failed.is_empty(), "{failed:#?}\n{said}");
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn the_first_instruction_of_a_task_reaches_services_on_every_network() {
        let lab = TestCluster::up("starts", 1, 1);
        lab.load_probe();
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("stack.yml");
        std::fs::write(&file, STACK).expect("written");
        let file = file.to_str().expect("text");
        lab.swarmctl("m1", &["deploy", "x", "-c", file]).expect("deploys");

        let ask = |name| ["get", "--timeout-ms", "2000", name];
        each_start(&lab, "front", "front", 40, &ask("http://web:8080"));
        each_start(&lab, "middle", "middle", 3, &ask("http://web:8080"));
        each_start(&lab, "back", "back", 3, &ask("http://web:8080"));
        each_start(&lab, "mac", "front", 3, &ask("http://own-mac:8080"));

        // Programs tell their peers their host name, which is the container's short ID by default.
        let id = lab.exec("w1", &["docker", "ps", "--quiet", "--filter", "name=x_web"]);
        let url = format!("http://{}:8080", id.trim());
        each_start(&lab, "by-id", "front", 1, &ask(&url));

        // A missing program is reported in the engine's wording.
        lab.docker(
            "m1",
            &["service", "create", "--detach", "--name", "typo", "--network", "front"]
                .into_iter()
                .chain(["--no-resolve-image", "--restart-condition", "none", "--entrypoint"])
                .chain(["serv", "swarm-demo/probe:1"])
                .collect::<Vec<_>>(),
        )
        .expect("created");
        eventually("the reason is shown", ALL, || {
            let shown = ["service", "ps", "typo", "--no-trunc", "--format", "{{.Error}}"];
            let error = lab.docker("m1", &shown)?;
            ensure!(error.contains("command not found"), "{error}");
            Ok(())
        });
        // To standard error, where the program would have written.
        let logs = "docker -H unix:///run/swarmctl/docker.sock service logs typo 2>&1";
        let said = lab.exec("m1", &["sh", "-c", logs]);
        assert!(said.contains("exec: \"serv\": executable file not found in $PATH"), "{said}");

        // It never counts as running, so a start-first update keeps the old task.
        for service in ["x_web", "x_own-mac"] {
            let update = ["service", "update", "--detach", "--no-resolve-image", "--update-order"];
            let typo = ["start-first", "--entrypoint", "serv", service];
            lab.docker("m1", &[&update[..], &typo].concat()).expect("updated");
            eventually("the update pauses", ALL, || {
                let shown = ["service", "inspect", service, "--format", "{{.UpdateStatus.State}}"];
                let state = lab.docker("m1", &shown)?;
                ensure!(state.trim() == "paused", "{state}");
                Ok(())
            });
            let shown =
                ["service", "ps", service, "--format", "{{.DesiredState}} {{.CurrentState}}"];
            let tasks = lab.docker("m1", &shown).expect("listed");
            let oldest = tasks.lines().last().unwrap_or("");
            assert!(oldest.starts_with("Running Running"), "{tasks}");
        }
    }
}
