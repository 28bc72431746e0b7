//! Shadows the standard print macros in this crate with ones that strip escape sequences.
//!
//! Any message may quote a container. Text in our own colours needs `std::eprint!` or
//! `output::print_raw`, and must be made of clean parts.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write};

/// A command goes on when its reader has left, as after `| head`: it may be halfway through a change.
pub(crate) fn write(mut stream: impl Write, text: Arguments<'_>, end: &str) {
    let text = output::strip_escapes(&text.to_string()) + end;
    if let Err(error) = stream.write_all(text.as_bytes()) {
        assert!(error.kind() == ErrorKind::BrokenPipe, "cannot print: {error}");
    }
}

macro_rules! print {
    ($($argument:tt)+) => {
        $crate::print_macros::write(std::io::stdout(), format_args!($($argument)+), "")
    };
}

macro_rules! println {
    () => {
        print!("\n")
    };
    ($($argument:tt)+) => {
        $crate::print_macros::write(std::io::stdout(), format_args!($($argument)+), "\n")
    };
}

macro_rules! eprint {
    ($($argument:tt)+) => {
        $crate::print_macros::write(std::io::stderr(), format_args!($($argument)+), "")
    };
}

macro_rules! eprintln {
    () => {
        eprint!("\n")
    };
    ($($argument:tt)+) => {
        $crate::print_macros::write(std::io::stderr(), format_args!($($argument)+), "\n")
    };
}

#[cfg(test)]
mod tests {
    #[test]
    fn closed_pipe_ends_no_command() -> std::io::Result<()> {
        let (reader, mut writer) = std::io::pipe()?;
        drop(reader);
        super::write(&mut writer, format_args!("removed"), "\n");
        let mut kept = Vec::new();
        super::write(&mut kept, format_args!("\x1b[31m{}", "red"), "\n");
        assert_eq!(kept, b"red\n");
        Ok(())
    }
}
