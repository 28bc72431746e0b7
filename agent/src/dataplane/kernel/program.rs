//! Runs the packet filter's tools, `nft` and `iptables`.

use std::io::{self, Write};
use std::process::{Command, Output, Stdio};

use super::KernelError;

/// Where they may be when the path of the process does not name them.
pub const PLACES: [&str; 4] = ["", "/usr/sbin/", "/sbin/", "/usr/local/sbin/"];

/// Runs a program to its end, in the namespace of the calling thread, with `input` on its standard input.
///
/// # Errors
/// [`io::ErrorKind::NotFound`] when it is not installed.
pub fn run(program: &str, arguments: &[&str], input: &str) -> io::Result<Output> {
    let mut last = io::Error::from(io::ErrorKind::NotFound);
    for place in PLACES {
        let started = Command::new(format!("{place}{program}"))
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = match started {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                last = e;
                continue;
            }
            started => started?,
        };
        let written =
            child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(input.as_bytes()));
        let output = child.wait_with_output()?;
        if output.status.success() {
            written?;
        }
        return Ok(output);
    }
    Err(last)
}

/// What a program has printed, if its [`run`] succeeded.
pub fn printed(program: &str, run: io::Result<Output>) -> Result<String, KernelError> {
    let output = run.map_err(|source| KernelError::running(program, source))?;
    if !output.status.success() {
        return Err(KernelError::refused(program, complaint(&output)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The first line of a program's error output.
#[must_use]
pub fn complaint(output: &Output) -> String {
    let printed = String::from_utf8_lossy(&output.stderr);
    printed.lines().next().unwrap_or("no message").to_owned()
}
