//! Reads a group of labels into typed values, and collects every mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Bound;

use http::{HeaderName, HeaderValue};
use ipnet::IpNet;

use crate::automation::LabelError;
use crate::spec::Labels;
use crate::{Millis, duration};

/// The labels with a prefix, without it.
pub(super) fn below<'a>(
    labels: &'a Labels,
    prefix: &str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let rest = labels.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    rest.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value.trim())))
}

/// The first parts of the labels with a prefix.
pub(super) fn names<'a>(labels: &'a Labels, prefix: &str) -> BTreeSet<&'a str> {
    below(labels, prefix).filter_map(|(key, _)| key.split('.').next()).collect()
}

/// The settings that have not been read yet.
pub(super) struct Fields<'a> {
    prefix: String,
    unread: BTreeMap<&'a str, &'a str>,
    known: Vec<&'static str>,
    errors: Vec<LabelError>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(prefix: String, unread: BTreeMap<&'a str, &'a str>) -> Fields<'a> {
        Fields { prefix, unread, known: Vec::new(), errors: Vec::new() }
    }

    pub(super) fn of(labels: &'a Labels, prefix: &str) -> Fields<'a> {
        Fields::new(prefix.to_owned(), below(labels, prefix).collect())
    }

    pub(super) fn error(&mut self, key: &str, message: impl Into<String>) {
        self.errors
            .push(LabelError { label: [&self.prefix, key].concat(), message: message.into() });
    }

    /// Whether the key, or one below it, is set and unread.
    pub(super) fn has(&self, key: &str) -> bool {
        self.unread.keys().any(|other| is_within(other, key))
    }

    pub(super) fn require(&mut self, key: &str, what: &str) {
        if !self.has(key) {
            self.error(key, format!("missing; set it to {what}"));
        }
    }

    /// Refuses `key` without `other`.
    pub(super) fn only_with(&mut self, key: &str, other: &str) {
        if self.has(key) && !self.has(other) {
            self.error(key, format!("has no effect without {other}"));
        }
    }

    /// Drops a key and those below it. Returns whether there were any.
    pub(super) fn skip(&mut self, key: &str) -> bool {
        !self.take(key).is_empty()
    }

    /// A key and those below it, with their values.
    pub(super) fn take(&mut self, key: &str) -> Vec<(&'a str, &'a str)> {
        self.unread.extract_if(.., |other, _| is_within(other, key)).collect()
    }

    pub(super) fn text(&mut self, key: &'static str) -> Option<&'a str> {
        self.known.push(key);
        self.unread.remove(key)
    }

    pub(super) fn value<T>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl Fn(&'a str) -> Option<T>,
    ) -> Option<T> {
        let text = self.text(key)?;
        let value = parse(text);
        if value.is_none() {
            self.error(key, format!("expected {expected}, not {text:?}"));
        }
        value
    }

    /// One or more values, separated by commas.
    pub(super) fn list<T>(
        &mut self,
        key: &'static str,
        expected: &str,
        parse: impl Fn(&'a str) -> Option<T>,
    ) -> Option<Vec<T>> {
        self.value(key, expected, |text| {
            items(text).map(&parse).collect::<Option<Vec<T>>>().filter(|all| !all.is_empty())
        })
    }

    pub(super) fn flag(&mut self, key: &'static str) -> Option<bool> {
        self.value(key, "true or false", flag)
    }

    pub(super) fn is_on(&mut self, key: &'static str) -> bool {
        self.flag(key) == Some(true)
    }

    pub(super) fn number(&mut self, key: &'static str) -> Option<u32> {
        self.value(key, "a whole number", |text| text.parse().ok())
    }

    pub(super) fn positive(&mut self, key: &'static str) -> Option<u32> {
        self.value(key, "a whole number from 1", |text| text.parse().ok().filter(|n| *n > 0))
    }

    pub(super) fn port(&mut self, key: &'static str) -> Option<u16> {
        self.value(key, "a port from 1 to 65535", |text| text.parse().ok().filter(|port| *port > 0))
    }

    pub(super) fn duration(&mut self, key: &'static str) -> Option<Millis> {
        self.value(key, "a duration of at most 24h, such as 30s", span)
    }

    pub(super) fn networks(&mut self, key: &'static str) -> Option<Vec<IpNet>> {
        self.list(key, "IP addresses or ranges such as 10.0.0.0/8", network)
    }

    /// Any values, separated by commas.
    pub(super) fn texts(&mut self, key: &'static str) -> Vec<String> {
        items(self.text(key).unwrap_or("")).map(str::to_owned).collect()
    }

    pub(super) fn header_names(&mut self, key: &'static str) -> Vec<HeaderName> {
        self.list(key, "header names", header_name).unwrap_or_default()
    }

    /// `key.Name=value`
    pub(super) fn headers(&mut self, key: &'static str) -> Vec<(HeaderName, HeaderValue)> {
        self.known.push(key);
        let mut headers = Vec::new();
        for (label, value) in self.take(key) {
            match (
                label.get(key.len() + 1..).and_then(header_name),
                HeaderValue::try_from(value.as_bytes()),
            ) {
                (Some(name), Ok(value)) => headers.push((name, value)),
                (None, _) => {
                    self.error(label, "invalid header name, or one that only the proxy may set")
                }
                (_, Err(_)) => self.error(label, "invalid header value: it must be one line"),
            }
        }
        headers
    }

    /// The mistakes. A key that nobody read is one, because it would silently have no effect.
    pub(super) fn finish(self) -> Vec<LabelError> {
        if self.unread.is_empty() {
            return self.errors;
        }
        let message = format!("unknown setting; allowed: {}", self.known.join(", "));
        self.finish_with(&message)
    }

    pub(super) fn finish_with(mut self, unread: &str) -> Vec<LabelError> {
        for key in std::mem::take(&mut self.unread).into_keys() {
            self.error(key, unread);
        }
        self.errors
    }
}

fn is_within(key: &str, parent: &str) -> bool {
    key.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

pub(super) fn flag(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "1" | "on" | "yes" => Some(true),
        "false" | "f" | "0" | "off" | "no" => Some(false),
        _ => None,
    }
}

pub(super) fn span(text: &str) -> Option<Millis> {
    let span = duration::parse(text).ok().filter(|nanos| *nanos >= 0).map(Millis::from_nanos);
    span.filter(|span| *span <= Millis::from_secs(86_400))
}

pub(super) fn network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Headers that frame a message are left to the proxy.
pub(super) fn header_name(text: &str) -> Option<HeaderName> {
    let name: HeaderName = text.parse().ok()?;
    (!matches!(name.as_str(), "content-length" | "transfer-encoding")).then_some(name)
}

/// In lower case. It may begin with `*.`.
pub(super) fn host(text: &str) -> Option<String> {
    let name = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    (name.len() <= 253 && name.strip_prefix("*.").unwrap_or(&name).split('.').all(is_label))
        .then_some(name)
}

/// In the normal form that the paths of requests are compared in.
pub(super) fn path(text: &str) -> Option<String> {
    let is_plain = text.bytes().all(|b| b > b' ' && !b"?#*{}\"<>\\`".contains(&b));
    (text.starts_with('/') && is_plain).then(|| super::path::normalize(text).into_owned())
}
