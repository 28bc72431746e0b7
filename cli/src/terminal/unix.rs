//! Terminals of Linux and macOS.

use nix::sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A changed mode of the terminal on standard input; restores the previous one on drop.
pub struct InputMode(Termios);

impl InputMode {
    /// None where standard input is not a terminal.
    #[must_use]
    pub fn raw() -> Option<InputMode> {
        InputMode::enter(cfmakeraw)
    }

    /// The same for input without echo.
    #[must_use]
    pub fn hidden() -> Option<InputMode> {
        InputMode::enter(|mode| mode.local_flags.remove(LocalFlags::ECHO))
    }

    fn enter(change: impl FnOnce(&mut Termios)) -> Option<InputMode> {
        let before = tcgetattr(std::io::stdin()).ok()?;
        let mut mode = before.clone();
        change(&mut mode);
        tcsetattr(std::io::stdin(), SetArg::TCSANOW, &mode).ok()?;
        Some(InputMode(before))
    }
}

impl Drop for InputMode {
    fn drop(&mut self) {
        // A closed terminal needs no restoring.
        let _ = tcsetattr(std::io::stdin(), SetArg::TCSANOW, &self.0);
    }
}

/// Signals when the terminal's size has changed.
pub struct Resizes(Signal);

impl Resizes {
    /// Starts watching for resizes.
    ///
    /// # Errors
    /// When the signal handler cannot be installed.
    pub fn watch() -> std::io::Result<Resizes> {
        signal(SignalKind::window_change()).map(Resizes)
    }

    /// Waits for the next change.
    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// Terminals understand escape sequences here.
pub fn allow_escapes() {}
