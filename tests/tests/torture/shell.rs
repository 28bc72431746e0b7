//! The operator's shell: the lab, two checkouts of the project, and which hosts are away.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::cluster::{TestCluster, text_of};
use cluster_tests::lab::{LabHost, make_repository, program};
use tempfile::TempDir;

use crate::registry::{self, Registry};
use crate::script::Script;
use crate::services::{APP_SOURCE, compose_file};

pub const FUNCTIONS: &str = include_str!("functions.sh");

/// Longer than any command's own timeout. That of `recover`, five minutes, begins after its restores.
pub const LINE_TIMEOUT: Duration = Duration::from_secs(600);
/// Room for the images, the data with its old copies, and a rehearsal.
const DISK_SIZE: &str = "3G";

pub struct Shell {
    cluster: TestCluster,
    hosts: Vec<LabHost>,
    /// Off or frozen.
    down: BTreeSet<String>,
    partitioned: BTreeSet<String>,
    variables: BTreeMap<String, String>,
    /// Below `/var`, of which each host has its own, as servers and laptops do.
    home: TempDir,
    checkout: String,
    registry: Option<Registry>,
}

/// Named after this process, so that `scripts/torture.sh` can remove it after an interruption.
pub fn temporary_directory(parent: &str) -> Result<TempDir> {
    let prefix = format!("torture-{}-", std::process::id());
    Ok(tempfile::Builder::new().prefix(&prefix).tempdir_in(parent)?)
}

impl Shell {
    /// Starts blank hosts with the programs of `bins`. They all see `shared`, which has the images.
    pub fn up(script: &Script, bins: &Path, shared: &Path) -> Result<Self> {
        let managers = script.managers().count();
        let flags = format!(
            "--no-cluster --managers {managers} --workers {} --disk-size {DISK_SIZE} --agent",
            script.hosts.len() - managers
        );
        let agent = bins.join("agent").display().to_string();
        let mirror = format!("--engine-flags=--registry-mirror=http://outside:{}", registry::PORT);
        let mut flags: Vec<_> = flags.split(' ').chain([agent.as_str()]).collect();
        flags.extend(script.has_registry.then_some(mirror.as_str()));
        let cluster = TestCluster::with("torture", &flags);

        let home = temporary_directory("/var/tmp")?;
        fs::write(home.path().join("password"), "example-password\n")?;
        fs::write(home.path().join("functions.sh"), FUNCTIONS)?;
        fs::write(shared.join("app.py"), APP_SOURCE)?;
        for checkout in ["one", "two"] {
            for stack in script.stacks() {
                let project = home.path().join(checkout).join(&stack);
                fs::create_dir_all(&project)?;
                fs::write(project.join("app.py"), APP_SOURCE)?;
                fs::write(project.join("compose.yml"), compose_file(&stack, &script.services))?;
            }
        }

        let hosts = cluster.hosts();
        let [a, b, c, _] = hosts[0].address.octets();
        let text = |path: &Path| path.display().to_string();
        let variables = [
            ("PATH", format!("{}:{}", bins.display(), std::env::var("PATH")?)),
            ("HOME", text(home.path())),
            ("BASH_ENV", text(&home.path().join("functions.sh"))),
            ("LAB_PROGRAM", text(&program("swarmctl"))),
            ("LAB_NAME", cluster.name().to_owned()),
            ("SOCKETS", text(hosts[0].engine_socket.ancestors().nth(2).context("its lab")?)),
            ("DISKS", text(&cluster.disks())),
            ("SUBNET", format!("{a}.{b}.{c}.0/24")),
            ("SHARED", text(shared)),
            ("REPOSITORY", text(&shared.join("repository"))),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value)).into();
        let (down, partitioned, registry) = Default::default();
        let mut shell = Self {
            cluster,
            hosts,
            down,
            partitioned,
            variables,
            home,
            checkout: "one".into(),
            registry,
        };
        shell.export_hosts();
        make_repository(&shared.join("repository"));
        shell.output("load_images $HOSTS_UP")?;
        if script.has_registry {
            shell.pin_images(script, shared)?;
        }
        Ok(shell)
    }

    fn pin_images(&mut self, script: &Script, shared: &Path) -> Result<()> {
        let address = self.own_address();
        self.registry = Some(Registry::start(&address, shared)?);
        let images = script.services.iter().map(|it| (it.digest_variable(), it.image()));
        for (variable, image) in BTreeMap::from_iter(images) {
            let digest = self.output(&format!("push {address}:{} {image}", registry::PORT))?;
            self.set(&variable, &format!("@{digest}"));
        }
        Ok(())
    }

    /// Where the hosts reach this machine.
    pub fn own_address(&self) -> String {
        self.variables["SUBNET"].replace("0/24", "1")
    }

    pub fn address(&self, host: &str, port: u16) -> String {
        self.cluster.address(host, port)
    }

    pub fn addresses_up(&self, port: usize) -> Vec<String> {
        self.hosts_up().map(|host| format!("{}:{port}", host.address)).collect()
    }

    pub fn has_hosts_away(&self) -> bool {
        !self.down.is_empty() || !self.partitioned.is_empty()
    }

    /// The socket of a manager that is up and with the majority, if there is one.
    pub fn manager(&self) -> PathBuf {
        let is_usable =
            |it: &&LabHost| it.role == "manager" && !self.partitioned.contains(&it.name);
        self.hosts_up().find(is_usable).unwrap_or(&self.hosts[0]).cluster_socket.clone()
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    pub fn change_checkout(&mut self, name: &str) {
        name.clone_into(&mut self.checkout);
    }

    /// Puts in the values of variables, so that the judge and the reader see what is run.
    pub fn expand(&self, line: &str) -> String {
        // Backwards, so that no name is replaced before a longer one that begins with it.
        let variables = self.variables.iter().rev();
        variables
            .fold(line.to_owned(), |line, (name, value)| line.replace(&format!("${name}"), value))
    }

    /// Notes what a `lab` command does to the hosts.
    pub fn track_hosts(&mut self, words: &[&str]) {
        let ["lab", verb, hosts @ ..] = words else { return };
        let hosts = hosts.iter().map(|it| (*it).to_owned());
        match *verb {
            "kill" | "pause" => self.down.extend(hosts),
            "start" | "resume" => self.down = &self.down - &hosts.collect(),
            "partition" => self.partitioned.extend(hosts),
            "heal" => self.partitioned.clear(),
            _ => {}
        }
        self.export_hosts();
    }

    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args(["--signal=KILL", &LINE_TIMEOUT.as_secs().to_string(), "bash", "-c", line]);
        for name in
            ["DOCKER_HOST", "DOCKER_CONFIG", "SWARMCTL_CONTEXT", "VISUAL", "VERSION", "IMAGE"]
        {
            command.env_remove(name);
        }
        command
            .envs(&self.variables)
            .env("SWARMCTL_HOST", format!("unix://{}", self.manager().display()))
            .current_dir(self.home.path().join(&self.checkout))
            .stdin(Stdio::null());
        command
    }

    /// Runs a line without printing anything.
    pub fn output(&self, line: &str) -> Result<String> {
        let output = self.command(line).output()?;
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        anyhow::ensure!(output.status.success(), "`{line}` failed: {}", (stdout + stderr).trim());
        Ok(stdout.trim().to_owned())
    }

    /// Saves the logs of each host's agent and engine.
    pub fn save_logs(&self, directory: &Path) -> Result<()> {
        for LabHost { name, .. } in &self.hosts {
            for log in ["agent", "engine"] {
                let text = text_of(self.cluster.command(&["logs", name, log])).unwrap_or_default();
                fs::write(directory.join(format!("{name}-{log}.log")), text)?;
            }
        }
        Ok(())
    }

    fn hosts_up(&self) -> impl Iterator<Item = &LabHost> {
        self.hosts.iter().filter(|host| !self.down.contains(&host.name))
    }

    fn export_hosts(&mut self) {
        let names: Vec<_> = self.hosts_up().map(|host| host.name.clone()).collect();
        self.set("HOSTS_UP", &names.join(" "));
        self.set("ADDRESSES_UP", &self.addresses_up(80).join(" "));
    }
}
