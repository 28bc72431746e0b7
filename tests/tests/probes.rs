//! Probes of real containers: routing by readiness, a crash of the agent, replacement by liveness.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough on two busy cores.
const SOON: Duration = Duration::from_secs(60);

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Runs the test program in a container.
fn inside(cluster: &TestCluster, container: &str, command: &str) -> Result<String> {
    cluster.engine("m1", &words(&format!("exec {container} probe {command}")))
}

/// Waits until DNS, the virtual address and the ingress each lead to so many tasks.
fn expect_routed(cluster: &TestCluster, client: &str, tasks: usize) {
    eventually("the ready tasks are routed", SOON, || {
        let addresses = inside(cluster, client, "resolve tasks.web")?;
        ensure!(addresses.lines().count() == tasks, "{addresses}");
        let answers = inside(cluster, client, "get --times 20 http://web:8080/health")?;
        ensure!(answers.lines().collect::<BTreeSet<_>>().len() == tasks, "{answers}");
        let ask = |_| Ok(http("GET", &cluster.address("m1", 8091), "/health", None)?.body);
        let answers = (0..6).map(ask).collect::<Result<BTreeSet<_>>>()?;
        ensure!(answers.len() == tasks, "{answers:?}");
        ensure!(answers.iter().all(|answer| answer.contains("true")), "{answers:?}");
        Ok(())
    });
}

fn expect_shown(cluster: &TestCluster, command: &str, text: &str) {
    eventually(command, SOON, || {
        // `status` and `explain` also tell a problem by their exit code.
        let shown = cluster.output(&words(&format!("exec m1 swarmctl {command}"))).stdout;
        let shown = String::from_utf8_lossy(&shown);
        ensure!(shown.contains(text), "{shown}");
        Ok(())
    });
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn readiness_decides_routing_and_liveness_replaces() -> Result<()> {
        let cluster = TestCluster::up("probes", 1, 0);
        cluster.load_probe();
        let spec = concat!(env!("CARGO_MANIFEST_DIR"), "/../specs/probes.yml");
        cluster.swarmctl("m1", &["deploy", "p", "-d", "--resolve-image", "never", "-c", spec])?;
        expect_shown(&cluster, "service ls", "2/2");
        let containers = || cluster.engine("m1", &words("ps -q --filter name=p_web"));
        let before = containers()?;
        let [first, second] = words(&before)[..] else { panic!("{before}") };
        expect_routed(&cluster, second, 2);

        inside(&cluster, first, "get --method POST http://127.0.0.1:8080/fail")?;
        for command in ["service ps p_web --no-trunc", "explain p_web", "status"] {
            expect_shown(&cluster, command, "probe failed: status 500 (http 8080/ready)");
        }
        expect_routed(&cluster, second, 1);

        cluster.run(&words("restart agent m1 --kill"));
        expect_shown(&cluster, "service ls", "1/2");
        expect_routed(&cluster, second, 1);
        inside(&cluster, first, "get --method POST http://127.0.0.1:8080/recover")?;
        expect_routed(&cluster, second, 2);
        assert_eq!(containers()?, before);

        let create = |target: &str| {
            let label = "--container-label swarmctl.probe.liveness";
            let line = format!(
                "service create -d --no-resolve-image --name live --stop-grace-period 1s -p 8092:8080 \
                 {label}.http={target} {label}.interval=1s {PROBE} serve"
            );
            cluster.docker("m1", &words(&line))
        };
        let refusal = create("/health").expect_err("no port").to_string();
        assert!(refusal.contains("does not begin with a port"), "{refusal}");
        create("8080/health")?;
        eventually("it serves", SOON, || http("POST", &cluster.address("m1", 8092), "/fail", None));
        expect_shown(&cluster, "service ps live --no-trunc", "liveness probe failed: status 500");
        expect_shown(&cluster, "service ls", "1/1");
        Ok(())
    }
}
