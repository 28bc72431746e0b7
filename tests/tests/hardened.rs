//! Hosts whose engine gives containers users of their own: secrets can be read, and tasks find each other.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

const STACK: &str = "\
services:
  peer:
    image: PROBE
    command: [serve, --port, '8000']
    hostname: 'peer{{.Task.Slot}}'
    secrets: [{source: word, mode: 0400}]
    stop_grace_period: 1s
    deploy: {replicas: 2}
secrets:
  word: {file: word.txt}
";

mod on_real_hosts {
    use super::*;

    #[test]
    fn tasks_read_their_secrets_and_find_each_other_by_host_name() {
        let flags =
            ["--managers", "1", "--workers", "1", "--engine-flags", "--userns-remap=default"];
        let cluster = TestCluster::with("hardened", &flags);
        cluster.load_probe();
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::write(directory.path().join("word.txt"), "open sesame").expect("a file");
        let file = directory.path().join("compose.yml");
        std::fs::write(&file, STACK.replace("PROBE", PROBE)).expect("a file");
        let file = file.display().to_string();
        cluster
            .swarmctl("m1", &["deploy", "ring", "--verify=0s", "-c", &file])
            .expect("it deploys");
        let running = cluster.running("m1", "ring_peer").expect("tasks");
        assert_eq!(running.len(), 2, "{running:?}");
        for (task, _) in &running {
            let probe = |arguments: [&str; 2]| {
                let command = ["exec", task, "/bin/probe", arguments[0], arguments[1]];
                cluster.swarmctl("m1", &command)
            };
            assert_eq!(probe(["cat", "/run/secrets/word"]).expect("it is read"), "open sesame");
            for name in ["peer1", "peer2"] {
                eventually(&format!("{task} finds {name}"), SOON, || {
                    let addresses = probe(["resolve", name])?;
                    ensure!(addresses.lines().count() == 1, "{addresses}");
                    Ok(())
                });
            }
        }
    }
}
