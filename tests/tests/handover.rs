//! A drain with data and a recovery, each begun by one `curl`, finish while their leaders lose power.
//!
//! Short steps pass while a host restarts. The core's tests change the leader at each of them.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::cluster::{TestCluster, text_of, wait};
use cluster_tests::lab::{make_images, make_repository};
use model::api::{OperationPlan, OperationStatus};
use model::object::OperationPhase;
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(120);
const OPERATION_TIMEOUT: Duration = Duration::from_secs(600);

/// Both operations wait for the monitor time, so neither can end before its first leader does.
const STACK: &str = r#"
services:
  db:
    image: swarm-demo/redis:1
    command: sleep 9999
    init: true
    volumes: ["data:/data"]
    deploy:
      update_config: {monitor: 20s}
      placement: {constraints: [node.role == worker]}
      x-backup: {repository: offsite, schedule: "@every 87600h", mode: stop}
volumes: {data: {}}
"#;

fn run(cluster: &TestCluster, host: &str, script: &str) -> String {
    cluster.exec(host, &["sh", "-ec", &format!("cd /var/tmp; {script}")])
}

fn curl(cluster: &TestCluster, host: &str, path: &str, flags: &[&str]) -> Result<String> {
    let mut command = Command::new("curl");
    command.args(["-sS", "--fail-with-body", "-m", "90", "-H", "Content-Type: application/json"]);
    command.arg("--unix-socket").arg(cluster.host(host).cluster_socket);
    command.arg(format!("http://localhost/operations/{path}")).args(flags);
    text_of(command)
}

/// Fails unless the cluster can bear its loss.
fn leader(cluster: &TestCluster) -> Result<String> {
    let format = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
    let nodes = cluster.docker("m1", &["node", "ls", "--format", format])?;
    ensure!(nodes.matches(" Ready Reachable").count() == 2, "{nodes}");
    let name = nodes.lines().find_map(|it| it.strip_suffix(" Ready Leader"));
    name.map(str::to_owned).context("no leader")
}

/// Begins an operation, and cuts the leader's power once in each step that is seen.
fn outlast_leaders(
    cluster: &TestCluster,
    path: &str,
    request: &Value,
    mut meanwhile: impl FnMut(),
) -> Result<()> {
    let plan = curl(cluster, "m1", path, &["-d", &request.to_string()])?;
    let id = serde_json::from_str::<OperationPlan>(&plan)?.operation.id.to_string();
    let status = |host: &str| -> Result<OperationStatus> {
        Ok(serde_json::from_str(&wait(SOON, || curl(cluster, host, &id, &[]))?)?)
    };
    let (began, mut seen, mut handovers) = (Instant::now(), BTreeSet::new(), 0);
    loop {
        let (lost, now) = (wait(SOON, || leader(cluster))?, status("m1")?);
        if now.phase.is_final() || began.elapsed() > OPERATION_TIMEOUT {
            ensure!(now.phase == OperationPhase::Done, "{now:#?}");
            ensure!(handovers > 0, "no other leader has worked on it");
            return Ok(());
        }
        let step = (now.step, now.children.last().map(|it| it.step));
        if seen.insert(step) {
            println!("{path}: {lost} loses power at {step:?}");
            cluster.run(&["kill", &lost]);
            let inherited = status(if lost == "m1" { "m2" } else { "m1" })?;
            handovers += u32::from(!inherited.phase.is_final());
            cluster.run(&["start", &lost]);
        }
        meanwhile();
    }
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn drain_and_recovery_outlast_their_client_and_leaders() -> Result<()> {
        // Lab hosts share all but /etc, /var, /run and /tmp.
        let shared = tempfile::tempdir_in("/opt")?;
        if let Some(missing) = make_images(shared.path(), &["databases"]) {
            bail!(missing);
        }
        std::fs::write(shared.path().join("compose.yml"), STACK)?;
        make_repository(&shared.path().join("repository"));
        let (path, old) = (shared.path().display(), TestCluster::up("handover", 3, 2));
        for host in ["m1", "w1", "w2"] {
            run(&old, host, &format!("docker load <$(ls {path}/*redis*)"));
        }
        let prepare = format!(
            "echo example-password >password; cp {path}/compose.yml .
            swarmctl repository add offsite {path}/repository --password-file password
            swarmctl deploy shop -c compose.yml
            swarmctl exec shop_db.1 sh -c 'echo 0 >/data/rows'"
        );
        run(&old, "m1", &prepare);

        let source = old.running("m1", "shop_db")?.remove(0).1;
        let (mut row, mut acknowledged) = (0_u32, vec!["0".to_owned()]);
        outlast_leaders(&old, "drain", &json!({"Nodes": [source]}), || {
            row += 1;
            let write = format!("echo {row} >>/data/rows");
            if old.swarmctl("m1", &["exec", "shop_db.1", "sh", "-c", &write]).is_ok() {
                acknowledged.push(row.to_string());
            }
        })?;
        assert_ne!(old.running("m1", "shop_db")?[0].1, source);
        let read = ["exec", "shop_db.1", "cat", "/data/rows"];
        let rows = wait(SOON, || old.swarmctl("m1", &read))?;
        acknowledged.retain(|it| !rows.lines().any(|line| line == it.as_str()));
        assert!(acknowledged.is_empty(), "lost: {acknowledged:?}");
        run(&old, "m1", "swarmctl volume backup shop_db; swarmctl repository backup offsite");
        drop(old);

        let new = TestCluster::up("heir", 3, 1);
        let access = json!({"URL": format!("{path}/repository"), "Password": "example-password"});
        outlast_leaders(&new, "recover", &json!({"Access": access}), || ())?;
        assert_eq!(wait(SOON, || new.swarmctl("m1", &read))?, rows);
        Ok(())
    }
}
