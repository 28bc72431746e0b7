//! Output formats: docker's columns, JSON, YAML or a template.

mod escapes;
pub mod template;

use std::fmt::Write as _;
use std::io::Write as _;

pub use escapes::strip_escapes;
use serde::Serialize;
use template::{Row, Template};

/// The value of `--format`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// Human-readable columns.
    #[default]
    Table,
    /// One JSON document.
    Json,
    /// One YAML document.
    Yaml,
    /// A line for each object.
    Template(Template),
}

impl std::str::FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        match text {
            "table" => Ok(Format::Table),
            "json" => Ok(Format::Json),
            "yaml" => Ok(Format::Yaml),
            text if text.contains("{{") => Template::parse(text).map(Format::Template),
            _ => Err("expected table, json, yaml or a template such as '{{.ID}}'".to_owned()),
        }
    }
}

impl Format {
    /// Prints what [`printed`] returns.
    pub fn print<T: Serialize>(&self, objects: &[T], table: &Table) -> anyhow::Result<()> {
        print(&printed(self, objects, table)?)
    }
}

/// Rows under headings, padded as docker does: three spaces between columns.
#[derive(Clone, Debug, Default)]
pub struct Table {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// An empty table.
    #[must_use]
    pub fn new(headings: &[&str]) -> Table {
        Table { headings: headings.iter().map(|&h| h.to_owned()).collect(), rows: Vec::new() }
    }

    /// Adds a row; it has as many cells as there are headings.
    pub fn row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        // Widths count only what is printed.
        self.rows.push(cells.into_iter().map(|cell| strip_escapes(cell.as_ref())).collect());
    }

    /// Renders the table, with a trailing newline.
    #[must_use]
    pub fn render(&self) -> String {
        let columns = self.headings.len();
        let mut widths: Vec<usize> = self.headings.iter().map(|h| h.chars().count()).collect();
        for row in &self.rows {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = (*width).max(cell.chars().count());
            }
        }
        let mut text = String::new();
        for cells in std::iter::once(&self.headings).chain(&self.rows) {
            for (i, (cell, width)) in cells.iter().zip(&widths).enumerate() {
                if i + 1 == columns {
                    let _ = write!(text, "{cell}");
                } else {
                    let _ = write!(text, "{cell:<width$}   ");
                }
            }
            text.truncate(text.trim_end_matches(' ').len());
            text.push('\n');
        }
        text
    }
}

/// Formats objects; `table` has a row for each, or is empty where there is no table.
///
/// # Errors
/// When the template refers to an unknown field.
pub fn printed<T: Serialize>(
    format: &Format,
    objects: &[T],
    table: &Table,
) -> anyhow::Result<String> {
    let template = match format {
        Format::Table => return Ok(table.render()),
        Format::Json => return Ok(serde_json::to_string_pretty(objects)? + "\n"),
        Format::Yaml => return Ok(serde_yaml::to_string(objects)?),
        Format::Template(template) => template,
    };
    let mut lines = Vec::with_capacity(objects.len());
    for (i, object) in objects.iter().enumerate() {
        let object = serde_json::to_value(object)?;
        let cells = table.rows.get(i).map_or(&[][..], Vec::as_slice);
        let row = Row { headings: &table.headings, cells, object: &object };
        lines.push(template.line(&row)?);
    }
    if template.is_table {
        let headings = template.headings();
        let mut table = Table::new(&headings.split('\t').collect::<Vec<_>>());
        for line in lines {
            table.row(line.split('\t'));
        }
        return Ok(table.render());
    }
    Ok(lines.into_iter().map(|line| line + "\n").collect())
}

/// Writes to standard output, without escape sequences.
///
/// # Errors
/// Those of [`print_raw`].
pub fn print(text: &str) -> anyhow::Result<()> {
    print_raw(&strip_escapes(text))
}

/// Writes logs, files and text in our own colours as they are.
/// A closed pipe (`| head`) ends the program quietly.
///
/// # Errors
/// When it cannot be written for another reason.
pub fn print_raw(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        outcome => Ok(outcome?),
    }
}

/// `running` as `Running`.
#[must_use]
pub fn capital(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

/// The first twelve characters of an id, as docker shortens it.
#[must_use]
pub fn short(id: &str) -> &str {
    id.get(..12).unwrap_or(id)
}

/// `1 task`, `2 tasks`.
#[must_use]
pub fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// In powers of 1024, as `df -h` prints them.
#[must_use]
pub fn bytes(mut number: f64) -> String {
    for unit in ["", "K", "M", "G", "T"] {
        if number < 999.5 {
            let decimals = usize::from(number < 9.95 && !unit.is_empty());
            return format!("{number:.decimals$}{unit}");
        }
        number /= 1024.0;
    }
    format!("{number:.1}P")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["ID", "NAME", "X"]);
        table.row(["1", "a long name", ""]);
        table.row(["23", "b", "y"]);
        assert_eq!(
            table.render(),
            "ID   NAME          X\n1    a long name\n23   b             y\n"
        );
    }

    #[test]
    fn sizes_have_at_most_four_characters() {
        assert_eq!(
            [0.0, 999.0, 1_000.0, 10_230.0, 67_108_864.0].map(bytes),
            ["0", "999", "1.0K", "10K", "64M"]
        );
    }
}
