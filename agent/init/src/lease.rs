//! Reads the lease of a container that may run only while it holds one.
//!
//! The init enforces it, so it holds without the agent and the engine: when PID 1 exits, the kernel
//! kills every process of the container.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_core::lease::{
    BOOT_ID_PATH, DEADLINE_FILE, DIRECTORY, Deadline, EXPIRED_EXIT_CODE, NO_NETWORK_FILE,
    SIGNAL_FILE, START_TIMEOUT, Timestamp, Watchdog, WatchdogAction,
};
use nix::libc;
use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;
use nix::time::ClockId;

use crate::signals::check_stop;

/// How often the deadline is read. Timers stand still in a suspend, so no wait is longer.
pub(crate) const POLL_MS: u16 = 100;

/// The real-time signals as the engine numbers them, whatever the C library says.
const RTMIN: i32 = 34;
const RTMAX: i32 = 64;

/// The container's lease directory. It must be a mount: `docker commit` leaves an empty one behind.
pub(crate) fn directory() -> Option<&'static Path> {
    let is_mounted = match (fs::metadata(DIRECTORY), fs::metadata("/")) {
        (Ok(directory), Ok(root)) => directory.dev() != root.dev(),
        (Err(error), _) | (_, Err(error)) => error.kind() != ErrorKind::NotFound,
    };
    is_mounted.then(|| Path::new(DIRECTORY))
}

/// Whether the init is here only for the lease.
pub(crate) fn has_no_network() -> bool {
    directory().is_some_and(|directory| directory.join(NO_NETWORK_FILE).exists())
}

/// A lease under which the program may start.
pub(crate) struct Lease {
    file: PathBuf,
    boot_id: String,
    pub(crate) watchdog: Watchdog,
    pub(crate) stop_signal: i32,
}

impl Lease {
    /// Waits for the first renewal. The error is the code to exit with.
    pub(crate) fn wait(directory: &Path, signals: &SignalFd) -> Result<Lease, u8> {
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(START_TIMEOUT.0) {
            check_stop(signals)?;
            if let Some(lease) = Lease::read(directory) {
                return Ok(lease);
            }
            std::thread::sleep(Duration::from_millis(POLL_MS.into()));
        }
        eprintln!("this container got no lease within {START_TIMEOUT}");
        Err(EXPIRED_EXIT_CODE)
    }

    fn read(directory: &Path) -> Option<Lease> {
        let signal = fs::read_to_string(directory.join(SIGNAL_FILE)).ok()?;
        let stop_signal = signal_number(&signal).unwrap_or(libc::SIGTERM);
        let (file, boot_id) =
            (directory.join(DEADLINE_FILE), fs::read_to_string(BOOT_ID_PATH).ok()?);
        let watchdog = Watchdog::start(read_deadline(&file, &boot_id)?, uptime()?)?;
        Some(Lease { file, boot_id, watchdog, stop_signal })
    }

    /// What is due now. Without a clock the lease counts as expired.
    pub(crate) fn check(&mut self) -> Option<WatchdogAction> {
        let latest = read_deadline(&self.file, &self.boot_id);
        self.watchdog.check(latest, uptime().unwrap_or(Timestamp(u64::MAX)))
    }
}

fn read_deadline(file: &Path, boot_id: &str) -> Option<Deadline> {
    Deadline::decode(&fs::read_to_string(file).ok()?, boot_id)
}

fn uptime() -> Option<Timestamp> {
    let time = Duration::from(ClockId::CLOCK_BOOTTIME.now().ok()?);
    u64::try_from(time.as_millis()).ok().map(Timestamp)
}

/// Reads a signal as the engine does: `2`, `int`, `SIGINT`, `SIGRTMIN+3`.
fn signal_number(text: &str) -> Option<i32> {
    let text = text.to_ascii_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    for (prefix, base) in [("RTMIN", RTMIN), ("RTMAX", RTMAX)] {
        if let Some(offset) = name.strip_prefix(prefix) {
            return base.checked_add(offset.parse().unwrap_or(0));
        }
    }
    let named = format!("SIG{name}").parse::<Signal>().ok();
    named.map(|signal| signal as i32).or_else(|| name.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signal_is_read_in_every_form() {
        for (text, number) in
            [("2", 2), ("int", 2), ("SIGQUIT", 3), ("SIGRTMIN+3", 37), ("RTMAX", 64)]
        {
            assert_eq!(signal_number(text), Some(number), "{text}");
        }
        assert_eq!(signal_number(""), None);
    }

    #[test]
    fn start_needs_permission_and_future_deadline() {
        let directory = std::env::temp_dir().join(format!("lease-{}", std::process::id()));
        fs::create_dir(&directory).expect("a directory");
        let boot_id = fs::read_to_string(BOOT_ID_PATH).expect("an id");
        let renew = |millis: u64| {
            let at = Timestamp(uptime().expect("a clock").0 + millis);
            let text = Deadline { stop_at: at, kill_at: at }.encode(&boot_id);
            fs::write(directory.join(DEADLINE_FILE), text).expect("written");
        };
        renew(600_000);
        assert!(Lease::read(&directory).is_none());
        fs::write(directory.join(SIGNAL_FILE), "SIGINT").expect("written");
        let mut lease = Lease::read(&directory).expect("valid");
        renew(0);
        assert!(Lease::read(&directory).is_none());
        fs::remove_dir_all(&directory).expect("removed");
        assert_eq!((lease.check(), lease.stop_signal), (None, libc::SIGINT));
    }
}
