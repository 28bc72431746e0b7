//! The init of a container: starts one program, forwards signals to it and reaps zombies.

use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, tcsetpgrp};

use crate::not_started;

/// Starts a program in a process group of its own and returns its exit code when it has ended.
///
/// All signals must be blocked: they are taken from a descriptor here.
#[must_use]
pub fn run_as_init(program: OsString, arguments: Vec<OsString>) -> ExitCode {
    let signals = match SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_CLOEXEC) {
        Ok(signals) => signals,
        Err(error) => return not_started(&program, &error.into()),
    };
    let child = match Command::new(&program).args(arguments).process_group(0).spawn() {
        Ok(child) => Pid::from_raw(child.id().cast_signed()),
        Err(error) => return not_started(&program, &error),
    };
    // Give the terminal to the program. If it has already read from it, it was stopped for that.
    if tcsetpgrp(std::io::stdin().as_fd(), child).is_ok() {
        let _ = kill(child, Signal::SIGCONT);
    }
    loop {
        if let Some(code) = reap(child) {
            return ExitCode::from(code);
        }
        let Ok(Some(info)) = signals.read_signal() else { continue };
        let signal = i32::try_from(info.ssi_signo).ok().and_then(|n| Signal::try_from(n).ok());
        match signal {
            // Not the program's business: its own children end there, its terminal is its own.
            None | Some(Signal::SIGCHLD | Signal::SIGTTIN | Signal::SIGTTOU) => {}
            Some(signal) => {
                let _ = kill(child, signal);
            }
        }
    }
}

/// Takes every process that has ended; the exit code of `child` if it is one of them.
fn reap(child: Pid) -> Option<u8> {
    loop {
        match waitpid(None::<Pid>, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => {
                return Some(u8::try_from(code & 0xff).unwrap_or(u8::MAX));
            }
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                return Some(128u8.saturating_add(signal as u8));
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return None,
            Ok(_) | Err(_) => {}
        }
    }
}
