//! The condition under which a route takes a request.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, Method};
use ipnet::IpNet;
use regex_lite::Regex;

/// A condition on requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Rule {
    /// In lower case. A leading `*.` stands for one label.
    Host(String),
    HostPattern(Pattern),
    Path(String),
    /// This path and those below it: `/api` does not match `/apiary`.
    Subtree(String),
    PathPrefix(String),
    PathPattern(Pattern),
    Method(Method),
    Header(HeaderName, String),
    HeaderPattern(HeaderName, Pattern),
    Client(IpNet),
    Not(Box<Rule>),
    All(Vec<Rule>),
    Any(Vec<Rule>),
}

/// A regular expression; matching takes linear time.
#[derive(Clone, Debug)]
pub struct Pattern(pub Regex);

impl Pattern {
    pub(super) fn new(text: &str) -> Option<Pattern> {
        Regex::new(text).ok().map(Pattern)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

/// What rules look at.
#[derive(Clone, Copy, Debug)]
pub struct RequestFacts<'a> {
    pub is_tls: bool,
    /// In lower case, without a port.
    pub host: &'a str,
    /// Normalized, without the query.
    pub path: &'a str,
    pub method: &'a Method,
    pub headers: &'a HeaderMap,
    pub client: IpAddr,
}

impl Rule {
    #[must_use]
    pub fn matches(&self, request: &RequestFacts<'_>) -> bool {
        let RequestFacts { host, path, .. } = *request;
        let values =
            |name| request.headers.get_all(name).into_iter().filter_map(|v| v.to_str().ok());
        match self {
            Rule::Host(name) => host_matches(name, host),
            Rule::HostPattern(pattern) => pattern.0.is_match(host),
            Rule::Path(whole) => path == whole,
            Rule::Subtree(root) => {
                path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Rule::PathPrefix(prefix) => path.starts_with(prefix),
            Rule::PathPattern(pattern) => pattern.0.is_match(path),
            Rule::Method(method) => request.method == method,
            Rule::Header(name, wanted) => values(name).any(|value| value == wanted),
            Rule::HeaderPattern(name, pattern) => {
                values(name).any(|value| pattern.0.is_match(value))
            }
            Rule::Client(network) => network.contains(&request.client),
            Rule::Not(rule) => !rule.matches(request),
            Rule::All(rules) => rules.iter().all(|rule| rule.matches(request)),
            Rule::Any(rules) => rules.iter().any(|rule| rule.matches(request)),
        }
    }

    /// A path that it matches; `None` if it names none.
    #[must_use]
    pub fn path(&self) -> Option<&str> {
        match self {
            Rule::Path(path) | Rule::Subtree(path) | Rule::PathPrefix(path) => Some(path),
            Rule::All(rules) | Rule::Any(rules) => rules.iter().find_map(Rule::path),
            _ => None,
        }
    }

    /// The hosts that it is limited to; `None` if it may match any.
    #[must_use]
    pub fn hosts(&self) -> Option<Vec<&str>> {
        match self {
            Rule::Host(name) => Some(vec![name]),
            Rule::All(rules) => rules.iter().find_map(Rule::hosts),
            Rule::Any(rules) => {
                rules.iter().map(Rule::hosts).collect::<Option<Vec<_>>>().map(|all| all.concat())
            }
            _ => None,
        }
    }
}

/// Whether a name of a route or certificate, which may begin with `*.`, covers a host.
#[must_use]
pub fn host_matches(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.") {
        Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest == domain),
        None => name == host,
    }
}
