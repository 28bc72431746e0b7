//! Text for a terminal: views that are redrawn, wrapped paragraphs, colours.

use std::io::{IsTerminal as _, Write as _};

use anstyle::AnsiColor;

use crate::terminal;

/// The terminal's alternate screen, which is left on drop. Does nothing without a terminal.
pub struct AlternateScreen(());

impl AlternateScreen {
    #[must_use]
    pub fn enter() -> AlternateScreen {
        terminal::allow_escapes();
        // Also hides the cursor.
        control("\x1b[?1049h\x1b[?25l");
        AlternateScreen(())
    }
}

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        control("\x1b[?25h\x1b[?1049l");
    }
}

/// Whether standard output is a terminal.
#[must_use]
pub fn is_terminal() -> bool {
    std::io::stdout().is_terminal()
}

fn control(text: &str) {
    if is_terminal() {
        let mut out = std::io::stdout().lock();
        // A terminal that has gone ends the program with a signal.
        let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    }
}

/// Replaces the screen's content with as much of `text` as fits.
pub fn draw(text: &str) {
    let (rows, columns) = terminal::size().unwrap_or((24, 80));
    let mut lines = text.lines();
    let mut frame = String::from("\x1b[H");
    for line in lines.by_ref().take(usize::from(rows).saturating_sub(1)) {
        frame.push_str("\x1b[K");
        frame.extend(printable(line).chars().take(columns.into()));
        frame.push_str("\r\n");
    }
    if let hidden @ 1.. = lines.count() {
        frame += &format!("… {hidden} more");
    }
    control(&(frame + "\x1b[J"));
}

/// One line without control characters, so that text from the cluster cannot drive the terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    output::strip_escapes(text).replace(char::is_control, " ")
}

/// The text in a colour, if standard output takes colours.
#[must_use]
pub fn coloured(text: &str, colour: Option<AnsiColor>) -> String {
    let is_wanted =
        anstream::AutoStream::choice(&std::io::stdout()) != anstream::ColorChoice::Never;
    let style = colour.filter(|_| is_wanted).map(AnsiColor::on_default).unwrap_or_default();
    format!("{style}{text}{style:#}")
}

/// A paragraph that starts at column `indent`, wrapped to the terminal. In a pipe it stays one line.
#[must_use]
pub fn paragraph(text: &str, indent: usize) -> String {
    let columns = terminal::size()
        .filter(|_| is_terminal())
        .map_or(usize::MAX, |(_, columns)| columns.into());
    wrap(&printable(text), columns.saturating_sub(indent)).join(&format!("\n{:indent$}", ""))
}

/// Commands in backticks stay on one line, so that they can be copied.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|c| {
        is_quoted ^= c == '`';
        c == ' ' && !is_quoted
    });
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < width => {
                line.extend([" ", word])
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_not_wrapped_and_escapes_are_not_passed_on() {
        assert_eq!(
            wrap("Read its log: `swarmctl logs web`. Then act.", 24),
            ["Read its log:", "`swarmctl logs web`.", "Then act."]
        );
        assert_eq!(printable("a\x1b[2J\nb"), "a b");
    }
}
