//! Compares the deployed specs with new ones, key by key, to show what a deploy would change.
//!
//! Input: two requests of a stack. Output: what is added, changed and removed, and for each
//! changed service whether its tasks would be replaced. Nothing is decided here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use model::NetworkId;
use model::diff::{KeyChange, Lists, differences};
use model::object::Template;
use model::spec::{ServiceSpec, StackRequest};
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

/// The kind of an object in an [`ObjectChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ObjectKind {
    Network,
    Secret,
    Config,
    Service,
}

/// The change to an object.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Add,
    Remove,
    Change {
        keys: Vec<KeyChange>,
        /// The tasks of the service are replaced, one batch after the other.
        replaces_tasks: bool,
    },
}

/// One object of the stack that does not stay as it is.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ObjectChange {
    pub what: ObjectKind,
    pub name: String,
    pub action: Action,
}

/// Everything that a deploy changes, in the order in which it happens.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Diff {
    pub changes: Vec<ObjectChange>,
    /// Objects that stay as they are.
    pub unchanged: usize,
}

/// Compares the deployed specs with the requested ones.
#[must_use]
pub fn diff(running: &StackRequest, wanted: &StackRequest) -> Diff {
    let mut out = Diff::default();
    compare(ObjectKind::Network, &running.networks, &wanted.networks, &mut out);
    compare(ObjectKind::Secret, &running.secrets, &wanted.secrets, &mut out);
    compare(ObjectKind::Config, &running.configs, &wanted.configs, &mut out);
    compare(ObjectKind::Service, &running.services, &wanted.services, &mut out);
    out
}

impl Diff {
    /// True when nothing changes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

/// Requests as JSON, by name.
fn named<T: Serialize>(specs: &[T]) -> BTreeMap<String, Value> {
    let values = specs.iter().filter_map(|spec| serde_json::to_value(spec).ok());
    values.filter_map(|value| Some((value["Name"].as_str()?.to_owned(), value))).collect()
}

fn compare<T: Serialize>(what: ObjectKind, running: &[T], wanted: &[T], out: &mut Diff) {
    let (running, wanted) = (named(running), named(wanted));
    let names: BTreeSet<&String> = running.keys().chain(wanted.keys()).collect();
    for name in names {
        let action = match (running.get(name), wanted.get(name)) {
            (None, Some(_)) => Action::Add,
            (Some(_), None) => Action::Remove,
            (Some(before), Some(after)) => {
                let mut keys = differences(before, after, "", Lists::ByItem);
                keys.retain(|key| !is_silent(key));
                if keys.is_empty() {
                    out.unchanged += 1;
                    continue;
                }
                let replaces_tasks = what == ObjectKind::Service && replaces_tasks(before, after);
                Action::Change { keys, replaces_tasks }
            }
            (None, None) => continue,
        };
        out.changes.push(ObjectChange { what, name: name.clone(), action });
    }
}

/// Keys excluded from the comparison: a manager fills them in or increments them, and a secret's
/// content never leaves the managers.
fn is_silent(key: &KeyChange) -> bool {
    matches!(&*key.path, "TaskTemplate.ForceUpdate" | "Version")
        || (key.path == "Data" && key.before.is_none())
        || (key.path.ends_with("SecretID") || key.path.ends_with("ConfigID"))
}

/// Uses the managers' rule, assuming that both services are on the same ingress network.
fn replaces_tasks(before: &Value, after: &Value) -> bool {
    let template = |value: &Value| {
        let spec = ServiceSpec::deserialize(value).ok()?;
        Some(Template::of(&spec, Some(NetworkId::default())))
    };
    template(before)
        .zip(template(after))
        .is_some_and(|(before, after)| !before.makes_the_same(&after))
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One line for each change, `+`, `-` or `~` first; changed keys below, indented.
impl fmt::Display for Diff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ObjectChange { what, name, action } in &self.changes {
            match action {
                Action::Add => writeln!(f, "+ {what} {name}")?,
                Action::Remove => writeln!(f, "- {what} {name}")?,
                Action::Change { keys, replaces_tasks } => {
                    let tasks = if *replaces_tasks { " (tasks are replaced)" } else { "" };
                    writeln!(f, "~ {what} {name}{tasks}")?;
                    let keys = crate::schema::key_names::as_in_files(&what.to_string(), keys);
                    keys.iter().try_for_each(|key| writeln!(f, "    {key}"))?;
                }
            }
        }
        writeln!(f, "{} changed, {} unchanged", self.changes.len(), self.unchanged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Input, InputFile, MemoryReader, load};

    fn specs(text: &str) -> StackRequest {
        let reader = MemoryReader::default();
        load(&Input {
            files: vec![InputFile { name: "f.yml".into(), bytes: text.into() }],
            project_dir: "/p".into(),
            environment: BTreeMap::new(),
            reader: &reader,
            stack: "s".into(),
            profiles: Vec::new(),
            env_files: Vec::new(),
            outer_env_files: Vec::new(),
        })
        .unwrap_or_else(|problems| panic!("{problems}"))
        .stack
        .specs
        .into()
    }

    #[test]
    fn a_diff_says_what_is_added_changed_and_removed() {
        let before = specs(
            "services: {a: {image: 'x:1'}, b: {image: y}, d: {image: z, deploy: {replicas: 1}}}",
        );
        let after = specs(
            "services: {a: {image: 'x:2'}, c: {image: y}, d: {image: z, deploy: {replicas: 2}}}",
        );
        let diff = diff(&before, &after);
        let text = diff.to_string();
        assert!(text.contains("~ service s_a (tasks are replaced)\n"), "{text}");
        assert!(text.contains("    image: \"x:1\" -> \"x:2\"\n"), "{text}");
        assert!(text.contains("- service s_b\n+ service s_c\n"), "{text}");
        assert!(text.contains("~ service s_d\n    deploy.replicas: 1 -> 2\n"), "{text}");
        assert!(text.ends_with("4 changed, 1 unchanged\n"), "{text}");
    }

    #[test]
    fn equal_requests_differ_in_nothing() {
        let specs = specs("services: {a: {image: x, ports: ['80:80']}}");
        assert!(diff(&specs, &specs).is_empty());
    }
}
