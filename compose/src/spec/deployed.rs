//! Lets deployed services keep what they have, where their files can be read in two ways.

use std::collections::{BTreeMap, BTreeSet};

use model::spec::{CONTAINER_NAME_LABEL, ContainerSpec, DIALECT_LABEL, ServiceSpec};
use serde_json::Value;

use super::{Specs, plain, same_node};

/// By service and key: the words of a command line in the reading that was not chosen.
pub(crate) type OtherWords = BTreeMap<(String, &'static str), Vec<String>>;

/// What else the files could mean. Services have their full names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Alternatives {
    /// By service and variable: Compose's value if the spec has the docker CLI's, and the reverse.
    pub(crate) variables: BTreeMap<String, BTreeMap<String, String>>,
    pub(crate) words: OtherWords,
    /// By service: the labels that let it run beside a database, which its file does not have.
    pub(crate) shared_mounts: BTreeMap<String, BTreeSet<String>>,
    pub(crate) readings: BTreeMap<String, plain::Readings>,
    /// By service: its `container_name`, also where that is not given to its container.
    pub(crate) container_names: BTreeMap<String, String>,
    pub(crate) is_plain: bool,
    /// The stack with `COMPOSE_PROJECT_NAME` unset, if its files use that.
    pub(crate) unnamed: Option<Box<Specs>>,
    /// The stack by the docker CLI's rules for merging if it has Compose's, and the reverse.
    pub(crate) other_merge: Option<Box<Specs>>,
}

impl Specs {
    /// Changes no deployed service on an assumption, or because its file is read in another way.
    /// Returns what the user should know of that.
    pub fn keep_deployed<'a>(
        &mut self,
        deployed: impl Fn(&str) -> Option<&'a ServiceSpec>,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(other) = self.alternatives.other_merge.take()
            && let Some(name) = self.merged_otherwise(&other, &deployed)
        {
            notes.push(format!(
                "the files are merged as they were for {name}, which runs, because Compose and Swarm \
                 differ about them. Write `!reset` or `!override` to say what you mean"
            ));
            *self = *other;
        }
        if let Some(unnamed) = self.alternatives.unnamed.take()
            && shows(&unnamed, self, &deployed)
            && !shows(self, &unnamed, &deployed)
        {
            *self = *unnamed;
            notes.push(
                "COMPOSE_PROJECT_NAME stays unset, as it was for the services that run; Compose \
                 would set it to the stack's name. Set it yourself to change that"
                    .to_owned(),
            );
        }
        for spec in &mut self.services {
            let (old, readings) =
                (deployed(&spec.name), self.alternatives.readings.get(&spec.name));
            notes.extend(plain::keep_deployed(spec, old, readings, self.alternatives.is_plain));
            let (name, task) = (&spec.name, &mut spec.task_template);
            let Some(old) = deployed(name).map(|it| &it.task_template) else { continue };
            if old.restart_policy.is_none() && self.assumed_one_shots.contains(name) {
                task.restart_policy = None;
            }
            let (Some(new), Some(old)) = (&mut task.container_spec, &old.container_spec) else {
                continue;
            };
            // The service that looks for that name may run on in another profile.
            let own_name = old.labels.get_key_value(CONTAINER_NAME_LABEL);
            let own_name =
                own_name.filter(|it| self.alternatives.container_names.get(name) == Some(it.1));
            new.labels.extend(own_name.map(|(key, value)| (key.clone(), value.clone())));
            for label in self.alternatives.shared_mounts.get(name).into_iter().flatten() {
                if !old.labels.contains_key(label) {
                    new.labels.remove(label);
                    notes.push(format!(
                        "service {name} still waits while the database uses their volume; to run \
                         it beside the database, set `x-exclusive: false` on its mount"
                    ));
                }
            }
            let lines = [
                ("command", &mut new.args, &old.args),
                ("entrypoint", &mut new.command, &old.command),
            ];
            for (key, new, old) in lines {
                if self.alternatives.words.get(&(name.clone(), key)) == Some(old) {
                    new.clone_from(old);
                    notes.push(format!(
                        "service {name} keeps the words of its `{key}`, which a new service would \
                         split otherwise. Write them as a list to change that"
                    ));
                }
            }
            let others = self.alternatives.variables.get(name);
            let kept = others.map(|it| keep_values(new, old, it)).unwrap_or_default();
            if !kept.is_empty() {
                notes.push(format!(
                    "service {name} keeps its value of {}, which a new service would read \
                     otherwise from the same line. Rewrite the line to change it",
                    kept.join(", ")
                ));
            }
        }
        notes.extend(same_node::keep_deployed(&mut self.services, &deployed));
        notes
    }

    /// A deployed service that began in the other dialect, and would be another by its rules.
    fn merged_otherwise<'a>(
        &self,
        other: &Specs,
        deployed: &impl Fn(&str) -> Option<&'a ServiceSpec>,
    ) -> Option<&'a str> {
        let differing = self.services.iter().filter(|it| !other.services.contains(it));
        let mut running = differing.filter_map(|it| deployed(&it.name));
        let is_plain = self.alternatives.is_plain;
        running.find(|it| it.labels.contains_key(DIALECT_LABEL) != is_plain).map(|it| &*it.name)
    }
}

/// Gives `new` those of the `others` that `old` has, and returns their names.
fn keep_values<'a>(
    new: &mut ContainerSpec,
    old: &ContainerSpec,
    others: &'a BTreeMap<String, String>,
) -> Vec<&'a str> {
    let present: BTreeMap<&str, &str> =
        old.env.iter().filter_map(|it| it.split_once('=')).collect();
    let kept: BTreeMap<&str, &str> = others
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .filter(|(name, value)| present.get(name) == Some(value))
        .collect();
    new.env.retain(|it| !it.split_once('=').is_some_and(|(name, _)| kept.contains_key(name)));
    new.env.extend(kept.iter().map(|(name, value)| format!("{name}={value}")));
    new.env.sort();
    kept.into_keys().collect()
}

/// Whether a deployed service has a string that it would have by `one`, and not by `other`.
fn shows<'a>(
    one: &Specs,
    other: &Specs,
    deployed: &impl Fn(&str) -> Option<&'a ServiceSpec>,
) -> bool {
    one.services.iter().any(|spec| {
        let Some(old) = deployed(&spec.name) else { return false };
        let others = other.services.iter().find(|it| it.name == spec.name);
        let own = &strings(spec) - &others.map(strings).unwrap_or_default();
        !own.is_disjoint(&strings(old))
    })
}

/// All keys and strings of a spec, without their places, which managers may change.
fn strings(spec: &ServiceSpec) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut rest = vec![serde_json::to_value(spec).unwrap_or_default()];
    while let Some(value) = rest.pop() {
        match value {
            Value::String(text) => _ = found.insert(text),
            Value::Array(items) => rest.extend(items),
            Value::Object(map) => {
                rest.extend(map.into_iter().flat_map(|(key, value)| [Value::String(key), value]));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }
    found
}
