//! Terminals of Linux and macOS.

use nix::sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Puts the terminal on standard input in raw mode; restores it on drop.
pub struct Raw(Termios);

impl Raw {
    /// None where standard input is not a terminal.
    #[must_use]
    pub fn enter() -> Option<Raw> {
        changed(cfmakeraw).map(Raw)
    }
}

impl Drop for Raw {
    fn drop(&mut self) {
        restore(&self.0);
    }
}

/// Disables echo on standard input's terminal; restores it on drop.
pub struct Hidden(Termios);

impl Hidden {
    /// None where standard input is not a terminal.
    #[must_use]
    pub fn enter() -> Option<Hidden> {
        changed(|mode| mode.local_flags.remove(LocalFlags::ECHO)).map(Hidden)
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        restore(&self.0);
    }
}

/// Changes the terminal's settings and returns the previous ones.
fn changed(change: impl FnOnce(&mut Termios)) -> Option<Termios> {
    let before = tcgetattr(std::io::stdin()).ok()?;
    let mut mode = before.clone();
    change(&mut mode);
    tcsetattr(std::io::stdin(), SetArg::TCSANOW, &mode).ok()?;
    Some(before)
}

fn restore(before: &Termios) {
    // A closed terminal needs no restoring.
    let _ = tcsetattr(std::io::stdin(), SetArg::TCSANOW, before);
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
