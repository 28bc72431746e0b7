//! `/history`: what happened on all hosts, in order, and who requested it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use model::Timestamp;
use model::access::AccessRole;
use model::api::{ADMIN_KINDS, HISTORY_KINDS, HistoryLevel, HistoryRecord};
use orchestrator_core::access::ownership;
use tokio::sync::broadcast;
use tokio::task::spawn_blocking;

use super::Api;
use super::caller::{self, Caller};
use super::request::Params;
use super::response::{ApiResult, Chunks, streamed};
use crate::history::HistoryStore;
use crate::host::clock;

/// Which records a client wants.
struct HistoryQuery {
    since: Timestamp,
    until: Timestamp,
    /// The newest so many of the past.
    limit: usize,
    level: HistoryLevel,
    params: Params,
    caller: Arc<Caller>,
}

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    params
        .list("stack")
        .try_for_each(|it| caller::current().require_role(AccessRole::Viewer, it))?;
    let query = HistoryQuery::parse(params)?;
    let revision = api.read().await?.revision().0;
    let recorder = &api.0.recorder;
    // Subscribed first: each record is then either up to `written` or still to be received.
    let live = recorder.live.subscribe();
    let mut written = recorder.written.clone();
    let written = written.wait_for(|written| *written >= revision).await.map_or(revision, |at| *at);
    let (store, (chunks, response)) = (recorder.store.clone(), streamed("application/x-ndjson", 1));
    tokio::spawn(async move {
        let serve = async {
            send_past(&store, &query, written, &chunks).await;
            if query.params.flag("follow") {
                let left = Duration::from_millis(query.until.since(clock()).0);
                // Reaching `until` is the regular end.
                let _ = tokio::time::timeout(left, follow(live, &query, written, &chunks)).await;
            }
        };
        tokio::select! {
            () = serve => {}
            () = chunks.closed() => {}
        }
    });
    Ok(response)
}

/// Searches backwards for the first record, then sends forwards, so that one segment is in memory at a time.
async fn send_past(store: &Arc<HistoryStore>, query: &HistoryQuery, written: u64, chunks: &Chunks) {
    let read = |segment| {
        let store = store.clone();
        async move { spawn_blocking(move || store.read(segment)).await.unwrap_or_default() }
    };
    let matches = |record: &&HistoryRecord| record.revision <= written && query.matches(record);
    let (mut wanted, mut left) = (Vec::new(), query.limit);
    for segment in store.segments().into_iter().rev() {
        let records = read(segment).await;
        let count = records.iter().filter(matches).count();
        if count > 0 {
            wanted.push((segment, count.saturating_sub(left)));
        }
        left = left.saturating_sub(count);
        if left == 0 || records.first().is_some_and(|oldest| oldest.time.0 < query.since) {
            break;
        }
    }
    for (segment, skipped) in wanted.into_iter().rev() {
        let text = query.lines(read(segment).await.iter().filter(matches).skip(skipped));
        if chunks.send(Ok(text)).await.is_err() {
            return;
        }
    }
}

async fn follow(
    mut live: broadcast::Receiver<Arc<Vec<HistoryRecord>>>,
    query: &HistoryQuery,
    written: u64,
    chunks: &Chunks,
) {
    while let Ok(records) = live.recv().await {
        let text = query.lines(
            records.iter().filter(|record| record.revision > written && query.matches(record)),
        );
        if !text.is_empty() && chunks.send(Ok(text)).await.is_err() {
            return;
        }
    }
    // A broken stream makes the client resume; skipping records would mislead it.
    let _ = chunks.send(Err(io::Error::other("the client is too slow"))).await;
}

impl HistoryQuery {
    fn parse(params: Params) -> ApiResult<HistoryQuery> {
        if !params.list("kinds").all(|kind| HISTORY_KINDS.contains(&kind)) {
            return Err(params.invalid("kinds", &HISTORY_KINDS.join(", ")));
        }
        Ok(HistoryQuery {
            since: params.time("since")?.unwrap_or_default(),
            until: params.time("until")?.unwrap_or(Timestamp(u64::MAX)),
            limit: params.parsed("limit", "a number", |it| it.parse().ok())?.unwrap_or(usize::MAX),
            level: match params.text("level") {
                "" | "info" => HistoryLevel::Info,
                "warning" => HistoryLevel::Warning,
                "error" => HistoryLevel::Error,
                _ => return Err(params.invalid("level", "info, warning or error")),
            },
            params,
            caller: caller::current(),
        })
    }

    /// `view=brief` is for public pages: it leaves out the names of users, variables and labels.
    fn lines<'a>(&self, records: impl Iterator<Item = &'a HistoryRecord>) -> Bytes {
        let lines = records.cloned().filter_map(|mut record| {
            if self.params.text("view") == "brief" {
                record.by.clear();
                if record.action == "updated" {
                    record.message.clone_from(&record.action);
                }
            }
            Some(serde_json::to_string(&record).ok()? + "\n")
        });
        lines.collect::<String>().into()
    }

    fn matches(&self, record: &HistoryRecord) -> bool {
        let allows = |name: &str, value: &str| {
            self.params.text(name).is_empty()
                || self.params.list(name).any(|wanted| wanted == value)
        };
        (self.since..=self.until).contains(&record.time.0)
            && record.level >= self.level
            && allows("kinds", &record.kind)
            && allows("node", &record.node)
            && allows("service", &record.service)
            && allows("stack", &record.stack)
            && self.is_visible(record)
    }

    fn is_visible(&self, HistoryRecord { kind, stack, .. }: &HistoryRecord) -> bool {
        let permissions = &self.caller.permissions;
        match kind.as_str() {
            "node" => true,
            // They name users, which `view=brief` must not.
            kind if ADMIN_KINDS.contains(&kind) => {
                permissions.is_admin() && self.params.text("view") != "brief"
            }
            "grants" => ownership::sees_grants_of(permissions, stack),
            "volume" | "operation" | "lease" | "incident" if stack.is_empty() => {
                permissions.views_all()
            }
            _ => self.caller.sees_stack(Some(stack)),
        }
    }
}
