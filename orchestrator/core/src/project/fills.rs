//! The images that fill a task's volumes before it first starts.
//!
//! Compose creates all containers before it starts one. Here another service may be created much
//! later, when this one has written to their volume.

use std::sync::Arc;

use model::object::{Service, Task};
use model::spec::DIALECT_LABEL;
use model::wire::orders::VolumeFill;

use crate::State;
use crate::dependencies::transitive;

/// Those of the stack's other services to which the volume is new too, in the order in which Compose
/// creates them. None once the slot has run, so that no other service's image can keep it from restarting.
pub(super) fn of(state: &State, service: &Service, task: &Task) -> Vec<VolumeFill> {
    let Some(template) = service.templates.get(&task.template).filter(|_| !task.has_run()) else {
        return Vec::new();
    };
    let is_new = |service: &Service, source: &str| {
        let served = service.last_served_spec();
        served.is_none_or(|it| it.task_template.mounts().all(|it| it.source != source))
    };
    let takes_part = |it: &Service| {
        it.spec.labels.contains_key(DIALECT_LABEL)
            && it.task().mounts().any(|own| own.r#type == "volume" && is_new(it, &own.source))
            && (it.removed.is_none() && it.one_off.is_none())
            && crate::specs::replicas(&it.spec) != Some(0)
    };
    let is_own = |source: &str| {
        !source.contains("{{")
            && is_new(service, source)
            && template.task.mounts().any(|it| it.source == source)
    };
    let Some(stack) = service.spec.stack().filter(|_| takes_part(service)) else {
        return Vec::new();
    };
    let earlier = transitive(state, service);
    let later = state.stack_services(stack).map(Arc::as_ref).filter(|other| {
        other.id != service.id && earlier.iter().all(|it| it.service != other.spec.name)
    });
    let mut fills = Vec::new();
    for other in later.filter(|it| takes_part(it)) {
        let Some(container) = &other.task().container_spec else { continue };
        let mounts = container.mounts.iter().filter(|it| is_new(other, &it.source));
        for mount in mounts.filter(|it| it.is_filled_by_image() && is_own(&it.source)) {
            let options = container.engine.as_deref().cloned().unwrap_or_default();
            let fill = VolumeFill {
                volume: mount.source.clone(),
                target: mount.target.clone(),
                image: container.image.clone(),
                pull_policy: options.pull_policy,
                platform: options.platform,
                registry_auth: other.registry_auth.clone(),
            };
            fills.push(((transitive(state, other).len(), &other.spec.name), fill));
        }
    }
    fills.sort_by_key(|it| it.0);
    fills.into_iter().map(|it| it.1).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::test_kit::TestCluster;

    #[test]
    fn volume_is_filled_by_the_other_new_services_until_the_task_has_run() {
        let mut world = TestCluster::with_workers(0);
        for (name, volume, after) in [
            ("init", "v", None),
            ("web", "v", Some("app")),
            ("app", "v", Some("init")),
            ("elsewhere", "w", Some("init")),
            ("independent", "v", None),
        ] {
            let mounts = json!([{"Type": "volume", "Source": volume, "Target": "/d"}]);
            let spec = json!({
                "Name": name,
                "Labels": {DIALECT_LABEL: "compose", model::spec::STACK_LABEL: "s"},
                "TaskTemplate": {"ContainerSpec": {"Image": name, "Mounts": mounts}},
                "DependsOn": Vec::from_iter(after.map(|it| json!({"Service": it}))),
            });
            world.create(&spec.to_string());
        }
        world.settle();
        let (state, mut task) = (&world.state, Task::clone(&world.newest("init", 1)));
        let init = state.service(task.service).expect("created");
        assert!(of(state, init, &task).is_empty());
        (task.status.running_since, task.restarts.has_run) = (None, false);
        let images = of(state, init, &task).into_iter().map(|it| it.image);
        assert_eq!(Vec::from_iter(images), ["independent", "app", "web"]);
    }
}
