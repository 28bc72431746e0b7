//! The condition under which a route takes a request.

use std::net::IpAddr;

use http::{HeaderMap, HeaderName, Method};
use ipnet::IpNet;
use regex_lite::Regex;

use super::path::fold;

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
    /// The client uses TLS, to this node or to a trusted proxy before it.
    pub is_secure: bool,
    /// In lower case, without a port.
    pub host: &'a str,
    /// Normalized, without the query.
    pub path: &'a str,
    pub method: &'a Method,
    pub headers: &'a HeaderMap,
    /// `None` if a trusted proxy has named it in a way that cannot be read.
    pub client: Option<IpAddr>,
}

/// How a rule treats what a request leaves open: an unknown client, and spellings of a path that
/// only some servers take for the same.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doubt {
    Matches,
    Fails,
}

impl Rule {
    /// Whether it certainly holds. Only this lets a request in.
    #[must_use]
    pub fn matches(&self, request: &RequestFacts<'_>) -> bool {
        self.evaluate(request, Doubt::Fails)
    }

    /// Whether it may hold. This is enough to keep a request out.
    pub(super) fn may_match(&self, request: &RequestFacts<'_>) -> bool {
        self.evaluate(request, Doubt::Matches)
    }

    fn evaluate(&self, request: &RequestFacts<'_>, doubt: Doubt) -> bool {
        let RequestFacts { host, path, .. } = *request;
        let values =
            |name| request.headers.get_all(name).into_iter().filter_map(|v| v.to_str().ok());
        let folded = |test: &dyn Fn(&str) -> bool| doubt == Doubt::Matches && test(&fold(path));
        match self {
            Rule::Host(name) => host_matches(name, host),
            Rule::HostPattern(pattern) => pattern.0.is_match(host),
            Rule::Path(whole) => path == whole || folded(&|path| path == fold(whole)),
            Rule::Subtree(root) => {
                path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
                    || folded(&|path| path.starts_with(&fold(root)))
            }
            Rule::PathPrefix(prefix) => {
                path.starts_with(prefix)
                    || folded(&|path| {
                        let root = fold(prefix);
                        path.starts_with(&root[..root.len() - usize::from(!prefix.ends_with('/'))])
                    })
            }
            Rule::PathPattern(pattern) => {
                pattern.0.is_match(path)
                    || folded(&|path| {
                        pattern.0.is_match(path) || pattern.0.is_match(path.trim_end_matches('/'))
                    })
            }
            Rule::Method(method) => {
                request.method == method
                    || doubt == Doubt::Matches
                        && request.method.as_str().eq_ignore_ascii_case(method.as_str())
            }
            Rule::Header(name, wanted) => values(name).any(|value| value == wanted),
            Rule::HeaderPattern(name, pattern) => {
                values(name).any(|value| pattern.0.is_match(value))
            }
            Rule::Client(network) => {
                request.client.map_or(doubt == Doubt::Matches, |client| network.contains(&client))
            }
            Rule::Not(rule) => match doubt {
                Doubt::Matches => !rule.matches(request),
                Doubt::Fails => !rule.may_match(request),
            },
            Rule::All(rules) => rules.iter().all(|rule| rule.evaluate(request, doubt)),
            Rule::Any(rules) => rules.iter().any(|rule| rule.evaluate(request, doubt)),
        }
    }

    /// The hosts that it names, whatever else it matches.
    #[must_use]
    pub fn named_hosts(&self) -> Vec<&str> {
        match self {
            Rule::Host(name) => vec![name],
            Rule::All(rules) | Rule::Any(rules) => {
                rules.iter().flat_map(Rule::named_hosts).collect()
            }
            _ => Vec::new(),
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
