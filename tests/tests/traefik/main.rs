//! The move from a real Traefik: the same requests before and after it. Run by `make test-traefik`.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually, text_of};

const SOON: Duration = Duration::from_secs(90);
const USER: &str = "ann:$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/";
const DYNAMIC: &str = "
http:
  middlewares:
    hsts: {headers: {stsSeconds: 60}}
    staff: {basicAuth: {users: ['USER']}}
    office: {ipAllowList: {sourceRange: [OFFICE]}}
    digest: {digestAuth: {users: ['ann:traefik:0123456789abcdef0123456789abcdef']}}
  routers:
    filed: {rule: 'Host(`filed.a.test`)', service: filed, middlewares: [staff]}
  services:
    filed: {loadBalancer: {servers: [{url: 'http://app:8080'}]}}
tls:
  certificates: [{certFile: /run/secrets/site, keyFile: /run/secrets/site}]
";
const HOSTS: [&str; 10] =
    ["bare", "split", "lan", "allow", "cors", "sso", "digest", "private", "filed", "dashboard"];
const PATHS: [&str; 3] = ["/", "/health", "/nothing"];
/// What a client sees of a response.
const FORMAT: &str = "%{url}|%{http_code} %header{location} %header{access-control-allow-origin}\n";

/// By client, credentials and URL.
type Matrix = BTreeMap<String, String>;

/// The certificate is verified, so it has to be imported.
fn matrix(cluster: &TestCluster, certificate: &str) -> Result<Matrix> {
    let to = format!("::{}:", cluster.host("m1").address);
    let urls = format!("{{http,https}}://{{{}}}.a.test{{{}}}", HOSTS.join(","), PATHS.join(","));
    let script = "printf %s \"$0\" >/run/site.pem; exec curl -s --cacert /run/site.pem \"$@\"";
    let mut seen = Matrix::new();
    for client in ["m1", "w1"] {
        for login in ["-HAuthorization:", "-uann:myPassword", "-uann:wrong"] {
            let curl = [
                "sh",
                "-c",
                script,
                certificate,
                "--noproxy",
                "*",
                "-m",
                "20",
                "--connect-to",
                &to,
            ];
            let request =
                [login, "-HOrigin:https://b.test", "-o", "/dev/null", "-w", FORMAT, &urls];
            let output =
                cluster.command(&[&["exec", client][..], &curl, &request].concat()).output()?;
            for (url, response) in
                String::from_utf8(output.stdout)?.lines().filter_map(|it| it.split_once('|'))
            {
                seen.insert(format!("{client} {login} {url}"), response.trim().to_owned());
            }
        }
    }
    ensure!(seen.len() == 12 * HOSTS.len() * PATHS.len(), "{seen:#?}");
    Ok(seen)
}

/// Returns the certificate.
fn write_project(folder: &Path, office: &str) -> Result<String> {
    std::fs::write(folder.join("stack.yml"), include_str!("stack.yml"))?;
    std::fs::write(
        folder.join("dynamic.yml"),
        DYNAMIC.replace("USER", USER).replace("OFFICE", office),
    )?;
    std::fs::write(folder.join("users"), format!("# staff\n{USER}\n"))?;
    let pem = transport::web::self_signed("*.a.test", Vec::new())?;
    std::fs::write(folder.join("site.pem"), &pem)?;
    Ok(pem.split("-----BEGIN PRIVATE").next().unwrap_or_default().to_owned())
}

/// The ingress alone would accept each of these labels.
fn refuses_what_traefik_has_disabled(cluster: &TestCluster) -> Result<()> {
    for (key, value, reason) in [
        ("traefik.http.routers.bare.middlewares", "cors@docker", "does not exist"),
        ("traefik.tcp.routers.a.entrypoint", "lan", "field not found"),
    ] {
        cluster.swarmctl(
            "m1",
            &["service", "update", "--label-add", &format!("{key}={value}"), "s_app"],
        )?;
        let import = cluster.swarmctl("m1", &["ingress", "import", "s_traefik", "--apply"]);
        let error = import.expect_err(key).to_string();
        ensure!(error.contains("bare (s_app)") && error.contains(reason), "{error}");
        cluster.swarmctl("m1", &["service", "update", "--label-rm", key, "s_app"])?;
    }
    for kind in ["service", "secret"] {
        ensure!(!cluster.swarmctl("m1", &[kind, "ls"])?.contains("import"), "its {kind} is left");
    }
    Ok(())
}

fn moves_without_opening_anything(label: &str, flags: &[&str]) -> Result<()> {
    let (cluster, folder) = (TestCluster::up(label, 1, 1), tempfile::tempdir()?);
    let mut image =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/images-traefik.sh"));
    image.arg(folder.path());
    text_of(image)?;
    cluster.run(&["load", &folder.path().join("swarm-demo-traefik-1.tar").to_string_lossy()]);
    cluster.load_probe();
    let certificate = write_project(folder.path(), &cluster.host("w1").address.to_string())?;
    let variables = flags.iter().zip(1..).map(|(flag, number)| format!("FLAG_{number}={flag}\n"));
    std::fs::write(folder.path().join(".env"), variables.collect::<String>())?;
    let file = folder.path().join("stack.yml");
    let deploy = ["deploy", "s", "--resolve-image", "never", "-c", &file.to_string_lossy()];
    cluster.swarmctl("m1", &deploy)?;
    let served = |who: &str| {
        eventually(who, SOON, || {
            let seen = matrix(&cluster, &certificate)?;
            ensure!(seen["w1 -uann:myPassword https://bare.a.test/"] == "200", "{seen:#?}");
            matrix(&cluster, &certificate)
        })
    };
    let before = served("Traefik serves");

    refuses_what_traefik_has_disabled(&cluster)?;
    let labels = || cluster.swarmctl("m1", &["ingress", "ls", "--format", "json"]);
    let (unchanged, report) =
        (labels()?, cluster.swarmctl("m1", &["ingress", "import", "s_traefik"])?);
    println!("{report}");
    ensure!(labels()? == unchanged && report.contains("1 refused"), "{report}");
    for _ in 0..2 {
        cluster.swarmctl("m1", &["ingress", "import", "s_traefik", "--apply"])?;
    }
    cluster.swarmctl("m1", &["service", "rm", "s_traefik"])?;
    eventually("the ingress has the ports", SOON, || {
        let mut curl = Command::new("curl");
        curl.args(["-sfk", "--noproxy", "*"]);
        curl.arg(format!("https://{}/.well-known/swarmctl/health", cluster.host("m1").address));
        text_of(curl)
    });
    let after = served("the ingress serves");

    let is_announced = |request: &str| {
        let mut rows =
            report.lines().filter(|row| row.ends_with("different") || row.ends_with("refused"));
        rows.any(|row| row.split('`').nth(1).is_some_and(|host| request.contains(host)))
    };
    let mut unexpected = Vec::new();
    for (request, old) in before.iter().filter(|(request, old)| after[*request] != **old) {
        let new = &after[request];
        // Traefik's redirection is for any host, also one without a router.
        let is_unrouted = new == "404" && before[&request.replace("http:", "https:")] == "404";
        if new.starts_with('2') || !(is_announced(request) || is_unrouted) {
            unexpected.push(format!("{request}: {old}, now {new}"));
        }
    }
    ensure!(unexpected.is_empty(), "{unexpected:#?}");

    cluster.swarmctl("m1", &deploy)?;
    eventually("Traefik serves again", SOON, || {
        ensure!(matrix(&cluster, &certificate)? == before);
        Ok(())
    });
    Ok(())
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn routers_with_their_own_guards_answer_as_before() -> Result<()> {
        moves_without_opening_anything("traefik", &[])
    }

    #[test]
    fn routers_behind_guarded_entry_points_answer_as_before() -> Result<()> {
        let redirect = "--entrypoints.web.http.redirections.entrypoint.to=secure";
        moves_without_opening_anything(
            "entry",
            &[redirect, "--entrypoints.secure.http.middlewares=own@swarm"],
        )
    }
}
