//! CI pipeline support: the action's script over ssh and over TLS, and the action's inputs.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The script with only these settings; the machine's environment is ignored.
fn deploy(settings: &[(&str, &str)]) -> Output {
    let mut command = Command::new(repository().join("packaging/pipeline/deploy.sh"));
    let programs = cluster_tests::lab::built_directory();
    let path = std::env::var("PATH").expect("a path");
    command.env_clear().env("PATH", format!("{}:{path}", programs.display()));
    command.envs(settings.iter().copied()).output().expect("bash starts")
}

fn words(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

#[test]
fn a_setting_that_is_missing_or_wrong_is_named_before_anything_is_sent() {
    // Were anything sent, it would come here.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a listener");
    let address = listener.local_addr().expect("an address").to_string();
    let (ssh, tcp) = (format!("ssh://deploy@{address}"), format!("tcp://{address}"));
    let host = ("DEPLOY_HOST", &*ssh);
    let stack = ("DEPLOY_STACK", "shop");
    for (settings, expected) in [
        (vec![host], "DEPLOY_STACK is not set"),
        (vec![stack], "DEPLOY_HOST is not set"),
        (vec![stack, host], "DEPLOY_SSH_KEY is not set"),
        (vec![stack, host, ("DEPLOY_SSH_KEY", "hunter2")], "DEPLOY_SSH_KNOWN_HOSTS is not set"),
        (vec![stack, ("DEPLOY_HOST", &tcp)], "DEPLOY_TLS_CA is not set"),
        (vec![stack, ("DEPLOY_HOST", &address)], "begins with ssh:// or tcp://"),
        (vec![stack, host, ("DEPLOY_PLAN", "yes")], "DEPLOY_PLAN is true or false"),
        (vec![stack, host, ("DEPLOY_PRUNE", "yes")], "DEPLOY_PRUNE is true, false or all"),
    ] {
        let done = deploy(&settings);
        let said = words(&done);
        assert_eq!(done.status.code(), Some(2), "{said}");
        assert!(said.contains(expected), "{expected}: {said}");
        assert!(!said.contains("hunter2"), "{said}");
    }
    let nobody = listener.accept().expect_err("nobody came");
    assert_eq!(nobody.kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn every_setting_of_the_script_is_an_input_of_the_action_and_every_input_is_explained() {
    let read = |path: &str| fs::read_to_string(repository().join(path)).expect(path);
    let (action, script) = (read("action.yml"), read("packaging/pipeline/deploy.sh"));
    let page = read("docs/guides/pipelines.md");
    let documented: BTreeSet<&str> = script
        .lines()
        .take_while(|line| line.starts_with('#'))
        .flat_map(|line| line.split(|c: char| !c.is_ascii_uppercase() && c != '_'))
        .filter(|word| word.starts_with("DEPLOY_"))
        .collect();
    assert!(documented.len() > 10, "{documented:?}");
    for setting in documented {
        let input = setting.trim_start_matches("DEPLOY_").to_lowercase().replace('_', "-");
        let line = format!("{setting}: ${{{{ inputs.{input} }}}}\n");
        assert!(action.contains(&line), "action.yml lacks `{line}`");
        assert!(action.contains(&format!("\n  {input}: {{description: ")), "{input}");
        assert!(page.contains(&format!("`{input}`")), "docs/guides/pipelines.md lacks `{input}`");
    }
}

mod on_real_hosts {
    use std::time::Duration;

    use cluster_tests::cluster::{TestCluster, eventually};
    use cluster_tests::lab::PROBE;

    use super::*;

    /// The manager setup from docs/guides/pipelines.md, with a server of its own that knows one key.
    const SSH: &str = r#"
set -e
mkdir -p /run/sshd /etc/ssh/lab && cd /etc/ssh/lab
id sshd >/dev/null 2>&1 || useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
useradd --system --no-create-home --shell /usr/sbin/nologin --password '*' \
    --groups "$(stat -c %G /run/swarmctl/docker.sock)" deploy
ssh-keygen -q -t ed25519 -N '' -f host
ssh-keygen -q -t ed25519 -N '' -f key
echo "restrict,port-forwarding,command=\"/bin/false\" $(cat key.pub)" > deploy
useradd --system --home-dir / --shell /bin/sh --password '*' \
    --groups "$(stat -c %G /run/swarmctl/docker.sock)" ann
cp key.pub ann
printf 'HostKey /etc/ssh/lab/host\nAuthorizedKeysFile /etc/ssh/lab/%%u\nPasswordAuthentication no\n' > config
"$(command -v sshd || echo /usr/sbin/sshd)" -f /etc/ssh/lab/config
"#;

    /// The API over TCP, with a token and a client certificate.
    const TLS: &str = r#"
set -e
mkdir -p /etc/swarmctl && cd /etc/swarmctl
curve="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $curve -days 2 -subj /CN=ca -keyout ca.key -out ca.pem
signed() {
  openssl req $curve -subj "/CN=$1" -keyout "$1.key" -out "$1.csr"
  openssl x509 -req -in "$1.csr" -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 \
    -extfile <(echo "$2") -out "$1.pem"
}
signed api subjectAltName=IP:ADDRESS
signed pipeline extendedKeyUsage=clientAuth
(umask 077; openssl rand -hex 32 > tokens)
cat > agent.toml <<END
api-addr = "0.0.0.0:2376"
api-tls-cert = "/etc/swarmctl/api.pem"
api-tls-key = "/etc/swarmctl/api.key"
api-tls-client-ca = "/etc/swarmctl/ca.pem"
api-tokens = "/etc/swarmctl/tokens"
END
"#;

    /// A stack file whose only service says nothing, or ends at once.
    fn file(folder: &Path, name: &str, command: &str, monitor: &str) -> String {
        let path = folder.join(name);
        let text = format!(
            "services:\n  web:\n    image: {PROBE}\n    command: {command}\n    \
             deploy: {{update_config: {{monitor: {monitor}}}}}\n"
        );
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    #[test]
    fn a_pipeline_deploys_over_ssh_and_tls_and_goes_back_when_nothing_runs() {
        let cluster = TestCluster::up("pipe", 1, 0);
        cluster.load_probe();
        let folder = tempfile::tempdir().expect("a folder");
        let good = file(folder.path(), "good.yml", "[serve]", "1s");
        // Its failure must be reported within the monitor period, and ends the wait at once.
        let bad = file(folder.path(), "bad.yml", "[nosuch]", "30s");
        let output = folder.path().join("output").display().to_string();
        let address = cluster.address("m1", 2376);
        let ip = address.trim_end_matches(":2376");
        let text = |path: &str| cluster.exec("m1", &["cat", path]);
        let run = |access: &[(&str, &str)], file: &str, more: &[(&str, &str)]| {
            fs::write(&output, "").expect("a file");
            let mut settings = vec![
                ("DEPLOY_STACK", "shop"),
                ("DEPLOY_FILES", file),
                ("DEPLOY_FLAGS", "--resolve-image never"),
                ("DEPLOY_TIMEOUT", "60s"),
                ("GITHUB_OUTPUT", &output),
            ];
            settings.extend(access.iter().chain(more));
            let done = deploy(&settings);
            let told = fs::read_to_string(&output).expect("a file");
            (done.status.code(), told, words(&done))
        };

        cluster.exec("m1", &["bash", "-c", &TLS.replace("ADDRESS", ip)]);
        cluster.run(&["restart", "agent", "m1"]);
        // Nothing listens at the first address.
        let tcp = format!("tcp://{ip}:1,tcp://{address}");
        let (ca, token) = (text("/etc/swarmctl/ca.pem"), text("/etc/swarmctl/tokens"));
        let (certificate, key) =
            (text("/etc/swarmctl/pipeline.pem"), text("/etc/swarmctl/pipeline.key"));
        let by_token = [("DEPLOY_HOST", &*tcp), ("DEPLOY_TLS_CA", &ca), ("DEPLOY_TOKEN", &token)];
        let by_certificate = [
            ("DEPLOY_HOST", &*tcp),
            ("DEPLOY_TLS_CA", &ca),
            ("DEPLOY_TLS_CERT", &certificate),
            ("DEPLOY_TLS_KEY", &key),
        ];
        // The agent has just been started again.
        eventually("a plan by token", Duration::from_secs(60), || {
            let (code, told, said) = run(&by_token, &good, &[("DEPLOY_PLAN", "true")]);
            anyhow::ensure!(code == Some(0) && told == "changed=true\n", "{code:?} {told} {said}");
            Ok(())
        });
        let (code, told, said) = run(&by_certificate, &good, &[]);
        assert_eq!((code, &*told), (Some(0), "changed=true\n"), "{said}");
        let (code, told, said) = run(&by_token, &good, &[]);
        assert_eq!((code, &*told), (Some(0), "changed=false\n"), "{said}");

        let (code, _, said) = run(&by_token, &bad, &[("DEPLOY_ROLLBACK", "true")]);
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains("back to the revision that last served"), "{said}");
        assert!(!said.contains(token.trim()), "{said}");
        let plan = [("DEPLOY_PLAN", "true")];
        assert_eq!(run(&by_token, &good, &plan).1, "changed=false\n", "it is as before");

        let history = cluster.swarmctl("m1", &["events", "--kind", "stack"]).expect("a history");
        assert!(history.contains("as revision 1 (by pipeline)"), "{history}");
        cluster.exec("m1", &["sed", "-i", "s/$/ name=ci read-only/", "/etc/swarmctl/tokens"]);
        let (code, _, said) = run(&by_token, &bad, &[]);
        assert!(code == Some(1) && said.contains("ci has read-only access"), "{said}");

        if !Path::new("/usr/sbin/sshd").exists() {
            test_kit::skip("no sshd (Debian's package openssh-server)");
            return;
        }
        cluster.exec("m1", &["bash", "-c", SSH]);
        // sshd goes into the background before it binds its port.
        eventually("sshd listens", Duration::from_secs(60), || {
            Ok(std::net::TcpStream::connect((ip, 22))?)
        });
        let ssh = format!("ssh://deploy@{ip}:1,ssh://deploy@{ip}");
        let key = text("/etc/ssh/lab/key");
        let known = format!("{ip} {}", text("/etc/ssh/lab/host.pub"));
        let other = format!("{ip} {}", text("/etc/ssh/lab/key.pub"));
        let by_ssh = |known| {
            [("DEPLOY_HOST", &*ssh), ("DEPLOY_SSH_KEY", &*key), ("DEPLOY_SSH_KNOWN_HOSTS", known)]
        };
        let (code, told, said) = run(&by_ssh(&known), &good, &[]);
        assert_eq!((code, &*told), (Some(0), "changed=false\n"), "{said}");
        let (code, _, said) = run(&by_ssh(&other), &good, &[]);
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains("Host key verification failed"), "{said}");

        let nodes =
            over_ssh(folder.path(), &format!("ssh://ann@{ip}:1,ssh://ann@{ip}"), &key, &known);
        assert_eq!(nodes.stdout, b"m1\n", "{}", words(&nodes));
        let missing =
            words(&over_ssh(folder.path(), &format!("ssh://ann@{ip}/run/none"), &key, &known));
        assert!(missing.contains("/run/none does not exist there"), "{missing}");
    }

    /// Lists nodes by the client's own `ssh://`. A wrapper gives `ssh` the key and the known host.
    fn over_ssh(folder: &Path, host: &str, key: &str, known: &str) -> Output {
        let wrapper = "#!/bin/sh\nexec /usr/bin/ssh -F /dev/null -oBatchMode=yes -oUserKnownHostsFile=known -i key \"$@\"\n";
        for (name, text) in
            [("ssh", wrapper), ("key", &format!("{}\n", key.trim())), ("known", known)]
        {
            fs::write(folder.join(name), text).expect("a file");
            fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o700))
                .expect("private");
        }
        let mut command = Command::new(cluster_tests::lab::program("swarmctl"));
        command.args(["-H", host, "node", "ls", "--format", "{{.Hostname}}"]);
        command.current_dir(folder).env("PATH", folder).output().expect("it runs")
    }
}
