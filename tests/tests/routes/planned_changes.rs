//! Every kind of planned change under load from outside: no request fails.
//!
//! Settings for longer runs, as environment variables: `ROUNDS` (1), `STACKS` that change at the
//! same time (1), and `RATE` in requests per second (100).

use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::Result;
use cluster_tests::cluster::TestCluster;
use cluster_tests::lab::PROBE;

use crate::load::Load;
use crate::{curl, deploy_spec, expect, swarmctl, words};

const CANARY: &str = "--label-add swarmctl.canary.steps=50 --label-add swarmctl.canary.interval=1s
    --label-add swarmctl.canary.min_requests=0 --label-add swarmctl.canary.latency_margin=10000%";

fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

/// The program has no drain logic, and far less time to stop than a slow request takes. Without
/// the probe, the next change could stop a task that has not listened yet.
fn deploy(cluster: &TestCluster, folder: &Path, stack: &str, order: &str) -> Result<()> {
    let file = folder.join(format!("{stack}.yml"));
    let text = format!(
        "services:
  web:
    image: {PROBE}
    command: [serve]
    stop_grace_period: 100ms
    x-probes: {{readiness: {{tcp: 8080}}}}
    configs: [settings]
    secrets: [key]
    deploy:
      replicas: 2
      update_config: {{order: {order}, monitor: 500ms}}
      rollback_config: {{monitor: 500ms}}
      labels: {{swarmctl.route.host: {stack}.test, swarmctl.route.port: '8080'}}
configs: {{settings: {{file: {stack}.config}}}}
secrets: {{key: {{file: {stack}.secret}}}}
"
    );
    std::fs::write(&file, text)?;
    swarmctl(cluster, &format!("deploy {stack} --resolve-image never -c {}", file.display()))
        .map(drop)
}

/// Returns the number of changes.
fn change_stack(
    cluster: &TestCluster,
    folder: &Path,
    stack: &str,
    round: u32,
    load: &Load,
) -> Result<usize> {
    let rotations = [("config", "start-first"), ("secret", "stop-first")];
    for (file, order) in rotations {
        std::fs::write(folder.join(format!("{stack}.{file}")), format!("round {round}"))?;
        deploy(cluster, folder, stack, order)?;
        load.expect_no_failure(&format!("a new {file} for {stack}"));
    }
    let changes = [
        format!("scale {stack}_web=1"),
        // Stop-first with one replica: the ingress must hold requests until the new task is ready.
        format!("restart {stack}_web"),
        format!("service rollback {stack}_web"),
        format!("scale {stack}_web=2"),
        format!("service update --label-add swarmctl.route.timeout=50s {stack}_web"),
        format!("service update {CANARY} --env-add ROUND={round} {stack}_web"),
    ];
    for change in &changes {
        swarmctl(cluster, change)?;
        load.expect_no_failure(change);
    }
    Ok(rotations.len() + changes.len())
}

/// Returns the number of changes.
fn change_node(cluster: &TestCluster, load: &Load) -> Result<usize> {
    let changes = ["node drain w1", "node update --availability active w1", "rebalance"];
    for change in changes {
        swarmctl(cluster, change)?;
        load.expect_no_failure(change);
    }
    cluster.run(&words("restart agent w1"));
    load.expect_no_failure("a restart of an agent");
    Ok(changes.len() + 1)
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn no_request_fails() -> Result<()> {
        let (cluster, nodes) = (&TestCluster::up("routes", 1, 1), ["m1", "w1"]);
        cluster.load_probe();
        deploy_spec(cluster, "site", "routes.yml")?;
        for node in nodes {
            expect("\"beta\"", || curl(cluster, node, "-L -HX-Beta:1 example.test"));
            expect("\"demo\"", || curl(cluster, node, "-udemo:myPassword www.example.test/admin"));
        }
        swarmctl(cluster, "stack rm site")?;

        let folder = tempfile::tempdir()?;
        let folder = folder.path();
        let stacks: Vec<String> = (0..setting("STACKS", 1)).map(|n| format!("s{n}")).collect();
        for stack in &stacks {
            for file in ["config", "secret"] {
                std::fs::write(folder.join(format!("{stack}.{file}")), "first")?;
            }
            deploy(cluster, folder, stack, "stop-first")?;
            for node in nodes {
                expect("200 OK", || curl(cluster, node, &format!("{stack}.test")));
            }
        }
        let hosts: Vec<String> = stacks.iter().map(|stack| format!("{stack}.test")).collect();
        let addresses = nodes.map(|node| cluster.address(node, 80));
        let load = Load::start(&addresses, &hosts, setting("RATE", 100));
        let (began, mut changes) = (Instant::now(), 0);
        for round in 0..setting("ROUNDS", 1) {
            changes += thread::scope(|scope| {
                let load = &load;
                let change =
                    |stack| scope.spawn(move || change_stack(cluster, folder, stack, round, load));
                let threads: Vec<_> = stacks.iter().map(String::as_str).map(change).collect();
                threads
                    .into_iter()
                    .map(|one| one.join().expect("no failure"))
                    .sum::<Result<usize>>()
            })?;
            changes += change_node(cluster, &load)?;
            println!(
                "{changes} changes after {:.0?}, p95 {:.1?}",
                began.elapsed(),
                load.take_p95()
            );
        }
        println!("{} requests in {:.0?}", load.finish(), began.elapsed());
        Ok(())
    }
}
