//! The server side of Raft's RPCs. The client side is [`super::net`].

use std::io::{self, Write as _};

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use futures_util::StreamExt as _;
use openraft::raft::{StreamAppendError, TransferLeaderRequest, VoteRequest};
use openraft::storage::Snapshot;

use super::history::{GREETING, LogHandshake, refuse_others};
use super::net::append::decode_append;
use super::net::{ReadPosition, SnapshotHeader, VoteMessage, frame, frames};
use super::time::{blocking, sleep_until};
use super::types::TypeConfig;
use super::{Log, StateMachine};
use crate::transport::ManagerPeer;

/// Largest question that is not a stream, bytes.
const MAX_QUESTION: usize = 1 << 20;

impl<M: StateMachine> Log<M> {
    /// The routes that other managers call; to be reachable for managers only.
    pub fn routes(&self) -> Router {
        let of_raft = Router::new()
            .route("/append", post(append::<M>))
            .route("/vote", post(vote::<M>))
            .route("/pre-vote", post(pre_vote::<M>))
            .route("/transfer-leader", post(transfer_leader::<M>))
            .route("/snapshot", post(snapshot::<M>))
            .route("/read-position", post(read_position::<M>))
            .route("/admitted", post(admitted::<M>));
        Router::new()
            .route(GREETING, post(handshake::<M>))
            .nest("/raft", of_raft.clone())
            .nest("/raft/{incarnation}", of_raft)
            .layer(from_fn_with_state(self.clone(), refuse_others::<M>))
            .layer(DefaultBodyLimit::max(MAX_QUESTION))
            .with_state(self.clone())
    }
}

async fn handshake<M: StateMachine>(
    State(log): State<Log<M>>,
    ManagerPeer(peer): ManagerPeer,
    Json(handshake): Json<LogHandshake>,
) -> Json<LogHandshake> {
    let own = log.0.handshake();
    log.0.meet(peer.node, &handshake).await;
    Json(own)
}

async fn append<M: StateMachine>(State(log): State<Log<M>>, request: Request) -> Response {
    let messages = frames(request.into_body()).map(|frame| frame.and_then(decode_append));
    // A message that does not read ends the stream; the leader begins another.
    let heard = log.clone();
    let messages = tokio_stream::StreamExt::map_while(messages, Result::ok)
        .inspect(move |m| heard.0.silence.note_heard(m.vote.leader_id.node_id.0));
    let results = log.0.raft.stream_append(messages).map(|result| {
        let result = result.map_err(io::Error::other)?.map_err(StreamAppendError::from);
        Ok::<_, io::Error>(frame(&serde_json::to_vec(&result)?))
    });
    Response::new(Body::from_stream(results))
}

async fn vote<M: StateMachine>(
    State(log): State<Log<M>>,
    Json(message): Json<VoteMessage>,
) -> Response {
    let request = message.into_request(log.0.metrics.borrow().vote);
    // A lease that was given before a restart is forgotten, and a leader may still read by it.
    sleep_until(log.0.began + log.0.timing.read_lease()).await;
    if let Err(why) = log.0.supports(request.last_log_id).await {
        return (StatusCode::CONFLICT, why).into_response();
    }
    answer(log.0.raft.vote(request).await)
}

async fn pre_vote<M: StateMachine>(
    State(log): State<Log<M>>,
    Json(request): Json<VoteRequest<TypeConfig>>,
) -> Response {
    if let Err(why) = log.0.supports(request.last_log_id).await {
        return (StatusCode::CONFLICT, why).into_response();
    }
    let kept = log.0.keeps_leader_from(request.vote.leader_id.node_id.0);
    let mut answered = log.0.raft.pre_vote(request).await;
    if let Ok(vote) = &mut answered {
        vote.vote_granted &= !kept;
    }
    answer(answered)
}

async fn transfer_leader<M: StateMachine>(
    State(log): State<Log<M>>,
    Json(request): Json<TransferLeaderRequest<TypeConfig>>,
) -> Response {
    if !log.0.may_lead() {
        let why = "this manager has yet to catch up";
        return (StatusCode::CONFLICT, why).into_response();
    }
    answer(log.0.raft.handle_transfer_leader(request).await)
}

async fn read_position<M: StateMachine>(State(log): State<Log<M>>) -> Response {
    answer(log.own_read_position().await.map(|position| ReadPosition { position }))
}

async fn admitted<M: StateMachine>(State(log): State<Log<M>>) -> Json<bool> {
    Json(log.0.is_admitted())
}

async fn snapshot<M: StateMachine>(State(log): State<Log<M>>, request: Request) -> Response {
    answer(receive_snapshot(&log, request).await)
}

/// Streams the snapshot to disk, and installs it when complete.
async fn receive_snapshot<M: StateMachine>(
    log: &Log<M>,
    request: Request,
) -> io::Result<openraft::raft::SnapshotResponse<TypeConfig>> {
    let cut_off = || io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot was cut off");
    let mut frames = frames(request.into_body());
    let head = frames.next().await.ok_or_else(cut_off)??;
    let SnapshotHeader { vote, meta } = serde_json::from_slice(&head)?;
    let mut file = log.0.snapshots.begin(&meta)?;
    loop {
        let content = frames.next().await.ok_or_else(cut_off)??;
        if content.is_empty() {
            break;
        }
        file = blocking(move || file.write_all(&content).map(|()| file)).await??;
    }
    let file = blocking(move || file.finish()).await??;
    let snapshot = Snapshot { meta, snapshot: file };
    log.0.raft.install_full_snapshot(vote, snapshot).await.map_err(io::Error::other)
}

fn answer<T: serde::Serialize, E: std::fmt::Display>(result: Result<T, E>) -> Response {
    match result {
        Ok(answer) => Json(answer).into_response(),
        Err(e) => (StatusCode::SERVICE_UNAVAILABLE, e.to_string()).into_response(),
    }
}
