//! Checks that every `if`, `range`, `with`, `define` and `block` of a template has its `end`.
//!
//! The parser takes the end of the text for a missing `end`, and a surplus one for the end of the
//! text: the rest would be dropped silently.

use crate::Error;

/// Checks the blocks of a template that the parser accepts.
///
/// # Errors
/// The first `end` or `else` that belongs to nothing, else the innermost block that is open at the end.
pub(crate) fn check(text: &str) -> Result<(), Error> {
    let mut open = Vec::new();
    let mut line = 1;
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        line += before.matches('\n').count();
        let action = &after[..length(after)];
        let word = keyword(action);
        match word {
            "if" | "range" | "with" | "define" | "block" => open.push((line, word)),
            "else" if open.is_empty() => return Err(wrong(line, "unexpected {{else}}".to_owned())),
            "end" if open.pop().is_none() => {
                return Err(wrong(line, "unexpected {{end}}".to_owned()));
            }
            _ => {}
        }
        line += action.matches('\n').count();
        rest = &after[action.len()..];
    }
    match open.last() {
        Some((line, word)) => Err(wrong(*line, format!("{{{{{word}}}}} has no {{{{end}}}}"))),
        None => Ok(()),
    }
}

fn wrong(line: usize, message: String) -> Error {
    Error::Wrong { line, message }
}

/// Without the mark that trims blanks.
fn inner(action: &str) -> &str {
    let trimmed = action.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
    trimmed.unwrap_or(action).trim_start()
}

/// The word that an action begins with.
fn keyword(action: &str) -> &str {
    let inner = inner(action);
    let end = inner.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(inner.len());
    &inner[..end]
}

/// Bytes until the action is closed; a delimiter in quotes or in a comment does not close it.
fn length(after: &str) -> usize {
    let comment = inner(after).strip_prefix("/*");
    let start =
        comment.and_then(|comment| comment.find("*/").map(|end| after.len() - comment.len() + end));
    let start = start.unwrap_or(0);
    let mut quote = None;
    let mut is_escaped = false;
    for (at, byte) in after.bytes().enumerate().skip(start) {
        match quote {
            Some(_) if is_escaped => is_escaped = false,
            Some(open) if byte == b'\\' && open != b'`' => is_escaped = true,
            Some(open) if byte == open => quote = None,
            Some(_) => {}
            None if matches!(byte, b'"' | b'`' | b'\'') => quote = Some(byte),
            None if after.as_bytes()[at..].starts_with(b"}}") => return at,
            None => {}
        }
    }
    after.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_comments_hide_what_looks_like_an_action() {
        for text in [
            r#"{{"{{end}}"}}{{`}}{{end`}}{{'"'}}{{"\"}}{{end"}}"#,
            "{{/* it's {{end}} */}}{{- /* {{if}} */ -}}",
            "{{ if true -}} {{- end}}{{ending}}{{.end}}",
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
        let text = "{{`a\nb`}}\n{{if 1}}\n{{range 2}}{{end}}";
        assert_eq!(check(text), Err(wrong(3, "{{if}} has no {{end}}".to_owned())));
    }
}
