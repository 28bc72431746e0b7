//! `/watch`: objects as they change, one line of JSON for each batch of entries, resumable.
//!
//! `since=0` begins with a full snapshot (lines with `Reset`), `since=N` with what changed after
//! revision N, each object once and as it is now; without `since` it begins now. When the history
//! does not go back that far the response is 410: restart with `since=0`. `kinds=` filters by kind.
//! `view=brief` reduces nodes, services and tasks to what a cluster overview needs (a third of the
//! size, and no environment variables); the remaining fields keep their paths. A caller who is limited
//! to stacks always begins with a snapshot.
//!
//! Keyed kinds are sent only if `kinds=` names them, because older clients do not know them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::api::ADMIN_KINDS;
use orchestrator_core::command::{ChangeKind, KeyedKind, ObjectKey, ObjectKind, ObjectRef};
use orchestrator_core::state;
use orchestrator_core::volumes::catalog::Catalog;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::caller::{self, Caller};
use super::error::ApiError;
use super::event_buffer::{BufferPosition, ChangedObject, Watched};
use super::render::{self, Detail, States, TaskView};
use super::request::Params;
use super::{Api, watch_keyed};

/// Lines queued for a slow client.
const QUEUE: usize = 16;

/// The most objects in one line.
const CHUNK: usize = 500;

/// A line without changes is sent after this idle time, so that both sides notice a dead connection
/// and the client's revision keeps up.
const KEEP_ALIVE: Duration = Duration::from_secs(30);

/// One `WatchChange`.
pub(super) enum Rendered {
    /// Serialized once for all clients.
    Shared(ObjectRef, String),
    /// Serialized for each client that wants it, because it depends on the caller's rights.
    Keyed(ObjectKey, ChangeKind),
}

/// The changes that one client gets.
struct Selection {
    kinds: Vec<&'static str>,
    caller: Arc<Caller>,
    /// The objects that a caller who is limited to stacks knows of. The state no longer says whose a
    /// removed one was.
    known: BTreeSet<Watched>,
}

impl Selection {
    fn select<'a>(&mut self, state: &state::State, changes: &'a [Rendered]) -> Vec<Cow<'a, str>> {
        let (catalog, views_all) = (Catalog::new(state), self.caller.permissions.views_all());
        let selected = changes.iter().filter_map(|change| match change {
            Rendered::Shared(object, text) if self.kinds.contains(&object.kind().name()) => {
                if views_all {
                    return Some(Cow::from(text));
                }
                if self.caller.sees(state, *object) {
                    self.known.insert(Watched::ById(*object));
                    return Some(Cow::from(text));
                }
                self.known.take(&Watched::ById(*object))?;
                let id = object.id()?.to_string();
                Some(change_text(object.kind().name(), id, ChangeKind::Removed, None).into())
            }
            Rendered::Keyed(key, kind) if self.kinds.contains(&key.kind().name()) => {
                let shown = watch_keyed::show(state, &catalog, key).map(|it| it.to_string());
                if !views_all && shown.is_some() {
                    self.known.insert(Watched::ByKey(key.clone()));
                } else if !views_all {
                    self.known.take(&Watched::ByKey(key.clone()))?;
                }
                Some(change_text(key.kind().name(), key.to_string(), *kind, shown).into())
            }
            _ => None,
        });
        selected.collect()
    }
}

type Lines = mpsc::Sender<Result<Bytes, std::io::Error>>;

pub(super) async fn list(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let mut selection = Selection {
        kinds: kinds(params.text("kinds"))?,
        caller: caller::current(),
        known: BTreeSet::new(),
    };
    let detail = match params.text("view") {
        "" | "whole" => Detail::Whole,
        "brief" => Detail::Brief,
        other => {
            let message = format!("view: {other:?} is neither whole nor brief");
            return Err(ApiError::bad_request(message));
        }
    };
    let event_buffer = api.event_buffer().await?;
    let since = if selection.caller.permissions.views_all() { params.text("since") } else { "0" };
    let (first, place) = match since {
        "" => (Vec::new(), event_buffer.here()),
        "0" => {
            let place = event_buffer.here();
            (everything(&api, &place.now, detail), place)
        }
        text => {
            let since = text
                .parse()
                .map_err(|_| ApiError::bad_request(format!("since: {text:?} is not a revision")))?;
            let known = event_buffer.since(since).map_err(|e| {
                ApiError::new(
                    StatusCode::GONE,
                    format!("revision {since} is too old (the oldest kept is {}); begin again with since=0", e.oldest),
                )
            })?;
            (render(&api, &known.1.now, &known.0, detail), known.1)
        }
    };
    let reset = since == "0";
    let (lines, queue) = mpsc::channel(QUEUE);
    tokio::spawn(caller::scope(caller::current(), async move {
        let revision = place.now.revision().0;
        if send(&lines, revision, reset, selection.select(&place.now, &first)).await.is_some() {
            drop(first);
            follow(&api, place, selection, detail, &lines).await;
        }
    }));
    let body = Body::from_stream(ReceiverStream::new(queue));
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}

fn kinds(text: &str) -> Result<Vec<&'static str>, ApiError> {
    let (caller, default) = (caller::current(), ObjectKind::ALL.iter().map(|kind| kind.name()));
    let all = default.clone().chain(KeyedKind::ALL.iter().map(|kind| kind.name()));
    let mut requested = Vec::new();
    for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        let unknown = || ApiError::bad_request(format!("kinds: unknown kind {word:?}"));
        requested.push(all.clone().find(|kind| *kind == word).ok_or_else(unknown)?);
        caller.require(caller.permissions.is_admin() || !ADMIN_KINDS.contains(&word), || {
            format!("a watch of the kind {word} needs the admin role")
        })?;
    }
    Ok(if requested.is_empty() { default.collect() } else { requested })
}

async fn follow(
    api: &Api,
    mut place: BufferPosition,
    mut selection: Selection,
    detail: Detail,
    lines: &Lines,
) {
    let mut revision = place.now.revision().0;
    loop {
        let step = tokio::select! {
            step = place.steps.recv() => step,
            () = lines.closed() => return,
            () = tokio::time::sleep(KEEP_ALIVE) => {
                if send(lines, revision, false, Vec::new()).await.is_none() {
                    return;
                }
                continue;
            }
        };
        let sent = match step {
            Ok(step) if step.reset => {
                revision = step.after.revision().0;
                let all = everything(api, &step.after, detail);
                send(lines, revision, true, selection.select(&step.after, &all)).await
            }
            Ok(step) => {
                revision = step.after.revision().0;
                let rendered = step.rendered[detail as usize]
                    .get_or_init(|| render(api, &step.after, &step.touched, detail));
                let selected = selection.select(&step.after, rendered);
                if selected.is_empty() {
                    continue;
                }
                send(lines, revision, false, selected).await
            }
            // The client lagged: catch up from the event buffer, or send a full snapshot.
            Err(RecvError::Lagged(_)) => {
                let (resumed, reset) = match api.0.event_buffer.since(revision) {
                    Ok((touched, next)) => {
                        place = next;
                        (render(api, &place.now, &touched, detail), false)
                    }
                    Err(_) => {
                        place = api.0.event_buffer.here();
                        (everything(api, &place.now, detail), true)
                    }
                };
                revision = place.now.revision().0;
                send(lines, revision, reset, selection.select(&place.now, &resumed)).await
            }
            Err(RecvError::Closed) => return,
        };
        if sent.is_none() {
            return;
        }
    }
}

/// Sends the changes in lines; only the last line has the revision. None
/// when the client has disconnected.
async fn send(lines: &Lines, revision: u64, reset: bool, changes: Vec<Cow<'_, str>>) -> Option<()> {
    let mut chunks = changes.chunks(CHUNK).peekable();
    let mut first = true;
    loop {
        let chunk = chunks.next().unwrap_or_default();
        let is_last = chunks.peek().is_none();
        let mut text = format!("{{\"Revision\":{}", if is_last { revision } else { 0 });
        if reset && first {
            text.push_str(",\"Reset\":true");
        }
        text.push_str(",\"Changes\":[");
        for (i, change) in chunk.iter().enumerate() {
            if i > 0 {
                text.push(',');
            }
            text.push_str(change);
        }
        text.push_str("]}\n");
        lines.send(Ok(text.into())).await.ok()?;
        first = false;
        if is_last {
            return Some(());
        }
    }
}

/// A full snapshot: every object as a `create` change.
fn everything(api: &Api, state: &Arc<state::State>, detail: Detail) -> Vec<Rendered> {
    let created = |object| ChangedObject { object, kind: ChangeKind::Created };
    // An object comes after those that it refers to.
    let mut kinds = ObjectKind::ALL.to_vec();
    kinds.sort_by_key(|kind| matches!(kind, ObjectKind::Service | ObjectKind::Task));
    let by_id = kinds.into_iter().flat_map(|kind| state.objects(kind)).map(Watched::ById);
    let by_key = KeyedKind::ALL.iter().flat_map(|kind| state.keys(*kind)).map(Watched::ByKey);
    let all = Vec::from_iter(by_id.chain(by_key).map(created));
    render(api, state, &all, detail)
}

/// Serializes the changes, each object as it is in `state`.
fn render(
    api: &Api,
    state: &Arc<state::State>,
    touched: &[ChangedObject],
    detail: Detail,
) -> Vec<Rendered> {
    let mut view = TaskView::new(state, States::Exact).in_detail(detail);
    let mut authorities = None;
    let mut rendered = Vec::with_capacity(touched.len());
    for ChangedObject { object, kind } in touched {
        let object = match object {
            Watched::ById(object) => object,
            Watched::ByKey(key) => {
                rendered.push(Rendered::Keyed(key.clone(), *kind));
                continue;
            }
        };
        let (id, shown) = match object {
            ObjectRef::Cluster => {
                let cluster = state.cluster();
                let info = cluster.map(|c| render::cluster_info(c, &api.authorities(state)));
                (cluster.map(|c| c.id.to_string()).unwrap_or_default(), text(info.as_ref()))
            }
            ObjectRef::Node(id) => {
                let authorities = authorities.get_or_insert_with(|| api.authorities(state));
                let members = api.0.cluster.members();
                let node = state.node(*id).map(|n| render::node(state, n, &members, authorities));
                let node = node.map(|node| render::node_in(detail, node));
                (id.to_string(), text(node.as_ref()))
            }
            ObjectRef::Service(id) => {
                let service = state.service(*id).filter(|s| s.removed.is_none());
                let service = service.map(|service| {
                    let mut shown = render::service(state, service);
                    shown.service_status = Some(render::service_status(state, service));
                    render::service_in(detail, shown)
                });
                (id.to_string(), text(service.as_ref()))
            }
            ObjectRef::Task(id) => {
                let task = state.task(*id).map(|task| view.show(task));
                (id.to_string(), text(task.as_ref()))
            }
            ObjectRef::Network(id) => {
                let network = state.network(*id).filter(|n| n.removed.is_none());
                (id.to_string(), text(network.map(|n| render::network(n)).as_ref()))
            }
            ObjectRef::Secret(id) => {
                (id.to_string(), text(state.secret(*id).map(|s| render::secret(s)).as_ref()))
            }
            ObjectRef::Config(id) => {
                (id.to_string(), text(state.config(*id).map(|c| render::config(c)).as_ref()))
            }
        };
        rendered
            .push(Rendered::Shared(*object, change_text(object.kind().name(), id, *kind, shown)));
    }
    rendered
}

fn change_text(kind: &str, id: String, change: ChangeKind, shown: Option<String>) -> String {
    let action = match (change, &shown) {
        (_, None) => "remove",
        (ChangeKind::Created, Some(_)) => "create",
        // The name of a token outlives the removal of an earlier token that had it.
        (ChangeKind::Updated | ChangeKind::Removed, Some(_)) => "update",
    };
    // The name of a directory may need escapes.
    let id = serde_json::Value::from(id);
    let mut text = format!("{{\"Kind\":\"{kind}\",\"ID\":{id},\"Action\":\"{action}\"");
    if let Some(shown) = shown {
        // Writing to a String cannot fail.
        let _ = write!(text, ",\"Object\":{shown}");
    }
    text + "}"
}

fn text<T: serde::Serialize>(object: Option<&T>) -> Option<String> {
    object.and_then(|object| serde_json::to_string(object).ok())
}
