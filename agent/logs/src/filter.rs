//! Finds the lines of a segment that have a search's text, pattern and JSON fields.

use std::io;

use memchr::{memchr, memrchr};
use model::wire::logs::LogSearch;
use regex::bytes::{Regex, RegexBuilder};
use serde_json::Value;

use crate::segment::PREFIX;

/// The conditions on a line's text.
pub(crate) struct Filter<'a> {
    search: &'a LogSearch,
    patterns: Vec<Regex>,
    /// Matches in every wanted line, and runs over whole segments, which is much faster.
    prefilter: Option<Regex>,
}

impl<'a> Filter<'a> {
    pub fn new(search: &'a LogSearch) -> io::Result<Filter<'a>> {
        // JSON writers escape none of these characters.
        let is_plain =
            |value: &&String| value.chars().all(|c| c.is_ascii_alphanumeric() || "-_ ".contains(c));
        let values = search.fields.iter().map(|(_, value)| value).filter(is_plain);
        let sources = [regex::escape(&search.text), search.pattern.clone()].into_iter();
        let sources =
            sources.chain(values.map(|value| regex::escape(value))).filter(|it| !it.is_empty());
        let patterns =
            sources.map(|it| RegexBuilder::new(&it).case_insensitive(search.ignore_case).build());
        let patterns: Vec<Regex> = patterns.collect::<Result<_, _>>().map_err(io::Error::other)?;
        let is_anchored =
            |it: &Regex| ["^", "$", r"\A", r"\z"].iter().any(|anchor| it.as_str().contains(anchor));
        let prefilter = patterns.iter().find(|it| !is_anchored(it)).cloned();
        Ok(Filter { search, patterns, prefilter })
    }

    /// The matching lines with their prefixes, without line ends.
    pub fn lines<'b>(&'b self, mut rest: &'b [u8]) -> impl Iterator<Item = &'b [u8]> {
        // A match may span lines. Each of them is a candidate, and none is searched twice.
        let mut unsearched = rest.len();
        let candidates = std::iter::from_fn(move || {
            if let Some(prefilter) = self.prefilter.as_ref().filter(|_| rest.len() <= unsearched) {
                let found = prefilter.find(rest)?;
                unsearched = rest.len() - found.end();
                rest = &rest[memrchr(b'\n', &rest[..found.start()]).map_or(0, |end| end + 1)..];
            }
            let (line, after) = rest.split_at(memchr(b'\n', rest)?);
            rest = &after[1..];
            Some(line)
        });
        candidates.filter(|line| line.get(PREFIX..).is_some_and(|text| self.matches(text)))
    }

    fn matches(&self, text: &[u8]) -> bool {
        self.patterns.iter().all(|pattern| pattern.is_match(text))
            && (self.search.fields.is_empty()
                || serde_json::from_slice(text).is_ok_and(|object| self.has_fields(&object)))
    }

    fn has_fields(&self, object: &Value) -> bool {
        self.search.fields.iter().all(|(key, wanted)| {
            let nested = || key.split('.').try_fold(object, |value, part| value.get(part));
            match object.get(key).or_else(nested) {
                Some(Value::String(text)) if self.search.ignore_case => {
                    text.to_lowercase() == wanted.to_lowercase()
                }
                Some(Value::String(text)) => text == wanted,
                Some(other) => wanted.parse().is_ok_and(|wanted: Value| wanted == *other),
                None => false,
            }
        })
    }
}
