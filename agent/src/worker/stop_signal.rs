//! Gets the stop signal to a database that runs below a shell, as in `sh -c "redis-server | tee log"`.
//!
//! The kernel drops a signal for which a container's first process has no handler. The server would
//! be killed after the grace period, and lose what it has only in memory.

use std::fs;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

const SHELLS: [&str; 4] = ["sh", "ash", "dash", "bash"];

/// Sends `SIGTERM` to the children of the container's first process, if that is a shell without a trap.
pub(super) fn pass_shell(container: &str, first: i64) {
    let read = |pid: i64, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}"));
    let is_inside = |pid| read(pid, "cgroup").is_ok_and(|it| it.contains(container));
    if !is_inside(first) || !read(first, "status").is_ok_and(|it| is_shell_without_trap(&it)) {
        return;
    }
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|it| Pid::from_raw(it.file_name().to_str()?.parse().ok()?));
    for pid in pids {
        // Before the checks, so that the pid cannot pass to another process after them.
        let Ok(process) = pidfd_open(pid, PidfdFlags::empty()) else { continue };
        let pid = i64::from(pid.as_raw_pid());
        let parent = read(pid, "status").ok().and_then(|it| field(&it, "PPid")?.parse().ok());
        if parent == Some(first) && is_inside(pid) {
            // It may have ended meanwhile.
            let _ = pidfd_send_signal(&process, Signal::TERM);
        }
    }
}

fn is_shell_without_trap(status: &str) -> bool {
    let caught = field(status, "SigCgt").and_then(|it| u64::from_str_radix(it, 16).ok());
    field(status, "Name").is_some_and(|it| SHELLS.contains(&it))
        && caught.is_some_and(|it| it & 1 << (Signal::TERM.as_raw() - 1) == 0)
}

/// Of `/proc/PID/status`.
fn field<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    status.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn server_gets_the_signal_unless_its_shell_handles_that() -> std::io::Result<()> {
        for (trap, expected) in [("", Some("143")), ("trap : TERM;", None)] {
            let script = format!("{trap} sh -c 'echo ready; exec cat'; echo $?");
            let mut shell = Command::new("sh")
                .args(["-c", &script])
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()?;
            let mut lines = BufReader::new(shell.stdout.take().expect("piped")).lines();
            lines.next();
            pass_shell("another container", shell.id().into());
            pass_shell("", shell.id().into());
            // The end of its input ends a server that has got no signal.
            shell.wait()?;
            assert_eq!(lines.next().transpose()?.as_deref(), expected.or(Some("0")));
        }
        Ok(())
    }
}
