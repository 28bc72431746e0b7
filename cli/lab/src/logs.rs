//! `lab logs`: the output of a host's engine, agent or init, readable also when the host is off.

use std::fs::File;
use std::io::{self, Read, Write};
use std::thread;
use std::time::Duration;

use anyhow::Context;

use super::args::{LogSource, LogsArgs};
use super::paths::Paths;
use super::state::Lab;

/// The polling interval for new output.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs `lab logs`.
pub(super) fn run(paths: &Paths, args: &LogsArgs) -> anyhow::Result<()> {
    let lab = Lab::load_known(paths)?;
    let host = lab.host(&args.host)?;
    let of = match args.what {
        LogSource::Agent => "agent",
        LogSource::Engine => "engine",
        LogSource::Init => "init",
    };
    let file = paths.host(&host.name).log(of);
    let mut log = File::open(&file)
        .with_context(|| format!("{} has no log of its {of} ({})", host.name, file.display()))?;
    let mut text = Vec::new();
    log.read_to_end(&mut text)?;
    match print(log, &text, args) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        outcome => Ok(outcome?),
    }
}

/// Prints the end of `text`, and with `--follow` what is added to the log.
fn print(mut log: File, text: &[u8], args: &LogsArgs) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(last_lines(text, args.tail.unwrap_or(usize::MAX)))?;
    loop {
        out.flush()?;
        if !args.follow {
            return Ok(());
        }
        let mut added = Vec::new();
        if log.read_to_end(&mut added)? == 0 {
            thread::sleep(POLL_INTERVAL);
        }
        out.write_all(&added)?;
    }
}

fn last_lines(text: &[u8], count: usize) -> &[u8] {
    let ends = text.strip_suffix(b"\n").unwrap_or(text);
    let mut newlines = ends.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n');
    match count.checked_sub(1) {
        None => &[],
        Some(before) => newlines.nth(before).map_or(text, |(at, _)| &text[at + 1..]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_counts_lines_whether_or_not_the_last_is_ended() {
        assert_eq!(last_lines(b"a\nb\nc\n", 2), b"b\nc\n");
        assert_eq!(last_lines(b"a\nb\nc", 2), b"b\nc");
        assert_eq!(last_lines(b"a\nb\n", 9), b"a\nb\n");
        assert_eq!(last_lines(b"a\n", 0), b"");
        assert_eq!(last_lines(b"", 1), b"");
    }
}
