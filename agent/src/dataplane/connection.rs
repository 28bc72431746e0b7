//! The agent's connection to the data plane: starts the process, reconnects, replaces a different build.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::object::{ClosedPort, Revision};
use model::wire::mesh::MeshReport;
use model::wire::orders::{NetworkOrder, Orders};
use model::{NodeId, ServiceId};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, error, info, warn};
use transport::backoff::Backoff;

use super::client::DataPlaneProgram;
use super::process::build;
use super::protocol::{FramedSocket, FromDataPlane, PortError, ToDataPlane, closed_ports, news};
use super::{DataPlaneConfig, Desired, update};
use crate::config::LOG_FORMAT;

/// The interval and the number of attempts to connect to a starting process.
const CONNECT_INTERVAL: Duration = Duration::from_millis(20);
const CONNECT_ATTEMPTS: u32 = 250;
/// The timeout for a running process's hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
/// Before a lost process is replaced.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// The uptime after which the back-off is reset.
const STABLE_AFTER: Duration = Duration::from_secs(30);

/// A request to the process, other than orders.
#[derive(Debug)]
pub enum Request {
    /// Bridge and tunnel of a network, now. Returns the network's MTU.
    Ensure { network: Box<NetworkOrder>, done: oneshot::Sender<Result<u32, String>> },
    /// Remove all our kernel state.
    Clear { done: oneshot::Sender<Result<(), String>> },
}

/// Keeps a process running and connected while there is a configuration.
#[derive(Debug)]
pub struct Connector {
    pub program: DataPlaneProgram,
    pub config: watch::Receiver<Option<DataPlaneConfig>>,
    pub desired: watch::Receiver<Desired>,
    pub requests: mpsc::Receiver<Request>,
    pub applied: watch::Sender<Revision>,
    pub closed_ports: watch::Sender<Vec<ClosedPort>>,
    pub silent: watch::Sender<BTreeSet<NodeId>>,
    pub awaited: watch::Sender<BTreeSet<ServiceId>>,
    pub mesh: watch::Sender<Option<MeshReport>>,
}

impl Connector {
    /// Runs until the client is dropped. The process keeps running.
    pub async fn run(mut self) {
        let mut backoff = BACKOFF;
        // Start no process once the client is being dropped.
        while self.config.has_changed().is_ok() && self.desired.has_changed().is_ok() {
            let Some(config) = self.config.borrow_and_update().clone() else {
                update(&self.applied, Revision::default());
                update(&self.closed_ports, Vec::new());
                update(&self.silent, BTreeSet::new());
                update(&self.awaited, BTreeSet::new());
                update(&self.mesh, None);
                if self.config.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let began = Instant::now();
            match attach(&config, &self.program).await {
                Ok(connection) => match self.talk(connection).await {
                    Ok(()) => continue,
                    Err(error) => warn!(%error, "lost the connection to the data plane"),
                },
                Err(error) => error!(%error, "no data plane"),
            }
            if began.elapsed() > STABLE_AFTER {
                backoff.reset();
            }
            backoff.pause().await;
        }
    }

    /// `Ok`: the client has gone, or the configuration is another one.
    async fn talk(&mut self, mut connection: FramedSocket<FromDataPlane>) -> io::Result<()> {
        let mut ensuring: BTreeMap<u64, oneshot::Sender<Result<u32, String>>> = BTreeMap::new();
        let mut clearing: BTreeMap<u64, oneshot::Sender<Result<(), String>>> = BTreeMap::new();
        let mut number = 0;
        let mut sent: Option<Arc<Orders>> = None;
        let mut sent_local = Arc::default();
        self.desired.mark_changed();
        loop {
            tokio::select! {
                // A request is sent after the desired state that preceded it.
                biased;
                changed = self.desired.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let now = self.desired.borrow_and_update().clone();
                    if now.local != sent_local {
                        connection.send(&ToDataPlane::Local(now.local.clone())).await?;
                        sent_local = now.local;
                    }
                    if let Some(news) = news(sent.as_deref(), &now.orders) {
                        connection.send(&news).await?;
                        sent = Some(now.orders);
                    }
                }
                changed = self.config.changed() => {
                    if changed.is_ok() && self.config.borrow().is_none() {
                        connection.send(&ToDataPlane::Stop).await?;
                    }
                    return Ok(());
                }
                Some(request) = self.requests.recv() => {
                    number += 1;
                    match request {
                        Request::Ensure { network, done } => {
                            ensuring.insert(number, done);
                            connection.send(&ToDataPlane::Ensure { number, network }).await?;
                        }
                        Request::Clear { done } => {
                            clearing.insert(number, done);
                            connection.send(&ToDataPlane::Clear { number }).await?;
                        }
                    }
                }
                frame = connection.receive() => match frame? {
                    None => return Err(io::ErrorKind::UnexpectedEof.into()),
                    Some(FromDataPlane::Gap) => {
                        sent = None;
                        self.desired.mark_changed();
                    }
                    Some(FromDataPlane::Ensured { number, outcome }) => {
                        if let Some(done) = ensuring.remove(&number) {
                            // The caller may have stopped waiting.
                            let _ = done.send(outcome);
                        }
                    }
                    Some(FromDataPlane::Cleared { number, outcome }) => {
                        if let Some(done) = clearing.remove(&number) {
                            let _ = done.send(outcome);
                        }
                    }
                    Some(FromDataPlane::Applied(revision)) => update(&self.applied, revision),
                    Some(FromDataPlane::Awaited(services)) => update(&self.awaited, services),
                    Some(FromDataPlane::Mesh(report)) => update(&self.mesh, report),
                    Some(FromDataPlane::Silent(peers)) => update(&self.silent, peers),
                    Some(FromDataPlane::PortErrors(errors)) => {
                        for PortError { port, service, message } in &errors {
                            let port = port.map(|port| port.to_string()).unwrap_or_default();
                            warn!(port, service, message, "cannot open a published port");
                        }
                        update(&self.closed_ports, closed_ports(&errors));
                    }
                    // The others answer the first frame of a connection.
                    Some(_) => {}
                },
            }
        }
    }
}

/// Connects to the process; starts it where there is none, replaces one of another build.
async fn attach(
    config: &DataPlaneConfig,
    program: &DataPlaneProgram,
) -> io::Result<FramedSocket<FromDataPlane>> {
    let mine = build(&program.path, config);
    match hello(program).await {
        Ok((connection, build)) if build == mine => return Ok(connection),
        Ok((_, build)) => {
            info!(old = build, new = mine, "replacing the data plane");
            spawn(config, program, &["--take-over"])?;
        }
        Err(error) => {
            debug!(%error, "no data plane is running");
            spawn(config, program, &[])?;
        }
    }
    for _ in 0..CONNECT_ATTEMPTS {
        sleep(CONNECT_INTERVAL).await;
        if let Ok((connection, build)) = hello(program).await
            && build == mine
        {
            return Ok(connection);
        }
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, "the data plane does not start"))
}

async fn hello(program: &DataPlaneProgram) -> io::Result<(FramedSocket<FromDataPlane>, String)> {
    let mut connection = FramedSocket::new(UnixStream::connect(&program.socket).await?);
    connection.send(&ToDataPlane::Watch).await?;
    match timeout(HELLO_TIMEOUT, connection.receive()).await?? {
        Some(FromDataPlane::Hello { build }) => Ok((connection, build)),
        Some(_) | None => Err(io::Error::new(io::ErrorKind::InvalidData, "no data plane there")),
    }
}

fn spawn(config: &DataPlaneConfig, program: &DataPlaneProgram, flags: &[&str]) -> io::Result<()> {
    let config = serde_json::to_string(config).map_err(io::Error::other)?;
    let mut words = Vec::from_iter(program.launcher.iter().map(OsStr::new));
    words.push(program.path.as_os_str());
    let mut command = Command::new(words[0]);
    command.args(&words[1..]);
    command.arg("dataplane").arg("--socket").arg(&program.socket).args(["--config", &config]);
    command.args(flags).env(LOG_FORMAT, program.log_format.name());
    // In its own process group, so that a terminal's signal to the agent does not reach the data plane.
    let mut child = command.stdin(Stdio::null()).process_group(0).spawn()?;
    std::thread::Builder::new().name("dataplane-wait".into()).spawn(move || {
        match child.wait() {
            Ok(status) => info!(%status, "a data plane process exited"),
            Err(error) => warn!(%error, "waiting for a data plane"),
        }
    })?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::config::LogFormat;

    #[tokio::test]
    async fn no_process_is_started_for_a_client_that_has_gone() {
        let home = tempfile::tempdir().expect("a directory");
        let started = home.path().join("started");
        let program = DataPlaneProgram {
            path: PathBuf::from("agent"),
            launcher: vec!["touch".into(), started.display().to_string()],
            socket: home.path().join("plane.sock"),
            log_format: LogFormat::Text,
            offload: true,
            data_dir: home.path().to_owned(),
        };
        let config = DataPlaneConfig::new(std::net::Ipv4Addr::LOCALHOST.into());
        let (config, config_there) = watch::channel(Some(config));
        let (desired, desired_there) = watch::channel(Desired::default());
        let (requests, requests_there) = mpsc::channel(1);
        let connector = Connector {
            program,
            config: config_there,
            desired: desired_there,
            requests: requests_there,
            applied: watch::Sender::default(),
            closed_ports: watch::Sender::default(),
            silent: watch::Sender::default(),
            awaited: watch::Sender::default(),
            mesh: watch::Sender::default(),
        };
        drop(config);
        connector.run().await;
        drop((desired, requests));
        assert!(!started.exists());
    }
}
