//! What the API and background work need from the cluster: reads, proposals, changes, members, streams to nodes.
//!
//! The program implements it over the replicated log and the agents' sessions; tests over a state
//! in memory. A follower forwards its requests to the leader below this trait.

mod error;
pub(crate) mod health;
pub(crate) mod image_transfer;
pub(crate) mod image_volumes;
pub(crate) mod node_call;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use model::NodeId;
use model::object::Revision;
use model::wire::session::StreamRequest;
use orchestrator_core::command::{AppliedEntry, Batch};
pub use orchestrator_core::diagnosis::managers::{LogTrouble, Members, Reachability};
use orchestrator_core::state::State;
use orchestrator_core::upgrade::ManagerStates;

pub(crate) use self::error::error_response;
pub use self::error::{ApiError, ApiResult};
use crate::consistency::TransferError;
pub use crate::sessions::NodeStream;
use crate::sessions::RequestBody;

/// The cluster as the API sees it.
pub trait ClusterApi: Send + Sync + 'static {
    /// The node whose manager this is.
    fn node(&self) -> NodeId;

    /// The state, containing everything acknowledged before this call.
    fn read(&self) -> BoxFuture<'_, Result<Arc<State>, ReadError>>;

    /// The state as far as this manager knows it.
    fn state(&self) -> Arc<State>;

    /// Appends the batch to the log and returns its result. `by` names the client.
    fn propose(
        &self,
        batch: Batch,
        by: Option<String>,
    ) -> BoxFuture<'_, Result<Arc<AppliedEntry>, ProposeError>>;

    /// The state now, and every change after it, without a gap.
    fn watch(&self) -> (Arc<State>, BoxStream<'static, StateChange>);

    /// The managers, as this one sees them.
    fn members(&self) -> Members;

    /// The ready nodes whose routes may be older than `revision`.
    fn lagging_nodes(&self, revision: Revision) -> BoxFuture<'_, Result<Vec<NodeId>, ReadError>>;

    /// Compares the managers' states now.
    fn compare_states(&self) -> BoxFuture<'_, ManagerStates>;

    /// Has a manager save its state and take the leader's.
    fn resync(&self, node: NodeId) -> BoxFuture<'_, Result<(), TransferError>>;

    /// The newest state that a manager gave up for the leader's.
    fn replaced_state(&self, node: NodeId) -> BoxFuture<'_, Result<State, TransferError>>;

    /// Sends a request and its body to a node's engine, and streams the response.
    fn open_stream(
        &self,
        node: NodeId,
        request: StreamRequest,
        body: RequestBody,
    ) -> BoxFuture<'_, Result<NodeStream, StreamError>>;
}

/// An update to the state.
#[derive(Clone, Debug)]
pub enum StateChange {
    /// Entries applied, oldest first, and the state after the last.
    Applied { after: Arc<State>, applied: Vec<Arc<AppliedEntry>> },
    /// Changes were missed: restart from this state.
    Reset(Arc<State>),
}

/// Why a proposal did not take effect, or may not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written. Retry when there is a leader.
    #[error("{NO_LEADER}")]
    NoLeader,
    /// Nothing was written, and retrying will not help.
    #[error("{why}")]
    Refused { why: String },
    /// Possibly written. Read before retrying.
    #[error(
        "no confirmation from the managers after {waited_ms} ms: the change may or may not have been made"
    )]
    Unknown { waited_ms: u64 },
    #[error("the leading manager has stopped ({why}): the change may or may not have been made")]
    Stopped { why: String },
}

/// Why the state cannot be read. Trying again is safe.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("{NO_LEADER}")]
    NoLeader,
}

/// Why a request to a node's engine failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    #[error("the node has no session with the managers")]
    NotConnected,
    #[error("the node did not answer within {waited_ms} ms")]
    Timeout { waited_ms: u64 },
    #[error("the node's stream ended: {why}")]
    Broken { why: String },
}

/// Docker's message.
pub(crate) const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers \
    are online. Make sure more than half of the managers are online.";
