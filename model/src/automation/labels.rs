//! Reads typed values from labels.

use std::ops::Bound;

use jiff::tz::TimeZone;

use super::cron::{Timetable, time_zone};
use crate::spec::Labels;
use crate::{Millis, duration};

/// A label that is wrong or missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("label {label}: {message}")]
pub struct LabelError {
    pub label: String,
    pub message: String,
}

/// The result of a parser, unless it finds a mistake.
pub(crate) fn valid<T>(parse: impl FnOnce(&mut Errors) -> Option<T>) -> Option<T> {
    let mut errors = Errors::new();
    parse(&mut errors).filter(|_| errors.is_empty())
}

/// The mistakes so far, so that all are reported at once.
pub(crate) type Errors = Vec<LabelError>;

/// The labels below one name. Their last parts are the keys of a mapping in Compose files.
#[derive(Clone, Copy, Debug)]
pub struct LabelGroup(pub(crate) &'static str);

impl LabelGroup {
    /// What all its labels begin with, including the final dot.
    #[must_use]
    pub const fn prefix(self) -> &'static str {
        self.0
    }

    /// The full name of a key.
    #[must_use]
    pub fn label(self, key: &str) -> String {
        [self.0, key].concat()
    }

    /// The key of a label, if it is in this group.
    #[must_use]
    pub fn key(self, label: &str) -> Option<&str> {
        label.strip_prefix(self.0)
    }

    pub(crate) fn keys(self, labels: &Labels) -> impl Iterator<Item = &str> {
        let rest = labels.range::<str, _>((Bound::Included(self.0), Bound::Unbounded));
        rest.map_while(move |(label, _)| self.key(label))
    }

    pub(crate) fn reader<'a>(self, labels: &'a Labels, errors: &'a mut Errors) -> Reader<'a> {
        Reader { group: self, labels, errors }
    }
}

/// Reads the keys of a group. A wrong value is recorded and reads as absent.
pub(crate) struct Reader<'a> {
    group: LabelGroup,
    labels: &'a Labels,
    errors: &'a mut Errors,
}

impl Reader<'_> {
    pub(crate) fn refuse(&mut self, key: &str, message: impl Into<String>) {
        self.errors.push(LabelError { label: self.group.label(key), message: message.into() });
    }

    /// A misspelt label would silently have no effect.
    pub(crate) fn only(mut self, known: &[&str]) -> Self {
        for key in self.group.keys(self.labels).filter(|key| !known.contains(key)) {
            self.refuse(key, format!("unknown setting; allowed: {}", known.join(", ")));
        }
        self
    }

    pub(crate) fn value<T>(
        &mut self,
        key: &str,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        let text = self.labels.get(&self.group.label(key))?;
        let value = parse(text.trim());
        if value.is_none() {
            self.refuse(key, format!("expected {expected}, not {text:?}"));
        }
        value
    }

    pub(crate) fn number(&mut self, key: &str) -> Option<u64> {
        self.value(key, "a whole number", |text| text.parse::<u32>().ok().map(u64::from))
    }

    pub(super) fn count(&mut self, key: &str) -> Option<u64> {
        self.value(key, "a whole number from 1", |text| {
            text.parse::<u32>().ok().filter(|count| *count > 0).map(u64::from)
        })
    }

    pub(super) fn duration(&mut self, key: &str) -> Option<Millis> {
        self.value(key, "a duration such as 10m", |text| {
            duration::parse(text).ok().filter(|nanos| *nanos >= 0).map(Millis::from_nanos)
        })
    }

    pub(super) fn is_on(&mut self, key: &str) -> bool {
        self.value(key, "true or false", flag) == Some(true)
    }

    pub(super) fn time_zone(&mut self) -> Option<TimeZone> {
        self.value("timezone", "a time zone such as Europe/Berlin", time_zone)
    }

    pub(super) fn timetable(&mut self, key: &str, zone: Option<TimeZone>) -> Option<Timetable> {
        let parsed = match self.labels.get(&self.group.label(key)) {
            Some(text) => Timetable::parse(text, zone),
            None => Err("a schedule needs a cron expression such as \"30 2 * * *\"".to_owned()),
        };
        parsed.map_err(|message| self.refuse(key, message)).ok()
    }
}

/// With the spellings of Go, which swarm-cronjob accepts.
pub(super) fn flag(text: &str) -> Option<bool> {
    match text.trim().to_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    }
}
