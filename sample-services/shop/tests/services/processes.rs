//! Starts and kills the servers and services of one test, on a loopback address of its own.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

/// Each gets two ports, by its position.
const LISTENERS: [&str; 10] = [
    "db",
    "nats",
    "login",
    "otlp",
    "gateway",
    "orders",
    "inventory",
    "payments",
    "invoices",
    "traces",
];
/// Below the ports that the kernel hands out.
const FIRST_PORT: usize = 24_600;
const NOBODY: u32 = 65_534;
const SPECS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../specs/shop");

pub struct Processes {
    ip: Ipv4Addr,
    running: BTreeMap<&'static str, Child>,
    directory: TempDir,
    pub environment: Vec<(&'static str, String)>,
}

/// Reports the test as skipped if not.
pub fn are_installed(programs: &[&str]) -> bool {
    let missing = programs.iter().find_map(|program| find(program).err());
    missing.inspect(|error| test_kit::skip(&error.to_string())).is_none()
}

impl Processes {
    pub fn new() -> Result<Self> {
        let ip = Ipv4Addr::new(127, rand::random_range(1..255), rand::random(), rand::random());
        let this = Self {
            ip,
            running: BTreeMap::new(),
            directory: tempfile::tempdir()?,
            environment: Vec::new(),
        };
        run(Command::new(format!("{SPECS}/secrets.sh")).arg(this.path("")))?;
        if is_root()? {
            for path in ["", "db_postgres"] {
                chown(this.path(path), Some(NOBODY), None)?;
            }
        }
        run(this.postgres("initdb")?.args([
            "--username=postgres",
            "--pwfile=db_postgres",
            "--auth=password",
            "--no-sync",
            "--no-locale",
            "--encoding=UTF8",
        ]))?;
        Ok(this)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn address(&self, name: &str) -> String {
        format!("{}:{}", self.ip, port(name))
    }

    pub fn admin_address(&self, name: &str) -> String {
        format!("{}:{}", self.ip, port(name) + 1)
    }

    pub fn url(&self, name: &str) -> String {
        format!("http://{}", self.address(name))
    }

    pub fn log(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("{name}.log"))).unwrap_or_default()
    }

    pub fn shop(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
        command
            .env_clear()
            .env("SHOP_SECRETS", self.path(""))
            .env("SHOP_DATABASE", self.address("db"))
            .env("SHOP_BROKER", self.address("nats"))
            .env("SHOP_ACK_WAIT_MS", "500")
            // A test that wants a timeout moves the deadline, so a slow machine causes none.
            .env("SHOP_STEP_TIMEOUT_S", "3600")
            .envs(self.environment.clone());
        command
    }

    pub fn start(&mut self, name: &'static str) -> Result<()> {
        let log =
            File::options().create(true).append(true).open(self.path(&format!("{name}.log")))?;
        let child = self
            .command(name)?
            .current_dir(self.path(""))
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        self.running.insert(name, child);
        Ok(())
    }

    pub fn kill(&mut self, name: &str) -> Result<()> {
        let mut child = self.running.remove(name).context("it does not run")?;
        // As abrupt, but it takes the server's other processes along.
        if name != "db" || run(self.postgres("pg_ctl")?.args(["stop", "--mode=immediate"])).is_err()
        {
            child.kill()?;
        }
        Ok(child.wait().map(drop)?)
    }

    fn command(&self, name: &str) -> Result<Command> {
        let (ip, port) = (self.ip.to_string(), port(name).to_string());
        let mut command;
        match name {
            "db" => {
                command = self.postgres("postgres")?;
                command.args(["-h", &ip, "-p", &port, "--unix_socket_directories=", "--fsync=off"]);
            }
            "nats" => {
                let token = fs::read_to_string(self.path("nats_token"))?;
                command = Command::new(find("nats-server")?);
                command.args([
                    "-a",
                    &ip,
                    "-p",
                    &port,
                    "--auth",
                    &token,
                    "--jetstream",
                    "--store_dir=.",
                ]);
            }
            "login" => {
                command = Command::new(format!("{SPECS}/glewlwyd.sh"));
                command.env("SHOP_SECRETS", self.path("")).envs([
                    ("LOOPBACK_ONLY", ip),
                    ("PORT", port),
                    ("PROVIDER_URL", self.url("login")),
                    ("SHOP_URL", self.url("gateway")),
                ]);
            }
            service => {
                command = self.shop();
                command.args([
                    "--listen",
                    &self.address(service),
                    "--admin-listen",
                    &self.admin_address(service),
                    service,
                ]);
            }
        }
        Ok(command)
    }

    /// PostgreSQL refuses to run as root.
    fn postgres(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(find(program)?);
        command.current_dir(self.path("")).env("PGDATA", self.path("data"));
        if is_root()? {
            command.uid(NOBODY).gid(NOBODY);
        }
        Ok(command)
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // The harness shows this only if the test has failed.
        for name in self.running.keys() {
            let log = self.log(name);
            let lines: Vec<_> = log.lines().collect();
            println!("--- {name}\n{}", lines[lines.len().saturating_sub(8)..].join("\n"));
        }
        for name in LISTENERS.iter().rev() {
            let _ = self.kill(name);
        }
    }
}

/// The standard output of a command, which is part of the error if it fails.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let [out, error] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure!(output.status.success(), "{}: {out}{error}", output.status);
    Ok(out.into_owned())
}

fn port(name: &str) -> usize {
    FIRST_PORT + 2 * LISTENERS.iter().position(|known| *known == name).expect("a listener")
}

fn is_root() -> Result<bool> {
    Ok(Path::new("/proc/self").metadata()?.uid() == 0)
}

fn find(program: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let postgres = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    postgres
        .map(|version| version.path().join("bin"))
        .chain(std::env::split_paths(&path))
        .chain(["/usr/sbin".into()])
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
        .with_context(|| format!("{program} is not installed"))
}
