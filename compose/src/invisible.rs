//! Finds invisible characters and look-alikes of a space. They get copied from web pages and chats,
//! and YAML treats them as letters.

use crate::source::{Sources, Span};

const INVISIBLE: [(char, &str); 9] = [
    ('\u{A0}', "no-break space"),
    ('\u{202F}', "narrow no-break space"),
    ('\u{2007}', "figure space"),
    ('\u{3000}', "ideographic space"),
    ('\u{200B}', "zero-width space"),
    ('\u{200C}', "zero-width non-joiner"),
    ('\u{200D}', "zero-width joiner"),
    ('\u{2060}', "word joiner"),
    ('\u{FEFF}', "byte-order mark"),
];

fn name_of(c: char) -> Option<&'static str> {
    INVISIBLE.iter().find(|(known, _)| *known == c).map(|(_, name)| *name)
}

/// A hint, if such a character is in the line of `span` or in the next one where it changes what
/// the line means: in its indent, or beside a colon or dash.
pub(crate) fn explanation(sources: &Sources, span: Span) -> Option<String> {
    let source = sources.get(span.source)?;
    let (number, start) = source.line_of(span.start);
    let lines = source.text.get(start..)?.lines().take(2).enumerate();
    lines.into_iter().find_map(|(below, line)| {
        let (column, c) = changes_meaning(line)?;
        let (line, name, code) = (number + below, name_of(c)?, u32::from(c));
        let cure = if c.is_whitespace() { "type a plain space instead" } else { "delete it" };
        Some(format!("line {line} has a {name} (U+{code:04X}) in column {column}: {cure}"))
    })
}

fn changes_meaning(line: &str) -> Option<(usize, char)> {
    if line.is_ascii() {
        return None;
    }
    let is_blank = |c: char| c == ' ' || name_of(c).is_some();
    let letters: Vec<char> = line.chars().collect();
    let found = letters.iter().enumerate().find(|(at, c)| {
        let before = letters[..*at].iter().rev().find(|c| !is_blank(**c));
        let after = letters[at + 1..].iter().find(|c| !is_blank(**c));
        name_of(**c).is_some() && (matches!(before, None | Some(':' | '-')) || after == Some(&':'))
    });
    found.map(|(at, c)| (at + 1, *c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_change_the_meaning_of_a_line_are_found() {
        for (line, found) in [
            ("version:\u{A0}\"3.13\"", Some((9, '\u{A0}'))),
            ("\u{A0} image: x", Some((1, '\u{A0}'))),
            ("  \u{200B}image: x", Some((3, '\u{200B}'))),
            ("-\u{A0}a", Some((2, '\u{A0}'))),
            ("  title: \"10\u{A0}kg\"", None),
            ("  title: grün", None),
        ] {
            assert_eq!(changes_meaning(line), found, "{line:?}");
        }
    }
}
