//! Validates a tree against the schema and converts it to canonical form.
//!
//! Afterwards every value has the right type, short syntax is expanded, and every problem is
//! recorded with its location. An invalid value becomes null, so that it is reported only once.
//!
//! Deliberately absent: checks across keys (see [`crate::check`]).

mod expand;
mod extensions;
mod pairs;
mod scalars;

use std::collections::BTreeMap;

use crate::nearest::{did_you_mean, nearest};
use crate::path::KeyPath;
use crate::problem::{Missing, Problem};
use crate::schema::{Field, Others, Shape, ValueKind, service, top};
use crate::source::{Sources, Span};
use crate::yaml::{Map, Mark, Node, Text, Value};

/// The context of the passes below.
pub struct Canon<'a> {
    pub sources: &'a Sources,
    pub problems: &'a mut Vec<Problem>,
    /// The remaining budget for ports expanded from ranges.
    ports_left: usize,
}

/// The type that a value should have had, which selects the hint.
#[derive(Clone, Copy)]
enum Expected {
    Text,
    List,
    Mapping,
    /// A mapping, or a list of `key=value`.
    Pairs,
    Other,
}

/// Published ports in one file: more than there are ports means a mistake or an attack.
const MAX_PORTS: usize = 70_000;

/// Beyond this many problems, suggestions are omitted: they cost time and would not be read.
const MAX_PROBLEMS_WITH_HINTS: usize = 300;

impl<'a> Canon<'a> {
    /// The limit per file.
    pub fn new(sources: &'a Sources, problems: &'a mut Vec<Problem>) -> Canon<'a> {
        Canon { sources, problems, ports_left: MAX_PORTS }
    }
}

impl Canon<'_> {
    /// Brings `node` to the form of `kind`.
    pub fn node(&mut self, node: &mut Node, kind: &'static ValueKind, path: &KeyPath<'_>) {
        if node.mark == Mark::Reset {
            return;
        }
        match kind {
            ValueKind::Any => {}
            ValueKind::Text => self.text(node, path),
            ValueKind::Word => self.word(node, path),
            ValueKind::WordOrEmpty => {
                if node.value == Value::Null {
                    node.value = Value::Str(Text::default());
                } else {
                    self.word(node, path);
                }
            }
            ValueKind::Bool => self.boolean(node, path),
            ValueKind::Int { min, max } => self.int(node, *min, *max, path),
            ValueKind::Mode => self.mode(node, path),
            ValueKind::Number => self.number(node, path),
            ValueKind::Duration => self.duration(node, path),
            ValueKind::Micros => self.micros(node, path),
            ValueKind::Size(form) => self.size(node, *form, path),
            ValueKind::Cpus => self.cpus(node, path),
            ValueKind::OneOf(words) => self.one_of(node, words, path),
            ValueKind::List(item) => self.list(node, item, path),
            ValueKind::Set(item) => self.set(node, item, path),
            ValueKind::OneOrMore(item) => self.one_or_more(node, item, path),
            ValueKind::Command => self.command(node, path),
            ValueKind::HealthTest => self.health_test(node, path),
            ValueKind::Map(item) => self.map(node, item, path),
            ValueKind::Named(item) => self.named(node, item, path),
            ValueKind::Pairs(bare) => self.pairs(node, *bare, path),
            ValueKind::Hosts => self.hosts(node, path),
            ValueKind::Object(shape) => self.object(node, shape, path),
            ValueKind::Nullable(inner) => {
                if node.value != Value::Null {
                    self.node(node, inner, path);
                }
            }
            ValueKind::Short { expand, long } => {
                let before = self.problems.len();
                self.expand(node, *expand, path);
                let refused = self.problems.len() > before && node.value == Value::Null;
                if !refused {
                    self.node(node, long, path);
                }
            }
            ValueKind::Ports => self.ports(node, path),
        }
    }

    fn object(&mut self, node: &mut Node, shape: &'static Shape, path: &KeyPath<'_>) {
        let span = node.span;
        let Some(map) = self.expect_map(node, path) else { return };
        for key in shape.required {
            if !map.contains_key(*key) {
                self.problems.push(
                    Problem::error(span, path, format!("`{key}` is missing"))
                        .missing(Missing::Value)
                        .help(format!("add `{key}:`")),
                );
            }
        }
        let mut unknown = false;
        let mut foreign = Vec::new();
        for (key, entry) in map.iter_mut() {
            match shape.field(key) {
                Some(field) if key.starts_with("x-") => {
                    if !self.extension(entry, field, &path.key(key)) {
                        foreign.push(field.name);
                    }
                }
                Some(field) => self.node(&mut entry.node, field.kind, &path.key(key)),
                None if key.starts_with("x-") && shape.extensions => {
                    self.stray_extension(key, entry, shape, path)
                }
                None if is_left_out(key, shape) => self.let_through(key, entry.key, path, shape),
                None => {
                    self.unknown_key(key, entry.key, path, shape);
                    self.as_it_was_meant(key, &mut entry.node, path, shape);
                    unknown = true;
                }
            }
        }
        for key in foreign {
            map.shift_remove(key);
        }
        if unknown {
            map.retain(|key, _| shape.field(key).is_some() || key.starts_with("x-"));
        }
    }

    fn unknown_key(&mut self, key: &str, span: Span, path: &KeyPath<'_>, shape: &'static Shape) {
        if self.problems.len() > MAX_PROBLEMS_WITH_HINTS {
            let message = format!("unknown key `{key}`");
            self.problems.push(Problem::error(span, path.key(key), message));
            return;
        }
        let names = || shape.fields.iter().map(|f| f.name);
        let help = did_you_mean(key, names()).or_else(|| elsewhere(key, shape));
        let mut allowed: Vec<&str> = names().collect();
        allowed.sort_unstable();
        self.problems.push(
            Problem::error(span, path.key(key), format!("unknown key `{key}`"))
                .allowed(if shape.extensions {
                    format!("{}, x-…", allowed.join(", "))
                } else {
                    allowed.join(", ")
                })
                .maybe_help(help),
        );
    }

    /// Checks the value of a misspelt key as if the key were correct.
    fn as_it_was_meant(
        &mut self,
        key: &str,
        node: &mut Node,
        path: &KeyPath<'_>,
        shape: &'static Shape,
    ) {
        if self.problems.len() > MAX_PROBLEMS_WITH_HINTS {
            return;
        }
        let meant = nearest(key, shape.fields.iter().map(|f| f.name));
        if let Some(field) = meant.and_then(|name| shape.field(name)) {
            self.node(node, field.kind, &path.key(key));
        }
    }

    fn let_through(&mut self, key: &str, span: Span, path: &KeyPath<'_>, shape: &'static Shape) {
        self.problems.push(
            Problem::warning(
                span,
                path.key(key),
                format!("the key `{key}` has no effect here and is ignored"),
            )
            .maybe_help(did_you_mean(key, shape.fields.iter().map(|f| f.name))),
        );
    }

    fn map(&mut self, node: &mut Node, item: &'static ValueKind, path: &KeyPath<'_>) {
        let Some(map) = self.expect_map(node, path) else { return };
        for (key, entry) in map.iter_mut() {
            self.node(&mut entry.node, item, &path.key(key));
        }
    }

    /// Like [`Canon::map`], and the keys are names.
    fn named(&mut self, node: &mut Node, item: &'static ValueKind, path: &KeyPath<'_>) {
        let Some(map) = self.expect_map(node, path) else { return };
        for (key, entry) in map.iter_mut() {
            let fine = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
            if key.is_empty() || !key.chars().all(fine) {
                let mut problem = Problem::error(
                    entry.key,
                    path.key(key),
                    format!("`{key}` is not a valid name"),
                )
                .allowed("letters, digits, `.`, `_` and `-`");
                if key.contains('$') {
                    problem = problem.help("variables are filled in in values, not in keys");
                }
                self.problems.push(problem);
            }
            self.node(&mut entry.node, item, &path.key(key));
        }
    }

    fn list(&mut self, node: &mut Node, item: &'static ValueKind, path: &KeyPath<'_>) {
        if let Some(items) = self.expect_list(node, "a list", path) {
            for (index, one) in items.iter_mut().enumerate() {
                self.node(one, item, &path.index(index));
            }
        }
    }

    fn set(&mut self, node: &mut Node, item: &'static ValueKind, path: &KeyPath<'_>) {
        self.list(node, item, path);
        self.unique(node, path);
    }

    /// Warns of items given twice and drops the later ones.
    fn unique(&mut self, node: &mut Node, path: &KeyPath<'_>) {
        let Value::List(items) = &mut node.value else { return };
        if items.len() < 2 {
            return;
        }
        let mut seen: BTreeMap<String, Span> = BTreeMap::new();
        let mut index = 0;
        items.retain(|item| {
            index += 1;
            if item.value == Value::Null {
                return true;
            }
            let key = item.to_json().to_string();
            let Some(&first) = seen.get(&key) else {
                seen.insert(key, item.span);
                return true;
            };
            let what = item.scalar_text().map_or("this".to_owned(), |t| format!("`{t}`"));
            self.problems.push(
                Problem::warning(
                    item.span,
                    path.index(index - 1),
                    format!("{what} is given twice"),
                )
                .related(first, "first here"),
            );
            false
        });
    }

    fn one_or_more(&mut self, node: &mut Node, item: &'static ValueKind, path: &KeyPath<'_>) {
        match &node.value {
            Value::List(_) => self.list(node, item, path),
            Value::Str(_) => {
                self.node(node, item, path);
                let one = std::mem::replace(node, Node::new(Value::Null, node.span));
                node.value = Value::List(vec![one]);
            }
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Map(_) => {
                self.wrong_type(node, Expected::Text, "a string or a list", path);
            }
        }
    }

    /// The entries, or a problem and null.
    fn expect_map<'n>(&mut self, node: &'n mut Node, path: &KeyPath<'_>) -> Option<&'n mut Map> {
        if !matches!(node.value, Value::Map(_)) {
            self.wrong_type(node, Expected::Mapping, "a mapping (`key: value`)", path);
            return None;
        }
        node.as_map_mut()
    }

    fn expect_list<'n>(
        &mut self,
        node: &'n mut Node,
        allowed: &str,
        path: &KeyPath<'_>,
    ) -> Option<&'n mut Vec<Node>> {
        if !matches!(node.value, Value::List(_)) {
            self.wrong_type(node, Expected::List, allowed, path);
            return None;
        }
        if let Value::List(items) = &mut node.value { Some(items) } else { None }
    }

    /// Reports that `node` is of the wrong type and makes it null.
    fn wrong_type(
        &mut self,
        node: &mut Node,
        expected: Expected,
        allowed: &str,
        path: &KeyPath<'_>,
    ) {
        let help = match (&node.value, expected) {
            (Value::Null, _) => {
                Some("give it a value or remove the key; is the next line indented?".to_owned())
            }
            (Value::Bool(_) | Value::Int(_) | Value::Float(_), Expected::Text) => {
                Some(format!("quote it: \"{}\"", self.sources.text(node.span)))
            }
            (Value::Str(text), Expected::List) => {
                Some(match text.split_once(char::is_whitespace) {
                    Some((first, _)) => format!("begin each line with `- `, as in `- {first}`"),
                    None => format!("write it as a list: [\"{text}\"]"),
                })
            }
            (Value::Map(_), Expected::List) => Some("begin each item with `- `".to_owned()),
            (Value::List(_), Expected::Mapping) => {
                Some("leave out the `- ` in front of each key".to_owned())
            }
            // `A=1` and `B=2` on lines of their own are one string.
            (Value::Str(text), Expected::Pairs) if text.contains('=') => {
                let first = text.split_whitespace().next().unwrap_or_default();
                Some(format!("begin each line with `- `, as in `- {first}`"))
            }
            (Value::Str(text), Expected::Mapping | Expected::Pairs) => text
                .split_once(' ')
                .map(|(key, rest)| format!("is a colon missing? Write `{key}: {}`", rest.trim())),
            _ => None,
        };
        self.bad(node, format!("this is {}", node.kind()), allowed, help, path);
    }

    /// Reports a problem with `node` and makes it null.
    fn bad(
        &mut self,
        node: &mut Node,
        message: String,
        allowed: &str,
        help: Option<String>,
        path: &KeyPath<'_>,
    ) {
        let mut problem =
            Problem::error(node.span, path, message).allowed(allowed).maybe_help(help);
        problem.missing = (node.value == Value::Null).then_some(Missing::Value);
        self.problems.push(problem);
        node.value = Value::Null;
    }
}

fn is_left_out(key: &str, shape: &Shape) -> bool {
    match shape.others {
        Others::Refused => false,
        Others::LeftOut => true,
        Others::LeftOutUnlessMisspelt => {
            did_you_mean(key, shape.fields.iter().map(|f| f.name)).is_none()
        }
    }
}

/// Suggests the right location for a misplaced key.
fn elsewhere(key: &str, shape: &Shape) -> Option<String> {
    let inside = |outer: &str, shape: &'static Shape| {
        shape.field(key).map(|_| format!("`{key}` belongs under `{outer}`"))
    };
    if shape.name == service::SERVICE_SHAPE.name {
        return inside("deploy", &crate::schema::deploy::DEPLOY).or_else(|| match key {
            "constraints" | "preferences" | "max_replicas_per_node" => {
                Some(format!("`{key}` belongs under `deploy.placement`"))
            }
            "limits" | "reservations" => Some(format!("`{key}` belongs under `deploy.resources`")),
            "memory" => Some("memory belongs under `deploy.resources.limits`".to_owned()),
            _ => top::FILE_SHAPE
                .field(key)
                .map(|_| format!("`{key}` belongs to the top of the file: less indent")),
        });
    }
    service::SERVICE_SHAPE.field(key).map(|field: &Field| {
        if shape.name == top::FILE_SHAPE.name {
            format!("`{key}` belongs to a service: indent it below one in `services`")
        } else {
            format!("`{}` belongs to the service itself: less indent", field.name)
        }
    })
}

#[cfg(test)]
mod tests;
