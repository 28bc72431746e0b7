//! A deployer's day on real hosts, with `swarmctl` and `docker`, and what the audit log has of it.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::cluster::{TestCluster, eventually, text_of};
use cluster_tests::lab::{PROBE, program};
use serde_json::json;

const SOON: Duration = Duration::from_secs(60);

/// The set-up of docs/reference/api.md. It prints the certificate.
const SERVE_TLS: &str = r#"
set -e
mkdir -p /etc/swarmctl && cd /etc/swarmctl
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=swarmctl \
  -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:${0%:*}" -keyout api.key -out api.pem
cat >agent.toml <<END
api-addr = "0.0.0.0:2376"
api-tls-cert = "/etc/swarmctl/api.pem"
api-tls-key = "/etc/swarmctl/api.key"
END
cat api.pem
"#;

/// Somebody with a token, in a project directory.
struct User {
    home: tempfile::TempDir,
    address: String,
    token: String,
}

impl User {
    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.home.path().join(name), text).expect("a file");
    }

    /// `line` begins with `swarmctl` or `docker`.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(if line.starts_with("docker") {
            "docker".into()
        } else {
            program("swarmctl")
        });
        let home = self.home.path();
        command
            .args(line.split(' ').skip(1))
            .current_dir(home)
            .env("DOCKER_CONFIG", home)
            .env("DOCKER_CERT_PATH", home);
        command
            .env("DOCKER_HOST", format!("tcp://{}", self.address))
            .env("DOCKER_TLS_VERIFY", "1")
            .env("SWARMCTL_TOKEN", &self.token);
        command
    }

    fn run(&self, line: &str) -> Result<String> {
        text_of(self.command(line))
    }

    /// Returns once the command has printed a line.
    fn stream(&self, line: &str) -> Child {
        let mut child = self
            .command(line)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("it starts");
        let read =
            BufReader::new(child.stdout.as_mut().expect("a pipe")).read_line(&mut String::new());
        assert!(read.is_ok_and(|length| length > 0), "{line}");
        child
    }
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn deployer_works_in_its_stack_until_revoked_and_the_audit_outlives_the_leader() {
        let cluster = TestCluster::up("access", 3, 0);
        cluster.load_probe();
        let admin = |host, line: &str| cluster.swarmctl(host, &Vec::from_iter(line.split(' ')));
        admin(
            "m1",
            &format!("service create --detach --no-resolve-image --name bank {PROBE} serve"),
        )
        .expect("a service");
        let token = admin("m1", "token create ann --role deployer --stack shop")
            .expect("a token")
            .trim()
            .to_owned();
        let ann = User {
            home: tempfile::tempdir().expect("a directory"),
            address: cluster.address("m2", 2376),
            token,
        };
        ann.write("ca.pem", &cluster.exec("m2", &["bash", "-c", SERVE_TLS, &ann.address]));
        ann.write(
            "config.json",
            &json!({"HttpHeaders": {"Authorization": format!("Bearer {}", ann.token)}}).to_string(),
        );
        cluster.run(&["restart", "agent", "m2"]);
        eventually("the token works", SOON, || ann.run("swarmctl whoami"));

        let deploy = json!({"placement": {"constraints": ["node.hostname==m2"]}, "update_config": {"monitor": "1s"}});
        let mut file = json!({
            "version": "3.8",
            "services": {"web": {"image": PROBE, "command": ["serve"], "secrets": ["shop_key"], "volumes": ["data:/data"], "deploy": deploy}},
            "secrets": {"shop_key": {"external": true}},
            "volumes": {"data": {}},
        });
        ann.write("compose.yml", &file.to_string());
        file["services"]["web"]["privileged"] = json!(true);
        ann.write("privileged.yml", &file.to_string());
        ann.write("key", "hunter2");
        for line in [
            "docker secret create shop_key key",
            "docker stack deploy --resolve-image never -c compose.yml shop",
            "swarmctl deploy --resolve-image never shop",
            "swarmctl cp key shop_web:/data/key",
            "swarmctl logs --grep e",
            "swarmctl ps",
            "swarmctl volume ls",
            "swarmctl volume inspect shop_data",
            "swarmctl logs web",
            "docker inspect shop_web",
            "docker service logs shop_web",
            "docker info",
            "docker ps",
        ] {
            assert!(!ann.run(line).expect(line).contains("bank"), "{line}");
        }
        let container = ann.run("docker ps -q").expect("its container").trim().to_owned();
        let refused = [
            "swarmctl deploy --resolve-image never -c privileged.yml shop",
            "docker service rm bank",
            "swarmctl exec bank id",
            "docker stack rm other",
            "swarmctl token manager",
            &format!("docker create -v /:/host {PROBE}"),
            &format!("docker exec --privileged {container} x"),
        ];
        for line in refused {
            assert!(
                format!("{:#}", ann.run(line).expect_err(line)).contains("permission denied"),
                "{line}"
            );
        }

        let streams = [
            ann.stream("docker events --since 1"),
            ann.stream("swarmctl exec shop_web /bin/probe serve --port 9001"),
            ann.stream(&format!("docker exec {container} /bin/probe serve --port 9000")),
        ];
        admin("m3", "token rm ann").expect("revoked");
        assert!(
            format!("{:#}", ann.run("swarmctl whoami").expect_err("revoked"))
                .contains("token ann was revoked")
        );
        for mut stream in streams {
            eventually("an open stream ends", SOON, || stream.try_wait()?.context("it is open"));
            let errors = stream.wait_with_output().expect("its output").stderr;
            assert!(!String::from_utf8_lossy(&errors).contains("close_notify"));
        }

        cluster.run(&["kill", "m1"]);
        let log = eventually("a new leader", SOON, || {
            admin("m3", "audit --all --format {{.User}}|{{.Action}}|{{.Object}}|{{.Outcome}}")
        });
        for record in [
            "token:ann|secret create|shop_key|ok",
            "token:ann|container cp|shop_web|ok",
            "token:ann|service remove|bank|denied",
            "|token remove|ann|ok",
            "manager join token|node join|m3|ok",
        ] {
            assert_eq!(log.matches(record).count(), 1, "{record} in\n{log}");
        }
        assert_eq!(
            log.lines().filter(|it| it.starts_with("token:ann") && it.ends_with("denied")).count(),
            refused.len(),
            "{log}"
        );
        assert_eq!(log.matches("token:ann|container exec|shop_web|ok").count(), 2, "{log}");
        let export = admin("m3", "audit --all --format json").expect("an export");
        assert!(
            export.contains("token ann was revoked")
                && !["hunter2", "aHVudGVyMg", &ann.token].iter().any(|it| export.contains(it)),
            "{export}"
        );
    }
}
