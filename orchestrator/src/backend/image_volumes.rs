//! Asks nodes whether tasks have data in their images' anonymous volumes. The rules are in
//! [`orchestrator_core::volumes::image_volumes`].

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use model::NodeId;
use model::object::Task;
use model::wire::volumes::{CALL, JobError, VolumeCall, image_volumes};
use orchestrator_core::diagnosis::describe::slot_name;
use orchestrator_core::state;
use orchestrator_core::volumes::image_volumes as rules;
use orchestrator_core::volumes::operations::is_ready;
use serde_json::Value;
use transport::client::encoded;

use super::ClusterApi;
use super::error::ApiError;
use super::node_call::NodeCall;

/// For one task, on a busy node.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Fails if one of the tasks has such data, or its node is ready and does not say. One line a task.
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
        let asked = tokio::time::timeout(TIMEOUT, with_data(cluster, state, task, node, container));
        match asked.await.unwrap_or_else(|_| Err(ApiError::unavailable("no response"))) {
            Ok(paths) if paths.is_empty() => {}
            Ok(paths) => {
                problems.push(rules::describe(&name, &paths));
                is_transient = false;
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
async fn with_data(
    cluster: &dyn ClusterApi,
    state: &state::State,
    task: &Task,
    node: NodeId,
    container: &str,
) -> Result<Vec<String>, ApiError> {
    let inspect = NodeCall::get(&format!("/containers/{}/json", encoded(container)));
    let inspected: Value = inspect.json(cluster, node).await?;
    let all = image_volumes(&inspected).into_iter().map(|(path, _)| path.to_owned());
    let mut paths = Vec::from_iter(all.filter(|it| rules::is_for_data(it)));
    if !paths.is_empty() {
        let call = VolumeCall::WrittenImageVolumes { container: container.to_owned() };
        let written: Vec<String> = NodeCall::post(CALL, &call).json(cluster, node).await?;
        let arguments = inspected["Args"].as_array().into_iter().flatten();
        // A script may start the server.
        let top = NodeCall::get(&format!("/containers/{}/top", encoded(container)));
        let top: Value = match top.json(cluster, node).await {
            // The container has ended.
            Err(error) if error.status == StatusCode::CONFLICT => Value::Null,
            listed => listed?,
        };
        let rows = top["Processes"].as_array().into_iter().flatten();
        let running = rows.filter_map(|row| row.as_array()?.last());
        let process = [&inspected["Path"]].into_iter().chain(arguments).chain(running);
        let process = process.filter_map(Value::as_str);
        let process = Vec::from_iter(process.map(str::to_owned));
        paths.retain(|it| {
            written.contains(it) || rules::is_filled_on_stop(state, task, &process, it)
        });
    }
    Ok(paths)
}
