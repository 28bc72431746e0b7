//! Standalone containers on an attachable network, on a manager and a worker without tasks.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough on two busy cores.
const SOON: Duration = Duration::from_secs(90);

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().map(|word| if word == "IMAGE" { PROBE } else { word }).collect()
}

#[track_caller]
fn assert_refused(result: Result<String>, text: &str) {
    let refusal = result.expect_err(text).to_string();
    assert!(refusal.contains(text), "{refusal}");
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn standalone_containers_join_network_and_release_their_addresses() -> Result<()> {
        let cluster = &TestCluster::up("attach", 1, 1);
        cluster.load_probe();
        let manager = |line: &str| cluster.docker("m1", &words(line));
        let worker = |line: &str| cluster.docker("w1", &words(line));
        let engine = |line: &str| cluster.engine("w1", &words(line));
        manager("network create -d overlay closed")?;
        manager("network create -d overlay --attachable --subnet 10.77.0.0/24 net")?;
        manager(
            "service create -d --no-resolve-image --name web --network net --constraint node.role==manager IMAGE serve",
        )?;
        let task = eventually("web", SOON, || {
            ensure!(cluster.running("m1", "web")?.len() == 1);
            manager("ps -q")
        });
        let from_task = |line: &str| manager(&format!("exec {task} /bin/probe {line}"));

        assert_refused(worker("create --network closed IMAGE"), "not manually attachable");
        worker("network create local")?;
        worker("run --rm --network local --network net IMAGE get http://web:8080/health")?;
        worker(
            "run -d --name proxy --restart always --network net --network-alias edge --ip 10.77.0.99 -p 8093:8080 IMAGE serve",
        )?;
        eventually("the alias", SOON, || from_task("get http://edge:8080/health"));
        ensure!(http("GET", &cluster.address("w1", 8093), "/health", None)?.status == 200);
        assert_refused(manager("create --network net --ip 10.77.0.99 IMAGE"), "already in use");
        assert_refused(engine("run --rm --network net IMAGE resolve web"), "no available");

        // A running container keeps the names of its local network.
        worker("run -d --name app --network local --network-alias near IMAGE serve")?;
        worker("network connect --alias far net app")?;
        let settings =
            || engine("inspect -f {{.NetworkSettings.Networks.net.IPAMConfig.IPv4Address}} app");
        let before = settings()?;
        assert_refused(worker("network connect net app"), "already exists in network net");
        ensure!(settings()? == before);
        worker("exec app /bin/probe get http://web:8080/health")?;
        worker("exec app /bin/probe get http://near:8080/health")?;
        eventually("the connected container", SOON, || from_task("get http://far:8080/health"));
        worker("network disconnect -f net app")?;
        eventually("its name to go", SOON, || {
            ensure!(from_task("resolve far").is_err());
            Ok(())
        });

        // It takes the virtual address behind the agent's back, and is moved.
        let vip = from_task("resolve web")?;
        engine(&format!("network connect --ip {vip} net app"))?;
        eventually("another address", SOON, || from_task("get http://app:8080/health"));
        ensure!(from_task("resolve app")? != vip);

        cluster.swarmctl("m1", &words("network encryption enable"))?;
        cluster.run(&words("kill w1"));
        cluster.run(&words("start w1"));
        eventually("the reboot", SOON, || from_task("get http://proxy:8080/bytes?n=20000"));
        worker("exec proxy /bin/probe get http://web:8080/health")?;
        ensure!(from_task("resolve edge")?.trim() == "10.77.0.99");

        manager("service rm web")?;
        assert_refused(manager("network rm net"), "container proxy on w1");
        engine("rm -f proxy app")?;
        eventually("the last address to be released", SOON, || manager("network rm net"));
        Ok(())
    }
}
