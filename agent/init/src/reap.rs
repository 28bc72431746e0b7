//! The init of a container: starts one program, forwards signals to it and reaps zombies.

use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use agent_core::lease::{EXPIRED_EXIT_CODE, WatchdogAction};
use agent_core::net::gate::INIT_NAME;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, tcsetpgrp};
use rustix::process::{WaitOptions, wait};

use crate::gate::unblock_signals;
use crate::lease::{self, Lease};
use crate::not_started;

/// Starts a program in a process group of its own and returns its exit code when it has ended.
///
/// All signals must be blocked: they are taken from a descriptor here.
pub fn run_as_init(program: OsString, arguments: Vec<OsString>) -> ExitCode {
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    let signals = match SignalFd::with_flags(&SigSet::all(), flags) {
        Ok(signals) => signals,
        Err(error) => return not_started(&program, &error.into()),
    };
    let mut lease = match lease::directory().map(|it| Lease::wait(it, &signals)).transpose() {
        Ok(lease) => lease,
        Err(code) => return ExitCode::from(code),
    };
    let timeout =
        if lease.is_some() { PollTimeout::from(lease::POLL_MS) } else { PollTimeout::NONE };
    let child = match spawn(Command::new(&program).args(arguments).process_group(0)) {
        Ok(child) => child,
        Err(error) => return not_started(&program, &error),
    };
    // Tells the agent that the program has started. If it fails, the agent trusts the engine later.
    let _ = nix::sys::prctl::set_name(INIT_NAME);
    // Give the terminal to the program. If it has already read from it, it was stopped for that.
    if tcsetpgrp(std::io::stdin().as_fd(), child).is_ok() {
        let _ = kill(child, Signal::SIGCONT);
    }
    loop {
        if let Some(code) = reap(child) {
            let has_expired = lease.is_some_and(|lease| lease.watchdog.has_fired());
            return ExitCode::from(if has_expired { EXPIRED_EXIT_CODE } else { code });
        }
        // Nothing is printed here: a write blocks when the engine does not read the log.
        if let Some(lease) = &mut lease {
            match lease.check() {
                Some(WatchdogAction::Kill) => return ExitCode::from(EXPIRED_EXIT_CODE),
                Some(WatchdogAction::Stop) => forward(child, lease.stop_signal),
                None => {}
            }
        }
        // An interrupted wait is harmless: the loop checks again.
        let _ = poll(&mut [PollFd::new(signals.as_fd(), PollFlags::POLLIN)], timeout);
        let Ok(Some(info)) = signals.read_signal() else { continue };
        match info.ssi_signo.cast_signed() {
            // Not the program's business: its own children end there, its terminal is its own.
            libc::SIGCHLD | libc::SIGTTIN | libc::SIGTTOU => {}
            signal => forward(child, signal),
        }
    }
}

/// Only the child unblocks its signals: PID 1 would lose those that arrive meanwhile.
#[allow(unsafe_code)] // `Command` has no safe way to set a child's signal mask
fn spawn(command: &mut Command) -> std::io::Result<Pid> {
    // SAFETY: the function is async-signal-safe, and this process has one thread.
    let child = unsafe { command.pre_exec(unblock_signals) }.spawn()?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// Sends the signal with this number.
#[allow(unsafe_code)] // nix and rustix have no safe way to name a real-time signal
fn forward(child: Pid, signal: i32) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::kill(child.as_raw(), signal) };
}

/// Takes every process that has ended; the exit code of `child` if it is one of them.
fn reap(child: Pid) -> Option<u8> {
    // nix's `waitpid` loses the status of a process that a real-time signal has ended.
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid.as_raw_pid() == child.as_raw() {
            let code = status.exit_status().or(status.terminating_signal().map(|n| 128 + n));
            return Some(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX));
        }
    }
    None
}
