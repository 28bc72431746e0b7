//! Reads typed values from labels.

use std::ops::Bound;

use jiff::tz::TimeZone;

use super::cron::time_zone;
use crate::spec::Labels;
use crate::{Millis, duration};

/// A label that is wrong or missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("label {label}: {message}")]
pub struct LabelError {
    pub label: String,
    pub message: String,
}

/// Collects mistakes, so that all are reported at once.
#[derive(Default)]
pub(crate) struct Errors(pub(crate) Vec<LabelError>);

impl Errors {
    /// A wrong value is recorded and reads as absent.
    pub(crate) fn take<T>(&mut self, value: Result<Option<T>, LabelError>) -> Option<T> {
        value.map_err(|error| self.0.push(error)).ok().flatten()
    }

    /// The result of a parser, unless it finds a mistake.
    pub(crate) fn none_in<T>(parse: impl FnOnce(&mut Errors) -> Option<T>) -> Option<T> {
        let mut errors = Errors::default();
        parse(&mut errors).filter(|_| errors.0.is_empty())
    }
}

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

    pub(crate) fn error(self, key: &str, message: impl Into<String>) -> LabelError {
        LabelError { label: self.label(key), message: message.into() }
    }

    /// A misspelt label would silently have no effect.
    pub(crate) fn only(self, labels: &Labels, known: &[&str], errors: &mut Errors) {
        for key in self.keys(labels).filter(|key| !known.contains(key)) {
            errors
                .0
                .push(self.error(key, format!("unknown setting; allowed: {}", known.join(", "))));
        }
    }

    pub(super) fn has(self, labels: &Labels, key: &str) -> bool {
        self.keys(labels).any(|known| known == key)
    }

    pub(crate) fn number(self, labels: &Labels, key: &str) -> Result<Option<u64>, LabelError> {
        value(labels, &self.label(key), "a whole number", |text| {
            text.parse::<u32>().ok().map(u64::from)
        })
    }

    pub(super) fn count(self, labels: &Labels, key: &str) -> Result<Option<u64>, LabelError> {
        value(labels, &self.label(key), "a whole number from 1", |text| {
            text.parse::<u32>().ok().filter(|count| *count > 0).map(u64::from)
        })
    }

    pub(super) fn duration(self, labels: &Labels, key: &str) -> Result<Option<Millis>, LabelError> {
        value(labels, &self.label(key), "a duration such as 10m", |text| {
            duration::parse(text).ok().filter(|nanos| *nanos >= 0).map(Millis::from_nanos)
        })
    }

    pub(super) fn time_zone(self, labels: &Labels) -> Result<Option<TimeZone>, LabelError> {
        value(labels, &self.label("timezone"), "a time zone such as Europe/Berlin", time_zone)
    }
}

pub(crate) fn value<T>(
    labels: &Labels,
    label: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, LabelError> {
    let Some(text) = labels.get(label) else { return Ok(None) };
    parse(text.trim()).map(Some).ok_or_else(|| LabelError {
        label: label.to_owned(),
        message: format!("expected {expected}, not {text:?}"),
    })
}

/// With the spellings of Go, which swarm-cronjob accepts.
pub(super) fn flag(labels: &Labels, label: &str) -> Result<Option<bool>, LabelError> {
    value(labels, label, "true or false", |text| match text.to_lowercase().as_str() {
        "true" | "t" | "1" => Some(true),
        "false" | "f" | "0" => Some(false),
        _ => None,
    })
}
