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

/// A changed mode of the terminal on standard input; restores the previous one on drop.
pub struct InputMode(u32);

impl InputMode {
    /// None where standard input is not a terminal.
    #[must_use]
    pub fn raw() -> Option<InputMode> {
        allow_escapes();
        InputMode::enter(|mode| mode & !(PROCESSED | LINES | ECHO) | ESCAPES_IN)
    }

    /// The same for input without echo.
    #[must_use]
    pub fn hidden() -> Option<InputMode> {
        InputMode::enter(|mode| mode & !ECHO)
    }

    fn enter(change: impl FnOnce(u32) -> u32) -> Option<InputMode> {
        if !std::io::stdin().is_terminal() {
            return None;
        }
        let input = ConsoleMode::new().ok()?;
        let before = input.mode().ok()?;
        input.set_mode(change(before)).ok()?;
        Some(InputMode(before))
    }
}

impl Drop for InputMode {
    fn drop(&mut self) {
        // A closed terminal needs no restoring.
        let _ = ConsoleMode::new().and_then(|input| input.set_mode(self.0));
    }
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

/// Whether standard input may have something that was not typed.
#[must_use]
pub fn has_redirected_input() -> bool {
    !std::io::stdin().is_terminal()
}

/// Lets the console on standard output interpret escape sequences instead of showing them.
pub fn allow_escapes() {
    // Fails harmlessly if the output is not a console.
    let _ = Handle::current_out_handle().map(ConsoleMode::from).and_then(|output| {
        let mode = output.mode()?;
        output.set_mode(mode | ESCAPES_OUT)
    });
}
