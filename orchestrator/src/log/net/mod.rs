//! Raft's messages to other managers, over the pooled HTTP/2 connections of the transport.
//!
//! The other side is [`super::routes`].

pub(super) mod append;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::{Stream, StreamExt as _};
use http::StatusCode;
use http_body_util::BodyExt as _;
use model::NodeId;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetTransferLeader, NetVote, RPCOption, RaftNetworkFactory,
};
use openraft::raft::{
    SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{BasicNode, OptionalSend};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};
use tokio_util::io::StreamReader;

use super::history::{GREETING, History, LogHandshake};
use super::leadership::Leader;
use super::open::RaftTiming;
use super::snapshot::{Snapshot, SnapshotFile, Snapshots};
use super::time::{blocking, timeout};
use super::types::{SnapshotMeta, TypeConfig, Vote, Voter};
use crate::transport::{
    CallError, Carrier, ConnectionClass, ManagerTarget, call, call_json, read_json,
};

/// Largest frame between managers, bytes. An append message holds several entries.
pub(super) const MAX_FRAME: usize = 256 << 20;

/// Bytes of a snapshot in one frame.
const SNAPSHOT_FRAME: usize = 256 << 10;

/// Creates connections for Raft.
#[derive(Clone)]
pub(super) struct RaftPeers {
    carrier: Arc<dyn Carrier>,
    timing: RaftTiming,
    snapshots: Arc<Snapshots>,
    /// Those that could not be reached when they were last tried.
    unreached: Arc<Mutex<BTreeSet<NodeId>>>,
    /// The latest address of each peer: Raft keeps a [`RaftPeer`] for as long as a leader leads.
    addresses: Arc<Mutex<BTreeMap<NodeId, String>>>,
    /// The recipient of the messages.
    history: Arc<History>,
}

/// One other manager.
pub(super) struct RaftPeer {
    node: NodeId,
    peers: RaftPeers,
    /// The stream of the last heartbeat, if that succeeded.
    idle_stream: Option<append::IdleStream>,
}

/// The first frame of a snapshot transfer. Frames of content follow; an empty one is the last.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotHeader {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
}

/// A request for a vote, in a form that every release reads.
#[derive(Serialize, Deserialize)]
pub(super) struct VoteMessage {
    #[serde(flatten)]
    request: VoteRequest<TypeConfig>,
    /// Managers of 0.1.0 say only that a leader has handed over, not which.
    #[serde(default)]
    leadership_transfer: bool,
}

impl VoteMessage {
    /// `own` is the receiver's vote, which names the leader that it follows.
    pub(super) fn into_request(mut self, own: Vote) -> VoteRequest<TypeConfig> {
        if self.leadership_transfer && own.leader_id.term + 1 == self.request.vote.leader_id.term {
            self.request.leadership_transfer_from.get_or_insert(own);
        }
        self.request
    }
}

/// The answer to the question for a read position.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadPosition {
    pub(super) position: u64,
}

impl RaftPeers {
    pub(super) fn new(
        carrier: Arc<dyn Carrier>,
        timing: RaftTiming,
        snapshots: Arc<Snapshots>,
        history: Arc<History>,
    ) -> RaftPeers {
        let (unreached, addresses) = (Arc::default(), Arc::default());
        RaftPeers { carrier, timing, snapshots, unreached, addresses, history }
    }

    /// Logs when a manager stops or begins to be reachable; between the two, nothing.
    fn note(&self, node: NodeId, address: &str, failed: Option<&CallError>) {
        let Some(error) = failed else {
            self.history.note_accepted(node);
            if self.unreached.lock().remove(&node) {
                tracing::info!(%node, address, "a manager is reachable again");
            }
            return;
        };
        if let CallError::Refused { .. } = error {
            self.history.note_refused(Leader { node, address: address.to_owned() });
        }
        if self.unreached.lock().insert(node) {
            tracing::warn!(%node, address, %error, "a manager is unreachable");
        }
    }

    /// A manager is reached at this address from now on.
    pub(super) fn moved(&self, node: NodeId, address: &str) {
        self.addresses.lock().insert(node, address.to_owned());
    }

    /// Exchanges log summaries with a manager of any history. `None` if it runs the first release.
    pub(super) async fn exchange_handshake(
        &self,
        manager: &Leader,
        handshake: &LogHandshake,
        wait: Duration,
    ) -> Result<Option<LogHandshake>, CallError> {
        match within(wait, call_json(&*self.carrier, &api_of(manager), GREETING, handshake)).await {
            Ok(answer) => Ok(Some(answer)),
            Err(CallError::Refused { status: StatusCode::NOT_FOUND, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The read position of `leader`, confirmed by its quorum.
    pub(super) async fn read_position(&self, leader: &Leader) -> Option<u64> {
        let wait = self.timing.lease_wait() * 2;
        let answer = self.ask(api_of(leader), "read-position", &(), wait).await;
        answer.ok().map(|ReadPosition { position }| position)
    }

    /// Queries whether a manager may stand for election.
    pub(super) async fn is_admitted(&self, node: NodeId, address: &str) -> bool {
        let target = ManagerTarget::new(node, address, ConnectionClass::Api);
        self.ask(target, "admitted", &(), self.timing.lease_wait()).await.unwrap_or(false)
    }

    /// Whether the host of `leader` accepts connections for it within `wait`.
    pub(super) async fn accepts_connections(&self, leader: &Leader, wait: Duration) -> bool {
        timeout(wait, self.carrier.is_accepted(&api_of(leader))).await.unwrap_or(false)
    }

    /// Sends `question` as JSON to a manager of this history, and reads the answer as JSON.
    async fn ask<Q: Serialize, A: DeserializeOwned>(
        &self,
        target: ManagerTarget,
        name: &str,
        question: &Q,
        wait: Duration,
    ) -> Result<A, CallError> {
        let path = self.history.path(name);
        let answer = within(wait, call_json(&*self.carrier, &target, &path, question)).await;
        if let (Err(CallError::Refused { .. }), Some(node)) = (&answer, target.node) {
            self.history.note_refused(Leader { node, address: target.address });
        }
        answer
    }
}

/// A manager, on the connection for non-Raft requests.
fn api_of(manager: &Leader) -> ManagerTarget {
    ManagerTarget::new(manager.node, &manager.address, ConnectionClass::Api)
}

async fn within<T>(
    wait: Duration,
    call: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    timeout(wait, call).await.unwrap_or(Err(CallError::Timeout { waited: wait }))
}

impl RaftPeer {
    /// Where it is now. `new_client` has noted an address, and none is ever removed.
    fn target(&self) -> ManagerTarget {
        let addresses = self.peers.addresses.lock();
        ManagerTarget::new(self.node, &addresses[&self.node], ConnectionClass::Raft)
    }
}

impl RaftNetworkFactory<TypeConfig> for RaftPeers {
    type Network = RaftPeer;

    async fn new_client(&mut self, target: Voter, node: &BasicNode) -> RaftPeer {
        self.moved(target.0, &node.addr);
        RaftPeer { node: target.0, peers: self.clone(), idle_stream: None }
    }
}

impl NetBackoff<TypeConfig> for RaftPeer {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for RaftPeer {
    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let leadership_transfer = rpc.leadership_transfer_from.is_some();
        let message = VoteMessage { request: rpc, leadership_transfer };
        self.peers.ask(self.target(), "vote", &message, option.hard_ttl()).await.map_err(rpc_error)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.peers.ask(self.target(), "pre-vote", &rpc, option.hard_ttl()).await.map_err(rpc_error)
    }
}

impl NetTransferLeader<TypeConfig> for RaftPeer {
    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.peers
            .ask(self.target(), "transfer-leader", &rpc, option.hard_ttl())
            .await
            .map_err(rpc_error)
    }
}

impl NetSnapshot<TypeConfig> for RaftPeer {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let header = SnapshotHeader { vote, meta };
        let broken = |e: io::Error| StreamingError::from(rpc_error(CallError::broken(&e)));
        let head = frame(&serde_json::to_vec(&header).map_err(io::Error::from).map_err(broken)?);
        let (pieces, body) = tokio::sync::mpsc::channel::<io::Result<Bytes>>(4);
        let snapshots = self.peers.snapshots.clone();
        tokio::spawn(async move {
            if let Err(e) = read_pieces(&snapshots, &snapshot, &pieces).await {
                // The transfer is cancelled by the receiver's end of the channel, or by this.
                let _ = pieces.send(Err(e)).await;
            }
        });
        let body = futures_util::stream::once(async { Ok(head) })
            .chain(tokio_stream::wrappers::ReceiverStream::new(body));
        let target = self.target();
        let path = self.peers.history.path("snapshot");
        let send = async {
            let body = Body::from_stream(body);
            read_json(call(&*self.peers.carrier, &target, &path, body).await?).await
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = within(option.soft_ttl(), send) => sent.map_err(|e| rpc_error(e).into()),
        }
    }
}

async fn read_pieces(
    snapshots: &Snapshots,
    snapshot: &SnapshotFile,
    pieces: &tokio::sync::mpsc::Sender<io::Result<Bytes>>,
) -> io::Result<()> {
    let mut reader = snapshots.reader(&snapshot.path)?;
    loop {
        let read = blocking(move || {
            let mut buffer = vec![0; SNAPSHOT_FRAME];
            let length = reader.read(&mut buffer)?;
            Ok::<_, io::Error>((frame(&buffer[..length]), length, reader))
        });
        let (piece, length);
        (piece, length, reader) = read.await??;
        let gone = |_| io::Error::other("the transfer was cancelled");
        pieces.send(Ok(piece)).await.map_err(gone)?;
        if length == 0 {
            return Ok(());
        }
    }
}

/// `content` with its length before it.
pub(super) fn frame(content: &[u8]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(4 + content.len());
    bytes.put_u32(u32::try_from(content.len()).unwrap_or(u32::MAX));
    bytes.put_slice(content);
    bytes.freeze()
}

/// The frames of a body.
pub(super) fn frames<B>(
    body: B,
) -> impl Stream<Item = io::Result<BytesMut>> + Unpin + Send + 'static
where
    B: hyper::body::Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let bytes = body.into_data_stream().map(|data| data.map_err(io::Error::other));
    let codec = LengthDelimitedCodec::builder().max_frame_length(MAX_FRAME).new_codec();
    FramedRead::new(StreamReader::new(bytes), codec)
}

fn rpc_error(error: CallError) -> RPCError<TypeConfig> {
    match &error {
        // Raft tries again after a while, not at once.
        CallError::Unreachable { .. } | CallError::Refused { .. } => {
            RPCError::Unreachable(Unreachable::new(&error))
        }
        CallError::Broken { .. } | CallError::Timeout { .. } => {
            RPCError::Network(NetworkError::new(&error))
        }
    }
}
