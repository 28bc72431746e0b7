//! Notices a stop while the program has not started yet.

use nix::sys::signal::Signal;
use nix::sys::signalfd::SignalFd;

/// Fails with the code to exit with if a signal came that ends the container.
pub(crate) fn check_stop(signals: &SignalFd) -> Result<(), u8> {
    while let Ok(Some(info)) = signals.read_signal() {
        let harmless = [Signal::SIGCHLD, Signal::SIGCONT, Signal::SIGURG, Signal::SIGWINCH];
        if !harmless.iter().any(|signal| *signal as u32 == info.ssi_signo) {
            return Err(u8::try_from(128 + info.ssi_signo).unwrap_or(u8::MAX));
        }
    }
    Ok(())
}
