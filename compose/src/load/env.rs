//! Variables and labels of services: their own, and those of files.

use crate::env_file::{self, AS_COMPOSE, Form, NAME_OF_FILE};
use crate::path::KeyPath;
use crate::problem::Problem;
use crate::source::Span;
use crate::yaml::{Map, MapEntry, Node, Value};

use super::{FileContext, Loader, MAX_VARIABLE_BYTES, empty_map};

/// Fills variables without a value from the caller's environment. As the docker CLI does, an empty
/// value counts as none here.
pub(super) fn fill_in(tree: &mut Node, lookup: &dyn Fn(&str) -> Option<String>) {
    for (_, service) in tree.map_mut("services").into_iter().flatten() {
        for (name, entry) in service.node.map_mut("environment").into_iter().flatten() {
            if entry.node.is_empty()
                && let Some(value) = lookup(name)
            {
                entry.node.value = Value::Str(value.into());
            }
        }
    }
}

impl Loader<'_> {
    /// Reads every `env_file`; `environment` takes precedence.
    pub(super) fn read_env_files(&mut self, tree: &mut Node, place: &FileContext) {
        self.read_into(tree, "env_file", "environment", place);
    }

    /// Reads every `label_file`; `labels` takes precedence.
    pub(super) fn read_label_files(&mut self, tree: &mut Node) {
        let nowhere = FileContext { dir: "/".to_owned(), ..FileContext::default() };
        self.read_into(tree, "label_file", "labels", &nowhere);
    }

    fn read_into(&mut self, tree: &mut Node, from: &str, into: &str, place: &FileContext) {
        let Some(services) = tree.map_mut("services") else { return };
        for (service_name, entry) in services.iter_mut() {
            let path = KeyPath::ROOT.key("services");
            let path = path.key(service_name);
            let Some(service) = entry.node.as_map_mut() else { continue };
            let Some(files) = service.shift_remove(from) else { continue };
            let mut all = Map::new();
            for (index, file) in files.node.items().iter().enumerate() {
                let path = path.key(from);
                let path = path.index(index);
                for (name, value, span) in self.recorded_variables(file, &path, place) {
                    if let Some(value) = value.or((into == "labels").then(String::new)) {
                        let node = Node::text(value, span);
                        all.insert(name.into(), MapEntry { key: span, node });
                    }
                }
            }
            let own = service
                .entry(into.into())
                .or_insert_with(|| MapEntry { key: files.key, node: empty_map(files.node.span) });
            if let Some(own) = own.node.as_map_mut() {
                all.append(own);
                *own = all;
            }
        }
    }

    /// The variables of a file, or of the last deploy if it is absent; bare names are looked up.
    fn recorded_variables(
        &mut self,
        file: &Node,
        path: &KeyPath<'_>,
        place: &FileContext,
    ) -> Vec<(String, Option<String>, Span)> {
        let Some(name) = file.str("path").or(file.as_str()) else { return Vec::new() };
        let mut variables: Vec<(String, Option<String>, Span)> = match self.kept_variables(name) {
            Some(kept) => {
                let bytes: usize = kept.iter().map(|(key, value)| key.len() + value.len()).sum();
                if !self.has_room_for(bytes, file.span, path) {
                    return Vec::new();
                }
                kept.into_iter().map(|(key, value)| (key, Some(value), file.span)).collect()
            }
            None => self.variables_of(file, path, place),
        };
        let recorded = self.record.env_files.entry(name.to_owned()).or_default();
        for (key, value, _) in &mut variables {
            *value = value.take().or_else(|| place.lookup(key.as_str()));
            if let Some(value) = value {
                recorded.insert(key.clone(), value.clone());
            }
        }
        variables
    }

    /// Counts bytes of variables, and reports when they are too many.
    fn has_room_for(&mut self, bytes: usize, span: Span, path: &KeyPath<'_>) -> bool {
        self.variable_bytes = self.variable_bytes.saturating_add(bytes);
        let has_room = self.variable_bytes <= MAX_VARIABLE_BYTES;
        if !has_room {
            let message = format!("more than {MAX_VARIABLE_BYTES} bytes of variables");
            self.problems.push(Problem::error(span, path, message));
        }
        has_room
    }

    /// The variables of one file, each with the place that named the file.
    fn variables_of(
        &mut self,
        file: &Node,
        path: &KeyPath<'_>,
        place: &FileContext,
    ) -> Vec<(String, Option<String>, Span)> {
        let long = file.as_map().is_some();
        let named = if long { file.get("path") } else { Some(file) };
        let Some(name) = named.and_then(Node::as_str) else { return Vec::new() };
        let span = named.map_or(file.span, |n| n.span);
        let required = file.get("required").and_then(Node::as_bool) != Some(false);
        if !required && self.reader.read(name).is_err() {
            return Vec::new();
        }
        let Some(bytes) = self.named_file(name, span, path) else { return Vec::new() };
        if !self.has_room_for(bytes.len(), span, path) {
            return Vec::new();
        }
        let (id, text) = self.variables_text(name, &bytes);
        // The short form is the docker CLI's, the long one Compose's.
        let short = !long || file.get("required").is_none() && file.get("format").is_none();
        let form =
            if short || file.str("format") == Some("raw") { Form::Raw } else { Form::Dotenv };
        let lookup = |name: &str| place.lookup(name);
        let before = self.problems.len();
        let read = env_file::parse(&text, id, form, &lookup, &mut self.problems);
        let typed = name.strip_prefix(&format!("{}/", place.dir)).unwrap_or(name);
        for problem in &mut self.problems[before..] {
            if problem.help.as_deref() == Some(AS_COMPOSE) {
                problem.help = Some(AS_COMPOSE.replace(NAME_OF_FILE, typed));
            }
        }
        read.into_iter()
            .map(|(name, value)| {
                let value = value.map(|v| match unquoted(&v).filter(|_| short) {
                    Some(bare) => {
                        let message =
                            format!("the quotes around the value of `{name}` are dropped");
                        self.problems.push(Problem::warning(span, path, message).about(&name));
                        bare.to_owned()
                    }
                    None => v,
                });
                (name, value, span)
            })
            .collect()
    }
}

/// The text inside quotes that enclose the entire value.
fn unquoted(value: &str) -> Option<&str> {
    let value = value.trim_end();
    ['"', '\''].into_iter().find_map(|quote| {
        let inner = value.strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then_some(inner)
    })
}
