//! Managers with diverged log histories reject each other and determine which one is superseded.
//!
//! Every message of Raft names its history in its path ([`History::path`]), and a manager answers
//! only those of its own ([`refuse_others`]). Managers of the first release know the paths of the
//! first one only, so to them a newer history is "not found", while in a cluster without a forced
//! start they interoperate normally. A rejected manager greets the other side: then both compare
//! their [`Lineage`]s.
//!
//! A superseded log is closed and reopened. It adopts the newer history if that contains all its
//! entries. Otherwise it is held: it does not participate until an operator decides.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use model::{FeatureLevel, NodeId};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::lineage::{Incarnation, Lineage, Relation};
use super::state_machine::StateMachine;
use super::store::Store;
use super::types::{LogId, Vote};
use super::{Leader, Log, LogInner};

/// Under these names the store keeps them.
pub(super) const LINEAGE: &str = "lineage";
pub(super) const REPLACED_BY: &str = "replaced-by";

/// In front of Raft's paths.
const PREFIX: &str = "/raft/";
/// Managers of every history answer here.
pub(crate) const GREETING: &str = "/raft/greeting";

/// This log's history and its relation to the peers'.
pub(super) struct History {
    store: Store,
    lineage: RwLock<Lineage>,
    /// The history that took the place of this one, though it lacks entries that are here.
    held_by: Option<Lineage>,
    /// It has been replaced in this life, and is about to be reopened.
    is_ending: AtomicBool,
    /// Managers that are refused here, or refuse this one.
    mismatches: Mutex<BTreeMap<NodeId, HistoryMismatch>>,
    /// Peers to greet because they rejected a message.
    refused: mpsc::Sender<Leader>,
}

/// Why a manager takes no part in this one's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryMismatch {
    /// Its log is from before a forced start, and has entries that this history lacks.
    LeftBehind,
    /// Its log began apart from this one, or this one is older.
    Foreign,
    /// It is of the first release, which knows of no forced start.
    Outdated,
}

/// The log summary that managers exchange.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LogHandshake {
    pub(super) lineage: Lineage,
    pub(super) last: Option<LogId>,
    /// How far it knows the log to be committed.
    pub(super) committed: Option<LogId>,
    /// The vote by which it leads, if it is the leader.
    pub(super) leads: Option<Vote>,
    /// It takes part in nothing.
    pub(super) held: bool,
    /// The level of its disk. Programs of level 2 do not send it.
    #[serde(default)]
    pub(super) level: Option<FeatureLevel>,
}

impl History {
    /// Loads the history of the log in `store`, and adopts a newer one that contains all its entries.
    pub(super) async fn open(store: &Store) -> io::Result<(Arc<History>, mpsc::Receiver<Leader>)> {
        let mut lineage: Lineage = store.kept(LINEAGE)?.unwrap_or_default();
        let newer: Option<Lineage> = store.kept(REPLACED_BY)?.flatten();
        let held_by = match newer {
            Some(newer) if lineage.relation(store.last(), &newer) == Relation::Continues => {
                store.keep(LINEAGE, &newer).await?;
                tracing::info!(incarnation = %newer.incarnation, "this log continues after a forced start");
                lineage = newer;
                None
            }
            newer => newer.filter(|newer| newer.replaces(lineage.incarnation)),
        };
        if held_by.is_some() {
            tracing::error!("{LEFT_BEHIND}");
        }
        // Safe to drop: the next rejection triggers another greeting.
        let (refused, waiting) = mpsc::channel(8);
        let history = History {
            store: store.clone(),
            lineage: RwLock::new(lineage),
            held_by,
            is_ending: AtomicBool::new(false),
            mismatches: Mutex::default(),
            refused,
        };
        Ok((Arc::new(history), waiting))
    }

    pub(super) fn lineage(&self) -> Lineage {
        self.lineage.read().clone()
    }

    pub(super) fn held_by(&self) -> Option<&Lineage> {
        self.held_by.as_ref()
    }

    /// The summary of this log, without what only a running Raft knows.
    pub(super) fn handshake(&self) -> LogHandshake {
        LogHandshake {
            lineage: self.lineage(),
            last: self.store.last(),
            held: self.held_by.is_some(),
            level: Some(self.store.level()),
            ..LogHandshake::default()
        }
    }

    /// The path of the route `name` in this history.
    pub(super) fn path(&self, name: &str) -> String {
        match self.lineage().incarnation {
            first if first == Incarnation::default() => format!("{PREFIX}{name}"),
            later => format!("{PREFIX}{later}/{name}"),
        }
    }

    /// Why a manager takes no part, if that is so.
    pub(super) fn history_mismatch(&self, node: NodeId) -> Option<HistoryMismatch> {
        self.mismatches.lock().get(&node).copied()
    }

    /// A manager has taken a message of this history.
    pub(super) fn note_accepted(&self, node: NodeId) {
        self.mismatches.lock().remove(&node);
    }

    /// A manager has refused a message.
    pub(super) fn note_refused(&self, manager: Leader) {
        // Full: others are being greeted, and it will refuse again.
        let _ = self.refused.try_send(manager);
    }

    /// Compares this log with another manager's. True when this one is to be reopened.
    async fn compare(&self, other: &Lineage) -> io::Result<bool> {
        let own = self.lineage();
        let relation = own.relation(self.store.last(), other);
        if !matches!(relation, Relation::Continues | Relation::Diverged) {
            return Ok(false);
        }
        if self.store.is_new() {
            // No entries can be in flight to this manager.
            self.store.keep(LINEAGE, other).await?;
            *self.lineage.write() = other.clone();
            return Ok(false);
        }
        let is_known = self.held_by.as_ref().is_some_and(|by| by.incarnation == other.incarnation);
        if is_known || self.is_ending.swap(true, Ordering::Relaxed) {
            return Ok(false);
        }
        self.store.keep(REPLACED_BY, other).await?;
        Ok(true)
    }
}

/// The message for clients of a held manager.
pub(super) const LEFT_BEHIND: &str = "This host's manager is not part of the cluster any more: another manager was \
    made the only one (init --force-new-cluster), without changes that are written \
    here. Either have it rejoin, without those changes: on a manager of the \
    cluster, `swarmctl node demote NAME`, then `swarmctl node promote NAME`. Or \
    continue with this host's state, without what the cluster wrote since: on this \
    host, `swarmctl init --force-new-cluster`";

impl<M: StateMachine> LogInner<M> {
    /// The summary of this log for peers.
    pub(super) fn handshake(&self) -> LogHandshake {
        let metrics = self.metrics.borrow();
        LogHandshake {
            committed: metrics.cluster_committed.max(metrics.last_applied),
            leads: metrics.state.is_leader().then_some(metrics.vote),
            ..self.history.handshake()
        }
    }

    /// Handles a peer's greeting or its reply. Only a manager known to this log can supersede it; a
    /// removed one cannot.
    pub(super) async fn meet(self: &Arc<Self>, node: NodeId, handshake: &LogHandshake) {
        let known = self.metrics.borrow().membership_config.nodes().any(|(id, _)| id.0 == node);
        if !known && !self.store.is_new() {
            return;
        }
        match self.history.compare(&handshake.lineage).await {
            Ok(false) => {}
            Ok(true) => {
                tracing::warn!(
                    by = %node,
                    "another manager was made the only one of the cluster (init --force-new-cluster); this one's log is closed and reopened"
                );
                let ending = self.clone();
                // The caller still gets its response.
                tokio::spawn(async move { ending.raft.shutdown().await });
            }
            Err(error) => {
                tracing::error!(%error, "cannot record that this log was superseded")
            }
        }
    }

    /// Greets a manager that refuses this one's messages, and remembers why it does.
    async fn exchange_handshake(self: &Arc<Self>, manager: &Leader) {
        let (own, wait) = (self.handshake(), self.timing.lease_wait());
        let history_mismatch = match self.peers.exchange_handshake(manager, &own, wait).await {
            Err(_) => return,
            Ok(None) => HistoryMismatch::Outdated,
            Ok(Some(answer)) => {
                self.meet(manager.node, &answer).await;
                let own = self.history.lineage();
                match answer.lineage.relation(answer.last, &own) {
                    Relation::Same | Relation::Continues => return,
                    Relation::Diverged => HistoryMismatch::LeftBehind,
                    Relation::Foreign => HistoryMismatch::Foreign,
                }
            }
        };
        let before = self.history.mismatches.lock().insert(manager.node, history_mismatch);
        if before != Some(history_mismatch) {
            tracing::warn!(node = %manager.node, address = manager.address, ?history_mismatch, "a manager has a different log history");
        }
    }
}

/// Greets those who refuse, one after the other, for as long as the log lives.
pub(super) async fn greet_refusing<M: StateMachine>(
    log: Weak<LogInner<M>>,
    mut refused: mpsc::Receiver<Leader>,
) {
    while let Some(manager) = refused.recv().await {
        let Some(inner) = log.upgrade() else { return };
        inner.exchange_handshake(&manager).await;
    }
}

/// Admits only requests from managers with this log's history.
pub(super) async fn refuse_others<M: StateMachine>(
    State(log): State<Log<M>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path();
    let own = log.0.history.lineage();
    let named = path.strip_prefix(PREFIX).and_then(|rest| rest.split_once('/'));
    let theirs = named.map_or(Some(Incarnation::default()), |(incarnation, _)| {
        u64::from_str_radix(incarnation, 16).ok().map(Incarnation)
    });
    let why = if path == GREETING {
        return next.run(request).await;
    } else if log.0.history.held_by.is_some() {
        LEFT_BEHIND
    } else if theirs == Some(own.incarnation) {
        return next.run(request).await;
    } else if theirs.is_some_and(|theirs| own.replaces(theirs)) {
        "the cluster continued without this manager (init --force-new-cluster), which has to rejoin"
    } else {
        "the logs of these two managers have different histories"
    };
    (StatusCode::CONFLICT, why).into_response()
}
