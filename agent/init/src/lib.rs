//! The first program of a task's container: waits for the container's network, then starts the program.
//!
//! The engine starts a container with `HostConfig.Init` as `/sbin/docker-init -- PROGRAM ARGUMENTS…` and
//! binds its own init to that path, unless the container has a mount there: then that one is used (moby,
//! `daemon/oci_linux.go`, `withMounts`). The agent mounts one of the programs of this crate. So no instruction
//! of a task runs before its names, virtual addresses and rules are there, on any engine, and neither image,
//! entrypoint nor environment are touched.
//!
//! `container-gate` waits, then execs the program. `container-init` waits, starts the program and
//! stays as its init, for services that request one or that need a lease.

mod gate;
mod lease;
mod reap;
mod signals;

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

pub use reap::run_as_init;

/// Exit codes as shells and `docker run` have them.
const NOT_READY: u8 = 125;
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// Program and arguments, from a command line like `/sbin/docker-init -- PROGRAM ARGUMENTS…`.
#[must_use]
pub fn command(line: impl IntoIterator<Item = OsString>) -> Option<(OsString, Vec<OsString>)> {
    let mut words = line.into_iter().skip(1).skip_while(|word| word == "--");
    let program = words.next()?;
    Some((program, words.collect()))
}

/// Waits for the network and hands the command to `start`, which returns an exit code if it returns.
pub fn run(start: impl FnOnce(OsString, Vec<OsString>) -> ExitCode) -> ExitCode {
    let Some((program, arguments)) = command(std::env::args_os()) else {
        eprintln!("usage: docker-init -- PROGRAM [ARGUMENT…]");
        return ExitCode::from(NOT_READY);
    };
    gate::wait_for_network().map_or_else(ExitCode::from, |()| start(program, arguments))
}

/// Replaces this process with the program. If that fails, prints why and returns 126 or 127.
pub fn exec(program: OsString, arguments: Vec<OsString>) -> ExitCode {
    let error = match gate::unblock_signals() {
        Ok(()) => Command::new(&program).args(arguments).exec(),
        Err(error) => error,
    };
    not_started(&program, &error)
}

/// Prints why a program could not be started, in the engine's wording, and returns the exit code.
fn not_started(program: &std::ffi::OsStr, error: &std::io::Error) -> ExitCode {
    if error.kind() == std::io::ErrorKind::NotFound {
        let place = if program.as_encoded_bytes().contains(&b'/') {
            "no such file or directory"
        } else {
            "executable file not found in $PATH"
        };
        eprintln!("exec: {program:?}: {place}");
        return ExitCode::from(NOT_FOUND);
    }
    eprintln!("exec: {program:?}: {error}");
    ExitCode::from(NOT_EXECUTABLE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_what_stands_behind_the_first_dashes() {
        let read = |line: &str| command(line.split(' ').map(OsString::from));
        let words = |program: &str, rest: &[&str]| {
            Some((OsString::from(program), rest.iter().map(OsString::from).collect()))
        };
        assert_eq!(read("/sbin/docker-init -- web -v -- x"), words("web", &["-v", "--", "x"]));
        assert_eq!(read("/sbin/docker-init -- web"), words("web", &[]));
        assert_eq!(read("/sbin/docker-init --"), None);
    }
}
