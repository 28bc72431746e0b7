//! Runs rsync and restic, which end with their job and with the agent.

use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use rustix::fs::{MemfdFlags, memfd_create};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};

use super::error::{Result, permanent};

/// Bytes that are kept of the end of an error output.
pub(super) const MAX_ERRORS: usize = 256 << 10;
/// For a program that was interrupted to clean up.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(30);
const INHERITED: [&str; 9] = [
    "PATH",
    "TMPDIR",
    "SSL_CERT_FILE",
    "HTTPS_PROXY",
    "HTTP_PROXY",
    "NO_PROXY",
    "https_proxy",
    "http_proxy",
    "no_proxy",
];

/// A file in memory that children can open, so that no credential touches a disk.
pub(super) struct MemoryFile(File);

impl MemoryFile {
    pub(super) fn new(content: &str) -> io::Result<MemoryFile> {
        let mut file = File::from(memfd_create("swarmctl", MemfdFlags::CLOEXEC)?);
        file.set_permissions(Permissions::from_mode(0o600))?;
        file.write_all(content.as_bytes())?;
        Ok(MemoryFile(file))
    }

    pub(super) fn path(&self) -> String {
        path_of(&self.0)
    }
}

/// How a child opens one of our descriptors.
pub(super) fn path_of(file: &impl AsRawFd) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}

/// Whether work yields to the host's services.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    Normal,
    Low,
}

/// A program that is about to run.
pub(super) struct Program {
    pub command: Command,
    stop: Signal,
}

/// Stops the program and its children when it is dropped.
pub(super) struct Running {
    pub child: Child,
    stop: Signal,
}

/// How a program has ended.
pub(super) struct Exit {
    pub code: Option<i32>,
    pub errors: String,
}

impl Program {
    pub(super) fn new(name: &str, stop: Signal) -> Result<Program> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        if !std::env::split_paths(&path).any(|it| it.join(name).is_file()) {
            return Err(permanent(format!("{name} is not installed (apt install {name})")));
        }
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", stop.as_str(), name]).process_group(0).env_clear();
        command.envs(INHERITED.iter().filter_map(|key| Some((key, std::env::var_os(key)?))));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok(Program { command, stop })
    }

    pub(super) fn spawn(self) -> Result<Running> {
        self.spawn_with(Priority::Normal)
    }

    pub(super) fn spawn_with(mut self, priority: Priority) -> Result<Running> {
        let child = self
            .command
            .spawn()
            .map_err(|it| permanent(format!("cannot run setpriv (of util-linux): {it}")))?;
        // When memory is short the kernel is to end this, and not the database that it copies.
        if let Some(pid) = child.id() {
            let _ = std::fs::write(format!("/proc/{pid}/oom_score_adj"), "1000");
            if priority == Priority::Low {
                lower_priority(pid);
            }
        }
        Ok(Running { child, stop: self.stop })
    }
}

/// The agent has ten times a container's share of the processor, and a nice value counts only within
/// that. So systemd gives the process a scope of its own. Either may fail, which only costs speed.
fn lower_priority(pid: u32) {
    let _ =
        rustix::process::setpriority_pgrp(rustix::process::Pid::from_raw(pid.cast_signed()), 10);
    if std::env::var_os("INVOCATION_ID").is_none() || !Path::new("/run/systemd/system").exists() {
        return;
    }
    // With cgroup v1, systemd deletes the containers' blkio groups when the last unit with an I/O
    // weight ends. Every exec in them then fails, and so does every health check.
    let is_v2 = Path::new("/sys/fs/cgroup/cgroup.controllers").exists();
    let (count, io_weight) = if is_v2 { (4, "IOWeight t 20 ") } else { (3, "") };
    let call = format!(
        "call org.freedesktop.systemd1 /org/freedesktop/systemd1 org.freedesktop.systemd1.Manager \
        StartTransientUnit ssa(sv)a(sa(sv)) swarmctl-backup-{pid}.scope fail {count} PIDs au 1 {pid} \
        CPUWeight t 20 {io_weight}CollectMode s inactive-or-failed 0"
    );
    let mut busctl = Command::new("busctl");
    busctl.args(call.split(' ')).stdout(Stdio::null()).stderr(Stdio::null());
    tokio::spawn(async move { busctl.status().await });
}

impl Running {
    /// Waits for its end, and passes on each line of its output.
    pub(super) async fn finish(self, on_line: impl FnMut(&str) + Send) -> io::Result<Exit> {
        self.finish_within(Duration::MAX, on_line).await
    }

    /// After `limit` it is stopped, and has no exit code.
    pub(super) async fn finish_within(
        mut self,
        limit: Duration,
        mut on_line: impl FnMut(&str) + Send,
    ) -> io::Result<Exit> {
        let (mut line, mut errors) = (Vec::new(), Vec::new());
        let output = drain(self.child.stdout.as_mut(), |bytes| {
            for part in bytes.split_inclusive(|it| b"\r\n".contains(it)) {
                line.extend_from_slice(part);
                if matches!(part.last(), Some(b'\r' | b'\n')) {
                    on_line(&String::from_utf8_lossy(&std::mem::take(&mut line)));
                }
            }
        });
        let tail = drain(self.child.stderr.as_mut(), |bytes| keep_tail(&mut errors, bytes));
        let closed = tokio::time::timeout(limit, async { tokio::try_join!(output, tail) }).await;
        on_line(&String::from_utf8_lossy(&line));
        let code = match closed {
            Ok(Ok(_)) => self.child.wait().await?.code(),
            Ok(Err(error)) => return Err(error),
            Err(_) => None,
        };
        Ok(Exit { code, errors: String::from_utf8_lossy(&errors).into_owned() })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(pid) = self.child.id().map(|it| Pid::from_raw(it.cast_signed())) else { return };
        let runtime = tokio::runtime::Handle::try_current().ok();
        // It may have just ended.
        let Some(runtime) = runtime.filter(|_| self.stop != Signal::SIGKILL) else {
            let _ = killpg(pid, self.stop);
            return;
        };
        // To remove its lock, restic needs its ssh, and pipes that it can still write to.
        let _ = kill(pid, self.stop);
        let (output, errors) = (self.child.stdout.take(), self.child.stderr.take());
        runtime.spawn(async move {
            let closed = async { tokio::join!(drain(output, |_| ()), drain(errors, |_| ())) };
            if tokio::time::timeout(CLEAN_UP_TIMEOUT, closed).await.is_err() {
                let _ = killpg(pid, Signal::SIGKILL);
            }
        });
    }
}

async fn drain(
    pipe: Option<impl AsyncRead + Unpin>,
    mut take: impl FnMut(&[u8]),
) -> io::Result<()> {
    let (Some(mut pipe), mut buffer) = (pipe, vec![0; 16 << 10]) else { return Ok(()) };
    while let length @ 1.. = pipe.read(&mut buffer).await? {
        take(&buffer[..length]);
    }
    Ok(())
}

pub(super) fn keep_tail(tail: &mut Vec<u8>, bytes: &[u8]) {
    tail.extend_from_slice(bytes);
    tail.drain(..tail.len().saturating_sub(MAX_ERRORS));
}

/// The last lines of an error output, as one.
pub(super) fn summary(errors: &str) -> String {
    let lines = Vec::from_iter(errors.lines().map(str::trim).filter(|it| !it.is_empty()));
    let text = lines[lines.len().saturating_sub(3)..].join("; ").replace(char::is_control, " ");
    if text.is_empty() { "no message".to_owned() } else { format!("{text:.500}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn interrupted_program_keeps_its_child_and_its_output_while_it_cleans_up() {
        let home = tempfile::tempdir().expect("a directory");
        let script = "mkfifo started; (trap - INT; exec cat started) & \
            trap 'echo unlocking; echo >started; wait $! && touch unlocked; exit' INT; \
            echo ready; wait";
        // A background job ignores SIGINT, and Bash cannot trap what it has inherited so.
        let mut program = Program::new("env", Signal::SIGINT).expect("installed");
        program.command.args(["--default-signal=INT", "bash", "-c", script]).current_dir(&home);
        let (ready, mut is_ready) = tokio::sync::watch::channel(());
        let finished = program.spawn().expect("started").finish(|_| ready.send_replace(()));
        tokio::select! {
            _ = finished => panic!("it waits for a signal"),
            _ = is_ready.changed() => {}
        }
        let unlocked = async {
            while !home.path().join("unlocked").exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(CLEAN_UP_TIMEOUT, unlocked).await.expect("it has cleaned up");
    }
}
