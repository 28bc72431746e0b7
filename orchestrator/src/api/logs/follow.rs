//! Follows a log: lines are sent as they arrive, also those of tasks that start later.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::TaskId;
use model::object::Task;
use orchestrator_core::command::ObjectRef;
use orchestrator_core::state::State;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;

use super::{LogOwner, LogQuery, TaskLog};
use crate::api::Api;
use crate::api::event_buffer::Watched;
use crate::api::response::Chunks;

/// Ends when the client disconnects, or with the log of a single task.
pub(super) async fn follow(api: Api, of: LogOwner, log_query: LogQuery, frames: &Chunks) {
    let mut place = api.0.event_buffer.here();
    let mut state = place.now.clone();
    let mut readers =
        Readers { api: &api, frames, log_query, begun: BTreeSet::new(), running: JoinSet::new() };
    readers.begin_all(&state, &of);
    // A task that starts after the request is sent in full.
    "all".clone_into(&mut readers.log_query.tail);
    loop {
        if let LogOwner::Task(id) = of
            && state.task(id).is_none_or(|task| task.status.state.is_terminal())
            && readers.running.is_empty()
        {
            return;
        }
        let step = tokio::select! {
            step = place.steps.recv() => step,
            Some(_) = readers.running.join_next() => continue,
            () = frames.closed() => return,
        };
        match step {
            Ok(step) if !step.reset => {
                state = step.after.clone();
                for (object, _) in &step.touched {
                    let Watched::ById(ObjectRef::Task(id)) = *object else { continue };
                    match state.task(id) {
                        Some(task) if of.includes(task) => readers.begin(&state, task),
                        Some(_) => {}
                        None => drop(readers.begun.remove(&id)),
                    }
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {
                place = api.0.event_buffer.here();
                state = place.now.clone();
                readers.begin_all(&state, &of);
            }
            Err(RecvError::Closed) => return,
        }
    }
}

/// Copies each task's log to the client, once.
struct Readers<'a> {
    api: &'a Api,
    frames: &'a Chunks,
    log_query: LogQuery,
    begun: BTreeSet<TaskId>,
    running: JoinSet<()>,
}

impl Readers<'_> {
    fn begin_all(&mut self, state: &State, of: &LogOwner) {
        self.begun.retain(|id| state.task(*id).is_some());
        for task in of.tasks(state) {
            self.begin(state, &task);
        }
    }

    fn begin(&mut self, state: &State, task: &Arc<Task>) {
        if self.begun.contains(&task.id) {
            return;
        }
        let Some(mut log) = TaskLog::open(self.api, state, task, &self.log_query) else { return };
        self.begun.insert(task.id);
        let frames = self.frames.clone();
        self.running.spawn(async move {
            while let Ok(Some(line)) = log.next(&frames).await
                && log.writer.line(line, &frames).await.is_ok()
            {}
        });
    }
}
