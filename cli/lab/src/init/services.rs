//! Keeps a host's programs running, reaps orphans, and serves requests.
//!
//! One thread, one loop: reap, start what is due, wait for the next event. A request is one line on
//! [`SOCKET`], `restart PROGRAM SIGNAL`; it is answered with `ok` when the new process runs.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::HOST_PATH;
use super::restart::{End, Policy, pause};

/// Where requests come in.
const SOCKET: &str = "/run/lab/init.sock";
/// The timeout for reading a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// This many quick failures without ever a socket mean that the engine cannot run here at all.
const MAX_START_FAILURES: u32 = 5;

/// A supervised program and its state.
pub(super) struct LabService {
    name: &'static str,
    /// The program and its arguments.
    command: Vec<String>,
    policy: Policy,
    state: ServiceState,
    failures: u32,
    /// The clients waiting for a restart.
    waiters: Vec<UnixStream>,
}

enum ServiceState {
    Down,
    Due { at: Instant },
    Up { pid: Pid, since: Instant },
}

impl LabService {
    pub(super) fn new(name: &'static str, command: Vec<String>, policy: Policy) -> Self {
        let state = ServiceState::Due { at: Instant::now() };
        Self { name, command, policy, state, failures: 0, waiters: Vec::new() }
    }

    fn start(&mut self) {
        self.state = match self.spawn() {
            Ok(pid) => {
                for mut client in self.waiters.drain(..) {
                    let _ = client.write_all(b"ok\n");
                }
                ServiceState::Up { pid, since: Instant::now() }
            }
            Err(error) => {
                eprintln!("cannot start {}: {error:#}", self.command[0]);
                self.after(End::Code(127), Duration::ZERO)
            }
        };
    }

    fn spawn(&self) -> anyhow::Result<Pid> {
        let log = format!("/var/log/{}.log", self.name);
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        if self.name == "engine" {
            // Left by an engine that was killed; another process may have its number now.
            let _ = fs::remove_file("/run/docker.pid");
        }
        let child = Command::new(&self.command[0])
            .args(&self.command[1..])
            .env_clear()
            .env("PATH", HOST_PATH)
            .env("HOME", "/root")
            // Logs are files.
            .env("NO_COLOR", "1")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Pid::from_raw(child.id() as i32))
    }

    fn ended(&mut self, end: End, since: Instant) {
        if self.waiters.is_empty() {
            eprintln!("{} ended: {end:?}", self.name);
            self.state = self.after(end, since.elapsed());
        } else {
            self.state = ServiceState::Due { at: Instant::now() };
        }
    }

    fn after(&mut self, end: End, lived: Duration) -> ServiceState {
        let pause = pause(self.policy, end, lived, &mut self.failures);
        pause.map_or(ServiceState::Down, |pause| ServiceState::Due { at: Instant::now() + pause })
    }

    fn due(&self) -> Option<Instant> {
        if let ServiceState::Due { at } = self.state { Some(at) } else { None }
    }

    fn is_hopeless(&self) -> bool {
        self.name == "engine"
            && self.failures >= MAX_START_FAILURES
            && !Path::new("/run/docker.sock").exists()
    }

    /// Stops the process; the loop restarts it and responds.
    fn restart(&mut self, signal: Signal, client: UnixStream) {
        self.waiters.push(client);
        if let ServiceState::Up { pid, .. } = self.state {
            let _ = kill(pid, signal);
        } else {
            self.state = ServiceState::Due { at: Instant::now() };
        }
    }
}

/// Runs the services; returns only with an error.
pub(super) fn supervise(mut services: Vec<LabService>) -> anyhow::Result<ExitCode> {
    let child_ended = SigSet::from(Signal::SIGCHLD);
    child_ended.thread_block()?;
    let flags = SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK;
    let signals = SignalFd::with_flags(&child_ended, flags)?;
    let requests = UnixListener::bind(SOCKET).with_context(|| format!("cannot bind {SOCKET}"))?;
    loop {
        // Programs must not inherit our blocked signal. One that comes while it is not blocked is
        // lost, so children are polled afterwards.
        child_ended.thread_unblock()?;
        let now = Instant::now();
        let due = services.iter_mut().filter(|service| service.due().is_some_and(|at| at <= now));
        due.for_each(LabService::start);
        child_ended.thread_block()?;
        reap(&mut services);
        if let Some(service) = services.iter().find(|service| service.is_hopeless()) {
            bail!("{} does not start, see its log", service.name);
        }
        let mut events =
            [signals.as_fd(), requests.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        match poll(&mut events, until_due(&services)) {
            Ok(_) | Err(nix::errno::Errno::EINTR) => {}
            Err(error) => return Err(error).context("cannot wait for events"),
        }
        let waiters = events[1].any().unwrap_or(false);
        while signals.read_signal()?.is_some() {}
        if waiters && let Ok((mut client, _)) = requests.accept() {
            match read_request(&mut services, &client) {
                Ok((service, signal)) => service.restart(signal, client),
                Err(error) => _ = writeln!(client, "{error:#}"),
            }
        }
    }
}

fn reap(services: &mut [LabService]) {
    loop {
        let (pid, end) = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) => (pid, End::Code(code)),
            Ok(WaitStatus::Signaled(pid, signal, _)) => (pid, End::Signal(signal as i32)),
            Ok(WaitStatus::StillAlive) | Err(_) => return,
            Ok(_) => continue,
        };
        for service in services.iter_mut() {
            if let ServiceState::Up { pid: own, since } = service.state
                && own == pid
            {
                service.ended(end, since);
            }
        }
    }
}

fn until_due(services: &[LabService]) -> PollTimeout {
    let Some(at) = services.iter().filter_map(LabService::due).min() else {
        return PollTimeout::NONE;
    };
    // Rounded up, so that the loop does not spin through the last fraction.
    let wait = at.saturating_duration_since(Instant::now()) + Duration::from_millis(1);
    PollTimeout::try_from(wait).unwrap_or(PollTimeout::MAX)
}

fn read_request<'a>(
    services: &'a mut [LabService],
    client: &UnixStream,
) -> anyhow::Result<(&'a mut LabService, Signal)> {
    client.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(client).read_line(&mut line)?;
    let ["restart", name, signal] = line.split_whitespace().collect::<Vec<_>>()[..] else {
        bail!("not understood: {}", line.trim())
    };
    let service = services.iter_mut().find(|service| service.name == name);
    Ok((service.with_context(|| format!("this host has no {name}"))?, signal.parse()?))
}
