//! Compares two requests key by key.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::Serialize;
use serde_json::{Map, Value};

/// Maps in which an entry counts even if its value is empty.
const SETS_OF_KEYS: [&str; 2] = ["Labels", "Tmpfs"];

/// One difference inside an object.
#[derive(Clone, Debug, PartialEq, Serialize, Display)]
#[display("{path}: {} -> {}", shown(before), shown(after))]
pub struct KeyChange {
    /// Path in the request, such as `TaskTemplate.ContainerSpec.Image`.
    pub path: String,
    /// Absent: the key is new.
    pub before: Option<Value>,
    /// Absent: the key is removed.
    pub after: Option<Value>,
}

impl KeyChange {
    fn new(path: String, before: &Value, after: &Value) -> KeyChange {
        let set = |value: &Value| (!value.is_null()).then(|| value.clone());
        KeyChange { path, before: set(before), after: set(after) }
    }
}

/// How lists are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lists {
    /// As one value.
    Whole,
    /// Item by item, when both have the same length.
    ByItem,
}

/// The differences between two values, each prefixed with `path`. Absent, null, empty, zero and
/// false are the same to Docker's requests.
#[must_use]
pub fn differences(before: &Value, after: &Value, path: &str, lists: Lists) -> Vec<KeyChange> {
    let mut found = Vec::new();
    compare(path, before, after, lists, &mut found);
    found
}

fn compare(path: &str, before: &Value, after: &Value, lists: Lists, found: &mut Vec<KeyChange>) {
    let parent = path.rsplit('.').next().unwrap_or_default();
    if before == after || is_unset_at(parent, before) && is_unset_at(parent, after) {
        return;
    }
    match (before, after) {
        (Value::Object(_) | Value::Null, Value::Object(_) | Value::Null) => {
            let objects = [before, after].into_iter().filter_map(Value::as_object);
            for key in BTreeSet::from_iter(objects.flat_map(Map::keys)) {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                let (before, after) = (&before[key], &after[key]);
                if SETS_OF_KEYS.contains(&parent) && before != after {
                    found.push(KeyChange::new(path, before, after));
                } else {
                    compare(&path, before, after, lists, found);
                }
            }
        }
        (Value::Array(before), Value::Array(after))
            if lists == Lists::ByItem && before.len() == after.len() =>
        {
            for (index, (before, after)) in before.iter().zip(after).enumerate() {
                compare(&format!("{path}[{index}]"), before, after, lists, found);
            }
        }
        (before, after) => found.push(KeyChange::new(path.to_owned(), before, after)),
    }
}

fn is_unset_at(key: &str, value: &Value) -> bool {
    let entries = value.as_object().filter(|_| SETS_OF_KEYS.contains(&key));
    entries.map_or_else(|| is_unset(value), Map::is_empty)
}

/// Whether a value is equivalent to an absent one.
#[must_use]
pub fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.iter().all(|(key, value)| is_unset_at(key, value)),
    }
}

/// Formats a value on one line, truncating long ones.
fn shown(value: &Option<Value>) -> String {
    const MAX_WIDTH: usize = 120;
    let Some(value) = value else { return "(none)".to_owned() };
    let text = value.to_string();
    if text.chars().count() <= MAX_WIDTH {
        return text;
    }
    let cut: String = text.chars().take(MAX_WIDTH).collect();
    format!("{cut}…")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_name_what_differs_and_nothing_else() {
        let old = json!({"A": {"B": 1, "C": [], "D": null}, "E": "x", "F": {"G": ""}, "I": [1, 2]});
        let new = json!({"A": {"B": 2, "D": 0}, "E": "x", "H": {"J": [1]}, "I": [1, 3]});
        let paths = |lists| -> Vec<String> {
            differences(&old, &new, "", lists).into_iter().map(|change| change.path).collect()
        };
        assert_eq!(paths(Lists::Whole), ["A.B", "H.J", "I"]);
        assert_eq!(paths(Lists::ByItem), ["A.B", "H.J", "I[1]"]);
        assert_eq!(differences(&old, &old, "", Lists::Whole), []);
    }

    #[test]
    fn label_or_tmpfs_without_a_value_counts() {
        let new = json!({"A": {"Labels": {"a.b": ""}, "Tmpfs": {"/t": ""}}, "Labels": {}});
        let changes = differences(&json!({}), &new, "", Lists::Whole);
        assert_eq!(
            Vec::from_iter(changes.iter().map(|it| &it.path)),
            ["A.Labels.a.b", "A.Tmpfs./t"]
        );
    }

    #[test]
    fn a_change_is_shown_with_both_values() {
        let changes = differences(&json!({"A": "x"}), &json!({"B": 1}), "S", Lists::Whole);
        let lines: Vec<String> = changes.iter().map(ToString::to_string).collect();
        assert_eq!(lines, ["S.A: \"x\" -> (none)", "S.B: (none) -> 1"]);
    }
}
