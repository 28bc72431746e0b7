//! Derives the spec of a one-off command from that of its service.

use model::api::OneOffRequest;
use model::exclusive::{self, Exclusivity};
use model::object::{Service, Slot};
use model::spec::{
    AUTO_REMOVE_LABEL, ContainerSpec, EndpointSpec, HealthConfig, LOCAL_VOLUMES_LABEL, LogDriver,
    ONE_OFF_LABEL, ReplicatedJob, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec,
};
use model::{lease, probe};

use crate::placeholders;
use crate::volumes::mounts::expand;

/// The job, without a name. Routes, schedules and the like are labels, so it inherits none but the
/// policy for volumes.
pub(super) fn job(service: &Service, slot: Option<u64>, request: &OneOffRequest) -> ServiceSpec {
    let mut task = expanded(&service.spec.task_template, service, slot);
    task.networks = service.spec.effective_networks().to_vec();
    task.networks.iter_mut().for_each(|network| network.aliases.clear());
    task.restart_policy =
        Some(RestartPolicy { condition: "none".to_owned(), ..RestartPolicy::default() });
    // The node with the data may have room for the service only once.
    if let Some(reserved) = task.resources.as_mut().and_then(|it| it.reservations.as_mut()) {
        (reserved.nano_cpus, reserved.memory_bytes) = (0, 0);
    }
    select_mounts(&mut task, request.no_volumes);
    if let Some(container) = &mut task.container_spec {
        remove_server_settings(container);
        apply_request(container, request);
        container.labels.insert(ONE_OFF_LABEL.to_owned(), service.spec.name.clone());
    }
    let mut labels = service.spec.labels.clone();
    // With `move` the command could work on an empty volume.
    labels.retain(|key, value| {
        key == LOCAL_VOLUMES_LABEL && matches!(value.as_str(), "per-node" | "shared")
    });
    if request.detach {
        labels.insert(AUTO_REMOVE_LABEL.to_owned(), "true".to_owned());
    } else {
        // The output may be a dump of the database, which belongs in no log.
        task.log_driver = Some(LogDriver { name: "none".to_owned(), ..LogDriver::default() });
    }
    ServiceSpec {
        labels,
        task_template: task,
        mode: ServiceMode {
            replicated_job: Some(ReplicatedJob::default()),
            ..ServiceMode::default()
        },
        endpoint_spec: Some(EndpointSpec { mode: "dnsrr".to_owned(), ..EndpointSpec::default() }),
        ..ServiceSpec::default()
    }
}

/// Fills in the placeholders of service and slot, which would otherwise get the job's values.
pub(super) fn expanded(task: &TaskSpec, service: &Service, slot: Option<u64>) -> TaskSpec {
    let value = |word: &str| match (word, slot) {
        (".Task.Slot", None) => Some("{{.Node.ID}}".to_owned()),
        _ => placeholders::value(word, service, Slot::Replica(slot.unwrap_or(0)), None),
    };
    let fill = |text: &mut String| {
        let pieces = text.split_inclusive("}}");
        *text = pieces.map(|it| expand(it, value).unwrap_or_else(|| it.to_owned())).collect();
    };
    let mut task = task.clone();
    if let Some(container) = &mut task.container_spec {
        placeholders::in_env_and_mounts(container, fill);
    }
    task
}

/// A database is also recognised by its command and health check, which the copy loses. So what is
/// exclusive for the service is declared exclusive here.
fn select_mounts(task: &mut TaskSpec, no_volumes: bool) {
    let has_lease = lease::of(task).is_some();
    let declared: Vec<(String, String)> = exclusive::claims(task)
        .filter(|(_, claim)| has_lease || claim.exclusivity != Exclusivity::Shared)
        .map(|(mount, _)| (exclusive::label(&mount.target), "true".to_owned()))
        .collect();
    let Some(container) = &mut task.container_spec else { return };
    if no_volumes {
        container.mounts.retain(|mount| !mount.is_writable_data());
        container.labels.retain(|key, _| !key.starts_with(exclusive::LABEL_PREFIX));
    } else {
        container.labels.extend(declared);
    }
}

/// Removes what would attract the service's traffic, or expects its program.
fn remove_server_settings(container: &mut ContainerSpec) {
    // The cluster's DNS resolves host names.
    container.hostname.clear();
    container.healthcheck =
        Some(HealthConfig { test: vec!["NONE".to_owned()], ..HealthConfig::default() });
    // Proxies and schedulers of others find containers by their labels.
    container.labels.retain(|key, _| {
        key.starts_with("swarmctl.") && !key.starts_with(probe::LABEL_PREFIX) && key != lease::LABEL
    });
    if let Some(engine) = &mut container.engine {
        engine.mac_address.clear();
        engine.post_start.clear();
        engine.pre_stop.clear();
    }
}

fn apply_request(container: &mut ContainerSpec, request: &OneOffRequest) {
    if let Some(entrypoint) = &request.entrypoint {
        // In one list, because an empty entrypoint would mean the image's.
        container.command = entrypoint.iter().chain(&request.cmd).cloned().collect();
        container.args.clear();
    } else if !request.cmd.is_empty() {
        container.args.clone_from(&request.cmd);
    }
    for variable in &request.env {
        container.env.retain(|known| known.split('=').next() != variable.split('=').next());
        container.env.push(variable.clone());
    }
    if let Some(user) = &request.user {
        container.user.clone_from(user);
    }
    if let Some(directory) = &request.working_dir {
        container.dir.clone_from(directory);
    }
    (container.tty, container.open_stdin) = (request.tty, request.open_stdin && !request.detach);
}
