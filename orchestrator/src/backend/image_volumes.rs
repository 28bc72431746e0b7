//! Asks nodes whether tasks have data in anonymous volumes. The rules are in
//! [`orchestrator_core::volumes::image_volumes`].

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use model::NodeId;
use model::object::Task;
use model::storage::data_path;
use model::wire::volumes::{CALL, JobError, VolumeCall};
use orchestrator_core::diagnosis::describe::slot_name;
use orchestrator_core::state;
use orchestrator_core::volumes::image_volumes::{self as rules, Coverage};
use orchestrator_core::volumes::operations::is_ready;
use serde_json::Value;
use transport::client::encoded;

use super::ClusterApi;
use super::error::{ApiError, ApiResult};
use super::node_call::NodeCall;

/// For one task, on a busy node.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Fails if one of the tasks has such data, or its node is ready and does not say.
pub(crate) async fn check(
    cluster: &dyn ClusterApi,
    state: &state::State,
    tasks: &[&Arc<Task>],
) -> Result<(), JobError> {
    let (mut problems, mut is_transient) = (Vec::new(), true);
    for task in tasks {
        let node = task.node.filter(|it| is_ready(state, *it));
        let Some((node, container)) = node.zip(rules::container(state, task)) else { continue };
        let name = slot_name(state, task);
        let asked = problems_of(cluster, state, task, node, container);
        let asked = tokio::time::timeout(TIMEOUT, asked).await;
        match asked.unwrap_or_else(|_| Err(ApiError::unavailable("no response"))) {
            Ok(found) => {
                is_transient &= found.is_empty();
                problems.extend(found);
            }
            Err(error) if error.status == StatusCode::NOT_FOUND => {}
            Err(error) => problems.push(format!(
                "cannot tell whether {name} has data in anonymous volumes; its node must be up, and as new as the managers: {}",
                error.message
            )),
        }
    }
    if problems.is_empty() {
        Ok(())
    } else {
        Err(JobError { message: problems.join("\n"), is_transient })
    }
}

/// The engine is asked first, so that an older agent fails only tasks that have such volumes.
async fn problems_of(
    cluster: &dyn ClusterApi,
    state: &state::State,
    task: &Task,
    node: NodeId,
    container: &str,
) -> ApiResult<Vec<String>> {
    let inspect = NodeCall::get(&format!("/containers/{}/json", encoded(container)));
    let inspected: Value = inspect.json(cluster, node).await?;
    let (name, mut problems, mut paths) = (slot_name(state, task), Vec::new(), Vec::new());
    for volume in model::anonymous::of_container(&inspected) {
        match rules::coverage(state, task, &name, &volume) {
            Coverage::Complete => {}
            Coverage::IfUnwritten => paths.push(volume.path),
            Coverage::Database(problem) => problems.push(problem),
        }
    }
    for (volume, device) in rules::devices(state, task) {
        let inspect = NodeCall::get(&format!("/volumes/{}", encoded(&volume)));
        let found: Value = inspect.json(cluster, node).await?;
        let place = found["Options"]["device"]
            .as_str()
            .or(found["Mountpoint"].as_str())
            .unwrap_or_default();
        if data_path(place) != data_path(&device) {
            problems.push(format!(
                "{name} has its data in {place}, and not in {device}, because volume {volume} has kept its first options. Put those back into driver_opts, or copy the data and give the volume a new name"
            ));
        }
    }
    if !paths.is_empty() {
        let call = VolumeCall::WrittenImageVolumes { container: container.to_owned() };
        let written: Vec<String> = NodeCall::post(CALL, &call).json(cluster, node).await?;
        paths.retain(|it| written.contains(it));
    }
    problems.extend((!paths.is_empty()).then(|| rules::describe(&name, &paths)));
    Ok(problems)
}
