//! Terminals of Linux and macOS.

use std::fs::File;
use std::io::Seek as _;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::fs::FileTypeExt as _;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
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

/// Whether standard input is a file or a pipe that is not at its end. Nothing is read.
#[must_use]
pub fn has_redirected_input() -> bool {
    has_more(std::io::stdin().as_fd()).unwrap_or(false)
}

fn has_more(input: BorrowedFd<'_>) -> std::io::Result<bool> {
    let mut file = File::from(input.try_clone_to_owned()?);
    let metadata = file.metadata()?;
    if !metadata.file_type().is_fifo() {
        return Ok(metadata.is_file() && file.stream_position()? < metadata.len());
    }
    let mut polled = [PollFd::new(input, PollFlags::POLLIN)];
    poll(&mut polled, PollTimeout::ZERO)?;
    // An empty pipe counts while it has a writer: a dump may take long to begin.
    Ok(polled[0].revents() != Some(PollFlags::POLLHUP))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn file_has_more_until_its_end() {
        let mut file = tempfile::tempfile().expect("a file");
        file.write_all(b"text").expect("written");
        assert!(!has_more(file.as_fd()).expect("known"));
        file.rewind().expect("rewound");
        assert!(has_more(file.as_fd()).expect("known"));
        assert_eq!(file.stream_position().expect("known"), 0);
    }

    #[test]
    fn empty_pipe_with_a_writer_has_more() {
        let (reader, _writer) = std::io::pipe().expect("a pipe");
        assert!(has_more(reader.as_fd()).expect("known"));
    }
}
