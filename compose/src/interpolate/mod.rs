//! Interpolates variables in every value of a tree.
//!
//! Keys are not interpolated. An unset variable is empty and causes one warning.

pub mod template;

use std::collections::BTreeSet;

use crate::path::KeyPath;
use crate::problem::{Problem, Report};
use crate::source::{Sources, Span, to_u32};
use crate::yaml::{Mark, Node, Value};
use template::{Lookup, TemplateError, substitute};

/// Fills in all variables below `node`; problems and warnings go to `problems`.
pub fn interpolate(
    node: &mut Node,
    lookup: Lookup<'_>,
    sources: &Sources,
    problems: &mut Vec<Problem>,
) {
    let mut walk =
        Walk { lookup, sources, problems, warned: BTreeSet::new(), bytes_left: MAX_BYTES };
    walk.node(node, &KeyPath::Root);
}

/// Bytes that variables may put into one file.
const MAX_BYTES: usize = 32 * 1024 * 1024;

struct Walk<'a> {
    lookup: Lookup<'a>,
    sources: &'a Sources,
    problems: &'a mut Vec<Problem>,
    warned: BTreeSet<String>,
    bytes_left: usize,
}

impl Walk<'_> {
    fn node(&mut self, node: &mut Node, path: &KeyPath<'_>) {
        match &mut node.value {
            Value::Str(text) if text.contains('$') => match self.fill(text, node.span, path) {
                Some(filled) => *text = filled.into(),
                // So that later passes do not complain about the template itself.
                None => node.mark = Mark::Reset,
            },
            Value::List(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.node(item, &path.index(index));
                }
            }
            Value::Map(map) => {
                for (key, entry) in map.iter_mut() {
                    self.node(&mut entry.node, &path.key(key));
                }
            }
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Str(_) => {}
        }
    }

    fn fill(&mut self, text: &str, span: Span, path: &KeyPath<'_>) -> Option<String> {
        let done = match substitute(text, self.lookup) {
            Ok(done) => done,
            Err(errors) => {
                for (at, error) in errors {
                    let span = self.place(span, text, at);
                    self.problems.error(span, path, &error).maybe_help(error.help());
                }
                return None;
            }
        };
        for (name, at) in done.unset {
            if self.warned.insert(name.clone()) {
                let span = self.place(span, text, at);
                let message = format!("the variable `{name}` is not set; it is taken as empty");
                let help = format!("set it, or give a default: ${{{name}:-…}}");
                self.problems.warn(span, path, message).about(&name).help(help);
            }
        }
        if let Some(at) = done.kept.first() {
            let span = self.place(span, text, *at);
            let help = "write `$$`, which means a dollar sign everywhere";
            self.problems.warn(span, path, "this `$` begins no variable and is kept").help(help);
        }
        if done.text.len() > self.bytes_left {
            self.problems.error(span, path, TemplateError::Long);
            return None;
        }
        self.bytes_left -= done.text.len();
        Some(done.text)
    }

    /// The place of byte `at` of a value, where its source text holds the value as it is.
    fn place(&self, span: Span, value: &str, at: usize) -> Span {
        let Some(offset) = self.sources.text(span).find(value) else { return span };
        let start = span.start + to_u32(offset + at);
        Span { start, end: span.end.max(start), ..span }
    }
}
