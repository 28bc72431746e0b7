//! A line of progress for each host: redrawn on a terminal, and appended to a log.

use std::cell::RefCell;
use std::io::IsTerminal as _;

use super::facts::Facts;
use crate::screen::printable;
use crate::terminal;

pub(super) struct Board {
    /// Each host's name, padded, and its state.
    lines: RefCell<Vec<(String, String)>>,
    /// Set if all lines fit on the terminal.
    columns: Option<usize>,
}

impl Board {
    pub fn new(hosts: &[Facts]) -> Board {
        let width = hosts.iter().map(|it| it.name.len()).max().unwrap_or(0);
        let lines = Vec::from_iter(
            hosts.iter().map(|it| (format!("{:width$}", it.name), "waiting".to_owned())),
        );
        let size = terminal::size()
            .filter(|it| std::io::stderr().is_terminal() && usize::from(it.0) > hosts.len());
        for (name, state) in lines.iter().filter(|_| size.is_some()) {
            eprintln!("{name}  {state}");
        }
        Board { lines: lines.into(), columns: size.map(|it| it.1.into()) }
    }

    pub fn set(&self, host: usize, state: &str) {
        let mut lines = self.lines.borrow_mut();
        if std::mem::replace(&mut lines[host].1, state.to_owned()) == state {
            return;
        }
        let line = printable(&format!("{}  {state}", lines[host].0));
        let Some(columns) = self.columns else { return eprintln!("{line}") };
        let (up, line) =
            (lines.len() - host, String::from_iter(line.chars().take(columns.saturating_sub(1))));
        std::eprint!("\x1b[{up}F\x1b[K{line}\x1b[{up}E");
    }
}
