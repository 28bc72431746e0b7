//! Hosts come and go: what a refused join changes, and what a node that leaves keeps.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::{Lab, PROBE};

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

/// Everything on a host that a node could have created, as text.
///
/// `ip raw` is the engine's: from 28 on it creates that table for its first container, and keeps it.
fn footprint(lab: &Lab, host: &str) -> String {
    let look = "ip -o link | sed 's/.*: \\(.*\\)@*.*: <.*/\\1/' | sort; \
                ip -o -4 addr show up | awk '{print $2, $4}' | sort; \
                ip rule; ip route show table all | grep -v fe80 | sort; ip netns; \
                nft list tables | grep -vx 'table ip raw'; \
                ss -Hltnu | awk '{print $1, $5}' | sort; \
                docker ps -aq; docker network ls --format '{{.Name}}' | sort; \
                ls /var/lib/swarmctl | sort; \
                cat /proc/self/mountinfo | awk '{print $5}' | grep swarmctl | sort";
    lab.exec(host, &["sh", "-c", look])
}

/// `swarmctl …` on a host itself.
fn on_host(lab: &Lab, host: &str, arguments: &[&str]) -> (Option<i32>, String) {
    // By its name: where it was built may be hidden on a host.
    let command = [&["exec", host, "swarmctl"][..], arguments].concat();
    let output = lab.output(&command);
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Gives a host another address in its subnet, in place of the one that it has. The new one.
fn move_host(cluster: &TestCluster, host: &str, last: &str) -> String {
    let old = cluster.address(host, 0).trim_end_matches(":0").to_owned();
    let (subnet, _) = old.rsplit_once('.').expect("an IPv4 address");
    let new = format!("{subnet}.{last}");
    let change = format!("ip address add {new}/24 dev eth0; ip address del {old}/24 dev eth0");
    // A second address of a subnet goes with the first unless the kernel is configured otherwise.
    let keep = "sysctl -qw net.ipv4.conf.eth0.promote_secondaries=1";
    cluster.exec(host, &["sh", "-c", &format!("{keep}; {change}")]);
    new
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn nodes_whose_address_changes_go_on_at_the_new_one() {
        let cluster = TestCluster::with("moves", &["--managers", "1", "--workers", "1"]);
        cluster.load_probe();
        // However busy the machine is, the worker is back before it is marked down.
        cluster.docker("m1", &["swarm", "update", "--dispatcher-heartbeat", "5s"]).expect("update");
        cluster.docker("m1", &["network", "create", "-d", "overlay", "back"]).expect("network");
        let service = |name: &str, host: &str, port: &str| {
            let place = format!("node.hostname=={host}");
            let create = [
                &["service", "create", "--detach", "--name", name, "--constraint", &place][..],
                &["--network", "back", "--publish", port, PROBE, "serve", "--port", "8000"],
            ];
            cluster.docker("m1", &create.concat()).expect("create");
        };
        service("here", "m1", "8001:8000");
        service("there", "w1", "8002:8000");
        let container = || cluster.engine("w1", &["ps", "-q", "--no-trunc"]).expect("containers");
        // Through the relay in both directions, whatever address the other has.
        let serves = |what, m1: &str, w1: &str| {
            eventually(what, SOON, || {
                http("GET", &format!("{m1}:8002"), "/", None)?;
                http("GET", &format!("{w1}:8001"), "/", None)
            });
        };
        let address = |host: &str| cluster.address(host, 0).trim_end_matches(":0").to_owned();
        serves("both serve", &address("m1"), &address("w1"));
        let before = container();

        let w1 = move_host(&cluster, "w1", "150");
        serves("the worker is found at its new address", &address("m1"), &w1);
        eventually("its new address is shown", SOON, || {
            let shown =
                cluster.docker("m1", &["node", "inspect", "-f", "{{.Status.Addr}}", "w1"])?;
            ensure!(shown.trim() == w1, "{shown}");
            Ok(())
        });
        assert_eq!(container(), before, "it went on with its containers");

        let m1 = move_host(&cluster, "m1", "151");
        let token = eventually("the only manager goes on", SOON, || {
            let nodes = cluster.docker(
                "m1",
                &["node", "inspect", "-f", "{{.Status.State}} {{.ManagerStatus.Addr}}", "m1"],
            )?;
            ensure!(nodes.trim() == format!("ready {m1}:2377"), "{nodes}");
            cluster.docker("m1", &["swarm", "join-token", "-q", "worker"])
        });
        // A worker learns the new address of its only manager only by joining again.
        eventually("the worker is told", SOON, || {
            let (code, said) = on_host(&cluster, "w1", &["join", "--token", token.trim(), &m1]);
            ensure!(code == Some(0), "{said}");
            Ok(())
        });
        serves("both serve again", &m1, &w1);
    }

    #[test]
    fn a_worker_that_leaves_keeps_nothing_and_may_join_again() {
        let cluster = TestCluster::with("leave", &["--managers", "1", "--workers", "1"]);
        cluster.load_probe();
        let token = cluster.docker("m1", &["swarm", "join-token", "-q", "worker"]).expect("token");
        let token = token.trim();
        let manager = cluster.address("m1", 2377);
        // The baseline is a host that has joined and left once.
        assert_eq!(on_host(&cluster, "w1", &["leave"]).0, Some(0));
        let before = footprint(&cluster, "w1");
        eventually("it is known to be gone", SOON, || {
            let nodes =
                cluster.docker("m1", &["node", "ls", "--format", "{{.Hostname}} {{.Status}}"])?;
            ensure!(nodes.contains("w1 Disconnected"), "{nodes}");
            Ok(())
        });
        cluster.docker("m1", &["node", "rm", "w1"]).expect("a node that left can be removed");

        let (code, said) = on_host(&cluster, "w1", &["join", "--token", token, &manager]);
        assert_eq!(code, Some(0), "{said}");
        cluster.docker("m1", &["network", "create", "-d", "overlay", "backend"]).expect("network");
        let create = [
            &["service", "create", "--detach", "--name", "web", "--mode", "global"][..],
            &["--network", "backend", "--publish", "8000:8000", "--mount", "type=tmpfs,target=/x"],
            &[PROBE, "serve", "--port", "8000"],
        ];
        cluster.docker("m1", &create.concat()).expect("create");
        eventually("both hosts serve", SOON, || {
            let running = cluster.running("m1", "web")?;
            ensure!(running.len() == 2, "{running:?}");
            // Either task may answer a published port, so the one that stays is asked directly.
            let stays = cluster.engine("m1", &["ps", "-q"])?;
            cluster.engine(
                "m1",
                &["exec", stays.trim(), "/bin/probe", "get", "http://127.0.0.1:8000/"],
            )?;
            http("GET", &cluster.address("m1", 8000), "/", None)?;
            http("GET", &cluster.address("w1", 8000), "/", None)
        });
        assert_ne!(footprint(&cluster, "w1"), before);

        let (code, said) = on_host(&cluster, "w1", &["leave"]);
        assert_eq!(code, Some(0), "{said}");
        eventually("nothing is left", SOON, || {
            let after = footprint(&cluster, "w1");
            ensure!(after == before, "before:\n{before}\nafter:\n{after}");
            Ok(())
        });
        http("GET", &cluster.address("m1", 8000), "/", None).expect("the others go on");
    }

    #[test]
    fn a_refused_join_says_why_and_changes_nothing() {
        let cluster = TestCluster::with("refuse", &["--managers", "1", "--workers", "1"]);
        assert_eq!(on_host(&cluster, "w1", &["leave"]).0, Some(0));
        let before = footprint(&cluster, "w1");
        let token = cluster.docker("m1", &["swarm", "join-token", "-q", "worker"]).expect("token");
        let token = token.trim();
        let manager = cluster.address("m1", 2377);
        let nobody = cluster.address("w1", 2377);
        let (digest, secret) = token.rsplit_once('-').expect("a token's parts");
        let wrong_secret = format!("{digest}-{}", "0".repeat(secret.len()));
        let wrong_digest = token.replacen(&digest[9..19], "0000000000", 1);
        for (token, address, words) in [
            (wrong_secret.as_str(), &manager, "token"),
            (wrong_digest.as_str(), &manager, "belongs to another cluster"),
            ("SWMTKN-1-nonsense", &manager, "token"),
            (token, &nobody, "cannot be reached"),
        ] {
            let (code, said) = on_host(&cluster, "w1", &["join", "--token", token, address]);
            println!("{code:?}: {said}");
            assert_eq!(code, Some(1), "{said}");
            assert!(said.contains(words), "{words:?} is not in: {said}");
            assert_eq!(said.trim().lines().count(), 1, "{said}");
            assert!(!said.contains(secret), "the secret is shown: {said}");
        }
        // A port in use is told before anything is created.
        let serve = "exec sample-services probe serve --port 2377 >/dev/null 2>&1 </dev/null &";
        cluster.exec("w1", &["sh", "-c", serve]);
        eventually("the port is taken", SOON, || http("GET", &nobody, "/", None));
        let (code, said) = on_host(&cluster, "w1", &["init", "--advertise-addr", "eth0"]);
        println!("{code:?}: {said}");
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains("2377") && said.to_lowercase().contains("in use"), "{said}");
        cluster.exec("w1", &["sh", "-c", "kill $(pidof sample-services)"]);
        eventually("nothing changed", SOON, || {
            let after = footprint(&cluster, "w1");
            ensure!(after == before, "before:\n{before}\nafter:\n{after}");
            Ok(())
        });
    }
}
