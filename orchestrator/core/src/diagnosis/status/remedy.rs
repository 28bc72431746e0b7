//! What to do about a task that has failed.
//!
//! The remedy follows from the task's state, exit code and template. Its error is searched only for
//! the phrases of Docker and the kernel, so our own messages can be reworded freely.

use model::TaskState;
use model::object::{Service, Task};
use model::probe::{self, ProbeKind};

use crate::diagnosis::describe::own_exit;

/// The exit code after SIGKILL, which the kernel sends at the memory limit.
const KILLED: i64 = 137;

pub(super) fn for_memory(name: &str) -> String {
    format!(
        "If it ran out of memory, raise its limit: `swarmctl service update --limit-memory SIZE {name}`."
    )
}

pub(super) fn for_failure(service: &Service, failed: Option<&Task>) -> String {
    let name = &service.spec.name;
    let read_log = format!("Read its log: `swarmctl logs {name}`.");
    let Some(task) = failed else { return read_log };
    let (state, error) = (task.status.state, task.status.error.to_lowercase());
    let mentions = |words: &[&str]| words.iter().any(|word| error.contains(word));
    let exit_code = task.status.container.as_ref().and_then(|container| container.exit_code);
    let was_stopped = state == TaskState::Failed && exit_code.is_some() && own_exit(task).is_none();
    if mentions(&["no space left"]) {
        "Free disk space on that host.".to_owned()
    } else if exit_code == Some(KILLED) && !was_stopped {
        for_memory(name)
    } else if mentions(&["unhealthy container"]) {
        format!(
            "Check the command and the start period of its health check, and its log: `swarmctl logs {name}`. \
             If the check needs peers that are not healthy yet, set `x-not-ready-peers`. \
             If it passes only after a set-up in the browser, do that with `healthcheck: {{disable: true}}`."
        )
    } else if mentions(&["overlapping ipv4", "pool overlaps"]) {
        "A Docker network of that host has the same addresses. Remove it there, or remove the stack \
         and deploy it with another `subnet`."
            .to_owned()
    } else if mentions(&["bind source path"]) {
        "Create that path on the hosts, or use a volume.".to_owned()
    } else if state == TaskState::Rejected && mentions(&["the device /"]) {
        "Attach that device, or move the service's data to the host that has it.".to_owned()
    } else if mentions(&["executable file not found"]) {
        "Correct its command: the image has no such program.".to_owned()
    } else if was_stopped && is_probe_to_blame(service, task) {
        format!(
            "Check the probe's port and path, and the log: `swarmctl logs {name}`. A slow start needs a \
             startup probe with a long enough `start_period`."
        )
    } else if state == TaskState::Rejected
        && mentions(&["image", "pull", "manifest", "registry", "/v2/"])
    {
        "Check the image's name and tag, and that the hosts reach its registry. For a private one, \
         deploy with `--with-registry-auth`."
            .to_owned()
    } else if state == TaskState::Rejected {
        format!("Correct the setting that the engine refuses: `swarmctl edit {name}`.")
    } else if state == TaskState::Complete {
        format!(
            "If it should run only once: `swarmctl service update --restart-condition on-failure {name}`."
        )
    } else {
        read_log
    }
}

/// Whether only a probe can have made the agent stop the task.
fn is_probe_to_blame(service: &Service, task: &Task) -> bool {
    let template = service.templates.get(&task.template);
    let container = template.and_then(|template| template.task.container_spec.as_ref());
    // Probes begin after the post-start commands, which can stop a task as well.
    let engine = container.and_then(|container| container.engine.as_ref());
    if task.status.running_since.is_none() && engine.is_some_and(|e| !e.post_start.is_empty()) {
        return false;
    }
    let probes = container.and_then(|container| probe::parse(&container.labels).ok());
    probes.is_some_and(|probes| probes.keys().any(|kind| *kind != ProbeKind::Readiness))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::test_kit::TestCluster;

    #[test]
    fn remedy_ignores_the_wording_of_the_agent() {
        for (probe, error, code, expected) in [
            ("liveness", "any wording", KILLED, "probe's port"),
            ("startup", "any wording", 0, "probe's port"),
            ("readiness", "liveness probe failed", 0, "Read its log"),
            ("liveness", "task: non-zero exit (3)", 3, "Read its log"),
            ("liveness", "task: non-zero exit (137): any wording", KILLED, "--limit-memory"),
            ("liveness", "unhealthy container", KILLED, "health check"),
        ] {
            let mut cluster = TestCluster::with_workers(1);
            let labels = json!({format!("swarmctl.probe.{probe}.tcp"): "80"});
            let template = json!({"ContainerSpec": {"Image": "web:1", "Labels": labels}});
            let id = cluster.create(&json!({"Name": "web", "TaskTemplate": template}).to_string());
            cluster.settle();
            let mut task = cluster.newest("web", 1);
            (task.status.state, task.status.error) = (TaskState::Failed, error.to_owned());
            task.status.container.get_or_insert_default().exit_code = Some(code);
            let remedy = for_failure(cluster.state.service(id).expect("created"), Some(&task));
            assert!(remedy.contains(expected), "{probe}, {error}: {remedy}");
        }
    }
}
