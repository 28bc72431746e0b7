//! `job run --now`: starts a run of an existing job, outside its schedule.

use anyhow::ensure;
use model::api::{Moment, Progress, Verdict};
use model::automation::{Overlap, Schedule};
use model::object::Goal;

use super::{find, update};
use crate::client::Client;
use crate::wait::{self, WaitArgs};

/// Runs the job, and returns its id and the start of this run.
///
/// # Errors
/// When the service is not a job, a run is in progress, or the run fails.
pub async fn run_now(
    client: &Client,
    name: &str,
    wait: &WaitArgs,
) -> anyhow::Result<(String, Moment)> {
    let service = find(client, name).await?;
    let schedule = Schedule::of(&service.spec);
    ensure!(
        service.job_status.is_some() || schedule.is_some(),
        "{name} is not a job; to replace its tasks: swarmctl restart {name}"
    );
    ensure!(
        schedule.is_some_and(|s| s.overlap == Overlap::Replace)
            || !is_running(client, &service.id).await?,
        "a run of {name} is in progress; to stop it and start another: swarmctl restart {name}"
    );
    let mut spec = (*service.spec).clone();
    spec.task_template.force_update += 1;
    update(client, &service, &spec, None, Default::default()).await?;
    let started = find(client, &service.id).await?.updated_at;
    wait::converged(client, &[(service.id.clone(), Goal::Run)], wait).await?;
    Ok((service.id, started))
}

async fn is_running(client: &Client, id: &str) -> anyhow::Result<bool> {
    let progress: Progress = client.get(&format!("/services/{id}/progress")).await?;
    // The progress leaves out a run from before the job's last update.
    let tasks: Vec<model::api::Task> = client.list("/tasks", &[("service", id)]).await?;
    // A global job does not wait for a node that is down.
    let is_idle = |state: &str| crate::tasks::is_over(state) || state == "unreachable";
    Ok(progress.verdict == Verdict::Waiting
        || !tasks.iter().all(|task| is_idle(&task.status.state)))
}
