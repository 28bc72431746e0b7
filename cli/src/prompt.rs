//! Questions to the user.

use std::io::{self, IsTerminal as _};

use crate::terminal::InputMode;

pub(crate) fn line(prompt: &str) -> io::Result<String> {
    if io::stdin().is_terminal() {
        eprint!("{prompt}");
    }
    io::stdin().lines().next().unwrap_or(Ok(String::new()))
}

/// Reads a line from standard input without echo.
pub(crate) fn secret(prompt: &str) -> io::Result<String> {
    let hidden = InputMode::hidden();
    let line = line(prompt);
    if hidden.is_some() {
        eprintln!();
    }
    line
}

/// Without a terminal, the answer is no.
pub(crate) fn confirm(question: &str) -> io::Result<bool> {
    let is_yes = |answer: String| ["y", "yes"].contains(&answer.trim().to_lowercase().as_str());
    Ok(io::stdin().is_terminal() && is_yes(line(&format!("{question} [y/N] "))?))
}
