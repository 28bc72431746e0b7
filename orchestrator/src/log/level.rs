//! The feature level of this manager's disk: where it comes from, and how it rises.
//!
//! Entries of levels 1 and 2 look alike, and each release applied all of its log by its own rules.
//! So they are of the level of the release that last opened the disk, which its format tells.

use std::io;
use std::sync::Weak;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use model::FeatureLevel;
use transport::backoff::Backoff;

use super::history::{GREETING, LogHandshake};
use super::store::Store;
use super::time::{sleep, timeout};
use super::types::LogId;
use super::{LogInner, RaftTiming, StateMachine, StateWatch};
use crate::transport::{CallError, Carrier, ConnectionClass, ManagerTarget, call_json};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// What says the level where the disk cannot.
#[derive(Clone, Debug, Default)]
pub struct LevelSource {
    /// The other managers, `host:port`, which a new log asks. Without any it is at level 3.
    pub peers: Vec<String>,
    /// The operator's word. It has no effect once an upgrade has been finalized.
    pub assumed: Option<FeatureLevel>,
}

/// Gives the disk its level, before any entry is applied.
pub(super) async fn settle(
    store: &Store,
    source: &LevelSource,
    carrier: &dyn Carrier,
    timing: RaftTiming,
) -> io::Result<()> {
    let is_joining = store.is_new() && !source.peers.is_empty();
    let level = match source.assumed {
        Some(level) if !is_joining && store.level() < FeatureLevel::V3 => level,
        _ if store.is_new() => ask_until_answered(&source.peers, carrier, timing).await,
        Some(_) | None => return Ok(()),
    };
    if level > FeatureLevel::LATEST {
        let why = format!("the cluster is at feature level {level}: upgrade this host");
        return Err(io::Error::new(io::ErrorKind::Unsupported, why));
    }
    // Later entries name their level, and the first one gives it to the state. A state that began
    // higher would refuse the whole log of a cluster that began at level 3.
    store.set_level(level.min(FeatureLevel::V3)).await
}

async fn ask_until_answered(
    peers: &[String],
    carrier: &dyn Carrier,
    timing: RaftTiming,
) -> FeatureLevel {
    if peers.is_empty() {
        return FeatureLevel::V3;
    }
    let mut backoff = BACKOFF;
    loop {
        if let Some(level) = ask(peers, carrier, timing).await {
            return level;
        }
        tracing::warn!(?peers, "waiting for another manager to tell the cluster's feature level");
        sleep(backoff.next_delay()).await;
    }
}

/// The leader's level, else the lowest: a manager of level 1 cannot say that it leads.
async fn ask(peers: &[String], carrier: &dyn Carrier, timing: RaftTiming) -> Option<FeatureLevel> {
    let mut answers = FuturesUnordered::new();
    for address in peers {
        let target =
            ManagerTarget { node: None, address: address.clone(), class: ConnectionClass::Api };
        answers.push(timeout(timing.lease_wait(), async move {
            call_json::<LogHandshake>(carrier, &target, GREETING, &LogHandshake::default()).await
        }));
    }
    let mut levels = Vec::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(Ok(peer)) if peer.last.is_some() && !peer.held => {
                let level = peer.level.unwrap_or(FeatureLevel::V2);
                if peer.leads.is_some() {
                    return Some(level);
                }
                levels.push(level);
            }
            Ok(Err(CallError::Refused { status: StatusCode::NOT_FOUND, .. })) => {
                levels.push(FeatureLevel::V1)
            }
            Ok(_) | Err(_) => {}
        }
    }
    levels.into_iter().min()
}

/// Raises the disk's level once the state has reached level 3. If that is interrupted, the next
/// start completes it.
pub(super) async fn follow<M: StateMachine>(log: Weak<LogInner<M>>) {
    let Some(inner) = log.upgrade().filter(|it| it.store.level() < FeatureLevel::V3) else {
        return;
    };
    let publisher = inner.publisher.clone();
    drop(inner);
    let (_, mut changes) = StateWatch::begin(publisher.clone());
    while publisher.current.load().state.level() < FeatureLevel::V3 {
        if changes.next_throttled().await.is_none() {
            return;
        }
    }
    drop(changes);
    let (position, mut backoff) = (publisher.current.load().position, BACKOFF);
    while let Some(inner) = log.upgrade() {
        match raise(&inner, position, backoff.next_delay()).await {
            Ok(true) => return tracing::info!("the upgrade is finalized on this manager"),
            Ok(false) => {}
            Err(error) => return tracing::error!(%error, "cannot record the finalized upgrade"),
        }
    }
}

/// Replaces the log up to `position` with a snapshot, so that no manager replays entries of the
/// earlier levels again. False if that takes longer than `wait`.
async fn raise<M: StateMachine>(
    log: &LogInner<M>,
    position: u64,
    wait: Duration,
) -> io::Result<bool> {
    let covers = move |id: Option<LogId>| id.is_some_and(|id| id.index >= position);
    let wait = log.raft.wait(Some(wait));
    if !covers(log.metrics.borrow().snapshot) {
        log.raft.trigger().snapshot().await.map_err(io::Error::other)?;
    }
    if wait.metrics(|now| covers(now.snapshot), "snapshot").await.is_err() {
        return Ok(false);
    }
    log.raft.trigger().purge_log(position).await.map_err(io::Error::other)?;
    if wait.metrics(|now| covers(now.purged), "purge").await.is_err() {
        return Ok(false);
    }
    log.store.set_level(FeatureLevel::V3).await.map(|()| true)
}
