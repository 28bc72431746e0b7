//! Variables and labels of services: their own, and those of files.

use crate::env_file::{self, AS_COMPOSE, Form, NAME_OF_FILE, Variable};
use crate::path::KeyPath;
use crate::problem::Report;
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
    /// Reads the files under each service's key `from` into its key `into`, which takes precedence.
    pub(super) fn read_into(
        &mut self,
        tree: &mut Node,
        from: &str,
        into: &str,
        place: &FileContext,
    ) {
        let Some(services) = tree.map_mut("services") else { return };
        for (service_name, entry) in services.iter_mut() {
            let path = KeyPath::Root.key("services");
            let path = path.key(service_name);
            let Some(service) = entry.node.as_map_mut() else { continue };
            let Some(files) = service.shift_remove(from) else { continue };
            let mut all = Map::new();
            for (index, file) in files.node.items().iter().enumerate() {
                let path = path.key(from);
                let path = path.index(index);
                let Some(name) = file.str("path").or(file.as_str()) else { continue };
                let (variables, span) =
                    self.variables_of(name, file, &path, place).unwrap_or_default();
                let recorded = self.record.env_files.entry(name.to_owned()).or_default();
                for (key, value) in variables {
                    let value = value.or_else(|| place.lookup(&key));
                    recorded.extend(value.clone().map(|value| (key.clone(), value)));
                    if let Some(value) = value.or((into == "labels").then(String::new)) {
                        all.insert(key.into(), MapEntry::text(value, span));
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

    /// Counts bytes of variables, and reports when they are too many.
    fn has_room_for(&mut self, bytes: usize, span: Span, path: &KeyPath<'_>) -> bool {
        self.variable_bytes = self.variable_bytes.saturating_add(bytes);
        let has_room = self.variable_bytes <= MAX_VARIABLE_BYTES;
        if !has_room {
            let message = format!("more than {MAX_VARIABLE_BYTES} bytes of variables");
            self.problems.error(span, path, message);
        }
        has_room
    }

    /// The variables of a file, or of the last deploy if it is absent, and the place that names it.
    fn variables_of(
        &mut self,
        name: &str,
        file: &Node,
        path: &KeyPath<'_>,
        place: &FileContext,
    ) -> Option<(Vec<Variable>, Span)> {
        if let Some(kept) = self.kept_variables(name) {
            let bytes = kept.iter().map(|(key, value)| key.len() + value.len()).sum();
            let kept = kept.into_iter().map(|(key, value)| (key, Some(value)));
            return self.has_room_for(bytes, file.span, path).then(|| (kept.collect(), file.span));
        }
        let span = file.get("path").unwrap_or(file).span;
        let required = file.get("required").and_then(Node::as_bool) != Some(false);
        if !required && self.reader.read(name).is_err() {
            return None;
        }
        let bytes = self.named_file(name, span, path)?;
        if !self.has_room_for(bytes.len(), span, path) {
            return None;
        }
        let (id, text) = self.variables_text(name, &bytes);
        // The short form is the docker CLI's, the long one Compose's.
        let short = file.get("required").is_none() && file.get("format").is_none();
        let form =
            if short || file.str("format") == Some("raw") { Form::Raw } else { Form::Dotenv };
        let lookup = |name: &str| place.lookup(name);
        let before = self.problems.len();
        let mut read = env_file::parse(&text, id, form, &lookup, &mut self.problems);
        let typed = name.strip_prefix(&format!("{}/", place.dir)).unwrap_or(name);
        for problem in &mut self.problems[before..] {
            if problem.help.as_deref() == Some(AS_COMPOSE) {
                problem.help = Some(AS_COMPOSE.replace(NAME_OF_FILE, typed));
            }
        }
        for (name, value) in &mut read {
            if short && let Some(bare) = value.as_deref().and_then(unquoted) {
                let message = format!("the quotes around the value of `{name}` are dropped");
                self.problems.warn(span, path, message).about(name);
                *value = Some(bare.to_owned());
            }
        }
        Some((read, span))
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
