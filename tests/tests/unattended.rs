//! What goes wrong while nobody watches: crash loops, a stopped engine, a clone, expired certificates.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// Longer than the limits of 30 s, on two busy cores.
const SOON: Duration = Duration::from_secs(120);

/// Runs a script on a host, and returns all its output whatever its exit code.
fn output(cluster: &TestCluster, host: &str, script: &str) -> String {
    run(cluster, host, &format!("({script}) 2>&1 || true"))
}

#[track_caller]
fn until(cluster: &TestCluster, host: &str, script: &str, part: &str) {
    eventually(&format!("{script} prints {part}"), SOON, || {
        let printed = output(cluster, host, script);
        ensure!(printed.contains(part), "{printed}");
        Ok(())
    });
}

#[track_caller]
fn run(cluster: &TestCluster, host: &str, script: &str) -> String {
    cluster
        .exec(host, &["env", "DOCKER_HOST=unix:///run/swarmctl/docker.sock", "sh", "-ec", script])
}

/// Adds a channel, and returns the requests that it gets.
fn webhook(cluster: &TestCluster) -> Result<mpsc::Receiver<String>> {
    let [a, b, c, _] = cluster.host("m1").address.to_string().parse::<Ipv4Addr>()?.octets();
    let (listener, (sender, requests)) =
        (TcpListener::bind((Ipv4Addr::new(a, b, c, 1), 0))?, mpsc::channel());
    let url = format!("http://{}/s3cret", listener.local_addr()?);
    std::thread::spawn(move || -> Result<()> {
        loop {
            let (mut stream, mut request) = (listener.accept()?.0, String::new());
            stream.peek(&mut [0])?;
            stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")?;
            stream.read_to_string(&mut request)?;
            sender.send(request)?;
        }
    });
    cluster.swarmctl("m1", &["notify", "add", "ops", "--type", "webhook", &url])?;
    Ok(requests)
}

fn log_outlives_its_container_and_service(cluster: &TestCluster) {
    run(
        cluster,
        "m1",
        &format!(
            "docker service create -d --no-resolve-image --name crash {PROBE} cat /first-error"
        ),
    );
    until(cluster, "m1", "swarmctl service ps crash", "Failed");
    run(cluster, "m1", "swarmctl service rm crash");
    for host in ["m1", "w1"] {
        until(cluster, host, "echo left: $(docker ps -aq --filter name=crash).", "left: .");
    }
    for search in ["--all crash", "--grep FIRST-ERROR -i --since 1h --tail 1"] {
        let found = run(cluster, "m1", &format!("swarmctl logs {search}"));
        assert!(found.starts_with("crash.1@") && found.contains("first-error"), "{found}");
    }
}

fn firewall_that_blocks_forwarding_or_the_relay_is_named(cluster: &TestCluster) {
    run(
        cluster,
        "w1",
        "nft 'add table inet block; add chain inet block drops { type filter hook forward priority 0; policy drop; }'",
    );
    run(
        cluster,
        "w1",
        "nft 'add chain inet block relay { type filter hook input priority 0; }; add rule inet block relay tcp dport 4789 drop'",
    );
    until(
        cluster,
        "m1",
        "swarmctl status",
        "On m1, published ports and routes do not reach the tasks on w1",
    );
    until(cluster, "m1", "swarmctl status", "On w1, a firewall drops");
    assert!(!output(cluster, "m1", "swarmctl status").contains("On m1, a firewall"));
    run(cluster, "w1", "nft delete table inet block");
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn stopped_engine_loses_its_tasks_and_is_announced() -> Result<()> {
        let cluster = &TestCluster::up("engine", 1, 1);
        cluster.load_probe();
        let requests = webhook(cluster)?;
        let create = "swarmctl service create --no-resolve-image --name web --network n --replicas 2 -p 8080:8080";
        run(cluster, "m1", &format!("docker network create -d overlay n; {create} {PROBE} serve"));
        until(
            cluster,
            "w1",
            "docker inspect -f '{{.HostConfig.LogConfig}}' $(docker ps -q)",
            "max-size:20m",
        );
        until(cluster, "w1", "swarmctl doctor", "ok       traffic");
        firewall_that_blocks_forwarding_or_the_relay_is_named(cluster);
        log_outlives_its_container_and_service(cluster);

        // The engine stops its containers, and its next start never ends.
        run(
            cluster,
            "w1",
            "rm -f /etc/docker/daemon.json; mkfifo /etc/docker/daemon.json; kill $(cat /run/docker.pid)",
        );
        until(cluster, "m1", "swarmctl status", "Docker Engine does not respond");
        run(cluster, "m1", "swarmctl scale -d web=3");
        until(cluster, "m1", "docker ps -q | wc -l", "3");
        while !requests.recv_timeout(SOON)?.contains("On w1, Docker Engine does not respond") {}
        let shown = run(cluster, "m1", "swarmctl notify ls --format json")
            + &cluster.run(&["logs", "m1", "agent"]);
        ensure!(!shown.contains("s3cret"), "{shown}");
        Ok(())
    }

    #[test]
    fn clone_is_refused_and_expired_nodes_return_as_themselves() {
        let cluster = &TestCluster::up("identity", 1, 2);
        let (data, nodes) =
            ("/var/lib/swarmctl", "docker node ls --format '{{.ID}} {{.Hostname}} {{.Status}}'");
        run(cluster, "w2", "swarmctl leave");
        run(cluster, "m1", "docker node rm -f w2");
        let before = run(cluster, "m1", nodes);
        let clone = |original: &str| {
            let copy = run(
                cluster,
                original,
                &format!("tar -C {data} -cz certificates ledger/node.json | base64 -w0"),
            );
            run(cluster, "w2", &format!("echo {copy} | base64 -d | tar -C {data} -xz"));
            cluster.run(&["restart", "agent", "w2"]);
            until(cluster, "m1", "swarmctl status", &format!("is a clone of {original}"));
        };
        clone("m1");
        run(cluster, "w2", &format!("test ! -e {data}/orchestrator.pid; swarmctl leave"));
        clone("w1");
        cluster.run(&["restart", "agent", "w1", "--kill"]);
        cluster.wait_until_resumed("w1");
        run(cluster, "w2", "swarmctl leave");
        until(cluster, "m1", nodes, &before);

        // Hosts share a clock, so the test dates their certificates back, with an authority of its own.
        let authority = run(cluster, "m1", "cd /tmp
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 900 -subj /CN=ca \
                -addext keyUsage=keyCertSign,cRLSign -keyout ca.key -out ca.crt 2>/dev/null
            swarmctl ca --rotate --ca-cert ca.crt --ca-key ca.key >&2
            cat ca.crt ca.key");
        for host in ["w1", "m1"] {
            until(cluster, host, &format!("grep -c BEGIN {data}/certificates/ca.crt"), "1");
            run(cluster, host, &format!("cd {data}/certificates; echo '{authority}' >/tmp/ca
                openssl x509 -x509toreq -in node.crt -key node.key -copy_extensions copy -out /tmp/request
                openssl x509 -req -in /tmp/request -copy_extensions copy -CA /tmp/ca -days -1 -out /tmp/expired
                cp /tmp/expired node.crt"));
            cluster.run(&["restart", "agent", host]);
        }
        until(cluster, "m1", "swarmctl status", "w1 cannot connect: its certificate has expired");
        until(cluster, "w1", "swarmctl doctor", "problem  certificate");
        let token = run(cluster, "m1", "docker swarm join-token -q worker");
        let join =
            |token: &str| format!("swarmctl join --token {token} {}", cluster.address("m1", 2377));
        let (known, _) = token.rsplit_once('-').expect("a token");
        run(cluster, "w1", &format!("! {}", join(&format!("{known}-{:025}", 0))));
        run(cluster, "w1", &join(token.trim()));
        until(cluster, "m1", nodes, &before);
    }
}
