//! Starts `orchestrator` on a manager and restarts it when it dies.
//!
//! It is a process of its own and outlives a crash of the agent: the next agent finds it by its pid
//! file and takes it over instead of starting a second one. A planned stop of the agent stops it
//! too (it transfers leadership on SIGTERM), because a host without an agent should not lead.
//!
//! Both share the data directory, see `model::wire::start`.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use http::Method;
use model::wire::start::MANAGER_FOLDER;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, pidfd_open};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;

use crate::config::{LOG_FORMAT, LogFormat, OTLP_ENDPOINT};
use crate::disk::{self, Care};
use crate::engine::EngineError;
use crate::engine::http::UnixEndpoint;

const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));
/// A manager stops by itself to apply a setting, and requests wait for it only briefly.
const STABLE_AFTER_CLEAN_EXIT: Duration = Duration::from_secs(4);
/// The uptime after which the back-off is reset.
const STABLE_AFTER: Duration = Duration::from_secs(30);
/// A planned stop: hand the leadership over, close the log.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often an adopted process is polled on kernels without `pidfd_open` (before 5.3).
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The timeout for a new manager's API to respond.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Lines of its last words that go into an error.
const LOG_TAIL_LINES: usize = 3;

/// How to run it.
#[derive(Clone, Debug)]
pub struct Orchestrator {
    pub program: PathBuf,
    pub data_dir: PathBuf,
    pub listen: SocketAddr,
    /// `host:port`.
    pub advertise: String,
    /// The other managers, `host:port`.
    pub peers: Vec<String>,
    pub api_socket: PathBuf,
    pub log_format: LogFormat,
    /// Where it exports traces to.
    pub traces: Option<telemetry::CollectorEndpoint>,
}

/// Why there is no manager on this host.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("no program `orchestrator` beside the agent or on the PATH")]
    NoProgram,
    #[error("cannot run {program}")]
    Run { program: String, source: io::Error },
    #[error("the manager ended at once: {0}")]
    Ended(String),
    #[error("the manager did not answer within {} s", READY_TIMEOUT.as_secs())]
    Silent,
}

/// Identifies a process despite pid reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Process {
    pid: i32,
    /// Clock ticks from the boot to its start.
    started: u64,
}

/// It survives a power failure, after which pids and clock ticks begin again.
#[derive(Serialize, Deserialize)]
struct PidFile {
    #[serde(flatten)]
    process: Process,
    /// Absent in the files of older agents.
    boot_id: Option<String>,
}

fn boot_id() -> Option<String> {
    Some(std::fs::read_to_string(agent_core::lease::BOOT_ID_PATH).ok()?.trim().to_owned())
}

impl Process {
    fn of(pid: i32) -> Option<Process> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The name, in parentheses, may hold anything; fields count from behind it.
        let (_, rest) = stat.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        let state = fields.next()?;
        let started = fields.nth(18)?.parse().ok()?;
        (state != "Z").then_some(Process { pid, started })
    }

    fn lives(self) -> bool {
        Process::of(self.pid) == Some(self)
    }

    fn signal(self, signal: Signal) {
        if self.lives() {
            // It may exit between the check and the signal.
            let _ = kill(Pid::from_raw(self.pid), signal);
        }
    }

    /// Becomes readable when the process ends. The pipe type only registers it with the runtime.
    fn pidfd(self) -> Option<pipe::Receiver> {
        let pid = rustix::process::Pid::from_raw(self.pid)?;
        let pidfd = pidfd_open(pid, PidfdFlags::empty()).ok()?;
        // Checked after the opening, because the pid may have been reused.
        pipe::Receiver::from_owned_fd_unchecked(pidfd).ok().filter(|_| self.lives())
    }

    async fn ended(self) {
        if let Some(pidfd) = self.pidfd()
            && pidfd.readable().await.is_ok()
        {
            return;
        }
        while self.lives() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The program: beside our own executable, else on the PATH.
///
/// # Errors
/// [`StartError::NoProgram`].
pub fn find_program() -> Result<PathBuf, StartError> {
    let beside = std::env::current_exe().ok().map(|exe| exe.with_file_name("orchestrator"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|dir| dir.join("orchestrator"));
    beside.into_iter().chain(on_path).find(|p| p.is_file()).ok_or(StartError::NoProgram)
}

impl Orchestrator {
    fn pid_file(&self) -> PathBuf {
        self.data_dir.join("orchestrator.pid")
    }

    /// The manager's own folder.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.data_dir.join(MANAGER_FOLDER)
    }

    /// Whether its API answers; a manager without a quorum does.
    pub async fn answers(&self) -> bool {
        let endpoint = UnixEndpoint::new(&self.api_socket);
        let answer = endpoint.call(Method::GET, "/_swarm/info", None, Duration::from_secs(1)).await;
        matches!(answer, Ok(_) | Err(EngineError::Refused { .. }))
    }

    /// A running manager that an earlier agent started.
    fn left_running(&self) -> Option<Process> {
        let bytes = disk::read(&self.pid_file()).ok()??;
        let file: PidFile = serde_json::from_slice(&bytes).ok()?;
        let is_of_this_boot = file.boot_id.is_none() || file.boot_id == boot_id();
        (is_of_this_boot && file.process.lives()).then_some(file.process)
    }

    /// Its process, while one runs.
    #[must_use]
    pub fn process(&self) -> Option<u32> {
        self.left_running().and_then(|process| u32::try_from(process.pid).ok())
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command
            .arg("--data-dir")
            .arg(&self.data_dir)
            .args(["--listen-addr", &self.listen.to_string(), "--advertise-addr", &self.advertise])
            .arg("--api-socket")
            .arg(&self.api_socket)
            .env(model::wire::start::PEERS_VARIABLE, self.peers.join(","))
            .env(telemetry::JOURNAL_VARIABLE, telemetry::is_journal().to_string())
            .env(LOG_FORMAT, self.log_format.name())
            .env(OTLP_ENDPOINT, self.traces.as_ref().map(ToString::to_string).unwrap_or_default())
            .stdin(Stdio::null())
            // A signal from the terminal is for the agent, which stops it gracefully.
            .process_group(0);
        command
    }

    fn spawn(&self, command: &mut Command) -> Result<(Child, Option<Process>), StartError> {
        let child = command.spawn().map_err(|source| StartError::Run {
            program: self.program.display().to_string(),
            source,
        })?;
        let process = child.id().and_then(|id| Process::of(i32::try_from(id).ok()?));
        if let Some(process) = process {
            let file = PidFile { process, boot_id: boot_id() };
            if let Err(error) = disk::write_json(&self.pid_file(), &file, Care::Quick) {
                tracing::warn!(%error, "cannot write the manager's pid file");
            }
        }
        tracing::info!(pid = process.map(|p| p.pid), "manager started");
        Ok((child, process))
    }

    /// Starts a new cluster with this host as its manager; returns when its API answers.
    ///
    /// # Errors
    /// See [`StartError`]. The process is not running, and its files have been removed.
    pub async fn bootstrap(&self, start: &Path) -> Result<RunningManager, StartError> {
        let running = self.first(self.command().args(["bootstrap", "--start"]).arg(start)).await;
        running.inspect_err(|_| self.wipe())
    }

    /// Starts the manager that is here as the only one of its cluster; returns when its API answers.
    ///
    /// # Errors
    /// See [`StartError`]. The process is not running, and its state is kept.
    pub async fn force_new_cluster(&self) -> Result<RunningManager, StartError> {
        self.first(self.command().arg("--force-new-cluster")).await
    }

    /// Starts a manager and waits until its API responds. An error quotes the end of its log.
    async fn first(&self, command: &mut Command) -> Result<RunningManager, StartError> {
        let (mut child, process) = self.spawn(command.stderr(Stdio::piped()))?;
        let (words, mut printed) = watch::channel(Vec::<String>::new());
        if let Some(stderr) = child.stderr.take() {
            // Until the first restart its log goes through here, so that an error can quote it.
            tokio::spawn(async move {
                let mut lines = BufReader::new(stderr).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    eprintln!("{line}");
                    words.send_modify(|words| {
                        words.push(line);
                        let extra = words.len().saturating_sub(LOG_TAIL_LINES);
                        words.drain(..extra);
                    });
                }
            });
        }
        let ready = async {
            while !self.answers().await {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let error = tokio::select! {
            () = ready => return Ok(RunningManager { child: Some(child), process }),
            status = child.wait() => {
                // The last lines come through the pipe after the end.
                let _ = tokio::time::timeout(POLL_INTERVAL, async { while printed.changed().await.is_ok() {} }).await;
                let text = printed.borrow().join("\n");
                let status = status.map_or_else(|e| e.to_string(), |s| s.to_string());
                StartError::Ended(if text.is_empty() { status } else { text })
            }
            () = tokio::time::sleep(READY_TIMEOUT) => StartError::Silent,
        };
        // Exited or about to; clean up in either case.
        let _ = child.kill().await;
        Err(error)
    }

    /// Removes the manager's state from this host.
    pub fn wipe(&self) {
        for path in [self.folder(), self.pid_file(), self.api_socket.clone()] {
            let gone =
                if path.is_dir() { std::fs::remove_dir_all(&path) } else { disk::remove(&path) };
            if let Err(error) = gone {
                tracing::warn!(path = %path.display(), %error, "cannot remove");
            }
        }
    }

    /// Stops any manager that an earlier agent left running, and removes its state from this host.
    pub async fn remove(&self) {
        if let Some(process) = self.left_running() {
            tracing::info!(pid = process.pid, "stopping a leftover manager");
            RunningManager { child: None, process: Some(process) }.stop().await;
        }
        self.wipe();
    }

    /// Keeps one running until `stop`, then stops it gracefully.
    pub async fn keep(self, first: Option<RunningManager>, stop: CancellationToken) {
        let mut backoff = RESTART_BACKOFF;
        let mut next = first.or_else(|| {
            let process = self.left_running()?;
            tracing::info!(pid = process.pid, "adopting the running manager");
            Some(RunningManager { child: None, process: Some(process) })
        });
        loop {
            let (began, mut stable_after) = (tokio::time::Instant::now(), STABLE_AFTER);
            let running = match next.take() {
                Some(running) => Ok(running),
                None => self
                    .spawn(&mut self.command())
                    .map(|(child, process)| RunningManager { child: Some(child), process }),
            };
            match running {
                Ok(mut running) => {
                    tokio::select! {
                        () = stop.cancelled() => {
                            running.stop().await;
                            // The next process overwrites any leftovers.
                            let _ = disk::remove(&self.pid_file());
                            return;
                        }
                        ended = running.ended() => match ended {
                            Ok(()) => {
                                tracing::info!("the manager stopped; restarting it");
                                stable_after = STABLE_AFTER_CLEAN_EXIT;
                            }
                            Err(why) => tracing::error!(why, "the manager exited; restarting it"),
                        },
                    }
                }
                Err(error) => tracing::error!(%error, "cannot start the manager"),
            }
            if began.elapsed() > stable_after {
                backoff.reset();
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = backoff.pause() => {}
            }
        }
    }
}

/// A running orchestrator: our child, or an adopted process.
pub struct RunningManager {
    child: Option<Child>,
    process: Option<Process>,
}

impl RunningManager {
    /// Waits for the process to exit. The error describes any end but a known success.
    async fn ended(&mut self) -> Result<(), String> {
        match (&mut self.child, self.process) {
            (Some(child), _) => {
                let status = child.wait().await.map_err(|error| error.to_string())?;
                if status.success() { Ok(()) } else { Err(status.to_string()) }
            }
            (None, Some(process)) => {
                process.ended().await;
                Err(String::from("gone"))
            }
            (None, None) => Err(String::from("never ran")),
        }
    }

    async fn stop(&mut self) {
        if let Some(process) = self.process {
            process.signal(Signal::SIGTERM);
        }
        if tokio::time::timeout(STOP_TIMEOUT, self.ended()).await.is_err() {
            tracing::warn!("the manager did not stop in time, killing it");
            if let Some(process) = self.process {
                process.signal(Signal::SIGKILL);
            }
            let _ = self.ended().await;
        }
    }
}

#[cfg(test)]
mod tests;
