//! The logs of a stack, a service or a task: the lines of every task, from every node.
//!
//! Each line is one frame, as Docker's clients require, prefixed with the requested details. Past
//! lines are sorted by time; followed lines are sent as they arrive. An unreachable node is
//! reported once on stderr and does not end the stream.

mod lines;
mod source;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::object::Task;
use model::{ServiceId, TaskId};
use orchestrator_core::state;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use self::lines::LogLine;
use self::source::{LogItem, LogSource};
use super::error::ApiError;
use super::request::Params;
use super::{Api, lookup, stacks, tasks};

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

type Frames = mpsc::Sender<Result<Bytes, std::io::Error>>;

pub(super) async fn of_stack(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let services: Vec<_> =
        stacks::services_of(&state, &name).iter().map(|service| service.id).collect();
    if services.is_empty() {
        return Err(ApiError::not_found("stack", &name));
    }
    Ok(respond(api, state, LogOwner::Stack(services), log_query))
}

pub(super) async fn of_service(
    State(api): State<Api>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let service = lookup::service(&state, &id)?;
    let of = LogOwner::Service(service.id);
    Ok(respond(api, state.clone(), of, log_query))
}

pub(super) async fn of_task(
    State(api): State<Api>,
    Path(id): Path<String>,
    params: Params,
) -> Result<Response, ApiError> {
    let log_query = log_query(&params)?;
    let state = api.read().await?;
    let task = tasks::find(&state, &id)?;
    let of = LogOwner::Task(task.id);
    Ok(respond(api, state.clone(), of, log_query))
}

fn log_query(params: &Params) -> Result<LogQuery, ApiError> {
    let (stdout, stderr) = (params.flag("stdout"), params.flag("stderr"));
    if !stdout && !stderr {
        return Err(ApiError::bad_request("Bad parameters: you must choose at least one stream"));
    }
    let since = params.time("since", super::events::now())?;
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
        since: since.map(|at| format!("{}.{:03}", at.0 / 1_000, at.0 % 1_000)).unwrap_or_default(),
        tail,
        framed: true,
    })
}

fn respond(api: Api, state: Arc<state::State>, of: LogOwner, log_query: LogQuery) -> Response {
    let terminal = is_raw(&state, &of);
    let kind = if terminal {
        "application/vnd.docker.raw-stream"
    } else {
        "application/vnd.docker.multiplexed-stream"
    };
    let (frames, queue) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        let log_query = LogQuery { framed: !terminal, ..log_query };
        // An error only means that the client has disconnected.
        let _ = gather(api, state, of, log_query, &frames).await;
    });
    let body = Body::from_stream(ReceiverStream::new(queue));
    (StatusCode::OK, [(header::CONTENT_TYPE, kind)], body).into_response()
}

/// The client has disconnected.
struct ClientGone;

async fn gather(
    api: Api,
    state: Arc<state::State>,
    of: LogOwner,
    log_query: LogQuery,
    frames: &Frames,
) -> Result<(), ClientGone> {
    if log_query.follow {
        return follow(api, of, log_query, frames).await;
    }
    let tasks = tasks_of(&state, &of);
    for group in tasks.chunks(CONCURRENCY) {
        let mut heads = Vec::new();
        for task in group {
            let Some(source) = LogSource::of(task, has_terminal(&state, task)) else { continue };
            let (items, received) = mpsc::channel(QUEUE);
            let writer = LogWriter::new(&state, task, &log_query);
            tokio::spawn(source.read(api.clone(), log_query.clone(), items));
            heads.push(Head { writer, received, next: None });
        }
        merge(heads, frames).await?;
    }
    Ok(())
}

/// One input of the merge.
struct Head {
    writer: LogWriter,
    received: mpsc::Receiver<LogItem>,
    next: Option<LogLine>,
}

/// Merges several logs by time. Each log is sorted, so the earliest of their next lines always
/// comes next.
async fn merge(mut heads: Vec<Head>, frames: &Frames) -> Result<(), ClientGone> {
    loop {
        let mut i = 0;
        while i < heads.len() {
            let head = &mut heads[i];
            if head.next.is_some() {
                i += 1;
                continue;
            }
            match head.received.recv().await {
                Some(LogItem::Line(line)) => head.next = Some(line),
                Some(LogItem::Missing(why)) => head.writer.missing(&why, frames).await?,
                None => {
                    heads.swap_remove(i);
                }
            }
        }
        let earliest = heads.iter_mut().min_by(|a, b| {
            let time = |head: &Head| head.next.as_ref().map(|line| line.time.clone());
            time(a).cmp(&time(b))
        });
        let Some(head) = earliest else { return Ok(()) };
        if let Some(line) = head.next.take() {
            head.writer.line(line, frames).await?;
        }
    }
}

/// Streams lines, including those of tasks that start later, until the client disconnects.
async fn follow(
    api: Api,
    of: LogOwner,
    log_query: LogQuery,
    frames: &Frames,
) -> Result<(), ClientGone> {
    let mut place = api.0.event_buffer.here();
    let mut begun = BTreeSet::new();
    let mut state = place.now.clone();
    let mut first = true;
    let mut running = tokio::task::JoinSet::new();
    loop {
        for task in tasks_of(&state, &of) {
            let Some(source) = LogSource::of(&task, has_terminal(&state, &task)) else { continue };
            if !begun.insert(task.id) {
                continue;
            }
            let mut wanted = log_query.clone();
            if !first {
                // Send the full log of a task that started after the request.
                "all".clone_into(&mut wanted.tail);
            }
            let (items, mut received) = mpsc::channel(QUEUE);
            let writer = LogWriter::new(&state, &task, &wanted);
            tokio::spawn(source.read(api.clone(), wanted, items));
            let frames = frames.clone();
            running.spawn(async move {
                while let Some(item) = received.recv().await {
                    let sent = match item {
                        LogItem::Line(line) => writer.line(line, &frames).await,
                        LogItem::Missing(why) => writer.missing(&why, &frames).await,
                    };
                    if sent.is_err() {
                        return;
                    }
                }
            });
        }
        first = false;
        // A single task's log is complete once the task has ended.
        let over = match of {
            LogOwner::Task(id) => {
                state.task(id).is_none_or(|t| t.status.state.is_terminal()) && running.is_empty()
            }
            LogOwner::Stack(_) | LogOwner::Service(_) => false,
        };
        if over {
            return Ok(());
        }
        state = tokio::select! {
            step = place.steps.recv() => match step {
                Ok(step) => step.after.clone(),
                Err(RecvError::Lagged(_)) => {
                    place = api.0.event_buffer.here();
                    place.now.clone()
                }
                Err(RecvError::Closed) => return Ok(()),
            },
            Some(_) = running.join_next() => state,
            () = frames.closed() => return Err(ClientGone),
        };
    }
}

fn tasks_of(state: &state::State, of: &LogOwner) -> Vec<Arc<Task>> {
    match *of {
        LogOwner::Stack(ref ids) => {
            ids.iter().flat_map(|id| state.tasks_of(*id)).cloned().collect()
        }
        LogOwner::Service(id) => state.tasks_of(id).cloned().collect(),
        LogOwner::Task(id) => state.task(id).cloned().into_iter().collect(),
    }
}

/// Whether the response is unframed. As with an engine, the spec of the service or task decides
/// (clients check it too); tasks of older specs may differ.
fn is_raw(state: &state::State, of: &LogOwner) -> bool {
    match *of {
        LogOwner::Stack(_) => false,
        LogOwner::Service(id) => state.service(id).is_some_and(|service| {
            service.spec.task_template.container_spec.as_ref().is_some_and(|c| c.tty)
        }),
        LogOwner::Task(id) => state.task(id).is_some_and(|task| has_terminal(state, task)),
    }
}

fn has_terminal(state: &state::State, task: &Task) -> bool {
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
    fn new(state: &state::State, task: &Task, log_query: &LogQuery) -> LogWriter {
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

    async fn line(&self, line: LogLine, frames: &Frames) -> Result<(), ClientGone> {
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
    async fn missing(&self, why: &str, frames: &Frames) -> Result<(), ClientGone> {
        if !self.stderr {
            return Ok(());
        }
        let text = format!("(no log of {}: {why})\n", self.name).into_bytes();
        let time = model::api::Moment(super::events::now()).to_string();
        self.line(LogLine { stream: 2, time, text }, frames).await
    }
}
