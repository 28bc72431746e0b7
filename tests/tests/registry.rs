//! A private registry, with TLS and a password, from a push to what runs.
//!
//! The registry is Debian's `docker-registry`, started inside a host of the lab.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, text_of};
use cluster_tests::lab::{PROBE, program};

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

/// Starts the registry in a host, with a certificate for ADDRESS, and prints what is to be trusted.
/// The password is `secret`.
const START: &str = r#"
mkdir -p /etc/registry && cd /etc/registry
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=registry \
    -addext subjectAltName=IP:ADDRESS -keyout key.pem -out cert.pem 2>/dev/null
printf 'ann:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n' > users
cat > config.yml <<END
version: 0.1
storage: {filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: 'ADDRESS:5000', tls: {certificate: /etc/registry/cert.pem, key: /etc/registry/key.pem}}
auth: {htpasswd: {realm: lab, path: /etc/registry/users}}
END
setsid docker-registry serve config.yml > /var/log/registry.log 2>&1 < /dev/null &
cat cert.pem
"#;

/// Replaces the registry with a server that rate-limits every request.
const REFUSE: &str = r#"
pkill docker-registry
mkdir -p /var/lib/nginx /var/log/nginx && cd /etc/registry
cat > nginx.conf <<END
user root;
events {}
http { server {
    listen ADDRESS:5000 ssl;
    ssl_certificate /etc/registry/cert.pem;
    ssl_certificate_key /etc/registry/key.pem;
    default_type application/json;
    location / { return 429 '{"errors":[{"code":"TOOMANYREQUESTS","message":"pull rate limit"}]}'; }
} }
END
for try in 1 2 3 4 5 6 7 8 9; do nginx -c /etc/registry/nginx.conf 2>/dev/null && exit; sleep 1; done
exit 1
"#;

struct Registry<'c> {
    cluster: &'c TestCluster,
    /// `host:port`
    address: String,
    /// Where docker's `config.json` with the login is.
    config: tempfile::TempDir,
}

impl<'c> Registry<'c> {
    fn start(cluster: &'c TestCluster) -> Registry<'c> {
        let address = cluster.address("m1", 5000);
        let host = address.trim_end_matches(":5000");
        let certificate = cluster.exec("m1", &["sh", "-c", &START.replace("ADDRESS", host)]);
        let trust = format!(
            "mkdir -p /etc/docker/certs.d/{address} && printf %s \"$1\" > /etc/docker/certs.d/{address}/ca.crt"
        );
        for host in cluster.hosts() {
            cluster.exec(&host.name, &["sh", "-c", &trust, "sh", &certificate]);
        }
        let config = tempfile::tempdir().expect("a directory");
        // "ann:secret"
        let login = format!(r#"{{"auths":{{"https://{address}":{{"auth":"YW5uOnNlY3JldA=="}}}}}}"#);
        std::fs::write(config.path().join("config.json"), login).expect("a file");
        Registry { cluster, address, config }
    }

    /// From now on it answers "too many requests".
    fn refuse(&self) {
        let host = self.address.trim_end_matches(":5000");
        self.cluster.exec("m1", &["sh", "-c", &REFUSE.replace("ADDRESS", host)]);
    }

    fn image(&self) -> String {
        format!("{}/shop/web:latest", self.address)
    }

    /// Makes another build of the image and pushes it under the same tag.
    fn push(&self, version: &str) {
        let (change, image) = (format!("ENV VERSION={version}"), self.image());
        let made = self.cluster.engine("m1", &["create", PROBE, "serve"]).expect("a container");
        let commit = ["commit", "--change", &change, made.trim(), &image];
        self.cluster.engine("m1", &commit).expect("an image");
        self.cluster.engine("m1", &["rm", made.trim()]).expect("it goes");
        let config = self.config.path().to_str().expect("text");
        eventually("the registry takes the image", SOON, || {
            self.cluster.engine("m1", &["--config", config, "push", &image])
        });
        // The deployment must not benefit from a local image of this name.
        self.cluster.engine("m1", &["rmi", &image]).expect("it goes");
    }

    /// `swarmctl deploy shop`, with the login of this registry.
    fn deploy(&self, file: &Path, flags: &[&str]) -> Result<String> {
        let socket = format!("unix://{}", self.cluster.host("m1").cluster_socket.display());
        let mut command = Command::new(program("swarmctl"));
        command.args(["--host", &socket, "deploy", "shop", "-c"]).arg(file).args(flags);
        text_of({
            command.env("DOCKER_CONFIG", self.config.path());
            command
        })
    }
}

/// Which builds of the image run on a host.
fn versions(cluster: &TestCluster, host: &str) -> Result<Vec<String>> {
    let filter = "label=com.docker.swarm.service.name=shop_web";
    let ids = cluster.engine(host, &["ps", "-q", "--filter", filter])?;
    let format = "{{range .Config.Env}}{{println .}}{{end}}";
    let version = |id: &str| {
        let environment = cluster.engine(host, &["inspect", "--format", format, id])?;
        Ok(environment.lines().filter_map(|line| line.strip_prefix("VERSION=")).collect())
    };
    ids.lines().map(version).collect()
}

#[track_caller]
fn runs(cluster: &TestCluster, host: &str, wanted: &[&str]) {
    let what = format!("{host} runs {wanted:?}");
    eventually(&what, SOON, || {
        let found = versions(cluster, host)?;
        ensure!(found == wanted, "{found:?}");
        Ok(())
    });
}

/// Kills the task of a host and waits for the one that follows it.
fn kill(cluster: &TestCluster, host: &str) {
    let running = cluster.engine(host, &["ps", "-q"]).expect("a list");
    let task = running.lines().next().expect("a task");
    cluster.engine(host, &["kill", task]).expect("it ends");
    eventually("another one runs in its place", SOON, || {
        let now = cluster.engine(host, &["ps", "-q"])?;
        ensure!(!now.is_empty() && !now.contains(task), "{now}");
        Ok(())
    });
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn what_was_pushed_runs_as_it_was_deployed_on_every_node_that_comes_to_pull_it() {
        if Command::new("docker-registry").arg("--version").output().is_err() {
            test_kit::skip("no docker-registry (Debian's package of that name)");
            return;
        }
        let cluster = TestCluster::up("reg", 1, 2);
        cluster.load_probe();
        let registry = Registry::start(&cluster);
        let available = |availability: &str| {
            let update = ["node", "update", "--availability", availability, "w2"];
            cluster.docker("m1", &update).expect("the node changes");
        };
        // It pulls later, when no client sends a login any more.
        available("drain");

        registry.push("1");
        let file = registry.config.path().join("compose.yml");
        let stack = format!(
            "services: {{web: {{image: '{}', stop_grace_period: 1s, deploy: {{mode: global, \
             restart_policy: {{delay: 0s}}, update_config: {{parallelism: 0, monitor: 1s}}}}}}}}\n",
            registry.image()
        );
        std::fs::write(&file, stack).expect("a file");
        eventually("the way out is named", SOON, || {
            let refused =
                registry.deploy(&file, &["--timeout", "0s"]).expect_err("it wants a login");
            ensure!(refused.to_string().contains("--with-registry-auth"), "{refused}");
            Ok(())
        });
        eventually("a worker cannot pull without the login", SOON, || {
            let format = "{{.Node}} {{.CurrentState}}";
            let tasks = cluster.docker("m1", &["service", "ps", "--format", format, "shop_web"])?;
            ensure!(tasks.contains("w1 Rejected"), "{tasks}");
            Ok(())
        });
        let login = ["--with-registry-auth"];
        registry.deploy(&file, &login).expect("it deploys");
        runs(&cluster, "m1", &["1"]);
        runs(&cluster, "w1", &["1"]);

        registry.push("2");
        kill(&cluster, "w1");
        runs(&cluster, "w1", &["1"]);
        let out = registry.deploy(&file, &login).expect("it deploys");
        assert!(out.contains("updated   service  shop_web"), "{out}");
        runs(&cluster, "m1", &["2"]);
        runs(&cluster, "w1", &["2"]);
        let out = registry.deploy(&file, &login).expect("it deploys");
        assert!(out.contains("unchanged service  shop_web"), "{out}");

        available("active");
        runs(&cluster, "w2", &["2"]);
        cluster.swarmctl("m1", &["stack", "rollback", "shop"]).expect("it goes back");
        for host in ["m1", "w1", "w2"] {
            runs(&cluster, host, &["1"]);
        }

        // By a tag alone each roll-out runs what the tag means then, however recently a node pulled it.
        let (config, image) = (registry.config.path().display().to_string(), registry.image());
        let by_tag = ["--config", &config, "service", "update", "--no-resolve-image"];
        let by_tag =
            [&by_tag[..], &["--with-registry-auth", "--image", &image, "shop_web"]].concat();
        cluster.docker("m1", &by_tag).expect("updated");
        runs(&cluster, "w1", &["2"]);
        registry.push("3");
        cluster.docker("m1", &["service", "update", "--force", "shop_web"]).expect("updated");
        for host in ["m1", "w1", "w2"] {
            runs(&cluster, host, &["3"]);
        }
        registry.deploy(&file, &login).expect("it deploys");

        // A node that has the image needs no registry.
        registry.refuse();
        registry.deploy(&file, &login).expect_err("the tag cannot be checked");
        let out = registry.deploy(&file, &["--resolve-image", "changed"]).expect("it deploys");
        assert!(out.contains("unchanged service  shop_web"), "{out}");
        kill(&cluster, "w1");
        runs(&cluster, "w1", &["3"]);
        let shown = cluster.docker("m1", &["service", "inspect", "shop_web"]).expect("a service");
        assert!(!shown.contains("secret") && !shown.contains("egistryAuth"), "{shown}");
    }
}
