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
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use model::api::ADMIN_KINDS;
use orchestrator_core::State;
use orchestrator_core::command::{ChangeKind, KeyedKind, ObjectKey, ObjectKind, ObjectRef};
use orchestrator_core::volumes::catalog::Catalog;
use tokio::sync::broadcast::error::RecvError;

use super::caller::{self, Caller};
use super::event_buffer::{BufferPosition, ChangedObjects, Watched};
use super::render::{self, Detail, States, TaskView};
use super::request::Params;
use super::response::{ApiError, ApiResult, Chunks, streamed};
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
    fn select<'a>(&mut self, state: &State, changes: &'a [Rendered]) -> Vec<Cow<'a, str>> {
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

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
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
    let (lines, response) = streamed("application/x-ndjson", QUEUE);
    tokio::spawn(caller::scope(caller::current(), async move {
        let revision = place.now.revision().0;
        send(&lines, revision, reset, selection.select(&place.now, &first)).await?;
        drop(first);
        follow(&api, place, selection, detail, &lines).await
    }));
    Ok(response)
}

fn kinds(text: &str) -> ApiResult<Vec<&'static str>> {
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

/// Returns when the client has disconnected, or the buffer is gone.
async fn follow(
    api: &Api,
    mut place: BufferPosition,
    mut selection: Selection,
    detail: Detail,
    lines: &Chunks,
) -> Option<()> {
    let mut revision = place.now.revision().0;
    loop {
        let step = tokio::select! {
            step = place.steps.recv() => step,
            () = lines.closed() => return None,
            () = tokio::time::sleep(KEEP_ALIVE) => {
                send(lines, revision, false, Vec::new()).await?;
                continue;
            }
        };
        match step {
            Ok(step) if step.reset => {
                revision = step.after.revision().0;
                let all = everything(api, &step.after, detail);
                send(lines, revision, true, selection.select(&step.after, &all)).await?;
            }
            Ok(step) => {
                revision = step.after.revision().0;
                let rendered = step.rendered[detail as usize]
                    .get_or_init(|| render(api, &step.after, &step.touched, detail));
                let selected = selection.select(&step.after, rendered);
                if !selected.is_empty() {
                    send(lines, revision, false, selected).await?;
                }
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
                send(lines, revision, reset, selection.select(&place.now, &resumed)).await?;
            }
            Err(RecvError::Closed) => return None,
        }
    }
}

/// Sends the changes in lines; only the last line has the revision. None
/// when the client has disconnected.
async fn send(
    lines: &Chunks,
    revision: u64,
    reset: bool,
    changes: Vec<Cow<'_, str>>,
) -> Option<()> {
    let (mut chunks, count) = (changes.chunks(CHUNK), changes.len().div_ceil(CHUNK).max(1));
    for line in 1..=count {
        let revision = if line == count { revision } else { 0 };
        let reset = if reset && line == 1 { ",\"Reset\":true" } else { "" };
        let changes = chunks.next().unwrap_or_default().join(",");
        let text = format!("{{\"Revision\":{revision}{reset},\"Changes\":[{changes}]}}\n");
        lines.send(Ok(text.into())).await.ok()?;
    }
    Some(())
}

/// A full snapshot: every object as a `create` change.
fn everything(api: &Api, state: &State, detail: Detail) -> Vec<Rendered> {
    let created = |object| (object, ChangeKind::Created);
    // An object comes after those that it refers to.
    let mut kinds = ObjectKind::ALL.to_vec();
    kinds.sort_by_key(|kind| matches!(kind, ObjectKind::Service | ObjectKind::Task));
    let by_id = kinds.into_iter().flat_map(|kind| state.objects(kind)).map(Watched::ById);
    let by_key = KeyedKind::ALL.iter().flat_map(|kind| state.keys(*kind)).map(Watched::ByKey);
    let all = Vec::from_iter(by_id.chain(by_key).map(created));
    render(api, state, &all, detail)
}

/// Serializes the changes, each object as it is in `state`.
fn render(api: &Api, state: &State, touched: &ChangedObjects, detail: Detail) -> Vec<Rendered> {
    let mut view = TaskView::new(state, States::Exact, detail);
    let authorities = LazyCell::new(|| api.authorities(state));
    let mut show = |object| match object {
        ObjectRef::Cluster => text(render::cluster_info(state.cluster()?, &authorities)),
        ObjectRef::Node(id) => {
            let node = render::node(state, state.node(id)?, &api.cluster().members(), &authorities);
            text(render::node_in(detail, node))
        }
        ObjectRef::Service(id) => {
            let service = state.service(id).filter(|it| it.removed.is_none())?;
            text(render::service_in(detail, render::counted_service(state, service)))
        }
        ObjectRef::Task(id) => text(view.show(state.task(id)?)),
        ObjectRef::Network(id) => {
            text(render::network(state.network(id).filter(|it| it.removed.is_none())?))
        }
        ObjectRef::Secret(id) => text(render::secret(state.secret(id)?)),
        ObjectRef::Config(id) => text(render::config(state.config(id)?)),
    };
    let rendered = touched.iter().map(|(object, kind)| match object {
        Watched::ByKey(key) => Rendered::Keyed(key.clone(), *kind),
        Watched::ById(object) => {
            let id = object.id().or_else(|| Some(state.cluster()?.id.0));
            let id = id.map(|id| id.to_string()).unwrap_or_default();
            Rendered::Shared(*object, change_text(object.kind().name(), id, *kind, show(*object)))
        }
    });
    rendered.collect()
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

fn text(object: impl serde::Serialize) -> Option<String> {
    serde_json::to_string(&object).ok()
}
