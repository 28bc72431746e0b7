//! Notices a stop while the program has not started yet.

use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;

/// The signal that ends the container, if one came.
pub(crate) fn stopped(signals: &SignalFd) -> Option<u8> {
    while let Ok(Some(info)) = signals.read_signal() {
        let number = i32::try_from(info.ssi_signo).ok()?;
        let harmless = [Signal::SIGCHLD, Signal::SIGCONT, Signal::SIGURG, Signal::SIGWINCH];
        if !harmless.iter().any(|signal| *signal as i32 == number) {
            return u8::try_from(number).ok();
        }
    }
    None
}
