//! Waits for the container's network, then execs the program.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    container_init::run(|program, arguments| {
        let error = Command::new(&program).args(arguments).exec();
        container_init::not_started(&program, &error)
    })
}
