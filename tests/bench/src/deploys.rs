//! What a deploy costs: the wait for health checks, the bytes of a build, and a replica's pause.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::api::DockerClient;
use crate::cluster::{Cluster, IMAGE, SWARMCTL, output, poll, text};
use crate::report::Report;

const WORKERS: [&str; 2] = ["w1", "w2"];
/// Random, so that compression saves nothing. The image's other layer is several times larger.
const SOURCE_BYTES: u64 = 2 << 20;
const REQUEST_PAUSE: Duration = Duration::from_millis(20);
/// Longer than the ingress holds a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const HEALTH: &str = "GET /health HTTP/1.1\r\nHost: bench.test\r\nConnection: close\r\n\r\n";
const WEBSOCKET: &str = "GET /ws HTTP/1.1\r\nHost: bench.test\r\nConnection: Upgrade\r\n\
    Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";

/// A stack with its source directory.
struct Stack<'a> {
    cluster: &'a Cluster,
    name: &'static str,
    directory: TempDir,
}

pub fn measure(programs: &Path, rounds: u32, report: &mut Report) -> Result<()> {
    let cluster = Cluster::start_hosts(SWARMCTL, programs, &["--managers", "1", "--workers", "2"])?;
    cluster.load_image(programs)?;
    cluster.wait_until_ready()?;
    cluster.cli(&["rebalance", "--auto", "off"])?;
    health_check(&cluster, rounds, report)?;
    changed_layer(&cluster, rounds, report)?;
    single_replica(&cluster, rounds, report)
}

fn health_check(cluster: &Cluster, rounds: u32, report: &mut Report) -> Result<()> {
    let services = json!({"web": {"build": ".", "env_file": "round", "deploy": {"replicas": 3}}});
    let check = r#"HEALTHCHECK CMD ["/bin/probe", "get", "http://127.0.0.1:8080/health"]"#;
    let checked = Stack::up(cluster, "checked", check, &services)?;
    let unchecked = Stack::up(cluster, "unchecked", "", &services)?;
    for round in 0..rounds {
        for (system, stack) in [(SWARMCTL, &checked), ("without the check", &unchecked)] {
            let started = Instant::now();
            stack.update(round, &[])?;
            let name = "Update 3 replicas with a default HEALTHCHECK: s";
            report.add(name, system, started.elapsed().as_secs_f64());
        }
    }
    cluster.remove_services()
}

/// Counts all that a worker receives during the deploy, so no way of sending escapes it.
fn changed_layer(cluster: &Cluster, rounds: u32, report: &mut Report) -> Result<()> {
    let service = json!({"build": ".", "deploy": {"mode": "global"}});
    let services = json!({"web": service, "worker": service});
    let stack = Stack::up(cluster, "built", "COPY source round /app/", &services)?;
    let received = |host: &str| -> Result<u64> {
        let counter = "/sys/class/net/eth0/statistics/rx_bytes";
        Ok(cluster.run(&["exec", host, "cat", counter])?.trim().parse()?)
    };
    for round in 0..rounds {
        let before = WORKERS.map(received);
        stack.update(round, &["--build"])?;
        let mut most = 0;
        for (host, before) in WORKERS.into_iter().zip(before) {
            most = most.max(received(host)? - before?);
        }
        let name = "One line of a built image changed, sent to a node: MB";
        report.add(name, SWARMCTL, most as f64 / 1e6);
        report.add(name, "the changed layer", SOURCE_BYTES as f64 / 1e6);
    }
    cluster.remove_services()
}

fn single_replica(cluster: &Cluster, rounds: u32, report: &mut Report) -> Result<()> {
    let deploy = json!({"x-routes": [{"host": "bench.test", "port": 8080}]});
    let services = json!({"web": {"build": ".", "env_file": "round", "deploy": deploy}});
    let stack = Stack::up(cluster, "single", "", &services)?;
    let node = format!("{}:80", cluster.host("w1")?.address);
    for round in 0..rounds {
        let _stream = send(&node, WEBSOCKET, "101")?;
        let (pause, failed) = longest_pause(&node, || stack.update(round, &[]))?;
        let name = "Update 1 replica with an open stream, pause: s";
        report.add(name, SWARMCTL, pause.as_secs_f64());
        report.add(
            name,
            "bare stop and start plus 3 s",
            replace_bare(cluster)?.as_secs_f64() + 3.0,
        );
        report.add(
            "Update 1 replica with an open stream, failed requests",
            SWARMCTL,
            failed.into(),
        );
    }
    Ok(())
}

/// The longest time without a good response during `action`, and the number of failed requests.
fn longest_pause(
    node: &str,
    action: impl FnOnce() -> Result<()> + Send,
) -> Result<(Duration, u32)> {
    thread::scope(|scope| {
        let action = scope.spawn(action);
        let (mut served, mut pause, mut failed) = (Instant::now(), Duration::ZERO, 0);
        while !action.is_finished() {
            let is_ok = send(node, HEALTH, "200").is_ok();
            pause = pause.max(served.elapsed());
            if is_ok {
                served = Instant::now();
            } else {
                failed += 1;
            }
            thread::sleep(REQUEST_PAUSE);
        }
        action.join().expect("no panic").map(|()| (pause, failed))
    })
}

/// The time from stopping a container until another answers, without an orchestrator.
fn replace_bare(cluster: &Cluster) -> Result<Duration> {
    let host = cluster.host("w1")?;
    let mut engine = DockerClient::connect(&host.engine_socket)?;
    let container = json!({
        "Image": IMAGE,
        "ExposedPorts": {"8080/tcp": {}},
        "HostConfig": {"PortBindings": {"8080/tcp": [{"HostPort": "8080"}]}},
    });
    let address = format!("{}:8080", host.address);
    let start = |engine: &mut DockerClient| -> Result<String> {
        let created = engine.post("/containers/create", &container)?;
        let path = format!("/containers/{}", text(&created["Id"])?);
        engine.post(&format!("{path}/start"), &Value::Null)?;
        poll("a response", REQUEST_PAUSE, || send(&address, HEALTH, "200").map(|_| true))?;
        Ok(path)
    };
    let old = start(&mut engine)?;
    let started = Instant::now();
    engine.post(&format!("{old}/stop"), &Value::Null)?;
    let new = start(&mut engine)?;
    let took = started.elapsed();
    for path in [old, new] {
        engine.delete(&format!("{path}?force=1"))?;
    }
    Ok(took)
}

/// Returns the connection if the response has this status.
fn send(address: &str, request: &str, status: &str) -> Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address.parse()?, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;
    let mut line = String::new();
    BufReader::new(&stream).read_line(&mut line)?;
    ensure!(line.split(' ').nth(1) == Some(status), "{address} answered {line:?}");
    Ok(stream)
}

impl<'a> Stack<'a> {
    /// Builds and deploys the probe, with `instruction` at the end of its Dockerfile.
    fn up(
        cluster: &'a Cluster,
        name: &'static str,
        instruction: &str,
        services: &Value,
    ) -> Result<Self> {
        let stack = Self { cluster, name, directory: tempfile::tempdir()? };
        let path = stack.directory.path();
        // From scratch, so that it inherits no health check and no timing.
        let base = format!("FROM scratch\nCOPY --from={IMAGE} /bin /bin");
        let command = r#"CMD ["/bin/probe", "serve"]"#;
        fs::write(path.join("Dockerfile"), format!("{base}\n{command}\n{instruction}\n"))?;
        fs::write(path.join("compose.yml"), json!({"services": services}).to_string())?;
        fs::write(path.join("round"), "ROUND=none\n")?;
        let mut random = File::open("/dev/urandom")?.take(SOURCE_BYTES);
        io::copy(&mut random, &mut File::create(path.join("source"))?)?;
        stack.deploy(&["--build"])?;
        Ok(stack)
    }

    /// Changes the one line of the file `round`, and deploys.
    fn update(&self, round: u32, flags: &[&str]) -> Result<()> {
        fs::write(self.directory.path().join("round"), format!("ROUND={round}\n"))?;
        self.deploy(flags)
    }

    fn deploy(&self, flags: &[&str]) -> Result<()> {
        let socket = format!("unix://{}", self.cluster.host("m1")?.cluster_socket.display());
        let mut command = Command::new(&self.cluster.swarmctl);
        command.args(["--host", &socket, "deploy", self.name, "--resolve-image", "never", "-c"]);
        command.arg(self.directory.path().join("compose.yml")).args(flags);
        output(command.env("DOCKER_HOST", &socket)).map(drop)
    }
}
