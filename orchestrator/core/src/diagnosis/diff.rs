//! Differences between two specs of a service or two revisions of a stack, as the dashboard shows them.

use std::collections::BTreeMap;

use model::api::{FieldDiff, ObjectDiff, StackAction, StackRequest};
use model::diff::{Lists, differences};
use serde::Serialize;
use serde_json::{Value, json};

/// The objects that differ between two stack requests.
pub fn objects(old: &StackRequest, new: &StackRequest) -> Vec<ObjectDiff> {
    let mut pairs: BTreeMap<(&str, String), [Value; 2]> = BTreeMap::new();
    for (side, request) in [old, new].into_iter().enumerate() {
        let lists = [
            ("network", json!(request.networks)),
            ("secret", json!(request.secrets)),
            ("config", json!(request.configs)),
            ("service", json!(request.services)),
        ];
        for (kind, specs) in lists {
            for spec in specs.as_array().into_iter().flatten() {
                let name = spec["Name"].as_str().unwrap_or("").to_owned();
                pairs.entry((kind, name)).or_default()[side] = spec.clone();
            }
        }
    }
    let compared = pairs.into_iter().map(|((kind, name), pair)| {
        let (action, fields) = match pair {
            [Value::Null, _] => (StackAction::Create, Vec::new()),
            [_, Value::Null] => (StackAction::Remove, Vec::new()),
            [old, new] => (StackAction::Update, fields(&old, &new)),
        };
        ObjectDiff { kind: kind.to_owned(), name, action, fields }
    });
    compared
        .filter(|object| object.action != StackAction::Update || !object.fields.is_empty())
        .collect()
}

/// The fields that differ between two specs. Each environment variable is a field, and its value is hidden.
pub fn fields<T: Serialize>(old: &T, new: &T) -> Vec<FieldDiff> {
    let [old, new] = [old, new].map(|spec| {
        let mut spec = json!(spec);
        if let Some(env) = spec.pointer_mut("/TaskTemplate/ContainerSpec/Env") {
            let variables = env.as_array().into_iter().flatten().filter_map(Value::as_str);
            *env = variables.map(|pair| (pair.split('=').next().unwrap_or(pair), pair)).collect();
        }
        spec
    });
    let changes = differences(&old, &new, "", Lists::ByItem).into_iter().map(|change| {
        let is_hidden = change.path.starts_with("TaskTemplate.ContainerSpec.Env.");
        let shown = |value: Option<Value>| {
            value.map_or(Value::Null, |v| if is_hidden { json!("(hidden)") } else { v })
        };
        FieldDiff { old: shown(change.before), new: shown(change.after), path: change.path }
    });
    changes.collect()
}
