//! Encryption as an operator uses it, on a manager and a worker.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough on two busy cores.
const SOON: Duration = Duration::from_secs(90);

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn swarmctl(cluster: &TestCluster, line: &str) -> Result<String> {
    cluster.swarmctl("m1", &words(line))
}

/// Asks the worker's task through the manager.
fn ask(cluster: &TestCluster, port: u16) -> Result<()> {
    let answer = http("GET", &cluster.address("m1", port), "/health", None)?;
    ensure!(answer.status == 200, "{answer:?}");
    Ok(())
}

fn serve_on_worker(cluster: &TestCluster, name: &str, flags: &str, port: u16) -> Result<()> {
    let line = format!(
        "service create -d --no-resolve-image --name {name} --constraint node.role==worker \
         {flags} -p {port}:8080 {PROBE} serve"
    );
    cluster.docker("m1", &words(&line))?;
    eventually(name, SOON, || ask(cluster, port));
    Ok(())
}

fn close_on_worker(cluster: &TestCluster, port: u16) {
    let rules = format!(
        "table ip closed {{ chain input {{ type filter hook input priority 0; \
         iifname eth0 meta l4proto {{ tcp, udp }} th dport {port} drop; }}; }}"
    );
    cluster.exec("w1", &["nft", &rules]);
}

/// No request may fail during the change.
fn under_load(cluster: &TestCluster, change: impl FnOnce() -> Result<()>) -> Result<()> {
    std::thread::scope(|scope| {
        let (_running, stopped) = mpsc::channel::<()>();
        scope.spawn(move || {
            while stopped.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout)
            {
                ask(cluster, 8091).expect("an answer");
            }
        });
        change()
    })
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn running_cluster_is_encrypted_after_its_check_and_loses_no_request() -> Result<()> {
        let cluster = &TestCluster::up("encrypt", 1, 1);
        cluster.load_probe();
        serve_on_worker(cluster, "web", "", 8091)?;
        let key = || swarmctl(cluster, "node inspect w1 --format {{.Encryption.PublicKey}}");

        under_load(cluster, || {
            close_on_worker(cluster, 4788);
            let refusal =
                swarmctl(cluster, "network encryption enable").expect_err("closed").to_string();
            for text in ["between m1 and w1", "ufw allow 4787:4788/udp", "not turned on"] {
                ensure!(refusal.contains(text), "{refusal}");
            }
            cluster.exec("w1", &words("nft delete table ip closed"));
            ensure!(swarmctl(cluster, "network encryption enable")?.contains("All traffic"));
            close_on_worker(cluster, 4789);
            cluster.docker("m1", &words("swarm update --task-history-limit 3"))?;
            cluster.run(&words("restart agent w1"));
            let old = key()?;
            ensure!(swarmctl(cluster, "network encryption rotate")?.contains("All traffic"));
            ensure!(key()? != old);
            Ok(())
        })?;
        let paths = swarmctl(cluster, "network encryption status w1")?;
        ensure!(paths.contains("direct") && paths.contains("1370"), "{paths}");

        swarmctl(cluster, "network create --opt encrypted secret")?;
        let left = swarmctl(cluster, "network encryption disable")?;
        ensure!(left.contains("Only these networks are encrypted: secret"), "{left}");
        serve_on_worker(cluster, "vault", "--network secret", 8092)?;
        let doctor = String::from_utf8(cluster.output(&words("exec w1 swarmctl doctor")).stdout)?;
        ensure!(doctor.contains("WireGuard: m1 directly at"), "{doctor}");
        Ok(())
    }
}
