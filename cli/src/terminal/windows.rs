//! The Windows console, which supports terminal escape sequences once they are enabled.

use std::io::IsTerminal as _;
use std::time::Duration;

use crossterm_winapi::{ConsoleMode, Handle};
use tokio::time::{Interval, MissedTickBehavior, interval};

// Input flags of `SetConsoleMode`.
const PROCESSED: u32 = 0x1;
const LINES: u32 = 0x2;
const ECHO: u32 = 0x4;
const ESCAPES_IN: u32 = 0x200;
/// An output flag.
const ESCAPES_OUT: u32 = 0x4;

/// Windows has no resize signal, so the size is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Puts the console in raw mode; restores it on drop.
pub struct Raw(u32);

impl Raw {
    /// None where standard input is not a console.
    #[must_use]
    pub fn enter() -> Option<Raw> {
        allow_escapes();
        changed(|mode| mode & !(PROCESSED | LINES | ECHO) | ESCAPES_IN).map(Raw)
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        restore(self.0);
    }
}

/// Disables the console's echo; restores it on drop.
pub struct Hidden(u32);

impl Hidden {
    /// None where standard input is not a console.
    #[must_use]
    pub fn enter() -> Option<Hidden> {
        changed(|mode| mode & !ECHO).map(Hidden)
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        restore(self.0);
    }
}

/// Changes the console's input mode and returns the previous one.
fn changed(change: impl FnOnce(u32) -> u32) -> Option<u32> {
    if !std::io::stdin().is_terminal() {
        return None;
    }
    let input = ConsoleMode::new().ok()?;
    let before = input.mode().ok()?;
    input.set_mode(change(before)).ok()?;
    Some(before)
}

fn restore(before: u32) {
    // A closed console needs no restoring.
    let _ = ConsoleMode::new().and_then(|input| input.set_mode(before));
}

/// Signals when the console's size may have changed.
pub struct Resizes(Interval);

impl Resizes {
    /// Starts watching for resizes.
    ///
    /// # Errors
    /// Never on Windows.
    pub fn watch() -> std::io::Result<Resizes> {
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.reset();
        Ok(Resizes(ticks))
    }

    /// Waits for the next poll.
    pub async fn next(&mut self) {
        self.0.tick().await;
    }
}

/// Lets the console on standard output interpret escape sequences instead of showing them.
pub fn allow_escapes() {
    // Fails harmlessly if the output is not a console.
    let _ = Handle::current_out_handle().map(ConsoleMode::from).and_then(|output| {
        let mode = output.mode()?;
        output.set_mode(mode | ESCAPES_OUT)
    });
}
