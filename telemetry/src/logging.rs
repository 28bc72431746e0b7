//! A program's own log: standard error, with priorities if that leads to systemd's journal.

use std::io::{self, IsTerminal as _, Write};
use std::os::unix::fs::MetadataExt as _;

use tracing::{Level, Metadata};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;

use crate::log_filter::without_trace_level;

/// Set to `true` for a child whose standard error reaches the journal through its parent.
pub const JOURNAL_VARIABLE: &str = "SWARMCTL_LOG_JOURNAL";

/// Starts the log. `default` is the filter if `filter` is empty or invalid.
pub fn log_to_stderr(filter: &str, default: &str, json: bool) {
    let filter =
        EnvFilter::try_new(without_trace_level(filter)).ok().filter(|_| !filter.is_empty());
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter.unwrap_or_else(|| EnvFilter::new(default)))
        .with_ansi(io::stderr().is_terminal())
        // The reader of standard error may have ended, and reporting a failed write there would panic.
        .log_internal_errors(false)
        .with_writer(Stderr { is_journal: is_journal() });
    match (json, is_journal()) {
        (true, _) => log.json().init(),
        (false, true) => log.without_time().init(),
        (false, false) => log.init(),
    }
}

/// Whether standard error leads to the journal; see `JOURNAL_STREAM` in systemd.exec(5).
#[must_use]
pub fn is_journal() -> bool {
    let is = |name, value: &str| std::env::var_os(name).is_some_and(|it| it == value);
    let stream = std::fs::metadata("/proc/self/fd/2");
    is(JOURNAL_VARIABLE, "true")
        || stream.is_ok_and(|it| is("JOURNAL_STREAM", &format!("{}:{}", it.dev(), it.ino())))
}

struct Stderr {
    is_journal: bool,
}

impl MakeWriter<'_> for Stderr {
    type Writer = Prefixed;

    fn make_writer(&self) -> Prefixed {
        Prefixed("")
    }

    /// The prefixes are those of sd-daemon(3).
    fn make_writer_for(&self, event: &Metadata<'_>) -> Prefixed {
        Prefixed(match *event.level() {
            _ if !self.is_journal => "",
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            _ => "<7>",
        })
    }
}

/// Writes an event at once, because several processes share the stream.
struct Prefixed(&'static str);

impl Write for Prefixed {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let lines = event.split_inclusive(|byte| *byte == b'\n');
        let parts: Vec<&[u8]> = lines.flat_map(|line| [self.0.as_bytes(), line]).collect();
        io::stderr().write_all(&parts.concat()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
