//! Tells a task's container from others with its labels.
//!
//! Labels prove nothing: an image committed from a container passes them on. So a container is the
//! task's if the task has seen its ID, whatever it is called now, or else if it has the task's name
//! and was not created for another node.

use std::collections::BTreeMap;

use agent_core::worker::Worker;
use model::{NodeId, TaskId};

use crate::engine::{ContainerState, Docker, EngineResult};

/// What is known of a task's container.
#[derive(Clone, Debug)]
pub(super) struct ContainerIdentity {
    pub task: TaskId,
    pub node: Option<NodeId>,
    pub id: Option<String>,
    /// `None` if the task has no order any more.
    pub name: Option<String>,
}

impl ContainerIdentity {
    pub async fn inspect(&self, engine: &Docker) -> EngineResult<Option<ContainerState>> {
        if let Some(id) = &self.id
            && let Some(seen) = engine.inspect(id).await?
        {
            return Ok(Some(seen));
        }
        let is_named = |seen: &ContainerState| seen.task == self.task && is_own(seen, self.node);
        match &self.name {
            Some(name) => Ok(engine.inspect(name).await?.filter(is_named)),
            None => Ok(engine.list().await?.into_iter().find(is_named)),
        }
    }
}

/// The container of each task.
pub(super) fn by_task(
    worker: &Worker,
    node: Option<NodeId>,
    listed: Vec<ContainerState>,
) -> BTreeMap<TaskId, ContainerState> {
    let mut containers = BTreeMap::new();
    for seen in listed {
        if worker.container_id(seen.task) == Some(&seen.container.id) {
            containers.insert(seen.task, seen);
        } else if is_own(&seen, node) {
            containers.entry(seen.task).or_insert(seen);
        }
    }
    containers
}

fn is_own(seen: &ContainerState, node: Option<NodeId>) -> bool {
    seen.has_task_name && seen.node.zip(node).is_none_or(|(owner, node)| owner == node)
}
