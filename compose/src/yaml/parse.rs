//! Parses YAML, with repair of tolerated syntax and recovery from errors.
//!
//! Input that the underlying parser rejects goes to `repair`, and failing that to `recover`, so
//! that one broken block does not hide problems in the others. `build` turns the parser's events
//! into the tree.

use std::ops::Range;

use saphyr_parser::{Event, Parser, StrInput};

use super::build::{Builder, MAX_DEPTH};
use super::repair::RepairedText;
use super::{Node, recover};
use crate::problem::{Problem, Report};
use crate::source::{SourceId, Span, to_u32};

/// The result of parsing.
#[derive(Debug)]
pub struct Reading {
    /// None: the text is empty, or nothing is left of it.
    pub tree: Option<Node>,
    /// Byte ranges omitted from the tree because of reported syntax errors.
    pub lost: Vec<Range<usize>>,
}

/// The tree of `text`, and its problems. No tree: it is empty or not YAML.
pub fn parse(text: &str, source: SourceId, problems: &mut Vec<Problem>) -> Option<Node> {
    let reading = read(text, source, problems);
    reading.tree.filter(|_| reading.lost.is_empty())
}

/// Like [`parse`], but returns a partial tree if there are syntax errors.
pub fn read(text: &str, source: SourceId, problems: &mut Vec<Problem>) -> Reading {
    read_counting(text, source, problems).0
}

/// The total bytes that may be reparsed for repair and recovery, each of which restarts the parser.
/// Enough for hundreds of repairs in typical files and a few in the largest; after that the
/// parser's error is final.
const MAX_REPARSED_BYTES: usize = 2 * 1024 * 1024;

/// Syntax errors that are read around.
const MAX_ERRORS: usize = 12;

/// The result, and the number of bytes reparsed.
fn read_counting(text: &str, source: SourceId, problems: &mut Vec<Problem>) -> (Reading, usize) {
    let mut again = 0;
    let mut lost = Vec::new();
    let mut error = match repair_and_read(text, source, problems, &mut again) {
        Ok(tree) => return (Reading { tree, lost }, again),
        Err(error) => error,
    };
    syntax_error(text, text, source, &error, problems);
    let mut left = text.to_owned();
    for _ in 0..MAX_ERRORS {
        if again > MAX_REPARSED_BYTES {
            break;
        }
        match recover::blank_out(&mut left, error.at as usize, &error.info) {
            Some(range) => lost.push(range),
            None => break,
        }
        again += error.at as usize + text.len() / 16;
        match repair_and_read(&left, source, problems, &mut again) {
            Ok(tree) => return (Reading { tree, lost }, again),
            Err(next) => error = next,
        }
        // Its anchor may have been in an omitted block.
        if !error.info.contains("unknown anchor") {
            syntax_error(&left, text, source, &error, problems);
        }
    }
    lost.push(0..text.len());
    (Reading { tree: None, lost }, again)
}

/// Parses repeatedly until nothing is left to repair.
fn repair_and_read(
    text: &str,
    source: SourceId,
    problems: &mut Vec<Problem>,
    again: &mut usize,
) -> Result<Option<Node>, SyntaxError> {
    let before = problems.len();
    let first = match attempt(text, None, source, problems) {
        Ok(tree) => return Ok(tree),
        Err(error) => error,
    };
    let mut repaired = RepairedText::new(text);
    let mut error = first.clone();
    loop {
        // The cost of the aborted parse, plus copying and scanning the entire text.
        *again += error.at as usize + text.len() / 16;
        if *again > MAX_REPARSED_BYTES || !repaired.repair(&error.info, error.at as usize) {
            break;
        }
        problems.truncate(before);
        match attempt(&repaired.text, Some((&repaired, text)), source, problems) {
            Ok(tree) => return Ok(tree),
            Err(next) => error = next,
        }
    }
    problems.truncate(before);
    // If the repair failed, report the original error, unless the new one is further on.
    let last = repaired.original(error.at);
    Err(if last > first.at + 1 { SyntaxError { at: last, ..error } } else { first })
}

/// A parser error and its byte offset in the parsed text.
#[derive(Clone)]
struct SyntaxError {
    at: u32,
    info: String,
}

fn attempt(
    text: &str,
    repaired: Option<(&RepairedText, &str)>,
    source: SourceId,
    problems: &mut Vec<Problem>,
) -> Result<Option<Node>, SyntaxError> {
    let mut builder = Builder::new(repaired.map_or(text, |(_, given)| given), problems);
    // The parser's positions count characters.
    let offsets =
        (!text.is_ascii()).then(|| Vec::from_iter(text.char_indices().map(|(at, _)| to_u32(at))));
    let byte = |character: usize| match &offsets {
        None => character.min(text.len()),
        Some(offsets) => offsets.get(character).map_or(text.len(), |at| *at as usize),
    };
    let as_given = |at| repaired.map_or(to_u32(at), |(repaired, _)| repaired.original(to_u32(at)));
    let mut parser = Parser::new(StrInput::new(text));
    while let Some(next) = parser.next_event() {
        let (event, marks) = next.map_err(|error| SyntaxError {
            at: to_u32(byte(error.marker().index())),
            info: error.info().to_owned(),
        })?;
        let (start, end) = (byte(marks.start.index()), byte(marks.end.index()));
        // To the parser the blanks and the comment behind a bracket belong to it.
        let trimmed = match event {
            Event::SequenceStart(..) | Event::MappingStart(..) if end > start => {
                bracket_end(text, start)
            }
            _ => None,
        };
        let end = as_given(trimmed.unwrap_or(end.max(start)));
        if builder.event(event, Span { source, start: as_given(start), end }).is_err() {
            return Ok(None);
        }
    }
    Ok(builder.root)
}

/// Reports an error in `text`, which has the same length as the original.
fn syntax_error(
    text: &str,
    given: &str,
    source: SourceId,
    error: &SyntaxError,
    problems: &mut Vec<Problem>,
) {
    let SyntaxError { at, info } = error;
    let at = (*at as usize).min(text.len());
    let culprit = recover::find_culprit(text, at, info);
    let place = |at: usize| {
        let at = to_u32(given.floor_char_boundary(at));
        Span { source, start: at, end: at }
    };
    let message = if info.contains("recursion limit") {
        format!("nested more than {MAX_DEPTH} levels deep")
    } else {
        format!("not valid YAML: {info}")
    };
    let is_apart = text[culprit.at.min(at)..culprit.at.max(at)].contains('\n');
    problems
        .error(place(culprit.at), "", message)
        .maybe_help(culprit.help.map(str::to_owned))
        .related(is_apart.then(|| place(at)), "noticed here");
}

/// The offset after any anchor and tag at `start`.
fn behind_properties(text: &str, start: usize) -> Option<usize> {
    let mut rest = text.get(start..)?;
    while rest.starts_with(['&', '!']) {
        rest = rest[rest.find(char::is_whitespace)?..].trim_start();
    }
    Some(text.len() - rest.len())
}

/// The end of the opening bracket of a list or mapping; none when it has no brackets.
fn bracket_end(text: &str, start: usize) -> Option<usize> {
    let at = behind_properties(text, start)?;
    text[at..].starts_with(['[', '{']).then_some(at + 1)
}

#[cfg(test)]
mod tests;
