//! What the cluster does by itself, under load from outside: rebalancing, autoscaling, schedules.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

use crate::load::Load;
use crate::{CREATE, curl, deploy_spec, expect, swarmctl, words};

/// Several of the controllers' waiting periods.
const EVENTUALLY: Duration = Duration::from_secs(180);

/// Waits until the service's running tasks, counted by node, satisfy `is_expected`.
#[track_caller]
fn expect_tasks(cluster: &TestCluster, service: &str, is_expected: impl Fn(&[usize]) -> bool) {
    eventually(service, EVENTUALLY, || {
        let mut by_node = BTreeMap::new();
        for (_, node) in cluster.running("m1", service)? {
            *by_node.entry(node).or_insert(0) += 1;
        }
        ensure!(is_expected(&Vec::from_iter(by_node.values().copied())), "{by_node:?}");
        Ok(())
    });
}

fn total(count: usize) -> impl Fn(&[usize]) -> bool {
    move |by_node| by_node.iter().sum::<usize>() == count
}

mod on_real_hosts {
    use super::*;

    /// One test, so that the waiting periods overlap.
    #[test]
    fn tasks_follow_hosts_load_and_time() -> Result<()> {
        let cluster = &TestCluster::up("auto", 1, 2);
        cluster.load_probe();
        swarmctl(cluster, "rebalance --auto on")?;
        deploy_spec(cluster, "cron", "schedules.yml")?;
        let autoscale = "-l swarmctl.autoscale.min=2 -l swarmctl.autoscale.max=6 -l swarmctl.autoscale.requests=7
            -l swarmctl.autoscale.up_after=10s -l swarmctl.autoscale.down_after=10s";
        for (name, flags) in [("spread", "--replicas 6"), ("scaled", autoscale)] {
            let route = format!("-l swarmctl.route.host={name}.test -l swarmctl.route.port=8080");
            cluster.docker(
                "m1",
                &words(&format!("{CREATE} --name {name} {route} {flags} {PROBE} serve")),
            )?;
        }
        expect_tasks(cluster, "spread", |by_node| by_node == [2, 2, 2]);
        cluster.run(&words("kill w2"));
        expect_tasks(cluster, "spread", |by_node| by_node == [3, 3]);
        expect("200 OK", || curl(cluster, "m1", "scaled.test"));

        let load = |name: &str, rate| {
            Load::start(&[cluster.address("m1", 80)], &[format!("{name}.test")], rate)
        };
        let (on_spread, on_scaled) = (load("spread", 40), load("scaled", 8));
        cluster.run(&words("start w2"));
        let returned = Instant::now();
        let p95_before = on_scaled.take_p95();
        // Twice what six replicas need, because clients fall behind their rate on a busy machine.
        let more = [load("scaled", 40), load("scaled", 40)];
        expect_tasks(cluster, "scaled", total(6));
        println!("nine times the load: 6 replicas after {:.0?}", returned.elapsed());
        expect_tasks(cluster, "spread", |by_node| by_node == [2, 2, 2]);
        println!("a host returned: even again after {:.0?}", returned.elapsed());
        println!("p95 {p95_before:.1?} before, {:.1?} since", on_scaled.take_p95());

        let fell = Instant::now();
        for load in more {
            load.finish();
        }
        expect_tasks(cluster, "scaled", total(2));
        println!("the load fell: 2 replicas after {:.0?}", fell.elapsed());
        println!("{} requests, none failed", on_spread.finish() + on_scaled.finish());
        expect("scaled 6 ->", || swarmctl(cluster, "events --since 10m --service scaled"));

        expect("Complete", || swarmctl(cluster, "service ps cron_sync"));
        expect("the report is written", || swarmctl(cluster, "job run --now cron_report"));
        Ok(())
    }
}
