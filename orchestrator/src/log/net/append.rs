//! Streams of append messages to one manager.
//!
//! A stream is one request whose body carries messages and whose response carries their results in
//! the same order, so that many are in flight at once. A stream whose oldest message waits too long
//! for its result is closed; Raft opens another.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::errors::RPCError;
use openraft::network::{NetStreamAppend, RPCOption};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{RaftPeer, frames, rpc_error, within};
use crate::log::codec::{self, EntryHeader};
use crate::log::time::{Instant, timeout};
use crate::log::types::{LogId, TypeConfig, Vote};
use crate::transport::{CallError, call};

/// How long a new commit position waits for entries to travel with. No proposer waits for it: it
/// only lets the follower apply.
const COMMIT_LINGER: Duration = Duration::from_millis(3);

type AppendRequest = AppendEntriesRequest<TypeConfig>;
type AppendResult = Result<openraft::raft::AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// The header of an append message; the payloads of its entries follow.
#[derive(Serialize, Deserialize)]
struct AppendHeader {
    vote: Vote,
    prev: Option<LogId>,
    commit: Option<LogId>,
    entries: Vec<EntryHeader>,
}

/// When each message that has no result yet was sent, oldest first.
type Pending = Arc<Mutex<VecDeque<Instant>>>;

/// An open stream on which every message has had its result.
pub(super) struct IdleStream {
    requests: mpsc::Sender<AppendRequest>,
    /// Never locked: it only makes the peer `Sync`.
    results: tokio::sync::Mutex<BoxStream<'static, AppendResult>>,
}

impl NetStreamAppend<TypeConfig> for RaftPeer {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendRequest> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // Raft holds the first message back after a failure: so wait for it, then connect.
            let Some(first) = input.next().await else { return Ok(stream::empty().boxed()) };
            let is_heartbeat = first.entries.is_empty() && input.size_hint().1 == Some(0);
            if is_heartbeat {
                return Ok(stream::iter(self.heartbeat(first, &option).await).boxed());
            }
            self.open(first, piggyback_commits(input), &option).await
        })
    }
}

impl RaftPeer {
    /// Reuses the last heartbeat's stream. A cancelled call drops it, so that a late result is never
    /// taken for that of a later heartbeat.
    async fn heartbeat(
        &mut self,
        request: AppendRequest,
        option: &RPCOption,
    ) -> Option<AppendResult> {
        if let Some(idle) = self.idle_stream.take()
            && idle.requests.try_send(request.clone()).is_ok()
            && let Some(Ok(result)) = self.await_result(idle).await
        {
            return Some(Ok(result));
        }
        let (requests, later) = mpsc::channel(1);
        match self.open(request, ReceiverStream::new(later), option).await {
            Ok(results) => {
                self.await_result(IdleStream { requests, results: results.into() }).await
            }
            Err(error) => Some(Err(error)),
        }
    }

    async fn await_result(&mut self, mut stream: IdleStream) -> Option<AppendResult> {
        let result = stream.results.get_mut().next().await?;
        self.idle_stream = matches!(result, Ok(Ok(_))).then_some(stream);
        Some(result)
    }

    /// The results end with the first failure.
    async fn open(
        &self,
        first: AppendRequest,
        later: impl Stream<Item = AppendRequest> + Send + 'static,
        option: &RPCOption,
    ) -> Result<BoxStream<'static, AppendResult>, RPCError<TypeConfig>> {
        let pending = Pending::default();
        let sent = pending.clone();
        let messages = stream::iter([first]).chain(later).map(move |request| {
            sent.lock().push_back(Instant::now());
            encode_append(&request)
        });
        let (target, path) = (self.target(), self.peers.history.path("append"));
        let open = call(&*self.peers.carrier, &target, &path, Body::from_stream(messages));
        // The first use may have to connect, which a heartbeat's time is too short for.
        let wait = option.hard_ttl().max(self.time_limit());
        let opened = within(wait, open).await;
        self.peers.note(self.node, &target.address, opened.as_ref().err());
        let response = opened.map_err(rpc_error)?;
        let state = Some((frames(response.into_body()), pending, self.time_limit()));
        let results = stream::unfold(state, |state| async {
            let (mut frames, pending, time_limit) = state?;
            let result = next_result(&mut frames, &pending, time_limit).await?;
            let go_on = matches!(result, Ok(Ok(_)));
            Some((result, go_on.then_some((frames, pending, time_limit))))
        });
        Ok(results.boxed())
    }

    /// How long a message of a stream may wait for its result. Above the time of an fsync on a busy
    /// disk, and above the lease, so that it ends only dead streams.
    fn time_limit(&self) -> Duration {
        self.peers.timing.election_max * 4
    }
}

/// Drops a message without entries if the next one comes soon and says the same or more. That halves
/// the messages for writes in a row. Raft matches results by log position, not by their number.
fn piggyback_commits(
    input: impl Stream<Item = AppendRequest> + Unpin,
) -> impl Stream<Item = AppendRequest> {
    stream::unfold(input.peekable(), |mut input| async {
        let mut request = input.next().await?;
        if request.entries.is_empty() {
            let (vote, prev) = (request.vote, request.prev_log_id);
            let next = Pin::new(&mut input)
                .next_if(move |next| next.vote == vote && next.prev_log_id == prev);
            request = timeout(COMMIT_LINGER, next).await.ok().flatten().unwrap_or(request);
        }
        Some((request, input))
    })
}

async fn next_result(
    frames: &mut (impl Stream<Item = io::Result<BytesMut>> + Unpin),
    pending: &Pending,
    time_limit: Duration,
) -> Option<AppendResult> {
    loop {
        match timeout(time_limit, frames.next()).await {
            Ok(Some(Ok(frame))) => {
                pending.lock().pop_front();
                let result = serde_json::from_slice::<StreamAppendResult<TypeConfig>>(&frame);
                let result = result.map(|result| result.map_err(Into::into));
                return Some(result.map_err(|e| rpc_error(CallError::broken(&e))));
            }
            Ok(Some(Err(e))) => return Some(Err(rpc_error(CallError::broken(&e)))),
            Ok(None) => return None,
            Err(_) => {
                let oldest = pending.lock().front().map(Instant::elapsed);
                if let Some(waited) = oldest.filter(|waited| *waited >= time_limit) {
                    return Some(Err(rpc_error(CallError::Timeout { waited })));
                }
            }
        }
    }
}

fn encode_append(request: &AppendRequest) -> io::Result<Bytes> {
    let header = AppendHeader {
        vote: request.vote,
        prev: request.prev_log_id,
        commit: request.leader_commit,
        entries: request.entries.iter().map(EntryHeader::of).collect(),
    };
    let header = codec::with_header(&header)?;
    let payloads: usize = request.entries.iter().map(|e| codec::payload(e).len()).sum();
    let mut bytes = BytesMut::with_capacity(4 + header.len() + payloads);
    bytes.put_u32(u32::try_from(header.len() + payloads).map_err(io::Error::other)?);
    bytes.put_slice(&header);
    for entry in &request.entries {
        bytes.put_slice(codec::payload(entry));
    }
    Ok(bytes.freeze())
}

/// The append message of such a frame.
pub(in crate::log) fn decode_append(frame: BytesMut) -> io::Result<AppendRequest> {
    let mut rest = frame.freeze();
    let header: AppendHeader = codec::header(&mut rest)?;
    let entries = header.entries.into_iter().map(|entry| entry.entry(&mut rest));
    Ok(AppendEntriesRequest {
        vote: header.vote,
        prev_log_id: header.prev,
        leader_commit: header.commit,
        entries: entries.collect::<io::Result<_>>()?,
    })
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;

    use super::*;
    use crate::log::time::simulate;
    use crate::log::types::{CommittedLeader, Entry, Voter};

    fn request((prev, entries, commit): (u64, u64, u64)) -> AppendRequest {
        let leader_id = CommittedLeader { term: 1, node_id: Voter::default() };
        let id = |index| LogId { leader_id, index };
        let entry = |n| Entry { log_id: id(prev + n), payload: EntryPayload::Blank };
        AppendRequest {
            vote: Vote { leader_id, committed: true },
            prev_log_id: Some(id(prev)),
            entries: (1..=entries).map(entry).collect(),
            leader_commit: Some(id(commit)),
        }
    }

    #[test]
    fn a_commit_travels_with_the_next_entries_or_alone_after_a_moment() {
        simulate(async {
            let input = [(1, 1, 1), (2, 0, 2), (2, 3, 2), (5, 0, 5)].map(request);
            let began = Instant::now();
            let sent = piggyback_commits(stream::iter(input).chain(stream::pending()));
            let sent =
                sent.map(|request| (request.entries.len(), began.elapsed() >= COMMIT_LINGER));
            assert_eq!(sent.take(3).collect::<Vec<_>>().await, [(1, false), (3, false), (0, true)]);
        });
    }
}
