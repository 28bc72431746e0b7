//! `dev`: a single-host cluster that lasts as long as the command runs.
//!
//! Starts an agent with its own directories and socket. The agent manages a new cluster that other
//! hosts cannot reach, and leaves it on exit to clean up. Bridges and firewall rules belong to the
//! whole host, so it does not run beside a node.

mod data_dir;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use lab::find_agent;
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

use crate::client::{Client, DockerError};
use crate::wait;
use data_dir::DataDir;

/// `swarmctl dev`
#[derive(Debug, Args)]
#[command(after_help = "\
Prints what to set so that docker and swarmctl use it. Ctrl-C ends it and removes containers,
networks and the state of the cluster; with --keep they stay for the next `swarmctl dev --keep`.
It does not run on a node of a cluster, or beside another `swarmctl dev`.

Examples:
  swarmctl dev                          in one terminal
  export DOCKER_HOST=unix:///run/swarmctl-dev/docker.sock
  swarmctl deploy shop -c compose.yml   in another one")]
pub struct DevArgs {
    /// Keep the cluster and its containers on exit
    #[arg(long)]
    keep: bool,
    /// Address of the local Docker Engine
    #[arg(long, value_name = "ADDRESS", default_value = "unix:///var/run/docker.sock")]
    engine: String,
    /// Directory for certificates and state
    #[arg(long, value_name = "DIR", default_value = data_dir::DEFAULT)]
    data_dir: PathBuf,
    /// Socket to serve the Docker API on
    #[arg(long, value_name = "FILE", default_value = "/run/swarmctl-dev/docker.sock")]
    socket: PathBuf,
    /// Listen address of the manager
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:2377")]
    listen_addr: std::net::SocketAddr,
    /// Path to the agent binary [default: the one beside swarmctl]
    #[arg(long, value_name = "FILE")]
    agent: Option<PathBuf>,
}

/// The data directory of the host's regular agent.
const NODE_DATA_DIR: &str = "/var/lib/swarmctl";
/// The label of a task's container that names its node.
const NODE_LABEL: &str = "com.docker.swarm.node.id";
/// How long the agent may take to serve its socket.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the agent may take to exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs `dev`.
///
/// # Errors
/// When a prerequisite is missing, the cluster cannot be created, or the agent exits unexpectedly.
pub fn run(args: &DevArgs) -> anyhow::Result<ExitCode> {
    ensure!(geteuid().is_root(), "an agent makes networks and rules: run this as root");
    let agent = find_agent(args.agent.clone())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(serve(args, &agent))?;
    Ok(ExitCode::SUCCESS)
}

async fn serve(args: &DevArgs, agent: &Path) -> anyhow::Result<()> {
    let address = format!("unix://{}", args.socket.display());
    let client = Client::new(&address)?;
    if client.get::<Value>("/info").await.is_ok() {
        bail!(
            "an agent serves {} already: another `swarmctl dev`, or what is left of one that was \
             killed; end it first",
            args.socket.display()
        );
    }
    refuse_other_nodes(args).await?;
    let data_dir = DataDir::claim(&args.data_dir, args.listen_addr)?;
    // Installed before the agent starts, so that no signal is missed.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let log = args.socket.with_file_name("agent.log");
    let mut child = start(args, agent, &log)?;
    let mut outcome = tokio::select! {
        ended = child.wait() => unexpected_exit(ended?, &log),
        outcome = cluster(args, &client, &address) => outcome,
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    };
    if outcome.is_ok() && child.id().is_some() {
        outcome = leave(args, &client).await;
    }
    stop(&mut child).await?;
    if !args.keep {
        data_dir.clean_up().with_context(|| args.data_dir.display().to_string())?;
    }
    outcome
}

/// Finds nodes whose agent is stopped or old. The agent itself refuses an engine that another has locked.
async fn refuse_other_nodes(args: &DevArgs) -> anyhow::Result<()> {
    ensure!(
        data_dir::member(Path::new(NODE_DATA_DIR)).is_none(),
        "this host is a node of a cluster, and a second one would break its networks; use \
         `swarmctl lab up`, which has engines of its own, or `swarmctl leave` first"
    );
    let socket = args.engine.trim_start_matches("unix://");
    let engine = Client::new(&format!("unix://{socket}"))?;
    let containers: Vec<Value> = engine
        .list("/containers/json?all=1", &[("label", "swarmctl.task")])
        .await
        .with_context(|| format!("is an engine at {}?", args.engine))?;
    let kept = data_dir::member(&args.data_dir).unwrap_or_default();
    let mut nodes = containers.iter().filter_map(|it| it["Labels"][NODE_LABEL].as_str());
    if let Some(node) = nodes.find(|node| kept["node"].as_str() != Some(*node)) {
        bail!(
            "the engine has containers of another node; use `swarmctl lab up`, or remove them if \
             that node is gone for good: `docker ps -a --filter label={NODE_LABEL}={node}` lists them"
        );
    }
    Ok(())
}

fn start(args: &DevArgs, agent: &Path, log: &Path) -> anyhow::Result<Child> {
    let folder = args.socket.parent().context("--socket names no file")?;
    fs::create_dir_all(folder).with_context(|| folder.display().to_string())?;
    let file = File::options().append(true).create(true).open(log);
    let file = file.with_context(|| log.display().to_string())?;
    let mut command = Command::new(agent);
    // Ignore the settings of this host's regular agent.
    command.args(["--config", "/dev/null"]);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("SWARMCTL_") {
            command.env_remove(name);
        }
    }
    let child = command
        .arg("--data-dir")
        .arg(&args.data_dir)
        .arg("--socket")
        .arg(&args.socket)
        .args(["--engine", &args.engine, "--listen-addr", &args.listen_addr.to_string()])
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        // A Ctrl-C is for this program, which then stops the agent gracefully.
        .process_group(0)
        .kill_on_drop(true)
        .spawn();
    child.with_context(|| agent.display().to_string())
}

/// Creates the cluster and prints how to use it. Never returns unless it fails.
async fn cluster(args: &DevArgs, client: &Client, address: &str) -> anyhow::Result<()> {
    let served = wait::until(None, async |_| Ok(client.get::<Value>("/info").await.ok()));
    let info = tokio::time::timeout(START_TIMEOUT, served).await;
    let info = info.with_context(|| {
        format!("the agent does not serve {address}; is an engine at {}?", args.engine)
    })??;
    if info["Swarm"]["LocalNodeState"] == "inactive" {
        let listen = args.listen_addr.to_string();
        let request =
            json!({"ListenAddr": listen, "AdvertiseAddr": listen, "Availability": "active"});
        client.post::<_, Value>("/swarm/init", &request).await?;
    }
    println!("export DOCKER_HOST={address}");
    eprintln!("A cluster of this host is ready; Ctrl-C ends it.");
    std::future::pending().await
}

/// Leaves the cluster, unless it is to be kept.
async fn leave(args: &DevArgs, client: &Client) -> anyhow::Result<()> {
    if args.keep {
        eprintln!("ending (everything is kept)");
        return Ok(());
    }
    eprintln!("ending and removing everything but volumes");
    match client.post::<_, Value>("/swarm/leave?force=1", &json!({})).await {
        // The cluster had not been created yet.
        Err(error) if error.is(DockerError::NotInSwarm) => Ok(()),
        other => Ok(other.map(drop)?),
    }
}

async fn stop(child: &mut Child) -> anyhow::Result<()> {
    let Some(id) = child.id() else { return Ok(()) };
    let id = Pid::from_raw(i32::try_from(id)?);
    kill(id, Signal::SIGTERM).context("cannot end the agent")?;
    match tokio::time::timeout(STOP_TIMEOUT, child.wait()).await {
        Ok(ended) => ended.map(drop).map_err(Into::into),
        Err(_) => Ok(child.kill().await?),
    }
}

/// Reports an unexpected exit of the agent, with the end of its log.
fn unexpected_exit(status: ExitStatus, log: &Path) -> anyhow::Result<()> {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = lines[lines.len().saturating_sub(5)..].join("\n");
    bail!("the agent ended by itself ({status}); its last lines, of {}:\n{last}", log.display())
}
