//! Versions of secrets and configs in a plan: files have one name for all of them.

use model::api::{StackAction, StackChange, StackRequest};
use model::spec::{Labels, VERSION_OF_LABEL};
use serde_json::Value;

/// The request with the names of the versions that its secrets and configs stand for.
#[must_use]
pub fn with_versions(wanted: &StackRequest, changes: &[StackChange]) -> StackRequest {
    let used = |kind: &str, labels: Option<&Labels>, name: &str| {
        let plain = labels.and_then(|labels| labels.get(VERSION_OF_LABEL));
        let plain = plain.map_or(name, String::as_str);
        let is_used = |change: &&StackChange| {
            let of = if change.version_of.is_empty() { &change.name } else { &change.version_of };
            change.kind == kind && change.action != StackAction::Remove && of == plain
        };
        changes.iter().find(is_used).map_or_else(|| name.to_owned(), |change| change.name.clone())
    };
    let mut request = super::copies::with_copies(wanted, changes);
    let containers = request.services.iter_mut();
    for container in containers.filter_map(|s| s.task_template.container_spec.as_mut()) {
        for it in &mut container.secrets {
            let known = wanted.secrets.iter().find(|known| known.name == it.secret_name);
            it.secret_name = used("secret", known.map(|known| &known.labels), &it.secret_name);
            it.secret_id.clear();
        }
        for it in &mut container.configs {
            let known = wanted.configs.iter().find(|known| known.name == it.config_name);
            it.config_name = used("config", known.map(|known| &known.labels), &it.config_name);
            it.config_id.clear();
        }
    }
    request
}

/// Strips the ids of secrets and configs: a request has only their names.
pub fn without_file_ids(spec: &mut Value) {
    for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
        let found = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
        for item in found.and_then(Value::as_array_mut).into_iter().flatten() {
            item[id] = Value::String(String::new());
        }
    }
}
