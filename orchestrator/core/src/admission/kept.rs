//! Settings that a service keeps when its new spec omits them: clients drop unknown fields, and
//! Compose files omit Compose's implicit behaviour.

use model::spec::{BindOptions, Mount, Permissions, ServiceSpec};

use crate::specs::creates_source;
use crate::state::State;
use crate::volumes::stack_data::is_absent_on_client;

/// Docker's clients do not know the address of a published port. They send the spec back without it: the port
/// keeps it, or a database would be open to the world after the next update of its image.
pub(super) fn addresses(old: &ServiceSpec, new: &mut ServiceSpec) {
    let known = old.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let known: Vec<_> = known.filter(|port| !port.host_ip.is_empty()).collect();
    let ports = new.endpoint_spec.iter_mut().flat_map(|endpoint| &mut endpoint.ports);
    for port in ports.filter(|port| port.host_ip.is_empty()) {
        if let Some(known) = known.iter().find(|known| known.is_same_port(port)) {
            port.host_ip.clone_from(&known.host_ip);
        }
    }
}

/// Docker's clients drop `ContainerSpec.Engine` and `DependsOn`, so that scaling would replace every
/// task. A client that sends one of them knows both.
pub(super) fn extensions(old: &ServiceSpec, new: &mut ServiceSpec) {
    let containers = (&old.task_template.container_spec, &mut new.task_template.container_spec);
    let (Some(stored), Some(container)) = containers else { return };
    if container.engine.is_none() && new.depends_on.is_empty() {
        container.engine.clone_from(&stored.engine);
        // `deploy --build` has set that policy, for an image that is in no registry.
        if container.image != stored.image
            && let Some(engine) = container.engine.as_mut().filter(|it| it.pull_policy == "never")
        {
            engine.pull_policy.clear();
        }
        new.depends_on.clone_from(&old.depends_on);
    }
}

/// Docker's clients drop the permissions of a mount too.
pub(super) fn permissions(old: &ServiceSpec, new: &mut ServiceSpec) {
    let mounts = new.task_template.container_spec.iter_mut().flat_map(|it| &mut it.mounts);
    for mount in mounts {
        let is_same = |it: &&Mount| (&it.source, &it.target) == (&mount.source, &mount.target);
        let had = old.task_template.mounts().find(is_same).map(Mount::permissions);
        if let Some(had) = had.filter(|it| *it != Permissions::default()) {
            mount.bind_options.get_or_insert_default().permissions = had;
        }
    }
}

/// Docker's CLI sorts the mounts in every update. Their order means nothing, and must replace no task.
/// A new image replaces them anyway.
pub(super) fn mount_order(old: &ServiceSpec, new: &mut ServiceSpec) {
    let containers = (&old.task_template.container_spec, &mut new.task_template.container_spec);
    let (Some(old), Some(new)) = containers else { return };
    let place = |mount: &Mount| old.mounts.iter().position(|old| old.target == mount.target);
    if old.image == new.image
        && old.mounts.len() == new.mounts.len()
        && new.mounts.iter().all(|it| place(it).is_some())
    {
        new.mounts.sort_by_cached_key(place);
    }
}

/// Clients of 0.1.0 let nodes create every relative source, and later ones none that has content.
/// That replaces no task of a server, so it must not run a job again.
pub(super) fn job_mounts(old: &ServiceSpec, new: &mut ServiceSpec) {
    let is_job = crate::specs::is_job(new);
    let containers = (&old.task_template.container_spec, &mut new.task_template.container_spec);
    let (Some(old), Some(new)) = containers else { return };
    if is_job && (&old.image, &old.command, &old.args) == (&new.image, &new.command, &new.args) {
        let created = BindOptions { create_mountpoint: true, ..BindOptions::default() };
        for mount in new.mounts.iter_mut().filter(|it| it.bind_options.is_none()) {
            let former = Mount { bind_options: Some(created.clone()), ..mount.clone() };
            if old.mounts.contains(&former) {
                *mount = former;
            }
        }
    }
}

/// Decides which bind mount directories may be created on the hosts. A service that has run with
/// existing directories keeps requiring them: a new one on another node would be empty.
pub(super) fn mounts(state: &State, spec: &mut ServiceSpec) {
    if !spec.task_template.mounts().any(is_absent_on_client) {
        return;
    }
    let old = state.service_named(&spec.name).filter(|old| {
        // A service whose tasks were all rejected has no data.
        let mut tasks = state.tasks_of(old.id).peekable();
        tasks.peek().is_none() || tasks.any(|task| task.status.running_since.is_some())
    });
    let had = || old.into_iter().flat_map(|old| old.spec.task_template.mounts());
    let mounts = spec.task_template.container_spec.iter_mut().flat_map(|it| &mut it.mounts);
    for mount in mounts.filter(|it| is_absent_on_client(it)) {
        let is_same = |old: &Mount| (&old.source, &old.target) == (&mount.source, &mount.target);
        let is_found = had().any(|old| is_same(old) && !creates_source(old));
        if let Some(options) = &mut mount.bind_options {
            options.if_new = false;
            options.create_mountpoint &= !is_found;
        }
        mount.bind_options = mount.bind_options.take().filter(|o| *o != BindOptions::default());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::admission::{Context, Source, admit_command};
    use crate::command::{Command, ServiceChange};
    use crate::test_kit::TestCluster;

    #[test]
    fn unchanged_file_does_not_run_an_older_clients_job_again() {
        let mut world = TestCluster::with_workers(0);
        let job = |options: Value| {
            let mount = json!({"Type": "bind", "Source": "/p/sql", "Target": "/sql", "ReadOnly": true, "BindOptions": options});
            let task = json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}});
            json!({"Name": "seed", "Mode": {"ReplicatedJob": {}}, "TaskTemplate": task})
        };
        world.create(&job(json!({"CreateMountpoint": true})).to_string());
        let spec = serde_json::from_value(job(Value::Null)).expect("a spec");
        let old = world.state.service_named("seed").expect("created");
        let mut command = Command::update_service(old, ServiceChange::Spec(spec));
        let context = Context::simulated(world.now);
        let notes = admit_command(&world.state, &mut command, Source::Stack, context);
        assert!(notes.expect("admitted").is_unchanged);
    }
}
