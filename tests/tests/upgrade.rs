//! Hosts of the first release, upgraded one by one to this build while requests arrive, and one downgraded.
//!
//! `scripts/test-upgrade.sh` builds the released programs and passes their location in `SWARMCTL_RELEASED`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http, text_of};
use cluster_tests::lab::{PROBE, built_directory, program};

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
configs:
  site: {file: app.env}
secrets:
  word: {external: true}
volumes:
  data:
";

/// Puts programs where the hosts start theirs from; those that run continue.
fn install(into: &Path, programs: &[PathBuf]) -> Result<()> {
    for program in programs {
        let name = program.file_name().unwrap_or_default();
        let new = into.join("new");
        fs::copy(program, &new)?;
        fs::rename(&new, into.join(name))?;
    }
    Ok(())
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

mod on_real_hosts {
    use super::*;

    #[test]
    fn an_upgrade_host_by_host_restarts_no_container_and_loses_no_request() {
        let Some(released) = std::env::var_os("SWARMCTL_RELEASED").map(PathBuf::from) else {
            eprintln!("skipped: SWARMCTL_RELEASED does not say where the released programs are");
            return;
        };
        let old = ["agent", "orchestrator"].map(|name| released.join(name));
        let new = ["container-gate", "container-init", "orchestrator", "agent"].map(program);
        let place = built_directory().join("upgraded");
        fs::create_dir_all(&place).expect("a directory");
        for name in ["container-gate", "container-init"] {
            // The first release had none.
            let _ = fs::remove_file(place.join(name));
        }
        install(&place, &old).expect("installed");
        let agent = place.join("agent").display().to_string();
        let cluster =
            TestCluster::with("upgrade", &["--managers", "3", "--workers", "1", "--agent", &agent]);
        cluster.load_probe();
        let project = tempfile::tempdir().expect("a directory");
        let data = project.path().join("data").display().to_string();
        HOSTS.into_iter().for_each(|host| drop(cluster.exec(host, &["mkdir", "-p", &data])));
        fs::write(project.path().join("app.env"), "URL=http://${NAME}\nWORKERS=4 # one\n")
            .expect("written");
        let file = project.path().join("compose.yml").display().to_string();
        fs::write(&file, STACK.replace("PROBE", PROBE)).expect("written");
        let word = project.path().join("app.env").display().to_string();
        cluster.docker("m1", &["secret", "create", "word", &word]).expect("a secret");
        let deploy = ["deploy", "shop", "-c", &file];
        text_of(cluster.client(&released.join("swarmctl"), "m1", &deploy)).expect("it deploys");
        let before = containers(&cluster);

        let (over, answered) = (AtomicBool::new(false), AtomicU32::new(0));
        let addresses = HOSTS.map(|host| cluster.address(host, 8097));
        std::thread::scope(|scope| {
            let requests = scope.spawn(|| {
                let mut failed = Vec::new();
                while !over.load(Ordering::Relaxed) {
                    for address in &addresses {
                        match http("GET", address, "/", None) {
                            Ok(answer) if answer.status == 200 => {
                                answered.fetch_add(1, Ordering::Relaxed);
                            }
                            Ok(answer) => failed.push(format!("{address}: {}", answer.status)),
                            Err(error) => failed.push(format!("{address}: {error:#}")),
                        }
                    }
                }
                failed
            });
            install(&place, &new).expect("installed");
            HOSTS.into_iter().for_each(|host| restart(&cluster, host));
            install(&place, &old).expect("installed");
            restart(&cluster, "w1");
            install(&place, &new).expect("installed");
            restart(&cluster, "w1");
            over.store(true, Ordering::Relaxed);
            let failed = requests.join().expect("no panic");
            assert!(
                failed.is_empty(),
                "{} answered, failed: {failed:#?}",
                answered.load(Ordering::Relaxed)
            );
        });
        assert_eq!(containers(&cluster), before);
        let deploy = [&deploy[..], &["--resolve-image", "never"]].concat();
        let told = cluster.swarmctl("m1", &deploy).expect("it deploys");
        assert_eq!(containers(&cluster), before, "the first deploy replaces nothing: {told}");
    }
}
