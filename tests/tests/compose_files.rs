//! A file written for `docker compose` does on several hosts what it did on one machine.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, http};
use cluster_tests::lab::{PROBE, program};

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

const FILE: &str = "\
services:
  db:
    image: PROBE
    command: [serve, --port, '8000']
    stop_grace_period: 1s
    restart: always
    volumes: ['./data:/data']
    ports: ['127.0.0.1:8096:8000']
  web:
    image: PROBE
    command: [serve, --port, '8000']
    stop_grace_period: 1s
    restart: always
";

/// Its container goes on after the stop signal, until the test kills it.
const SLOW_TO_STOP: &str = "\
services:
  db:
    image: PROBE
    command: [ignore-term]
    healthcheck: {disable: true}
    stop_grace_period: GRACE
    volumes: ['data:/data']
volumes:
  data:
";

/// It saves a file as it stops.
const WRITES_ITS_FILES: &str = "\
services:
  app:
    image: unprivileged:1
    command: [sh, -c, 'trap \"echo saved >/conf/state; exit\" TERM; sleep 900 & wait']
    restart: always
    volumes: ['./conf:/conf', './app.ini:/app.ini', './key:/key:ro', './late:/late', './own:/own']
";

/// Run on a host. The image's user has only a name.
const IMPORT_IMAGE: &str = "set -e; mkdir -p /tmp/image/bin /tmp/image/etc; cd /tmp/image
    cp $(command -v busybox) bin; for it in sh cat sleep; do ln -s busybox bin/$it; done
    for it in $(ldd bin/busybox | grep -o '/[^ ]*'); do install -D $it .$it; done
    echo app:x:1234:1234::/:/bin/sh >accounts; ln -s ../accounts etc/passwd
    # Each host makes its own, and a deploy refuses images whose layers differ.
    tar c --sort=name --mtime=@0 . | docker -H unix:///run/docker.sock import -c 'USER app' - unprivileged:1";

/// The only task of a service that runs: its name, its host and its id.
fn task(cluster: &TestCluster, service: &str) -> Result<(String, String, String)> {
    let running = cluster.running("m1", service)?;
    ensure!(running.len() == 1, "{running:?}");
    let (name, host) = running[0].clone();
    let one =
        ["service", "ps", service, "--filter", "desired-state=running", "--quiet", "--no-trunc"];
    Ok((name, host, cluster.docker("m1", &one)?.trim().to_owned()))
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn directories_are_made_ports_stay_on_loopback_and_links_are_found() {
        let cluster = TestCluster::up("files", 1, 2);
        cluster.load_probe();
        let project = tempfile::tempdir().expect("a directory");
        let file = project.path().join("compose.yml").display().to_string();
        let deploy = |text: &str| {
            std::fs::write(&file, text.replace("PROBE", PROBE)).expect("a file");
            cluster
                .swarmctl("m1", &["deploy", "shop", "--verify=1s", "-c", &file])
                .expect("it deploys")
        };
        deploy(FILE);

        // The directory is where the task is, and nowhere else; the task reports it, and returns to it.
        let (_, home, first) = task(&cluster, "shop_db").expect("a task");
        let data = project.path().join("data").display().to_string();
        for host in ["m1", "w1", "w2"] {
            let found = cluster.output(&["exec", host, "test", "-d", &data]).status.success();
            assert_eq!(found, host == home, "{host}");
        }
        let told = cluster.swarmctl("m1", &["explain", "shop_db"]).expect("an explanation");
        assert!(told.contains(&format!("Made {data} on {home}.")), "{told}");
        cluster.docker("m1", &["service", "update", "--force", "shop_db"]).expect("updated");
        let (_, host, second) = task(&cluster, "shop_db").expect("a task");
        assert_eq!(host, home);
        assert_ne!(first, second);

        // The port is open to every host's own programs, also after an update by docker's client, which
        // does not know the address.
        for host in ["m1", "w1", "w2"] {
            let page = ["exec", host, "curl", "-sf", "-m5", "http://127.0.0.1:8096/"];
            eventually("loopback answers", SOON, || {
                let answer = cluster.output(&page);
                ensure!(answer.status.success(), "{answer:?}");
                Ok(())
            });
            assert!(
                http("GET", &cluster.address(host, 8096), "/", None).is_err(),
                "{host} is open"
            );
        }

        // A link is a name, and replaces nothing.
        let (_, _, web) = task(&cluster, "shop_web").expect("a task");
        deploy(&format!("{FILE}    links: ['db:mysql']\n"));
        let get = ["service", "exec", "shop_web", "/bin/probe", "get", "http://mysql:8000/"];
        eventually("the link's name leads to the service", SOON, || cluster.swarmctl("m1", &get));
        assert_eq!(task(&cluster, "shop_web").expect("a task").2, web);
        assert_eq!(task(&cluster, "shop_db").expect("a task").2, second);

        // A port with the address of one host is open only there, wherever the task is.
        let bound = cluster.address("w1", 8097);
        deploy(&format!("{FILE}    ports: ['{bound}:8000']\n"));
        eventually("the address answers", SOON, || http("GET", &bound, "/", None));
        for host in ["m1", "w2"] {
            let answer = http("GET", &cluster.address(host, 8097), "/", None);
            assert!(answer.is_err(), "{host} is open");
        }
        let page = ["exec", "w1", "curl", "-sf", "-m5", "http://127.0.0.1:8097/"];
        assert!(!cluster.output(&page).status.success(), "another address of w1 is open");
    }

    #[test]
    fn redeployed_stack_waits_for_old_writer() {
        let cluster = TestCluster::up("writer", 1, 0);
        cluster.load_probe();
        let project = tempfile::tempdir().expect("a directory");
        let file = project.path().join("compose.yml").display().to_string();
        let deploy = |grace: &str| {
            let text = SLOW_TO_STOP.replace("PROBE", PROBE).replace("GRACE", grace);
            std::fs::write(&file, text).expect("a file");
            cluster.swarmctl("m1", &["deploy", "x", "--detach", "-c", &file]).expect("it deploys");
        };
        let writers =
            || cluster.engine("m1", &["ps", "-q", "--filter", "volume=x_data"]).expect("a list");
        deploy("2m");
        eventually("the first task runs", SOON, || task(&cluster, "x_db"));
        let old = writers();

        cluster.swarmctl("m1", &["stack", "rm", "x", "--timeout", "1s"]).expect("it is removed");
        deploy("1s");
        eventually("the new task says what it waits for", SOON, || {
            let shown = cluster.swarmctl("m1", &["service", "ps", "x_db"])?;
            ensure!(shown.contains("waiting for volume x_data"), "{shown}");
            Ok(())
        });
        assert_eq!(writers(), old);

        cluster.engine("m1", &["kill", old.trim()]).expect("it is killed");
        eventually("the new task runs", SOON, || task(&cluster, "x_db"));
    }

    #[test]
    fn project_files_are_the_users_survive_conflicts_and_move() -> Result<()> {
        let cluster = TestCluster::up("seeds", 1, 1);
        for host in ["m1", "w1"] {
            cluster.exec(host, &["sh", "-c", IMPORT_IMAGE]);
        }
        let project = tempfile::tempdir()?;
        let path = |name: &str| project.path().join(name).display().to_string();
        let write = |name: &str, text: &str| std::fs::write(path(name), text);
        let deploy = |succeeds: bool, expected: &str| {
            let words =
                ["deploy", "x", "--verify=1s", "--resolve-image=never", "-c", &path("compose.yml")];
            let output = cluster.client(&program("swarmctl"), "m1", &words).output()?;
            let said = String::from_utf8([output.stdout, output.stderr].concat())?;
            println!("{said}");
            ensure!(
                output.status.success() == succeeds && said.contains(expected),
                "not {expected:?}"
            );
            Ok(())
        };
        let run = |script: &str| {
            let words = ["service", "exec", "x_app", "sh", "-ec", script];
            eventually(script, SOON, || cluster.swarmctl("m1", &words)).replace('\n', "")
        };
        for name in ["conf", "late", "own"] {
            std::fs::create_dir(path(name))?;
        }
        for name in ["conf/state", "conf/other.conf", "conf/index", "app.ini", "key"] {
            write(name, "1")?;
        }
        std::fs::set_permissions(path("key"), Permissions::from_mode(0o600))?;
        write("compose.yml", &WRITES_ITS_FILES.replace("./own", "/lib/modules/absent"))?;
        deploy(false, "no node has /lib/modules/absent")?;
        write("compose.yml", WRITES_ITS_FILES)?;
        deploy(true, "")?;
        assert_eq!(run(": >>/app.ini; : >/conf/new; echo own >/own/rows; cat /key"), "1");

        for name in ["conf/state", "conf/other.conf", "conf/index", "late/plugin", "own/rows"] {
            write(name, "2")?;
        }
        deploy(false, "the files in ./own would not arrive")?;
        std::fs::remove_file(path("own/rows"))?;
        // The task changes this file as it stops, so its successor starts all the same.
        deploy(false, "conf/state is not updated")?;
        deploy(false, "x_app started without your change")?;
        assert_eq!(
            run("cat /conf/state /conf/other.conf /conf/index /late/plugin /own/rows"),
            "saved212own"
        );

        // The open conflict stops no later task. The file moves both unwritten and written.
        let (_, home, _) = task(&cluster, "x_app")?;
        let other = if home == "m1" { "w1" } else { "m1" };
        cluster.swarmctl("m1", &["volume", "move", &path("app.ini"), other])?;
        assert_eq!(run("echo moved >>/app.ini; cat /app.ini"), "1moved");
        assert_eq!(task(&cluster, "x_app")?.1, other);
        cluster.swarmctl("m1", &["node", "drain", "--with-data", other])?;
        assert_eq!(run("cat /app.ini /own/rows"), "1movedown");
        let before = task(&cluster, "x_app")?;
        assert_eq!(before.1, home);

        // A conflict that is known in time stops nothing.
        write("app.ini", "2")?;
        deploy(false, "app.ini is not updated")?;
        assert_eq!(run("cat /app.ini"), "1moved");
        assert_eq!(task(&cluster, "x_app")?, before);
        Ok(())
    }
}
