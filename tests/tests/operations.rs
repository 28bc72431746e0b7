//! Day-to-day operation of a stack: a returned host is used again, yesterday's file is deployed
//! again, a removed stack too, and a backup brings everything back on other hosts.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

const STACK: &str = "\
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    environment: {COLOUR: red}
    ports: ['8090:8000']
    secrets: [word]
    stop_grace_period: 1s
    deploy: {replicas: 3, update_config: {parallelism: 0, monitor: 1s}}
secrets:
  word: {file: word.txt}
";

fn write(directory: &Path, text: &str) -> String {
    std::fs::write(directory.join("word.txt"), "open sesame").expect("a file");
    let file = directory.join("compose.yml");
    std::fs::write(&file, text.replace("PROBE", PROBE)).expect("a file");
    file.display().to_string()
}

/// The nodes on which the three tasks run.
fn nodes(cluster: &TestCluster) -> Result<BTreeSet<String>> {
    let running = cluster.running("m1", "shop_web")?;
    ensure!(running.len() == 3, "{running:?}");
    Ok(running.into_iter().map(|(_, node)| node).collect())
}

/// The desired environment of the service's containers.
fn environment(cluster: &TestCluster) -> String {
    let format = "{{.Spec.TaskTemplate.ContainerSpec.Env}}";
    let shown = cluster.docker("m1", &["service", "inspect", "--format", format, "shop_web"]);
    shown.expect("the service").trim().to_owned()
}

fn reads_its_secret(cluster: &TestCluster) {
    let running = cluster.running("m1", "shop_web").expect("tasks");
    let (task, _) = running.first().expect("one that runs");
    let cat = ["exec", task, "/bin/probe", "cat", "/run/secrets/word"];
    assert_eq!(cluster.swarmctl("m1", &cat).expect("it can be read"), "open sesame");
}

fn answers(cluster: &TestCluster) {
    eventually("the published port answers", SOON, || {
        let answer = http("GET", &cluster.address("m1", 8090), "/", None)?;
        ensure!(answer.status == 200, "{answer:?}");
        Ok(())
    });
}

/// Its container ignores the signal that is to stop it.
const SLOW_TO_STOP: &str = "\
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    stop_signal: SIGWINCH
    stop_grace_period: 8s
    networks: [back]
    deploy:
      placement: {constraints: [node.hostname == w1]}
      restart_policy: {condition: on-failure, max_attempts: 3}
networks:
  back:
";

/// Built here; there is no registry that has it.
const BUILT: &str = "\
services:
  web:
    build: {context: ., dockerfile_inline: \"FROM PROBE\\nENV COLOUR=red\\n\"}
    command: [serve, --port, '8000']
    deploy: {mode: global, update_config: {monitor: 1s}}
";

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_stack_that_is_removed_and_deployed_again_at_once_runs() {
        let cluster = TestCluster::up("again", 1, 1);
        cluster.load_probe();
        // A leftover of `docker compose up` has the same name.
        cluster.engine("w1", &["network", "create", "x_back"]).expect("a bridge network");
        let directory = tempfile::tempdir().expect("a directory");
        let file = write(directory.path(), SLOW_TO_STOP);
        let deploy = ["stack", "deploy", "--detach=true", "-c", &file, "x"];
        let runs = || {
            eventually("its task runs", SOON, || {
                let running = cluster.running("m1", "x_web")?;
                ensure!(running.len() == 1, "{running:?}");
                Ok(())
            });
            let all = ["stack", "ps", "--format", "{{.CurrentState}} {{.Error}}", "x"];
            let tasks = cluster.docker("m1", &all).expect("its tasks");
            assert!(!tasks.contains("ejected") && !tasks.contains("ailed"), "{tasks}");
        };
        cluster.docker("m1", &deploy).expect("it deploys");
        runs();
        for _ in 0..2 {
            cluster.docker("m1", &["stack", "rm", "x"]).expect("it is removed");
            cluster.docker("m1", &deploy).expect("it deploys again");
            runs();
        }
        let bridge = cluster.engine("w1", &["network", "ls", "-q", "--filter", "driver=bridge"]);
        let bridge = bridge.expect("a list");
        assert!(
            bridge.lines().count() >= 2,
            "the bridge network of that name is left alone: {bridge}"
        );
        images_are_built_and_sent_to_the_nodes(&cluster, directory.path());
    }

    fn images_are_built_and_sent_to_the_nodes(cluster: &TestCluster, directory: &Path) {
        let deploy = |text: &str| {
            let file = write(directory, text);
            let command = ["deploy", "built", "-c", &file, "--build"];
            cluster.swarmctl("m1", &command).expect("it is built and deployed")
        };
        let colours = || -> BTreeSet<String> {
            let running = cluster.running("m1", "built_web").expect("tasks");
            assert_eq!(running.len(), 2, "on both nodes: {running:?}");
            let colour = |(_, host): &(String, String)| {
                let filter = "label=com.docker.swarm.service.name=built_web";
                let container = cluster.engine(host, &["ps", "-q", "--filter", filter]);
                let container = container.expect("a container");
                let format = "{{range .Config.Env}}{{println .}}{{end}}";
                let env = cluster.engine(host, &["inspect", "--format", format, container.trim()]);
                let env = env.expect("its environment");
                env.lines().filter_map(|line| line.strip_prefix("COLOUR=")).collect::<String>()
            };
            running.iter().map(colour).collect()
        };
        deploy(BUILT);
        assert_eq!(colours(), BTreeSet::from(["red".to_owned()]));
        let again = deploy(BUILT);
        assert!(again.contains("unchanged service  built_web"), "{again}");
        deploy(&BUILT.replace("red", "blue"));
        assert_eq!(colours(), BTreeSet::from(["blue".to_owned()]));
    }

    #[test]
    fn a_stack_is_spread_again_rolled_back_and_restored_on_other_hosts() {
        let directory = tempfile::tempdir().expect("a directory");
        let backup = directory.path().join("cluster.json");
        let backup = backup.to_str().expect("text");
        {
            let cluster = TestCluster::up("ops", 1, 2);
            cluster.load_probe();
            let file = write(directory.path(), STACK);
            cluster.swarmctl("m1", &["deploy", "shop", "-c", &file]).expect("it deploys");
            a_returned_host_is_used_again(&cluster);
            yesterdays_file_is_deployed_again(&cluster, directory.path());
            cluster.swarmctl("m1", &["backup", backup]).expect("it is written");
        }
        let cluster = TestCluster::up("ops2", 1, 1);
        cluster.load_probe();
        let plan = cluster.swarmctl("m1", &["restore", "--plan", backup]).expect("a plan");
        assert!(plan.contains("shop_web"), "{plan}");
        assert_eq!(cluster.docker("m1", &["service", "ls", "-q"]).expect("a list"), "");
        cluster.swarmctl("m1", &["restore", backup]).expect("it comes back");
        let on = nodes(&cluster).expect("three tasks");
        assert_eq!(on.len(), 2, "{on:?}");
        assert_eq!(environment(&cluster), "[COLOUR=red]");
        reads_its_secret(&cluster);
        answers(&cluster);
        let history = cluster.swarmctl("m1", &["stack", "history", "-q", "shop"]);
        assert_eq!(history.expect("the history came with it").lines().count(), 3);
    }

    fn a_returned_host_is_used_again(cluster: &TestCluster) {
        assert_eq!(nodes(cluster).expect("three tasks").len(), 3, "spread from the beginning");
        cluster.run(&["kill", "w2"]);
        eventually("the others take over", SOON, || {
            let on = nodes(cluster)?;
            ensure!(!on.contains("w2"), "{on:?}");
            Ok(())
        });
        cluster.run(&["start", "w2"]);
        eventually("w2 is back", SOON, || {
            let nodes =
                cluster.docker("m1", &["node", "ls", "--format", "{{.Hostname}} {{.Status}}"])?;
            ensure!(nodes.lines().any(|line| line == "w2 Ready"), "{nodes}");
            Ok(())
        });
        let moves = ["rebalance", "--plan", "--format", "{{.Name}} {{.To}}"];
        let planned = cluster.swarmctl("m1", &moves).expect("a plan");
        assert_eq!(planned.lines().count(), 1, "{planned}");
        assert!(planned.trim().ends_with(" w2"), "{planned}");
        assert_eq!(nodes(cluster).expect("three tasks").len(), 2, "a plan changes nothing");
        cluster.swarmctl("m1", &["rebalance"]).expect("they move");
        assert_eq!(nodes(cluster).expect("three tasks").len(), 3);
        let planned = cluster.swarmctl("m1", &moves).expect("a plan");
        assert_eq!(planned.lines().count(), 0, "{planned}");
    }

    fn yesterdays_file_is_deployed_again(cluster: &TestCluster, directory: &Path) {
        let file = write(directory, &STACK.replace("red", "blue"));
        cluster.swarmctl("m1", &["deploy", "shop", "-c", &file]).expect("it deploys");
        assert_eq!(environment(cluster), "[COLOUR=blue]");
        cluster.swarmctl("m1", &["stack", "rollback", "shop"]).expect("it goes back");
        assert_eq!(environment(cluster), "[COLOUR=red]");
        let history = cluster.swarmctl("m1", &["stack", "history", "-q", "shop"]);
        assert_eq!(history.expect("a history").lines().count(), 3);
        reads_its_secret(cluster);
        answers(cluster);
    }
}
