//! The logs of a stack, a service or a task: the lines of every task, from every node.
//!
//! Each line is one frame, as Docker's clients require, prefixed with the requested details. Past
//! lines are sorted by time; followed lines are sent as they arrive. An unreachable node is
//! reported once on stderr and does not end the stream.

mod follow;
pub(super) mod search;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use model::log_stream::LogLine;
use model::object::Task;
use model::{ServiceId, TaskId, Timestamp};
use orchestrator_core::State;
use tokio::sync::mpsc;

use self::source::{LogItem, LogSource};
use super::request::Params;
use super::response::{ApiError, ApiResult, Chunks, streamed};
use super::{Api, lookup, stacks, tasks};
use crate::host::clock;

/// Frames queued for a slow client, and lines queued for the merge.
const QUEUE: usize = 256;

/// Logs read concurrently. More are read in successive groups, each sorted separately.
const CONCURRENCY: usize = 256;

/// The parameters of a log request.
#[derive(Clone, Debug)]
pub(super) struct LogQuery {
    stdout: bool,
    stderr: bool,
    follow: bool,
    timestamps: bool,
    details: bool,
    /// In the engine's format; empty for all.
    since: String,
    /// `all` or a number of lines of each task.
    tail: String,
    /// The response consists of frames.
    framed: bool,
}

/// The object whose logs are requested.
enum LogOwner {
    /// The stack's services at the time of the request.
    Stack(Vec<ServiceId>),
    Service(ServiceId),
    Task(TaskId),
}

impl LogOwner {
    fn tasks(&self, state: &State) -> Vec<Arc<Task>> {
        match self {
            LogOwner::Stack(ids) => {
                ids.iter().flat_map(|id| state.tasks_of(*id)).cloned().collect()
            }
            LogOwner::Service(id) => state.tasks_of(*id).cloned().collect(),
            LogOwner::Task(id) => state.task(*id).cloned().into_iter().collect(),
        }
    }

    fn includes(&self, task: &Task) -> bool {
        match self {
            LogOwner::Stack(ids) => ids.contains(&task.service),
            LogOwner::Service(id) => task.service == *id,
            LogOwner::Task(id) => task.id == *id,
        }
    }
}

pub(super) async fn of_stack(api: Api, Path(name): Path<String>, params: Params) -> ApiResult {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let services: Vec<_> =
        stacks::services_of(&state, &name).iter().map(|service| service.id).collect();
    if services.is_empty() {
        return Err(ApiError::not_found("stack", &name));
    }
    Ok(respond(api, state, LogOwner::Stack(services), log_query))
}

pub(super) async fn of_service(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let of = LogOwner::Service(lookup::service(&state, &id)?.id);
    Ok(respond(api, state, of, log_query))
}

pub(super) async fn of_task(api: Api, Path(id): Path<String>, params: Params) -> ApiResult {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let of = LogOwner::Task(tasks::find(&state, &id)?.id);
    Ok(respond(api, state, of, log_query))
}

fn log_query(params: &Params) -> ApiResult<LogQuery> {
    let (stdout, stderr) = (params.flag("stdout"), params.flag("stderr"));
    if !stdout && !stderr {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    let since = params.time("since")?;
    let tail = match params.text("tail") {
        number if number.parse::<u64>().is_ok() => number.to_owned(),
        // Like the engine, treat anything but a number as `all`.
        _ => "all".to_owned(),
    };
    Ok(LogQuery {
        stdout,
        stderr,
        follow: params.flag("follow"),
        timestamps: params.flag("timestamps"),
        details: params.flag("details"),
        since: since.map(engine_time).unwrap_or_default(),
        tail,
        framed: true,
    })
}

fn engine_time(at: Timestamp) -> String {
    format!("{}.{:03}", at.0 / 1_000, at.0 % 1_000)
}

fn respond(api: Api, state: Arc<State>, of: LogOwner, log_query: LogQuery) -> Response {
    let terminal = is_raw(&state, &of);
    let kind = if terminal {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    };
    let (frames, response) = streamed(kind, QUEUE);
    tokio::spawn(async move {
        let log_query = LogQuery { framed: !terminal, ..log_query };
        if log_query.follow {
            drop(state);
            return follow::follow(api, of, log_query, &frames).await;
        }
        for group in of.tasks(&state).chunks(CONCURRENCY) {
            let logs = group.iter().filter_map(|it| TaskLog::open(&api, &state, it, &log_query));
            if merge(logs.collect(), &frames).await.is_err() {
                return;
            }
        }
    });
    response
}

/// The client has disconnected.
struct ClientGone;

/// One task's log, which is read ahead in the background.
struct TaskLog {
    writer: LogWriter,
    items: mpsc::Receiver<LogItem>,
}

impl TaskLog {
    /// None while the task has no container.
    fn open(api: &Api, state: &State, task: &Arc<Task>, log_query: &LogQuery) -> Option<TaskLog> {
        let source = LogSource::of(task, has_terminal(state, task))?;
        let (sender, items) = mpsc::channel(QUEUE);
        tokio::spawn(source.read(api.clone(), log_query.clone(), sender));
        Some(TaskLog { writer: LogWriter::new(state, task, log_query), items })
    }

    /// The next line. Missing ones are reported to the client on the way.
    async fn next(&mut self, frames: &Chunks) -> Result<Option<LogLine>, ClientGone> {
        loop {
            match self.items.recv().await {
                Some(LogItem::Line(line)) => return Ok(Some(line)),
                Some(LogItem::Missing(why)) => self.writer.missing(&why, frames).await?,
                None => return Ok(None),
            }
        }
    }
}

/// Merges several logs by time. Each log is sorted, so the earliest of their next lines always
/// comes next.
async fn merge(mut logs: Vec<TaskLog>, frames: &Chunks) -> Result<(), ClientGone> {
    let mut heads = BTreeMap::new();
    let mut to_read = 0..logs.len();
    loop {
        for index in to_read {
            if let Some(line) = logs[index].next(frames).await? {
                heads.insert((line.time.clone(), index), line);
            }
        }
        let Some(((_, index), line)) = heads.pop_first() else { return Ok(()) };
        logs[index].writer.line(line, frames).await?;
        to_read = index..index + 1;
    }
}

/// Whether the response is unframed. As with an engine, the spec of the service or task decides
/// (clients check it too); tasks of older specs may differ.
fn is_raw(state: &State, of: &LogOwner) -> bool {
    match *of {
        LogOwner::Stack(_) => false,
        LogOwner::Service(id) => state.service(id).is_some_and(|service| {
            service.spec.task_template.container_spec.as_ref().is_some_and(|c| c.tty)
        }),
        LogOwner::Task(id) => state.task(id).is_some_and(|task| has_terminal(state, task)),
    }
}

fn has_terminal(state: &State, task: &Task) -> bool {
    let template = state.service(task.service).and_then(|s| s.templates.get(&task.template));
    template.and_then(|t| t.task.container_spec.as_ref()).is_some_and(|c| c.tty)
}

/// Writes one task's lines in the requested format.
struct LogWriter {
    details: String,
    timestamps: bool,
    stderr: bool,
    framed: bool,
    /// The display name of the task and its node.
    name: String,
}

impl LogWriter {
    fn new(state: &State, task: &Task, log_query: &LogQuery) -> LogWriter {
        let node = task.node.map(|n| n.to_string()).unwrap_or_default();
        // Sorted by key, as clients show them.
        let details = format!(
            "com.docker.swarm.node.id={node},com.docker.swarm.service.id={},\
             com.docker.swarm.task.id={} ",
            task.service, task.id
        );
        let host = task.node.and_then(|id| state.node(id)).map(|n| n.description.hostname.clone());
        LogWriter {
            details: if log_query.details { details } else { String::new() },
            timestamps: log_query.timestamps,
            stderr: log_query.stderr,
            framed: log_query.framed,
            name: format!("{} on {}", super::render::task_name(state, task), host.unwrap_or(node)),
        }
    }

    async fn line(&self, line: LogLine, frames: &Chunks) -> Result<(), ClientGone> {
        let time = if self.timestamps && !line.time.is_empty() {
            format!("{} ", line.time)
        } else {
            String::new()
        };
        let length = time.len() + self.details.len() + line.text.len();
        let mut frame = Vec::with_capacity(8 + length);
        if self.framed {
            let length = u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes();
            frame.extend_from_slice(&[line.stream, 0, 0, 0]);
            frame.extend_from_slice(&length);
        }
        frame.extend_from_slice(time.as_bytes());
        frame.extend_from_slice(self.details.as_bytes());
        frame.extend_from_slice(&line.text);
        frames.send(Ok(frame.into())).await.map_err(|_| ClientGone)
    }

    /// Reports on the task's stderr that lines are missing, and why.
    async fn missing(&self, why: &str, frames: &Chunks) -> Result<(), ClientGone> {
        if !self.stderr {
            return Ok(());
        }
        let text =
            format!("{}{}: {why})\n", model::api::MISSING_LOG_MARKER, self.name).into_bytes();
        let time = model::api::Moment(clock()).to_string();
        self.line(LogLine { stream: 2, time, text }, frames).await
    }
}
