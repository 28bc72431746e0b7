//! The leader compares the managers' states by digest, and gives its own to one that differs.
//!
//! Nothing of this is in the log, so it works at every feature level. [`replica`] is the other side,
//! and [`archive`] keeps what is replaced.

mod archive;
mod replica;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use futures_util::future::{join, join_all};
use http::StatusCode;
use model::NodeId;
use model::api::{ManagerState, StateComparison};
use orchestrator_core::State;
use orchestrator_core::state::Digester;
use orchestrator_core::upgrade::{self, ManagerStates, ResyncScope};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use transport::backoff::Backoff;

pub use self::archive::Archive;
use crate::log::{Log, Member};
use crate::transport::{CallError, ConnectionClass, ManagerTarget, Pool, call, call_json};

/// The pauses between comparisons: a new leader knows soon, and then asks rarely.
const PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(10));

/// After a slow comparison the pause is this many times as long as it took, up to [`MAX_PAUSE`].
const PAUSE_FACTOR: u32 = 20;
const MAX_PAUSE: Duration = Duration::from_secs(120);

/// States are compared at the next multiple of one of these. Nobody keeps old states, so on a busy
/// log the position must lie ahead by the time that the question travels.
const POSITION_STEPS: [u64; 5] = [1, 1, 16, 256, 1_024];

/// The first digest after a start reads every object.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(20);

/// For a whole state, as for a snapshot.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(600);

/// One manager's part in the comparison.
pub struct Consistency {
    log: Log<State>,
    pool: Arc<Pool>,
    archive: Archive,
    digester: Mutex<Digester>,
    /// Computes the digests, which must not inherit the priority of Raft's threads.
    runtime: Handle,
    /// The last results, while this manager leads.
    known: Mutex<ManagerStates>,
}

/// Why a state was not transferred.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error("it is not a manager")]
    NotManager,
    #[error("it is the leader; restart its agent so that another manager leads, then try again")]
    Leader,
    #[error("it runs an older version; upgrade it first")]
    TooOld,
    #[error("{0}")]
    Failed(String),
}

impl Consistency {
    /// Digests are computed on the current runtime.
    #[must_use]
    pub fn new(log: Log<State>, pool: Arc<Pool>, archive: Archive) -> Arc<Consistency> {
        let (digester, known, runtime) = (Mutex::default(), Mutex::default(), Handle::current());
        Arc::new(Consistency { log, pool, archive, digester, runtime, known })
    }

    /// The results of the last comparison; empty on a follower.
    #[must_use]
    pub fn last(&self) -> ManagerStates {
        self.known.lock().clone()
    }

    /// Compares the states now, after any repair that needs no operator.
    pub async fn compare(self: &Arc<Self>) -> ManagerStates {
        let members = self.log.members();
        let results = join_all(members.iter().map(|member| self.compare_with(member))).await;
        let mut states: ManagerStates = members.iter().map(|m| m.node).zip(results).collect();
        for member in &members {
            self.repair(member, &mut states).await;
        }
        let mut known = self.known.lock();
        for (node, state) in &mut states {
            let before =
                known.remove(node).filter(|it| it.comparison == StateComparison::Different);
            match (state.comparison, before) {
                // Only a comparison clears a difference.
                (StateComparison::Unknown, Some(before)) => *state = before,
                (StateComparison::Different, None) => {
                    tracing::error!(%node, state.position, "a manager's state differs from the leader's");
                }
                _ => {}
            }
        }
        known.clone_from(&states);
        states
    }

    /// Has the manager of `node` save its state and take this one's.
    ///
    /// # Errors
    /// See [`TransferError`]; trying again is safe.
    pub async fn resync(&self, node: NodeId, scope: ResyncScope) -> Result<(), TransferError> {
        if node == self.log.node() {
            return Err(TransferError::Leader);
        }
        let own = self.log.read().await.map_err(failed)?;
        let scope = match scope {
            ResyncScope::Reports => "reports",
            ResyncScope::Everything => "everything",
        };
        let path = format!("{}/{}/{scope}", replica::REPLACE, own.position);
        let bytes = spawn_blocking(move || own.state.to_bytes()).await.map_err(failed)?;
        self.transfer(node, &path, bytes.into()).await.map(drop)
    }

    /// The newest state that the manager of `node` gave up.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn replaced(self: &Arc<Self>, node: NodeId) -> Result<State, TransferError> {
        let bytes = if node == self.log.node() {
            self.clone().archived().await.map_err(failed)?
        } else {
            self.transfer(node, replica::REPLACED, Body::empty()).await?
        };
        spawn_blocking(move || State::from_bytes(&bytes)).await.map_err(failed)?.map_err(failed)
    }

    pub(crate) fn end_term(&self) {
        self.known.lock().clear();
    }

    /// Compares the states until it is dropped.
    pub(crate) async fn lead(self: &Arc<Self>) {
        let (mut pauses, mut took) = (PAUSES, Duration::ZERO);
        loop {
            sleep(pauses.next_delay().max(took * PAUSE_FACTOR).min(MAX_PAUSE)).await;
            let began = Instant::now();
            self.compare().await;
            took = began.elapsed();
        }
    }

    async fn repair(self: &Arc<Self>, member: &Member, states: &mut ManagerStates) {
        let scope = upgrade::automatic_resync(&self.log.state().state, states);
        let differs = states[&member.node].comparison == StateComparison::Different;
        let Some(scope) = scope.filter(|_| differs) else { return };
        match self.resync(member.node, scope).await {
            Ok(()) => drop(states.insert(member.node, self.compare_with(member).await)),
            Err(error) => tracing::warn!(node = %member.node, %error, "a manager keeps its state"),
        }
    }

    async fn compare_with(self: &Arc<Self>, member: &Member) -> ManagerState {
        if member.node == self.log.node() {
            let own = self.clone().describe(self.log.state().position).await;
            return ManagerState { comparison: StateComparison::Equal, ..own };
        }
        let mut theirs = ManagerState::default();
        let is_silent = member.silent_for.is_some_and(|time| time > self.log.timing().propose);
        if is_silent || member.history_mismatch.is_some() {
            return theirs;
        }
        // Raft's connection is open anyway.
        let target = target(member, ConnectionClass::Raft);
        for step in POSITION_STEPS {
            let position = self.log.state().position.next_multiple_of(step);
            let ask =
                timeout(DIGEST_TIMEOUT, call_json(&self.pool, &target, replica::DIGEST, &position));
            let (own, answer) = join(self.clone().describe(position), ask).await;
            theirs = match answer {
                Ok(Ok(answer)) => answer,
                Ok(Err(CallError::Refused { status: StatusCode::NOT_FOUND, .. })) => {
                    return ManagerState { comparison: StateComparison::TooOld, ..theirs };
                }
                Ok(Err(_)) | Err(_) => break,
            };
            if !own.digest.is_empty() && !theirs.digest.is_empty() {
                let is_equal = own.digest == theirs.digest;
                theirs.comparison =
                    if is_equal { StateComparison::Equal } else { StateComparison::Different };
                break;
            }
        }
        theirs
    }

    async fn transfer(
        &self,
        node: NodeId,
        path: &str,
        body: Body,
    ) -> Result<Vec<u8>, TransferError> {
        let member = self.log.members().into_iter().find(|member| member.node == node);
        let target = target(&member.ok_or(TransferError::NotManager)?, ConnectionClass::Api);
        let transfer = async {
            match call(&self.pool, &target, path, body).await {
                Ok(response) => to_bytes(response.into_body(), usize::MAX).await.map_err(failed),
                Err(CallError::Refused { status: StatusCode::NOT_FOUND, .. }) => {
                    Err(TransferError::TooOld)
                }
                Err(CallError::Refused { why, .. }) => Err(TransferError::Failed(why)),
                Err(error) => Err(failed(error)),
            }
        };
        Ok(timeout(TRANSFER_TIMEOUT, transfer).await.map_err(failed)??.into())
    }
}

fn target(member: &Member, class: ConnectionClass) -> ManagerTarget {
    ManagerTarget::new(member.node, &member.address, class)
}

fn failed(error: impl ToString) -> TransferError {
    TransferError::Failed(error.to_string())
}
