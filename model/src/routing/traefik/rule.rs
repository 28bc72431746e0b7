//! Parses Traefik's rules: matchers joined by `&&`, `||`, `!` and parentheses.

use crate::routing::fields;
use crate::routing::rule::{Pattern, Rule};

const MAX_DEPTH: usize = 32;

/// The rule, and what is wrong with it. A matcher that is not understood counts as matching if the rule
/// is limited to hosts, so that the requests it may have guarded are refused.
pub(super) fn parse(text: &str) -> (Rule, Option<String>) {
    let mut parser = Parser { rest: text, depth: 0, is_negated: false, error: None };
    match (parser.any().filter(|_| parser.rest.trim().is_empty()), parser.error) {
        (Some(rule), error) if error.is_none() || rule.hosts().is_some() => (rule, error),
        (_, error) => {
            let syntax = || format!("expected a rule such as Host(`example.com`), not {text:?}");
            (Rule::Any(Vec::new()), Some(error.unwrap_or_else(syntax)))
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
    depth: usize,
    is_negated: bool,
    error: Option<String>,
}

impl<'a> Parser<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.rest.trim_start().strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    fn separated<T>(
        &mut self,
        separator: &str,
        item: fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Some(items)
    }

    fn any(&mut self) -> Option<Rule> {
        self.separated("||", |parser| parser.separated("&&", Parser::term).map(Rule::All))
            .map(Rule::Any)
    }

    fn term(&mut self) -> Option<Rule> {
        self.depth += 1;
        let rule = if self.depth > MAX_DEPTH {
            None
        } else if self.eat("!") {
            self.is_negated ^= true;
            let rule = self.term();
            self.is_negated ^= true;
            rule.map(Box::new).map(Rule::Not)
        } else if self.eat("(") {
            self.any().filter(|_| self.eat(")"))
        } else {
            self.call()
        };
        self.depth -= 1;
        rule
    }

    fn call(&mut self) -> Option<Rule> {
        let name = self.until("(")?.trim();
        let arguments = self.separated(",", Parser::string).filter(|_| self.eat(")"))?;
        Some(matcher(&name.to_lowercase(), &arguments).unwrap_or_else(|| {
            self.error = Some(format!(
                "invalid or unsupported matcher {name}(`{}`)",
                arguments.join("`, `")
            ));
            if self.is_negated { Rule::Any(Vec::new()) } else { Rule::All(Vec::new()) }
        }))
    }

    fn string(&mut self) -> Option<String> {
        if self.eat("\"") {
            return Some(self.until("\"")?.replace("\\\\", "\\"));
        }
        if self.eat("`") { self.until("`").map(str::to_owned) } else { None }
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
    if !text.split('{').skip(1).any(|part| part.starts_with(char::is_alphabetic)) {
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
