//! Restarts of engines and hosts under running services, and the reporting of host problems.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::PROBE;

/// Long enough for a host that starts, on two busy cores.
const SOON: Duration = Duration::from_secs(90);

const STACK: &str = "
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    ports: ['8095:8000']
    pull_policy: never
    volumes: ['share:/data']
    stop_grace_period: 1s
    deploy: {restart_policy: {condition: on-failure, max_attempts: 1}}
  several:
    image: PROBE
    command: [sleep]
    pull_policy: never
    secrets: [word]
    stop_grace_period: 1s
    deploy: {replicas: 4}
secrets:
  word: {environment: HOSTNAME}
volumes:
  share: {driver_opts: {type: none, o: bind, device: /srv}}
";

/// Deploys the text from within the host; answers with all that was printed.
fn deploy(cluster: &TestCluster, text: &str) -> String {
    let text = text.replace("PROBE", PROBE);
    let script = format!(
        "cat > /tmp/compose.yml <<'END'\n{text}\nEND\nHOSTNAME=m1 swarmctl deploy shop --accept-data-loss --resolve-image never -c /tmp/compose.yml 2>&1"
    );
    cluster.exec("m1", &["sh", "-c", &script])
}

/// The id of the one task that runs.
fn task(cluster: &TestCluster) -> Result<String> {
    let format = "{{.ID}} {{.CurrentState}}";
    let arguments = ["service", "ps", "shop_web", "--no-trunc", "--format", format];
    let shown = cluster.docker("m1", &arguments)?;
    let mut running = shown.lines().filter(|line| line.contains(" Running"));
    match (running.next(), running.next()) {
        (Some(one), None) => Ok(one.split(' ').next().unwrap_or_default().to_owned()),
        _ => bail!("{shown}"),
    }
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn lease_stops_task_before_failover_without_agent() -> Result<()> {
        let cluster = TestCluster::up("lease", 1, 1);
        cluster.load_probe();
        let swarmctl = |line: &str| cluster.swarmctl("m1", &line.split(' ').collect::<Vec<_>>());
        swarmctl("node update --availability pause m1")?;
        // It ignores the stop signal, so only the end of its init ends it.
        swarmctl(&format!(
            "service create -d --no-resolve-image --name one --at-most-one=15s --user 1000 \
             --stop-grace-period 1s --label swarmctl.local-volumes=shared \
             --mount type=bind,source=/srv,target=/data {PROBE} ignore-term"
        ))?;
        let container_on = |host: &str| {
            eventually("the task runs", SOON, || {
                let running = cluster.running("m1", "one")?;
                ensure!(running.iter().any(|(_, node)| node == host), "{running:?}");
                Ok(cluster.engine(host, &["ps", "-q", "--filter", "name=one.1"])?.trim().to_owned())
            })
        };
        let old = container_on("w1");
        swarmctl("node update --availability active m1")?;
        cluster.docker("m1", &["service", "update", "-d", "--label-add", "a=b", "one"])?;
        cluster.run(&["restart", "agent", "w1", "--kill"]);
        // Longer than the lease: the new agent must renew it.
        std::thread::sleep(Duration::from_secs(16));
        assert_eq!(container_on("w1"), old);

        cluster.run(&["partition", "w1"]);
        // A killed agent would be restarted.
        cluster.exec("w1", &["sh", "-c", "kill -STOP $(pidof agent)"]);
        let new = container_on("m1");
        let state = |host: &str, container: &str, field: &str| {
            cluster.engine(host, &["inspect", "-f", &format!("{{{{.State.{field}}}}}"), container])
        };
        assert_eq!(state("w1", &old, "ExitCode")?.trim(), "222");
        let (ended, started) = (state("w1", &old, "FinishedAt")?, state("m1", &new, "StartedAt")?);
        assert!(ended < started, "{ended} {started}");
        cluster.exec("w1", &["sh", "-c", "kill -CONT $(pidof agent)"]);
        Ok(())
    }

    #[test]
    fn what_an_engine_or_host_has_stopped_runs_again_and_is_not_counted() {
        let cluster = TestCluster::up("again", 1, 0);
        cluster.load_probe();
        // A program of the host has the port.
        let serve = ["run", "-d", "--network", "host", PROBE, "serve", "--port", "8095"];
        cluster.engine("m1", &serve).expect("it starts");
        eventually("it listens", SOON, || http("GET", &cluster.address("m1", 8095), "/", None));
        let told = deploy(&cluster, STACK);
        let port = "published port 8095/tcp cannot be opened on m1";
        assert!(told.contains(port), "{told}");
        let explained = cluster.exec("m1", &["sh", "-c", "swarmctl explain shop_web; true"]);
        assert!(explained.contains(&port[1..]), "{explained}");
        let listed = cluster.exec("m1", &["sh", "-c", "swarmctl ps 2>&1"]);
        assert!(listed.contains(port), "{listed}");
        // Tasks that start together share the place of their secrets.
        assert!(!listed.contains("Rejected"), "{listed}");

        for restart in
            [&["restart", "engine", "m1"][..], &["restart", "engine", "m1"], &["kill", "m1"]]
        {
            let before = task(&cluster).expect("it runs");
            cluster.run(restart);
            if restart[0] == "kill" {
                cluster.run(&["start", "m1"]);
            }
            eventually("another task runs", SOON, || {
                ensure!(task(&cluster)? != before, "still the old one");
                Ok(())
            });
        }

        let told = deploy(&cluster, &STACK.replace("/srv", "/opt"));
        assert!(told.contains("on m1 volume shop_share exists with other options"), "{told}");
        assert!(told.contains("device /srv, not /opt"), "{told}");
    }
    #[test]
    fn an_agent_that_was_stopped_in_order_is_waited_for_and_its_containers_run_on() {
        let cluster = TestCluster::up("absent", 1, 1);
        cluster.load_probe();
        let told = deploy(
            &cluster,
            "
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    ports: ['8096:8000']
    pull_policy: never
    deploy: {replicas: 2}
",
        );
        let containers = || cluster.engine("w1", &["ps", "--quiet", "--no-trunc"]);
        let before = containers().expect("containers");
        assert!(!before.trim().is_empty(), "{told}");
        let address = cluster.address("w1", 8096);
        eventually("the port answers", SOON, || http("GET", &address, "/", None));

        // A slip in the settings: the agent stops, and does not start again.
        let file = "/etc/swarmctl/agent.toml";
        let slip = format!("mkdir -p /etc/swarmctl; echo 'data-dri = \"/x\"' > {file}");
        cluster.exec("w1", &["sh", "-c", &slip]);
        cluster.run(&["restart", "agent", "w1"]);
        let explained = || cluster.swarmctl("m1", &["explain", "node", "w1"]);
        eventually("it is expected back", SOON, || {
            let said = explained()?;
            ensure!(said.contains("is expected back within 1 min"), "{said}");
            Ok(())
        });
        // For longer than a silent node is waited for, its port answers and its tasks stay.
        let until = Instant::now() + Duration::from_secs(5);
        while Instant::now() < until {
            assert_eq!(http("GET", &address, "/", None).expect("an answer").status, 200);
        }
        cluster.exec("w1", &["rm", file]);
        eventually("it is back", SOON, || {
            let said = explained()?;
            ensure!(said.contains("w1 is ready."), "{said}");
            Ok(())
        });
        assert_eq!(containers().expect("containers"), before);
        let tasks = cluster.docker("m1", &["service", "ps", "--quiet", "shop_web"]).expect("tasks");
        assert_eq!(tasks.lines().count(), 2, "{tasks}");

        data_is_found_again(&cluster);
    }

    /// A task with a volume on `w1` waits for it while it has no power, and runs there again.
    fn data_is_found_again(cluster: &TestCluster) {
        let stack = "
services:
  db:
    image: PROBE
    command: [sleep]
    pull_policy: never
    stop_grace_period: 1s
    volumes: ['data:/data']
    deploy: {placement: {constraints: [node.hostname == w1]}, update_config: {monitor: 1s}}
volumes: {data: }
";
        deploy(cluster, stack);
        // From here on nothing but its volume keeps it there.
        deploy(cluster, &stack.replace("node.hostname == w1", "node.platform.os == linux"));
        let running = || {
            let format = "{{.Node}} {{.CurrentState}}";
            cluster.docker("m1", &["service", "ps", "shop_db", "--format", format])
        };
        cluster.run(&["kill", "w1"]);
        eventually("it waits", SOON, || {
            let said = cluster.exec("m1", &["sh", "-c", "swarmctl explain shop_db; true"]);
            let waits = "1 task is unreachable: node w1 is down";
            ensure!(said.contains(waits), "{said}");
            Ok(())
        });
        cluster.run(&["start", "w1"]);
        eventually("it runs again", SOON, || {
            let said = running()?;
            ensure!(said.lines().any(|line| line.starts_with("w1 Running")), "{said}");
            Ok(())
        });
        let said = running().expect("tasks");
        assert!(!said.contains("m1"), "{said}");
    }
}
