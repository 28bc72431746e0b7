//! Fits the stack files of a former Docker Swarm to the services that were taken over from it.

use model::object::{Service, Template};
use model::spec::{DnsConfig, Privileges, ServiceSpec, VolumeOptions};
use model::takeover::{self, COMPLETED_LABEL, FROM_SWARM_LABEL, SWARM_ID_LABEL};

use crate::{State, check};
use model::constraint::{Constraint, Property};

/// Replaces Swarm's node ids in constraints.
pub(super) fn map_node_ids(state: &State, spec: &mut ServiceSpec) {
    for text in spec.task_template.placement.iter_mut().flat_map(|it| &mut it.constraints) {
        if let Ok(Constraint { property: Property::Id, value, .. }) = text.parse()
            && let Some(node) =
                state.nodes().find(|it| it.spec.labels.get(SWARM_ID_LABEL) == Some(&value))
        {
            *text = text.replace(&value, &node.id.to_string());
        }
    }
}

/// Keeps the tasks, their former anonymous volumes and a job's completion through an update that
/// would have replaced no task in Swarm. Any other update makes it an ordinary service.
pub(super) fn keep_tasks(state: &State, service: &Service, new: &mut ServiceSpec) {
    let old = &*service.spec;
    let Some(label) = old.labels.get(FROM_SWARM_LABEL) else { return };
    let Ok(checked) = check::service(state, new, Some(service)) else { return };
    if !normal(old).makes_the_same(&normal(&checked.spec)) {
        new.labels.remove(FROM_SWARM_LABEL);
        takeover::unmark_completed(new);
        return takeover::unname_volumes(new);
    }
    let is_edit = new.labels.insert(FROM_SWARM_LABEL.to_owned(), label.clone()).is_some();
    let (task, stored) = (&mut new.task_template, &old.task_template);
    task.container_spec.clone_from(&stored.container_spec);
    task.resources.clone_from(&stored.resources);
    task.runtime.clone_from(&stored.runtime);
    task.networks = checked.spec.effective_networks().to_vec();
    task.networks.sort_by_key(|it| stored.networks.iter().position(|old| old.target == it.target));
    name_protocols(new);
    if let Some(tasks) = old.labels.get(COMPLETED_LABEL) {
        if is_edit && takeover::count(new) != takeover::count(old) {
            takeover::unmark_completed(new);
        } else if !is_edit && takeover::count(new).unwrap_or(1).to_string() == *tasks {
            takeover::mark_completed(new);
        }
    }
}

/// Keeps the former anonymous volume of a database through every update.
pub(super) fn keep_databases(old: &ServiceSpec, new: &mut ServiceSpec) {
    let mut unnamed = old.clone();
    takeover::unname_volumes(&mut unnamed);
    for mount in old.task_template.mounts() {
        if unnamed.task_template.mounts().all(|it| it != mount)
            && model::anonymous::is_database(&new.task_template, &mount.target)
        {
            takeover::name_volume(new, &mount.target, &mount.source);
        }
    }
}

fn name_protocols(spec: &mut ServiceSpec) {
    for port in spec.endpoint_spec.iter_mut().flat_map(|it| &mut it.ports) {
        port.protocol = port.protocol.effective();
    }
}

/// Without what Swarm, or one version of its client, spells differently from another.
fn normal(spec: &ServiceSpec) -> Template {
    let mut spec = spec.clone();
    takeover::unname_volumes(&mut spec);
    name_protocols(&mut spec);
    let mut template = Template::of(&spec, None);
    let task = &mut template.task;
    task.networks.sort_by(|a, b| a.target.cmp(&b.target));
    let resources = task.resources.get_or_insert_default();
    resources.limits.get_or_insert_default();
    resources.reservations.get_or_insert_default();
    resources.extra.retain(|_, value| !value.is_null());
    if let Some(container) = &mut task.container_spec {
        container.privileges.take_if(|it| *it == Privileges::default());
        container.dns_config.take_if(|it| *it == DnsConfig::default());
        container.env.sort_by(|a, b| a.split('=').next().cmp(&b.split('=').next()));
        container.hosts.sort();
        container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
        container.secrets.sort_by_key(|it| it.file.as_ref().map(|file| file.name.clone()));
        container.configs.sort_by_key(|it| it.file.as_ref().map(|file| file.name.clone()));
        container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
        for mount in &mut container.mounts {
            mount.consistency.clear();
            mount.volume_options.take_if(|it| *it == VolumeOptions::default());
            if let Some(bind) =
                mount.bind_options.as_mut().filter(|it| it.propagation == "rprivate")
            {
                bind.propagation.clear();
            }
        }
    }
    template
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn updates_keep_only_the_renamed_volume_of_a_database() {
        let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": "redis:7"}}});
        let file: ServiceSpec = serde_json::from_value(spec).expect("a spec");
        let (mut old, mut expected) = (file.clone(), file.clone());
        takeover::name_volume(&mut old, "/cache", "one");
        takeover::name_volume(&mut old, "/data", "two");
        takeover::name_volume(&mut expected, "/data", "two");
        for (old, mut new) in [(&old, file.clone()), (&expected, file), (&old, expected.clone())] {
            keep_databases(old, &mut new);
            assert_eq!(new, expected);
        }
    }
}
