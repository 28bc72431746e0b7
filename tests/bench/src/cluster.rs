//! Lab hosts that run swarmctl or Swarm mode.
//!
//! The tests' `Lab` is not used: it panics on errors, and runs only the programs built beside it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::api::DockerClient;

pub const SWARMCTL: &str = "swarmctl";
/// An earlier build of swarmctl.
pub const RELEASE: &str = "release";
pub const SWARM: &str = "Swarm";
pub const IMAGE: &str = "swarm-demo/probe:1";
pub const NETWORK: &str = "bench";

/// The resolution of measured times. Polling costs the managers CPU time too.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Removed when dropped.
pub struct Cluster {
    pub system: &'static str,
    pub lab: String,
    pub hosts: Vec<BenchHost>,
    pub swarmctl: PathBuf,
}

/// A line of `swarmctl lab ls --format json`.
#[derive(Deserialize)]
pub struct BenchHost {
    pub name: String,
    pub role: String,
    pub address: String,
    pub engine_socket: PathBuf,
    pub cluster_socket: PathBuf,
}

impl Cluster {
    /// `flags` are those of `swarmctl lab up`.
    pub fn start_hosts(system: &'static str, programs: &Path, flags: &[&str]) -> Result<Cluster> {
        eprintln!("starting hosts for {system}");
        let lab = format!("bench-{}", system.to_lowercase().replace(' ', "-"));
        let swarmctl = programs.join("swarmctl");
        let mut cluster = Cluster { system, lab, hosts: Vec::new(), swarmctl };
        // An interrupted run leaves its lab behind.
        cluster.run(&["down"])?;
        cluster.run(&[&["up"], flags].concat())?;
        cluster.hosts = serde_json::from_str(&cluster.run(&["ls", "--format", "json"])?)?;
        Ok(cluster)
    }

    /// Three managers and two workers, with the image and a network. The `agent` of [`SWARM`] is `None`.
    pub fn up(system: &'static str, programs: &Path, agent: Option<&Path>) -> Result<Cluster> {
        let agent = agent.map(Path::to_string_lossy);
        let mut flags = vec!["--managers", "3", "--workers", "2"];
        flags.extend(agent.as_ref().map_or(vec!["--no-cluster"], |it| vec!["--agent", it]));
        let cluster = Cluster::start_hosts(system, programs, &flags)?;
        if system == SWARM {
            cluster.form()?;
        }
        cluster.load_image(programs)?;
        cluster.wait_until_ready()?;

        if cluster.is_swarmctl() {
            // A move in the middle of a case would be measured with it.
            cluster.cli(&["rebalance", "--auto", "off"])?;
        }
        let mut api = cluster.api(cluster.leader()?)?;
        api.post("/networks/create", &json!({"Name": NETWORK, "Driver": "overlay"}))?;
        // A host's first task pays for one-time setup.
        api.post("/services/create", &cluster.service("warm-up", 5, true))?;
        wait_for_tasks(&mut api, 5, |_| true)?;
        cluster.remove_services()?;
        Ok(cluster)
    }

    /// Loads [`IMAGE`] into every host.
    pub fn load_image(&self, programs: &Path) -> Result<()> {
        let images = tempfile::tempdir()?;
        let mut pack = Command::new(programs.join("sample-services"));
        output(pack.args(["images", "--only", "probe", "--out"]).arg(images.path()))?;
        self.run(&["load", &images.path().join("probe.tar").to_string_lossy()])?;
        Ok(())
    }

    /// Whether some build of swarmctl runs it.
    pub fn is_swarmctl(&self) -> bool {
        [SWARMCTL, RELEASE].contains(&self.system)
    }

    /// Runs `swarmctl …` against `m1`.
    pub fn cli(&self, arguments: &[&str]) -> Result<String> {
        let socket = format!("unix://{}", self.host("m1")?.cluster_socket.display());
        output(Command::new(&self.swarmctl).args(["-H", &socket]).args(arguments))
    }

    /// Deploys a Compose file, and waits until it runs.
    pub fn deploy_stack(&self, name: &str, file: &Value) -> Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("compose.yml");
        std::fs::write(&path, file.to_string())?;
        let flags = ["--resolve-image", "never", "--timeout", "20m"];
        self.cli(&[&["deploy", name, "-c", &path.to_string_lossy()], &flags[..]].concat()).map(drop)
    }

    /// Runs a shell script on a host. It finds `input` in `$0`.
    pub fn shell(&self, host: &str, script: &str, input: &str) -> Result<String> {
        self.run(&["exec", host, "sh", "-ec", script, input])
    }

    /// Joins the hosts one by one.
    pub fn form(&self) -> Result<()> {
        let (first, others) = self.hosts.split_first().context("the lab has no hosts")?;
        let request =
            |host: &BenchHost| json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": host.address});
        self.api(first)?.post("/swarm/init", &request(first))?;
        let swarm = self.api(first)?.get("/swarm")?;
        for host in others {
            let role = if host.role == "manager" { "Manager" } else { "Worker" };
            let mut join = request(host);
            join["RemoteAddrs"] = json!([format!("{}:2377", first.address)]);
            join["JoinToken"] = swarm["JoinTokens"][role].clone();
            self.api(host)?.post("/swarm/join", &join)?;
        }
        Ok(())
    }

    /// Runs `swarmctl lab …`.
    pub fn run(&self, arguments: &[&str]) -> Result<String> {
        output(Command::new(&self.swarmctl).args(["lab", "--name", &self.lab]).args(arguments))
    }

    pub fn host(&self, name: &str) -> Result<&BenchHost> {
        self.hosts.iter().find(|host| host.name == name).with_context(|| format!("no host {name}"))
    }

    pub fn api(&self, host: &BenchHost) -> Result<DockerClient> {
        let socket = if self.system == SWARM { &host.engine_socket } else { &host.cluster_socket };
        DockerClient::connect(socket)
    }

    fn nodes(&self) -> Result<Vec<Value>> {
        self.api(self.host("m1")?)?.list("/nodes")
    }

    pub fn leader(&self) -> Result<&BenchHost> {
        let nodes = self.nodes()?;
        let leader = nodes.iter().find(|node| node["ManagerStatus"]["Leader"] == true);
        self.host(text(&leader.context("no leader")?["Description"]["Hostname"])?)
    }

    pub fn wait_until_ready(&self) -> Result<()> {
        let is_ready = |node: &&Value| {
            node["Status"]["State"] == "ready"
                && node["ManagerStatus"]["Reachability"] != "unreachable"
        };
        wait("all nodes", || Ok(self.nodes()?.iter().filter(is_ready).count() == self.hosts.len()))
    }

    /// A service with each system's default settings. The exception favours Swarm: where the kernel
    /// has no IPVS, its services go without a virtual address.
    pub fn service(&self, name: &str, replicas: usize, overlay: bool) -> Value {
        let has_vip = self.is_swarmctl() || Path::new("/proc/net/ip_vs").exists();
        let networks = Vec::from_iter(overlay.then(|| json!({"Target": NETWORK})));
        json!({
            "Name": name,
            "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}, "Networks": networks},
            "Mode": {"Replicated": {"Replicas": replicas}},
            "EndpointSpec": {"Mode": if has_vip { "vip" } else { "dnsrr" }},
        })
    }

    /// Returns when the services' containers are gone too.
    pub fn remove_services(&self) -> Result<()> {
        let mut api = self.api(self.leader()?)?;
        for service in api.list("/services")? {
            api.delete(&format!("/services/{}", text(&service["ID"])?))?;
        }
        self.wait_until_empty()
    }

    pub fn wait_until_empty(&self) -> Result<()> {
        for host in &self.hosts {
            let mut engine = DockerClient::connect(&host.engine_socket)?;
            wait("containers to stop", || Ok(engine.list("/containers/json")?.is_empty()))?;
        }
        // The kernel frees network namespaces in the background and does not report when it is done.
        std::thread::sleep(Duration::from_secs(2));
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Err(error) = self.run(&["down"]) {
            eprintln!("{error:#}");
        }
    }
}

/// Waits until the managers report `count` running tasks that match, and returns those.
pub fn wait_for_tasks(
    api: &mut DockerClient,
    count: usize,
    matches: impl Fn(&Value) -> bool,
) -> Result<Vec<Value>> {
    let mut tasks = Vec::new();
    wait("running tasks", || {
        tasks = api.list("/tasks")?;
        tasks.retain(|task| {
            task["DesiredState"] == "running"
                && task["Status"]["State"] == "running"
                && matches(task)
        });
        Ok(tasks.len() == count)
    })?;
    Ok(tasks)
}

/// Polls until `is_done`. Errors count as "not yet".
pub fn wait(what: &str, is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    poll(what, POLL_INTERVAL, is_done)
}

/// Like [`wait`], with this pause between attempts. Polling is what works alike for every system
/// that is measured, and the pause bounds the CPU time that it takes from them.
pub fn poll(what: &str, pause: Duration, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    loop {
        match is_done() {
            Ok(true) => return Ok(()),
            _ if started.elapsed() < WAIT_TIMEOUT => std::thread::sleep(pause),
            Ok(false) => bail!("timed out waiting for {what}"),
            Err(error) => bail!("timed out waiting for {what}: {error:#}"),
        }
    }
}

/// The path of a peer that Debian has no package of, if it is installed.
pub fn find_program(name: &str) -> Option<String> {
    let paths = std::env::var_os("PATH")?;
    let found = std::env::split_paths(&paths).map(|it| it.join(name)).find(|it| it.is_file())?;
    Some(std::path::absolute(found).ok()?.display().to_string())
}

pub fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("expected a string, got {value}"))
}

pub fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let all = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(output.status.success(), "{command:?}: {}", all.concat());
    Ok(String::from_utf8(output.stdout)?)
}
