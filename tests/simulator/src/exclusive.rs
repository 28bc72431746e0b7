//! Gives some generated services an exclusive volume.

use model::spec::{LOCAL_VOLUMES_LABEL, ServiceSpec, TaskSpec};
use serde_json::json;

/// Every mount of it is exclusive, so invariants need not ask the code under test.
pub(super) const VOLUME: &str = "exclusive";

pub(super) fn has_volume(task: &TaskSpec) -> bool {
    task.mounts().any(|mount| mount.source == VOLUME)
}

/// By number, so that it takes no chance: a database's directory, or a declaration.
pub(super) fn sometimes(mut spec: ServiceSpec, number: u64) -> ServiceSpec {
    let container = spec.task_template.container_spec.get_or_insert_default();
    let target = match number % 15 {
        _ if !container.mounts.is_empty() => return spec,
        9 => {
            container.args = vec!["mysqld".to_owned()];
            "/var/lib/mysql"
        }
        11 => {
            container.labels.insert("swarmctl.exclusive./srv".to_owned(), "true".to_owned());
            "/srv"
        }
        _ => return spec,
    };
    let mount = json!({"Type": "volume", "Source": VOLUME, "Target": target});
    container.mounts.push(serde_json::from_value(mount).expect("a mount"));
    if number % 4 < 2 {
        spec.labels.insert(LOCAL_VOLUMES_LABEL.to_owned(), "move".to_owned());
    }
    spec
}
