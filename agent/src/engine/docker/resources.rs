//! Assigns a task's reserved generic resources to its container before it is created.

use std::time::{Duration, Instant};

use model::TaskId;
use serde_json::{Value, json};
use transport::client::encoded;

use super::{ACTION_TIMEOUT, Docker, QUERY_TIMEOUT};
use crate::engine::create::CreateRequest;
use crate::engine::http::{EngineError, EngineResult};
use crate::engine::{labels, resources};

/// The names of a task's resources, kept from other tasks until the engine lists its container.
pub(super) struct Hold<'a> {
    docker: &'a Docker,
    task: TaskId,
    /// How long the engine may still be creating the container.
    rest: Duration,
}

impl Hold<'_> {
    /// The engine has answered.
    pub(super) fn answered(mut self) {
        self.rest = Duration::ZERO;
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.docker.holders.settle(self.task, self.rest);
    }
}

impl Docker {
    /// Completes the create body; nothing for a task that reserves none.
    pub(super) async fn give_resources(
        &self,
        made: &CreateRequest,
        create: &mut Value,
    ) -> EngineResult<Option<Hold<'_>>> {
        let (task, kinds) = (made.task, &made.reserved.kinds);
        if kinds.is_empty() {
            return Ok(None);
        }
        let host = resources::of_host(&self.endpoint.get("/info", QUERY_TIMEOUT).await?);
        let filters = json!({"label": [labels::RESOURCES]}).to_string();
        let path = format!("/containers/json?all=1&filters={}", encoded(&filters));
        let listed_at = Instant::now();
        let containers = self.endpoint.get(&path, QUERY_TIMEOUT).await?;
        let held = resources::held(&containers, &made.reserved.known);
        let named = self
            .holders
            .choose(task, kinds, &host, &held, listed_at)
            .map_err(|message| EngineError::Refused { status: 409, message })?;
        resources::give(create, task, kinds, &named);
        Ok(Some(Hold { docker: self, task, rest: ACTION_TIMEOUT }))
    }
}
