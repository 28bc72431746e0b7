//! What every manager answers about its copy of the state.

use std::io;
use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Path, State as Shared};
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use model::api::ManagerState;
use model::{FeatureLevel, NodeId};
use orchestrator_core::State;
use orchestrator_core::upgrade::ResyncScope;
use tokio::task::spawn_blocking;

use super::Consistency;
use crate::transport::{ManagerPeer, anybody, for_managers};

pub(super) const DIGEST: &str = "/state/digest";
pub(super) const REPLACE: &str = "/state/replace";
pub(super) const REPLACED: &str = "/state/replaced";

type Refusal = (StatusCode, String);

impl Consistency {
    /// The routes that the leader calls. Raft says who leads: a diverged state may lack its node.
    pub fn routes(self: &Arc<Self>) -> Router {
        let replace = post(replace).layer(DefaultBodyLimit::disable());
        let routes = Router::new()
            .route(DIGEST, post(digest))
            .route(&format!("{REPLACE}/{{position}}/{{scope}}"), replace)
            .route(REPLACED, post(replaced));
        for_managers(routes.with_state(self.clone()), anybody())
    }

    /// This manager's state at `position`; without a digest if it has passed it or is behind.
    pub(super) async fn describe(self: Arc<Self>, position: u64) -> ManagerState {
        // A follower learns of a commit with the next heartbeat.
        let state = self.log.state_at(position, self.log.timing().heartbeat * 3).await;
        let runtime = self.runtime.clone();
        let describe = move || {
            let mut digester = self.digester.lock();
            let digest = state.map(|state| format!("{:016x}", digester.digest(&state)));
            ManagerState {
                position,
                digest: digest.unwrap_or_default(),
                supported_level: Some(FeatureLevel::LATEST),
                replaced: self.archive.summary(),
                ..ManagerState::default()
            }
        };
        runtime.spawn_blocking(describe).await.unwrap_or_default()
    }

    pub(super) async fn archived(self: Arc<Self>) -> io::Result<Vec<u8>> {
        spawn_blocking(move || self.archive.state()).await?
    }

    fn check_leader(&self, caller: NodeId) -> Result<(), Refusal> {
        let leads = self.log.leadership().leader.is_some_and(|leader| leader.node == caller);
        if leads && self.log.left_behind().is_none() && self.log.hears_leader() {
            Ok(())
        } else {
            Err(refusal("it does not follow this leader"))
        }
    }
}

async fn digest(
    Shared(this): Shared<Arc<Consistency>>,
    ManagerPeer(peer): ManagerPeer,
    Json(position): Json<u64>,
) -> Result<Json<ManagerState>, Refusal> {
    this.check_leader(peer.node)?;
    Ok(Json(this.describe(position).await))
}

async fn replace(
    Shared(this): Shared<Arc<Consistency>>,
    ManagerPeer(peer): ManagerPeer,
    Path((position, scope)): Path<(u64, ResyncScope)>,
    body: Bytes,
) -> Result<(), Refusal> {
    this.check_leader(peer.node)?;
    let state = spawn_blocking(move || State::from_bytes(&body)).await.map_err(refusal)?;
    let (state, log) = (state.map_err(refusal)?, this.log.clone());
    let keep = move |old: &State, new: &State| this.archive.keep(old, new, scope);
    log.replace_state(position, state, keep).await.map_err(refusal)
}

async fn replaced(
    Shared(this): Shared<Arc<Consistency>>,
    ManagerPeer(peer): ManagerPeer,
) -> Result<Vec<u8>, Refusal> {
    this.check_leader(peer.node)?;
    this.archived().await.map_err(refusal)
}

fn refusal(why: impl ToString) -> Refusal {
    (StatusCode::CONFLICT, why.to_string())
}
