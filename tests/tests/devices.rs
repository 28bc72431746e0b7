//! Generic resources and devices of stock engines reach the tasks that ask for them, and a removed stack
//! is waited for until nothing of it runs.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// Agents poll their engine once a minute.
const DESCRIBED: Duration = Duration::from_secs(90);
const SOON: Duration = Duration::from_secs(60);

/// A device that every host has, under a name in the container device interface.
const CDI: &str = r#"{"cdiVersion": "0.5.0", "kind": "fake.example/null", "devices": [
    {"name": "one", "containerEdits": {"deviceNodes": [{"path": "/dev/fake", "hostPath": "/dev/null"}]}}]}"#;

const DEAF: &str = "\
services:
  deaf:
    image: PROBE
    pull_policy: never
    command: [ignore-term]
    stop_grace_period: 5s
    deploy: {replicas: 2}
  once:
    image: PROBE
    pull_policy: never
    command: [echo, done]
    deploy: {restart_policy: {condition: none}}
";

const ON_GPUS: &str = "\
services:
  web:
    image: PROBE
    pull_policy: never
    command: [sleep]
    environment: {ROUND: '1'}
    deploy:
      replicas: 4
      update_config: {monitor: 1s}
      resources:
        reservations:
          generic_resources: [{discrete_resource_spec: {kind: NVIDIA-GPU, value: 1}}]
";

const WITH_DEVICE: &str = "\
services:
  web:
    image: PROBE
    pull_policy: never
    command: [sleep]
    devices: ['fake.example/null=one']
    deploy: {replicas: 2}
";

/// Deploys a stack of images that every host has: no registry is asked for them.
fn deploy(cluster: &TestCluster, directory: &Path, stack: &str, flags: &[&str]) {
    let file = directory.join("compose.yml");
    std::fs::write(&file, stack.replace("PROBE", PROBE)).expect("a file");
    let file = file.display().to_string();
    let command = ["deploy", "shop", "--resolve-image", "never", "-c", &file];
    cluster.swarmctl("m1", &[&command, flags].concat()).expect("it is deployed");
}

/// The containers that run on a host, according to its engine.
fn containers(cluster: &TestCluster, host: &str) -> Vec<String> {
    let listed = cluster.engine(host, &["ps", "--format", "{{.Names}}"]).expect("an engine");
    listed.lines().map(str::to_owned).collect()
}

/// Host and GPU of every container that runs.
fn gpus(cluster: &TestCluster) -> Result<BTreeSet<(&'static str, String)>> {
    let mut held = BTreeSet::new();
    for host in ["m1", "w1"] {
        for name in containers(cluster, host) {
            let variables = cluster
                .engine(host, &["inspect", "--format", "{{join .Config.Env \" \"}}", &name])?;
            let gpu = variables
                .split_whitespace()
                .find_map(|variable| variable.strip_prefix("DOCKER_RESOURCE_NVIDIA-GPU="))
                .with_context(|| format!("{name} has no GPU: {variables}"))?;
            ensure!(held.insert((host, gpu.to_owned())), "{host} gave {gpu} to two containers");
        }
    }
    Ok(held)
}

fn every_gpu_is_held_once(cluster: &TestCluster) {
    eventually("four tasks hold the four GPUs", SOON, || {
        let running = cluster.running("m1", "shop_web")?;
        ensure!(running.len() == 4, "{running:?}");
        let held = gpus(cluster)?;
        ensure!(held.len() == 4, "{held:?}");
        Ok(())
    });
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn named_resources_are_placed_counted_and_held_by_one_task_each() {
        let directory = tempfile::tempdir().expect("a directory");
        let flag = |name: &str| format!("--node-generic-resource=NVIDIA-GPU={name}");
        let flags = [flag("UUID1"), flag("UUID2")].join(" ");
        let cluster = TestCluster::with("gpus", &["--workers", "1", "--engine-flags", &flags]);
        cluster.load_probe();
        let format = "{{json .Description.Resources.GenericResources}}";
        let shown = cluster.docker("m1", &["node", "inspect", "--format", format, "w1"]);
        assert!(shown.expect("a node").contains(r#"{"Kind":"NVIDIA-GPU","Value":"UUID2"}"#));
        deploy(&cluster, directory.path(), ON_GPUS, &["--verify", "0s"]);
        every_gpu_is_held_once(&cluster);

        cluster.run(&["restart", "agent", "w1", "--kill"]);
        let again = ON_GPUS.replace("'1'", "'2'");
        deploy(&cluster, directory.path(), &again, &["--verify", "0s"]);
        every_gpu_is_held_once(&cluster);

        let more = again.replace("replicas: 4", "replicas: 5");
        deploy(&cluster, directory.path(), &more, &["--detach"]);
        eventually("the fifth waits", SOON, || {
            let tasks = cluster.docker("m1", &["service", "ps", "--no-trunc", "shop_web"])?;
            ensure!(tasks.contains("insufficient resources on 2 nodes"), "{tasks}");
            Ok(())
        });
        every_gpu_is_held_once(&cluster);
    }

    #[test]
    fn a_requested_device_leads_to_its_host_and_a_removed_stack_is_waited_for() {
        let directory = tempfile::tempdir().expect("a directory");
        let cluster = TestCluster::up("devices", 1, 1);
        cluster.load_probe();
        for docker in [true, false] {
            deploy(&cluster, directory.path(), DEAF, &["--verify", "0s"]);
            let remove = ["stack", "rm", "--detach=false", "shop"];
            let removed = if docker {
                cluster.docker("m1", &remove)
            } else {
                cluster.swarmctl("m1", &remove)
            };
            removed.expect("it is removed");
            for host in ["m1", "w1"] {
                assert_eq!(containers(&cluster, host), [""; 0], "by docker: {docker}");
            }
        }

        let made = format!("mkdir -p /etc/cdi && echo '{CDI}' > /etc/cdi/fake.json");
        cluster.exec("w1", &["sh", "-c", &made]);
        let info = cluster.engine("w1", &["info", "--format", "{{json .}}"]).expect("an engine");
        if !info.contains("fake.example/null=one") {
            test_kit::skip("this engine does not list CDI devices");
            return;
        }
        deploy(&cluster, directory.path(), WITH_DEVICE, &["--detach"]);
        eventually("both run where the device is", DESCRIBED, || {
            let running = cluster.running("m1", "shop_web")?;
            ensure!(
                running.len() == 2 && running.iter().all(|(_, node)| node == "w1"),
                "{running:?}"
            );
            Ok(())
        });
        let (task, _) = cluster.running("m1", "shop_web").expect("tasks").remove(0);
        let read = cluster.swarmctl("m1", &["exec", &task, "/bin/probe", "cat", "/dev/fake"]);
        assert_eq!(read.expect("it is in the container"), "");
    }
}
