//! Translates Traefik's rules.

use super::expression::{self, Expression};
use crate::routing::fields;
use crate::routing::rule::{Pattern, Rule};

/// The rule, and what is wrong with it. What is not understood counts as matching, unless the rule
/// would then take every request, so that the requests that it may have guarded are refused.
pub(super) fn parse(text: &str) -> (Rule, Option<String>) {
    let Some(expression) = expression::parse(text) else {
        let error = format!("expected a rule such as Host(`example.com`), not {text:?}");
        return (Rule::Any(hosts_in(text).map(Rule::Host).collect()), Some(error));
    };
    let mut error = None;
    match translate(expression, false, &mut error) {
        rule if error.is_none() || is_limited(&rule) => (rule, error),
        rule => (Rule::Any(rule.named_hosts().into_iter().map(host).collect()), error),
    }
}

fn host(name: &str) -> Rule {
    Rule::Host(name.to_owned())
}

/// Whether it leaves some hosts or paths alone, whatever its unknown matchers say.
fn is_limited(rule: &Rule) -> bool {
    match rule {
        Rule::All(rules) => rules.iter().any(is_limited),
        Rule::Any(rules) => rules.iter().all(is_limited),
        Rule::Not(_) => false,
        _ => true,
    }
}

/// The arguments of `Host` in a rule whose syntax is broken.
fn hosts_in(text: &str) -> impl Iterator<Item = String> {
    let calls = text.split("Host(").skip(1).filter_map(|rest| rest.split(')').next());
    calls.flat_map(|call| call.split(['`', '"', '\'', ',', ' '])).filter_map(fields::host)
}

fn translate(expression: Expression, is_negated: bool, error: &mut Option<String>) -> Rule {
    let mut each =
        |all: Vec<_>| all.into_iter().map(|it| translate(it, is_negated, error)).collect();
    match expression {
        Expression::All(all) => Rule::All(each(all)),
        Expression::Any(all) => Rule::Any(each(all)),
        Expression::Not(inner) => Rule::Not(Box::new(translate(*inner, !is_negated, error))),
        Expression::Call(name, arguments) => matcher(&name.to_lowercase(), &arguments)
            .unwrap_or_else(|| {
                let arguments = arguments.join("`, `");
                *error = Some(format!("invalid or unsupported matcher {name}(`{arguments}`)"));
                if is_negated { Rule::Any(Vec::new()) } else { Rule::All(Vec::new()) }
            }),
    }
}

fn matcher(name: &str, arguments: &[String]) -> Option<Rule> {
    let one = |text: &String| match name {
        "host" | "hostheader" => fields::host(text).map(Rule::Host),
        "hostregexp" => host_pattern(text).map(Rule::HostPattern),
        "path" => fields::path(text).map(Rule::Path),
        "pathprefix" => fields::path(text).map(Rule::PathPrefix),
        "pathregexp" => Pattern::new(text).map(Rule::PathPattern),
        "method" => text.to_uppercase().parse().ok().map(Rule::Method),
        "clientip" => fields::network(text).map(Rule::Client),
        _ => None,
    };
    match (name, arguments) {
        ("header" | "headers", [name, value]) => {
            Some(Rule::Header(name.parse().ok()?, value.clone()))
        }
        ("headerregexp" | "headersregexp", [name, pattern]) => {
            Some(Rule::HeaderPattern(name.parse().ok()?, Pattern::new(pattern)?))
        }
        _ => arguments.iter().map(one).collect::<Option<_>>().map(Rule::Any),
    }
}

/// Version 3 has a regular expression here; version 2 has literal text with `{name:pattern}` in it.
fn host_pattern(text: &str) -> Option<Pattern> {
    if !has_variable(text) {
        return Pattern::new(text);
    }
    let (mut pattern, mut rest) = (String::new(), text);
    while let Some((literal, after)) = rest.split_once('{') {
        let (variable, after) = after.split_once('}')?;
        let inner = variable.split_once(':').map_or("[^.]+", |(_, inner)| inner);
        pattern += &format!("{}(?:{inner})", regex_lite::escape(literal));
        rest = after;
    }
    Pattern::new(&format!("(?i)^{pattern}{}$", regex_lite::escape(rest)))
}

fn has_variable(pattern: &str) -> bool {
    pattern.split('{').skip(1).any(|part| part.starts_with(char::is_alphabetic))
}

/// Why a host of this rule never matches in Traefik, which takes a pattern in the other version's syntax
/// literally. The ingress understands both.
#[must_use]
pub fn dead_host(rule: &str, is_version_2: bool) -> Option<&'static str> {
    find_dead_host(&expression::parse(rule)?, is_version_2)
}

fn find_dead_host(expression: &Expression, is_version_2: bool) -> Option<&'static str> {
    match expression {
        Expression::Not(inner) => find_dead_host(inner, is_version_2),
        Expression::All(all) | Expression::Any(all) => {
            all.iter().find_map(|it| find_dead_host(it, is_version_2))
        }
        Expression::Call(name, arguments) => match &*name.to_lowercase() {
            "hostregexp" if arguments.iter().any(|it| has_variable(it) != is_version_2) => {
                Some("its HostRegexp has the syntax of another version of Traefik")
            }
            "host" | "hostheader" if arguments.iter().any(|it| it.contains('*')) => {
                Some("most versions of Traefik take a * in Host literally; use HostRegexp")
            }
            _ => None,
        },
    }
}
