//! Names the fields of a service's spec by the Compose keys that set them.

use model::diff::KeyChange;

use super::deploy::DEPLOY;
use super::service::SERVICE_SHAPE;
use super::{Field, KeyHandling};

/// Fields that several keys set, or that the schema does not name.
const PREFERRED: &[(&str, &str)] = &[
    ("Labels.com.docker.stack.image", "image"),
    ("Labels.swarmctl.route", "deploy.x-routes"),
    ("Mode.Replicated.Replicas", "deploy.replicas"),
    ("TaskTemplate.ContainerSpec.Mounts", "volumes"),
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
    let mut named: Vec<KeyChange> = Vec::new();
    for key in keys {
        let path = compose_key(&key.path);
        named.retain(|earlier| earlier.path != path);
        named.push(KeyChange { path, ..key.clone() });
    }
    named
}

/// Our `x-` keys become labels of the same name.
fn extension(path: &str) -> Option<String> {
    let key = format!("x-{}", path.split_once("Labels.swarmctl.")?.1);
    DEPLOY.field(key.split('.').next()?).map(|_| format!("deploy.{key}"))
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
    use super::*;

    #[test]
    fn fields_are_named_by_their_keys() {
        for (field, key) in [
            ("TaskTemplate.ContainerSpec.Env[1]", "environment[1]"),
            ("TaskTemplate.ContainerSpec.Labels.a.b", "labels.a.b"),
            ("TaskTemplate.ContainerSpec.Secrets[0].File.Name", "secrets[0].target"),
            ("TaskTemplate.Resources.Limits.MemoryBytes", "deploy.resources.limits.memory"),
            ("Labels.swarmctl.schedule.cron", "deploy.x-schedule.cron"),
            ("Labels.tier", "deploy.labels.tier"),
            ("TaskTemplate.ForceUpdate", "TaskTemplate.ForceUpdate"),
        ] {
            assert_eq!(compose_key(field), key);
        }
    }
}
