//! Reports keys that have no effect in an orchestrator, once per service.

use super::Check;
use crate::path::KeyPath;
use crate::problem::Report;
use crate::schema::{KeyHandling, ValueKind, top};
use crate::yaml::Node;

/// Keys that a service does not miss when they are left out. Any other gets a warning.
const HARMLESS: &[&str] = &[
    "attach",
    "build",
    "container_name",
    "cpu_count",
    "cpu_percent",
    "develop",
    "expose",
    "version",
];

impl Check<'_> {
    pub(super) fn notes(&mut self, node: &Node, kind: &ValueKind, path: &KeyPath<'_>) {
        match kind {
            ValueKind::Object(shape) => {
                for (key, entry) in node.as_map().into_iter().flatten() {
                    let Some(field) = shape.field(key) else { continue };
                    let path = path.key(key);
                    match field.fate {
                        KeyHandling::Noted(_) | KeyHandling::Refused(_)
                            if entry.node.is_empty() => {}
                        KeyHandling::Refused(advice) => {
                            self.error(entry.key, path, format!("`{key}` is not supported"))
                                .help(advice);
                        }
                        KeyHandling::Noted(reason) => {
                            let message = format!("`{key}` is left out: {reason}");
                            if HARMLESS.contains(&field.name) {
                                self.note(entry.key, path, message);
                            } else {
                                self.warn(entry.key, path, message);
                            }
                        }
                        _ => self.notes(&entry.node, field.kind, &path),
                    }
                }
            }
            ValueKind::Nullable(inner) | ValueKind::Short(_, inner) => {
                self.notes(node, inner, path)
            }
            ValueKind::List(item) => {
                for (index, one) in node.items().iter().enumerate() {
                    self.notes(one, item, &path.index(index));
                }
            }
            ValueKind::Named(item) => {
                for (key, entry) in node.as_map().into_iter().flatten() {
                    self.notes(&entry.node, item, &path.key(key));
                }
            }
            _ => {}
        }
    }

    /// Only an invalid version is reported.
    pub(super) fn version(&mut self) {
        let is_known = |text: &str| {
            text == "3" || text.strip_prefix("3.").is_some_and(|minor| minor.parse::<u8>().is_ok())
        };
        if let Some((text, span)) = self.file.filled("version").filter(|(it, _)| !is_known(it)) {
            let message = format!("the version `{text}` has no effect; the file is read as it is");
            self.note(span, "version", message);
        }
        if let Some(models) = self.file.as_map().and_then(|m| m.get("models"))
            && let Some(KeyHandling::Noted(reason)) =
                top::FILE_SHAPE.field("models").map(|f| f.fate)
        {
            self.warn(models.key, "models", format!("`models` is left out: {reason}"));
        }
    }
}
