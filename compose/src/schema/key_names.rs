//! Names the fields of a service's spec by the Compose keys that set them.

use std::collections::{BTreeMap, BTreeSet};

use model::diff::KeyChange;
use serde_json::Value;

use super::deploy::DEPLOY;
use super::extensions::{EXTENSIONS, UNDER_DEPLOY};
use super::service::SERVICE_SHAPE;
use super::{Field, KeyHandling};

const ENV: &str = "TaskTemplate.ContainerSpec.Env";

/// Fields that several keys set, or that the schema does not name.
const PREFERRED: &[(&str, &str)] = &[
    ("Labels.com.docker.stack.image", "image"),
    ("Mode.Replicated.Replicas", "deploy.replicas"),
    ("TaskTemplate.ContainerSpec.Mounts", "volumes"),
    ("TaskTemplate.ForceUpdate", "forced restart"),
    ("TaskTemplate.Networks", "networks"),
    ("TaskTemplate.Placement.Platforms", "platform"),
];

/// `environment` for `TaskTemplate.ContainerSpec.Env`. What no key sets keeps its name.
#[must_use]
pub fn compose_key(path: &str) -> String {
    let preferred =
        PREFERRED.iter().find_map(|(field, key)| Some(format!("{key}{}", below(path, field)?)));
    preferred
        .or_else(|| extension(path))
        .or_else(|| Some(format!("deploy.{}", among(DEPLOY.fields, path)?)))
        .or_else(|| among(SERVICE_SHAPE.fields, path))
        .unwrap_or_else(|| path.to_owned())
}

/// The keys of changed fields, each once.
#[must_use]
pub fn compose_keys(paths: &[String]) -> Vec<String> {
    let mut keys: Vec<String> = paths.iter().map(|path| compose_key(path)).collect();
    keys.sort();
    keys.dedup();
    keys
}

/// The changes under their Compose keys. The image's label would repeat the image.
#[must_use]
pub fn as_in_files(kind: &str, keys: &[KeyChange]) -> Vec<KeyChange> {
    if kind != "service" {
        return keys.to_vec();
    }
    let is_variable = |key: &&KeyChange| {
        below(&key.path, ENV).is_some() && (key.before.is_some() || key.after.is_some())
    };
    let mut variables = by_name(&keys.iter().filter(is_variable).collect::<Vec<_>>());
    let mut named: Vec<KeyChange> = Vec::new();
    for key in keys {
        if is_variable(&key) {
            named.append(&mut variables);
            continue;
        }
        let path = compose_key(&key.path);
        named.retain(|earlier| earlier.path != path);
        named.push(KeyChange { path, ..key.clone() });
    }
    named
}

/// The variables that differ, by name: their position means nothing, and others may be passwords.
fn by_name(changes: &[&KeyChange]) -> Vec<KeyChange> {
    let side = |of: fn(&KeyChange) -> &Option<Value>| -> BTreeMap<String, Value> {
        let lists = changes.iter().filter_map(|change| of(change).as_ref());
        let items = lists.flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), |it| it));
        let pairs =
            items.filter_map(Value::as_str).map(|it| it.split_once('=').unwrap_or((it, "")));
        pairs.map(|(name, value)| (name.to_owned(), value.into())).collect()
    };
    let (before, after) = (side(|it| &it.before), side(|it| &it.after));
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let changes = names.into_iter().map(|name| KeyChange {
        path: format!("environment.{name}"),
        before: before.get(name).cloned(),
        after: after.get(name).cloned(),
    });
    let mut changes: Vec<KeyChange> = changes.filter(|it| it.before != it.after).collect();
    if changes.is_empty() {
        changes.push(KeyChange { path: "environment".to_owned(), before: None, after: None });
    }
    changes
}

/// The key under `deploy` that sets one of our labels.
fn extension(path: &str) -> Option<String> {
    let (_, label) = path.split_once("Labels.")?;
    EXTENSIONS.iter().filter(|it| it.place == UNDER_DEPLOY).find_map(|it| {
        Some(format!("deploy.{}{}", it.field.name, below(label, it.label.trim_end_matches('.'))?))
    })
}

fn among(fields: &[Field], path: &str) -> Option<String> {
    fields.iter().filter(|field| !field.name.starts_with("x-")).find_map(|field| {
        let KeyHandling::Carried(places) = field.fate else { return None };
        let rest = below(path, places.split(", ").next()?)?;
        let nested = rest.split_once('.').and_then(|(index, inner)| {
            Some(format!("{index}.{}", among(field.kind.fields(), inner)?))
        });
        Some(format!("{}{}", field.name, nested.as_deref().unwrap_or(rest)))
    })
}

/// The rest of a path that is `field` or lies within it.
fn below<'a>(path: &'a str, field: &str) -> Option<&'a str> {
    path.strip_prefix(field).filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

#[cfg(test)]
mod tests {
    use model::diff::{Lists, differences};
    use serde_json::json;

    use super::*;

    #[test]
    fn variables_are_compared_by_name() {
        let lines = |after: Value| -> Vec<String> {
            let keys = differences(&json!(["B=1", "PASSWORD=x"]), &after, ENV, Lists::ByItem);
            as_in_files("service", &keys).iter().map(ToString::to_string).collect()
        };
        let added = lines(json!(["A=", "B=1", "PASSWORD=x"]));
        assert_eq!(added, [r#"environment.A: (none) -> """#]);
        let shifted = lines(json!(["PASSWORD=x", "Z=2"]));
        assert_eq!(shifted, [r#"environment.B: "1" -> (none)"#, r#"environment.Z: (none) -> "2""#]);
    }

    #[test]
    fn fields_are_named_by_their_keys() {
        for (field, key) in [
            ("TaskTemplate.ContainerSpec.Env[1]", "environment[1]"),
            ("TaskTemplate.ContainerSpec.Labels.a.b", "labels.a.b"),
            ("TaskTemplate.ContainerSpec.Secrets[0].File.Name", "secrets[0].target"),
            ("TaskTemplate.Resources.Limits.MemoryBytes", "deploy.resources.limits.memory"),
            ("Labels.swarmctl.schedule.cron", "deploy.x-schedule.cron"),
            ("Labels.swarmctl.route.0.host", "deploy.x-routes.0.host"),
            ("Labels.swarmctl.node-timeout", "deploy.x-node-timeout"),
            ("Labels.tier", "deploy.labels.tier"),
            ("TaskTemplate.ForceUpdate", "forced restart"),
            ("TaskTemplate.Runtime", "TaskTemplate.Runtime"),
        ] {
            assert_eq!(compose_key(field), key);
        }
    }
}
