//! Makes a job of a service with `x-schedule`.

use model::spec::{ReplicatedJob, RestartPolicy, ServiceSpec};

use crate::yaml::Node;

/// Docker's default retries forever, and the run that never ends would block all later ones.
const MAX_ATTEMPTS: u64 = 3;

pub(super) fn make_job(spec: &mut ServiceSpec, deploy: &Node) {
    if deploy.get("x-schedule").is_some_and(|schedule| !schedule.is_empty()) {
        if let Some(mode) = spec.mode.replicated.take_if(|_| deploy.get("mode").is_none()) {
            spec.mode.replicated_job = Some(ReplicatedJob {
                max_concurrent: mode.replicas,
                total_completions: mode.replicas,
            });
        }
        spec.task_template.restart_policy.get_or_insert_with(|| RestartPolicy {
            condition: "on-failure".to_owned(),
            max_attempts: Some(MAX_ATTEMPTS),
            ..RestartPolicy::default()
        });
    }
}
