//! Clusters of earlier releases, upgraded host by host to this build under requests and writes.
//!
//! `make test` upgrades the last release. `make test-upgrade` names each in `SWARMCTL_UPGRADE_FROM`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http, http_to_host, text_of};
use cluster_tests::lab::{PROBE, built_directory, program};
use serde_json::Value;

const LAST_RELEASE: &str = "a9e1dc0d";
/// Leaves CPU time to the hosts. Each address is still asked many times a second.
const REQUEST_PAUSE: Duration = Duration::from_millis(5);
/// Connections wait in the listening socket while a new data plane starts, which takes seconds on a
/// busy machine.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const SOON: Duration = Duration::from_secs(60);
const HOSTS: [&str; 4] = ["w1", "m3", "m2", "m1"];

const STACK: &str = "
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    ports: ['8097:8000']
    secrets: [word]
    volumes: ['data:/data']
    deploy: {replicas: 4}
  # As files for `docker compose` are written: what such keys mean has been learnt since.
  db:
    image: PROBE
    command: [serve, --port, '8000']
    container_name: database
    restart: always
    ports: ['127.0.0.1:8098:8000']
    volumes: ['./data:/data']
    links: ['web:front']
    env_file: app.env
    configs: [site]
  # Its data is in an anonymous volume, at the path of a database.
  store:
    image: PROBE
    command: [serve, --port, '8000']
    volumes: [/var/lib/mysql]
    deploy: {placement: {constraints: [node.hostname == w1]}, update_config: {monitor: 1s}}
configs:
  site: {file: app.env}
secrets:
  word: {external: true}
volumes:
  data:
";

/// A file in the running container of `store`.
const STORED: &str = "$(docker ps -qf name=app_store):/var/lib/mysql/row";

const MOVED: &str = "/var/lib/docker/volumes/moved/_data";

const LONG_HOSTNAME: &str = "{{.Service.Name}}-{{.Task.Slot}}-{{.Node.Hostname}}.internal.example";

/// Puts programs where the hosts start theirs from; those that run continue.
fn install(from: &Path, into: &Path) {
    fs::create_dir_all(into).expect("a directory");
    for name in ["container-gate", "container-init", "orchestrator", "agent"] {
        let _ = fs::remove_file(into.join(name));
        // The first release has only the last two.
        if from.join(name).exists() {
            fs::copy(from.join(name), into.join(name)).expect("copied");
        }
    }
}

fn containers(cluster: &TestCluster) -> Vec<String> {
    let on = |host| cluster.engine(host, &["ps", "--quiet", "--no-trunc"]).expect("containers");
    HOSTS.into_iter().map(on).collect()
}

/// The host's agent runs again, and takes part.
fn restart(cluster: &TestCluster, host: &str) {
    cluster.run(&["restart", "agent", host]);
    eventually("the host is a node that answers", SOON, || {
        let state = cluster.docker(host, &["info", "--format", "{{.Swarm.LocalNodeState}}"])?;
        ensure!(state.trim() == "active", "{state}");
        let nodes = cluster.docker("m1", &["node", "ls", "--format", "{{.Status}}"])?;
        ensure!(nodes.lines().all(|status| status == "Ready"), "{nodes}");
        Ok(())
    });
}

/// What clients have written, without the configs that the load adds.
fn objects(cluster: &TestCluster) -> Vec<Value> {
    let inspect = |kind: &str| {
        let ids = cluster.docker("m1", &[kind, "ls", "--quiet"]).expect("a list");
        let ids: BTreeSet<&str> = ids.lines().collect();
        let arguments: Vec<&str> = [kind, "inspect"].into_iter().chain(ids).collect();
        serde_json::from_str::<Vec<Value>>(&cluster.docker("m1", &arguments).expect("objects"))
            .expect("JSON")
    };
    let written =
        |it: Value| ["ID", "Version", "Spec", "PreviousSpec"].map(|key| it[key].clone()).into();
    ["service", "secret", "node"].into_iter().flat_map(inspect).map(written).collect()
}

/// Deploys the sample shop, [`STACK`], and services on which the releases disagree.
fn populate(cluster: &TestCluster, client: &Path, project: &Path) -> Result<()> {
    let path = |name: &str| project.join(name).display().to_string();
    let mut images = Command::new(program("sample-services"));
    images.args(["images", "--out", &path("images")]);
    text_of(images)?;
    for archive in ["images/demo.tar", "images/probe.tar"] {
        cluster.run(&["load", &path(archive)]);
    }
    HOSTS.into_iter().for_each(|host| drop(cluster.exec(host, &["mkdir", "-p", &path("data")])));
    fs::write(path("app.env"), "URL=http://${NAME}\nWORKERS=4 # one\n")?;
    fs::write(path("compose.yml"), STACK.replace("PROBE", PROBE))?;
    cluster.docker("m1", &["secret", "create", "word", &path("app.env")])?;
    let demo = concat!(env!("CARGO_MANIFEST_DIR"), "/../specs/demo.yml");
    for (stack, file) in [("demo", demo), ("app", &path("compose.yml"))] {
        text_of(cluster.client(client, "m1", &["deploy", stack, "-c", file]))?;
    }
    for (name, flag, value) in
        [("one", "--hostname", LONG_HOSTNAME), ("two", "--label", "swarmctl.node-timeout=x")]
    {
        let create = |flags: &[&str]| {
            let common = [
                "service",
                "create",
                "--detach",
                "--no-resolve-image",
                "--replicas=0",
                "--name",
                name,
            ];
            cluster.docker("m1", &[&common, flags, &[PROBE]].concat())
        };
        ensure!(create(&[flag, value]).is_ok() != create(&[]).is_ok(), "one {name} is refused");
    }
    Ok(())
}

/// A fault of the old release must not be blamed on the upgrade. Engines 28.0 to 29.2 ignore the MAC
/// address that dfe08d7 gives a task's second network, which then works only within one host.
fn wait_for_shop(cluster: &TestCluster) {
    eventually("the shop answers before the upgrade", SOON, || {
        let answer = http("GET", &cluster.address("w1", 80), "/Customers", None)?;
        ensure!(answer.status == 200, "{}", answer.body);
        Ok(())
    });
}

/// Returns the number of requests, and those that failed.
fn send_requests(cluster: &TestCluster, over: &AtomicBool) -> (usize, Vec<String>) {
    let targets = HOSTS.map(|host| {
        [(cluster.address(host, 8097), "/"), (cluster.address(host, 80), "/Customers")]
    });
    let (mut sent, mut failed) = (0, Vec::new());
    for (address, path) in
        targets.iter().flatten().cycle().take_while(|_| !over.load(Ordering::Relaxed))
    {
        sent += 1;
        std::thread::sleep(REQUEST_PAUSE);
        match http_to_host(address, REQUEST_TIMEOUT, "GET", address, path, None) {
            Ok(answer) if answer.status == 200 => {}
            Ok(answer) => failed
                .push(format!("request {sent} to {address}: {} {}", answer.status, answer.body)),
            Err(error) => failed.push(format!("{address}: {error:#}")),
        }
    }
    (sent, failed)
}

/// Returns the configs that were acknowledged. A host's socket is closed while its agent restarts.
fn write_configs(cluster: &TestCluster, clients: [&Path; 2], over: &AtomicBool) -> Vec<String> {
    let write = |number: usize| {
        let (name, host) = (format!("write-{number}"), HOSTS[1 + number % 3]);
        let create = ["config", "create", &name, "/etc/hostname"];
        text_of(cluster.client(clients[number % 2], host, &create)).is_ok().then_some(name)
    };
    (0..).take_while(|_| !over.load(Ordering::Relaxed)).filter_map(write).collect()
}

/// Ends the load, also when the test fails.
struct EndOfLoad<'a>(&'a AtomicBool);

impl Drop for EndOfLoad<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The directory with a release's programs; `None` after reporting a skip.
fn programs_of(release: &str) -> Option<PathBuf> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/get-release.sh");
    let output = Command::new(script).arg(release).output().expect("the script starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(75) {
        test_kit::skip(errors.trim());
        return None;
    }
    assert!(output.status.success(), "{errors}");
    Some(String::from_utf8_lossy(&output.stdout).trim().into())
}

/// Uses features of level 3 that need every node.
fn use_level_3(cluster: &TestCluster) -> Result<()> {
    let create = ["service", "create", "--detach", "--no-resolve-image", "--replicas=0"];
    let flags = ["--name=new", "--at-most-one", "--label=swarmctl.upstream.port=8000", PROBE];
    cluster.swarmctl("m1", &[&create[..], &flags].concat())?;
    cluster.swarmctl("m1", &["service", "rm", "new"]).map(drop)
}

/// A move that is too slow to end before [`SlowMove::finish`].
struct SlowMove {
    id: String,
    source: String,
    target: &'static str,
}

impl SlowMove {
    fn begin(cluster: &TestCluster, client: &Path) -> Result<SlowMove> {
        let run =
            |line: &str| text_of(cluster.client(client, "m1", &Vec::from_iter(line.split(' '))));
        run(&format!(
            "service create --no-resolve-image --name moved --verify 0s \
             --mount type=volume,src=moved,dst=/data {PROBE} serve --port 8000"
        ))?;
        let source = cluster.running("m1", "moved")?.remove(0).1;
        let target = if source == "m3" { "m1" } else { "m3" };
        let fill = format!("cd {MOVED}; echo before >rows; head -c 128M /dev/urandom >zz-ballast");
        cluster.exec(&source, &["sh", "-ec", &fill]);
        let begin = format!("volume move -d --rate 100K moved {target}");
        let id = eventually("the move begins", SOON, || run(&begin)).trim().to_owned();
        Ok(SlowMove { id, source, target })
    }

    fn finish(&self, cluster: &TestCluster, client: &Path) {
        let write = format!("cd {MOVED}; echo after >>rows; rm zz-ballast");
        cluster.exec(&self.source, &["sh", "-ec", &write]);
        // The running copy still has the ballast open.
        restart(cluster, self.target);
        text_of(cluster.client(client, "m1", &["volume", "wait", &self.id])).expect("moved");
        assert_eq!(cluster.running("m1", "moved").expect("its task")[0].1, self.target);
        assert_eq!(cluster.exec(self.target, &["cat", &format!("{MOVED}/rows")]), "before\nafter");
    }
}

fn upgrade_from(release: &str) {
    let Some(old) = programs_of(release) else { return };
    let (new, has_level_3) = (built_directory(), !["dfe08d7", "11aa27a"].contains(&release));
    let place = new.join("upgraded");
    install(&old, &place);
    let agent = place.join("agent").display().to_string();
    let cluster =
        TestCluster::with("upgrade", &["--managers", "3", "--workers", "1", "--agent", &agent]);
    let switch = |programs: &Path, host: &str| {
        install(programs, &place);
        restart(&cluster, host);
    };
    let (project, clients) =
        (tempfile::tempdir().expect("a directory"), [&old, &new].map(|it| it.join("swarmctl")));
    if release == "dfe08d7" {
        // As the changelog says: its agents do not announce their restart.
        cluster
            .docker("m1", &["swarm", "update", "--dispatcher-heartbeat", "5s"])
            .expect("updated");
    }
    populate(&cluster, &clients[0], project.path()).expect("deployed");
    if !has_level_3 {
        let refusal = use_level_3(&cluster).expect_err("the leader would ignore the lease");
        assert!(refusal.to_string().contains("runs an older version"), "{refusal}");
    }
    let slow_move = has_level_3.then(|| SlowMove::begin(&cluster, &clients[0]).expect("begun"));
    let before = (containers(&cluster), objects(&cluster));
    cluster.exec("w1", &["sh", "-ec", &format!("docker cp /etc/hostname {STORED}")]);

    wait_for_shop(&cluster);
    let over = AtomicBool::new(false);
    let ((sent, failed), written) = std::thread::scope(|scope| {
        let requests = scope.spawn(|| send_requests(&cluster, &over));
        let writes = scope.spawn(|| write_configs(&cluster, [&clients[0], &clients[1]], &over));
        let end = EndOfLoad(&over);
        // The leader first, so that each version leads the other.
        switch(&new, "m1");
        cluster.swarmctl("m1", &["cluster", "finalize"]).expect_err("m2 and m3 are old");
        ["w1", "m2", "m3"].into_iter().for_each(|host| switch(&new, host));
        ["m2", "w1"].into_iter().for_each(|host| switch(&old, host));
        cluster.swarmctl("m1", &["cluster", "finalize"]).expect_err("m2 is old");
        switch(&new, "m2");
        if has_level_3 {
            use_level_3(&cluster).expect("neither the level nor w1 is too old");
        }
        eventually("the upgrade is finalized", SOON, || {
            cluster.swarmctl("m1", &["cluster", "finalize"])
        });
        switch(&new, "w1");
        drop(end);
        (requests.join().expect("no panic"), writes.join().expect("no panic"))
    });
    println!("{release}: {sent} requests, {} acknowledged writes", written.len());
    assert!(failed.is_empty(), "{failed:#?}");
    assert_eq!((containers(&cluster), objects(&cluster)), before);
    let configs = cluster.docker("m1", &["config", "ls", "--format", "{{.Name}}"]).expect("a list");
    let configs: BTreeSet<&str> = configs.lines().collect();
    assert!(!written.is_empty() && written.iter().all(|name| configs.contains(&**name)));
    let states = cluster.swarmctl("m1", &["cluster", "status", "--format", "json"]).expect("equal");
    assert!(!states.contains("Replaced"), "{states}");

    let file = project.path().join("compose.yml").display().to_string();
    let deploy = ["deploy", "app", "-c", &file, "--resolve-image", "never"];
    let output = cluster.swarmctl("m1", &deploy).expect("it deploys");
    assert_eq!(containers(&cluster), before.0, "the first deploy replaces nothing: {output}");
    if let Some(slow_move) = slow_move {
        slow_move.finish(&cluster, &clients[0]);
    }
    cluster.swarmctl("m1", &["restart", "app_store"]).expect("restarted");
    let named = "/var/lib/docker/volumes/app_store.1.anonymous.var.lib.mysql/_data/row";
    cluster
        .exec("w1", &["sh", "-ec", &format!("docker cp {STORED} /tmp/row; cmp /tmp/row {named}")]);

    install(&old, &place);
    cluster.run(&["restart", "agent", "m3"]);
    eventually("the old manager refuses the finalized disk", SOON, || {
        let log = cluster.run(&["logs", "m3", "agent", "--tail", "200"]);
        let refusals = ["it has format 2", "upgrade was finalized", "upgrade this host"];
        ensure!(refusals.iter().any(|it| log.contains(it)), "{log}");
        Ok(())
    });
    switch(&new, "m3");
    eventually("the states are equal", SOON, || cluster.swarmctl("m1", &["cluster", "status"]));
}

/// Containers that the release has started have their databases in unnamed volumes.
fn keep_anonymous_databases() -> Result<()> {
    let Some(old) = programs_of(LAST_RELEASE) else { return Ok(()) };
    let (new, images) = (built_directory(), tempfile::tempdir()?);
    let place = new.join("upgraded-databases");
    install(&old, &place);
    let agent = place.join("agent").display().to_string();
    let cluster =
        TestCluster::with("unnamed", &["--managers", "1", "--workers", "1", "--agent", &agent]);
    let mut make = Command::new(program("sample-services"));
    make.args(["images", "--out"]).arg(images.path());
    text_of(make)?;
    cluster.run(&["load", &images.path().join("probe.tar").display().to_string()]);
    let run = |line: &str| cluster.swarmctl("m1", &Vec::from_iter(line.split(' ')));
    let on_w1 = |script: &str| cluster.exec("w1", &["sh", "-ec", script]);
    let write = |name: &str| {
        on_w1(&format!("docker cp /etc/hostname $(docker ps -qlf name={name}):/var/lib/mysql/row"))
    };
    let expect_row = |name: &str| {
        on_w1(&format!(
            "cmp /etc/hostname /var/lib/docker/volumes/{name}.1.anonymous.var.lib.mysql/_data/row"
        ))
    };
    for name in ["updated", "leaving"] {
        run(&format!(
            "service create --no-resolve-image --name {name} --constraint node.hostname==w1 --verify 0s \
             --mount type=volume,dst=/var/lib/mysql {PROBE} serve --port 8000"
        ))?;
    }
    on_w1("docker cp /etc/hostname $(docker ps -qlf name=updated):/var/lib/mysql/earlier");
    write("leaving");
    install(&new, &place);
    ["m1", "w1"].into_iter().for_each(|host| restart(&cluster, host));

    // Below level 4 the successor starts beside the old task, and so with a volume of its own.
    run(
        "service update --no-resolve-image --update-order start-first --env-add A=1 --verify 0s updated",
    )?;
    write("updated");
    eventually("the upgrade is finalized", SOON, || run("cluster finalize"));
    for _ in 0..2 {
        run("restart updated --timeout 60s --verify 0s")?;
        expect_row("updated");
    }

    cluster.swarmctl("w1", &["leave", "--force"])?;
    expect_row("leaving");
    Ok(())
}

mod on_real_hosts {
    #[test]
    fn anonymous_databases_outlive_start_first_and_leave() -> anyhow::Result<()> {
        super::keep_anonymous_databases()
    }

    #[test]
    fn upgrade_under_load_changes_nothing() {
        let release = std::env::var("SWARMCTL_UPGRADE_FROM");
        super::upgrade_from(release.as_deref().unwrap_or(super::LAST_RELEASE));
    }
}
