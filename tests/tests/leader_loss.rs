//! The leader's host loses power, again and again: no container on another host is stopped, writes
//! continue, and busy processors elect nobody.
//!
//! Settings for longer runs, as environment variables: `MANAGERS` (3), `LOSSES` (2), `SATURATED`
//! (seconds with every processor busy, 5) and `BUSY=1` (processors are busy during the losses, too).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough for anything that should take seconds, on busy processors.
const SOON: Duration = Duration::from_secs(120);
/// A write that meets an election waits for the next leader at most this long.
const WRITE: Duration = Duration::from_secs(10);
const REPLICAS: usize = 20;
/// Where agents serve metrics.
const METRICS: u16 = 9323;

fn setting(name: &str, default: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(default, |value| value.parse().unwrap_or_else(|_| panic!("{name}: not a number")))
}

/// Programs that keep every processor busy until this is dropped.
struct Load {
    ends: std::sync::Arc<AtomicBool>,
}

impl Load {
    fn on_every_processor() -> Self {
        let ends = std::sync::Arc::new(AtomicBool::new(false));
        for _ in 0..thread::available_parallelism().map_or(2, usize::from) {
            let ends = ends.clone();
            thread::spawn(move || {
                while !ends.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self { ends }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::Relaxed);
    }
}

/// The hosts of a cluster, each a manager except for `w1`.
struct Hosts {
    cluster: TestCluster,
    names: Vec<String>,
}

impl Hosts {
    fn up(managers: u64) -> Self {
        let flags = format!("--metrics-addr :{METRICS}");
        let count = managers.to_string();
        let flags = ["--managers", &count, "--workers", "1", "--agent-flags", &flags];
        let cluster = TestCluster::with("loss", &flags);
        cluster.load_probe();
        let names = (1..=managers).map(|n| format!("m{n}")).chain(["w1".to_owned()]).collect();
        Self { cluster, names }
    }

    fn leader(&self) -> Result<String> {
        let format = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
        let nodes = self.cluster.docker("m1", &["node", "ls", "--format", format])?;
        let able =
            |line: &&str| line.ends_with(" Ready Leader") || line.ends_with(" Ready Reachable");
        let managers = nodes.lines().filter(able).count();
        ensure!(managers + 1 == self.names.len(), "{nodes}");
        let leader = nodes.lines().find(|line| line.ends_with(" Leader")).context("no leader")?;
        Ok(leader.split(' ').next().unwrap_or_default().to_owned())
    }

    /// Containers of the service on each host but `except`.
    fn containers(&self, except: Option<&str>) -> BTreeMap<&str, BTreeSet<String>> {
        let filter = "label=com.docker.swarm.service.name=web";
        let others = self.names.iter().filter(|name| Some(name.as_str()) != except);
        let containers = others.map(|host| {
            let ids = self.cluster.engine(host, &["ps", "-q", "--filter", filter]).expect("ps");
            (host.as_str(), ids.lines().map(str::to_owned).collect())
        });
        containers.collect()
    }

    /// Waits until every replica runs, none of them on `lost`.
    fn complete(&self, asked: &str, lost: Option<&str>) {
        eventually("all replicas run", SOON, || {
            let running = self.cluster.running(asked, "web")?;
            let there = running.iter().filter(|(_, node)| Some(node.as_str()) != lost).count();
            ensure!(there == REPLICAS, "{there} of {REPLICAS}");
            Ok(())
        });
    }

    /// Retries, because a page leaves out a manager that is slow to answer.
    fn term(&self, host: &str) -> u64 {
        eventually("the term is shown", SOON, || {
            let page = http("GET", &self.cluster.address(host, METRICS), "/metrics", None)?.body;
            let term = page.lines().find_map(|line| line.strip_prefix("swarmctl_raft_term "));
            Ok(term.context("no swarmctl_raft_term")?.parse()?)
        })
    }
}

/// Times of one loss, from the power-off on.
struct Loss {
    write: Duration,
    complete: Duration,
}

fn lose_the_leader(hosts: &Hosts, round: u64) -> Loss {
    let cluster = &hosts.cluster;
    let lost = eventually("every manager is reachable", SOON, || hosts.leader());
    cluster.swarmctl("m1", &["rebalance"]).expect("rebalance");
    hosts.complete("m1", None);
    let asked = if lost == "m1" { "m2" } else { "m1" };
    // A rebalance does not wait until the containers that it replaced have stopped.
    let mut before = eventually("only the replicas have containers", SOON, || {
        let all = hosts.containers(None);
        ensure!(all.values().flatten().count() == REPLICAS, "{all:?}");
        Ok(all)
    });
    before.remove(lost.as_str());

    cluster.run(&["kill", &lost]);
    let began = Instant::now();
    let name = format!("after-{round}");
    cluster.write_config(asked, &name, WRITE);
    let write = began.elapsed();
    hosts.complete(asked, Some(&lost));
    let complete = began.elapsed();
    let after = hosts.containers(Some(&lost));
    for (host, ids) in &before {
        assert!(ids.is_subset(&after[host]), "round {round}: {lost} was lost, {host} lost, too");
    }

    cluster.run(&["start", &lost]);
    Loss { write, complete }
}

/// Smallest, median and largest, in seconds.
fn spread(mut times: Vec<Duration>) -> String {
    times.sort();
    let at = |part: usize| times[(times.len() - 1) * part / 2].as_secs_f64();
    format!("{:.2} / {:.2} / {:.2} s", at(0), at(1), at(2))
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_lost_leader_costs_nobody_else_a_container() {
        let (managers, losses) = (setting("MANAGERS", 3), setting("LOSSES", 2));
        let hosts = Hosts::up(managers);
        let replicas = REPLICAS.to_string();
        let create = ["service", "create", "--detach", "--name", "web", "--replicas", &replicas];
        hosts.cluster.docker("m1", &[&create[..], &[PROBE, "sleep"]].concat()).expect("create");
        hosts.complete("m1", None);

        let term = hosts.term("m1");
        let saturated = Duration::from_secs(setting("SATURATED", 5));
        let load = Load::on_every_processor();
        thread::sleep(saturated);
        assert_eq!(hosts.term("m1"), term, "an election on busy processors");
        println!("no election in {saturated:?} with every processor busy");

        let load = (setting("BUSY", 0) == 1).then_some(load);
        let times: Vec<Loss> = (0..losses).map(|round| lose_the_leader(&hosts, round)).collect();
        drop(load);
        println!(
            "{losses} losses of the leader of {managers} managers; next write after {}, all \
             {REPLICAS} replicas run again after {} (smallest, median, largest)",
            spread(times.iter().map(|loss| loss.write).collect()),
            spread(times.iter().map(|loss| loss.complete).collect()),
        );
    }
}
