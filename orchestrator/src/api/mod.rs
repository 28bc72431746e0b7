//! The REST API: Docker's swarm part, and what Docker lacks, over the replicated state.
//!
//! Handlers parse a request, call the core and render the result. The core admits every write
//! ([`orchestrator_core::admission`]) and judges the state ([`orchestrator_core::diagnosis`]). What
//! stays here is protocol: Docker's formats and filters, streams, calls to nodes, and the keys and
//! tokens that `swarm` prepares for a command. [`Api::router`] serves paths with and without a
//! version prefix. The agent authenticates clients; `routes::guard` and `caller` authorize them.
//!
//! Read in this order: `routes` (every operation), [`crate::backend`], `middleware` (common
//! request handling), `request` and `filter` (what clients send), `write` (the way to the log),
//! `render` (what clients get), then a file for each kind of object.
//!
//! Deliberately absent: `/_ping`, `/info` and everything that a single engine serves, except
//! [`containers`] of other nodes. The agent's socket serves those and puts [`/_swarm/info`](swarm)
//! into the engine's `/info`.

mod access;
mod access_log;
mod audit;
mod backup;
mod caller;
mod compose_files;
mod container_access;
pub(crate) mod containers;
mod dashboard;
mod diagnosis;
mod digests;
mod encode;
mod event_buffer;
mod events;
mod files;
mod filter;
mod history;
mod impact;
mod ingress_import;
mod login;
mod logs;
mod lookup;
mod middleware;
mod networks;
mod node_storage;
mod nodes;
mod notifications;
mod one_off;
mod operations;
mod page;
mod port_forward;
mod raw_stream;
mod rebalance;
mod render;
mod repositories;
mod request;
mod response;
mod rollouts;
mod routes;
mod services;
mod shell;
mod stacks;
mod swarm;
mod tasks;
mod upgrade;
mod usage;
mod volume_operations;
mod volumes;
mod watch;
mod watch_keyed;
mod write;

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use orchestrator_core::automation::Controllers;
use orchestrator_core::state::State;
use tokio::sync::watch::{Ref, Sender};

pub use crate::backend::ClusterApi;
pub use ingress_import::Forwarding;
pub use response::{ApiError, ApiResult};

use event_buffer::EventBuffer;
use parking_lot::Mutex;
pub(crate) use routes::guard::guarded;
use tokio_util::task::AbortOnDropHandle;

use crate::backend::{image_volumes, node_call};
use crate::history::{HistoryStore, Recorder};

/// The path prefix of requests that another manager forwards to the TLS port.
pub(crate) const FORWARDED_PREFIX: &str = "/api";

/// The API of one manager. Clones share it.
#[derive(Clone)]
pub struct Api(Arc<Inner>);

struct Inner {
    cluster: Arc<dyn ClusterApi>,
    event_buffer: Arc<EventBuffer>,
    recorder: Recorder,
    issuers: crate::oidc::Issuers,
    controllers: Sender<Controllers>,
    /// Feeds the event buffer.
    _feeder: AbortOnDropHandle<()>,
    /// The parsed CA certificates, cached by their PEM: parsing costs more than a request.
    authorities: Mutex<Arc<render::Authorities>>,
}

impl Api {
    /// The API over a cluster. Subscribes to its changes, so it needs a Tokio runtime.
    #[must_use]
    pub fn new(
        cluster: Arc<dyn ClusterApi>,
        history: HistoryStore,
        controllers: Sender<Controllers>,
    ) -> Api {
        let recorder = Recorder::start(&*cluster, history);
        let (event_buffer, feeder) = EventBuffer::follow(&*cluster);
        Api(Arc::new(Inner {
            cluster,
            event_buffer,
            recorder,
            issuers: Default::default(),
            controllers,
            _feeder: feeder,
            authorities: Mutex::default(),
        }))
    }

    /// All routes. On TCP they must be mounted behind authentication.
    pub fn router(&self) -> Router {
        let routes = routes::router()
            .fallback(async || ApiError::no_such_page())
            .method_not_allowed_fallback(async || ApiError::no_such_page())
            .with_state(self.clone());
        middleware::serve(routes)
    }

    fn cluster(&self) -> &dyn ClusterApi {
        &*self.0.cluster
    }

    /// The state, containing everything acknowledged before this call.
    async fn read(&self) -> ApiResult<Arc<State>> {
        Ok(self.0.cluster.read().await?)
    }

    /// What the controllers have measured. They wait while this is held.
    fn controllers(&self) -> Ref<'_, Controllers> {
        self.0.controllers.borrow()
    }

    /// The event buffer, containing everything acknowledged before this call.
    async fn event_buffer(&self) -> ApiResult<&EventBuffer> {
        let state = self.read().await?;
        self.0.event_buffer.has_reached(state.revision().0).await;
        Ok(&self.0.event_buffer)
    }

    /// The authorities that nodes trust, parsed again when they change.
    fn authorities(&self, state: &State) -> Arc<render::Authorities> {
        let Some(cluster) = state.cluster() else { return Arc::default() };
        let mut known = self.0.authorities.lock();
        if !known.are_of(cluster) {
            *known = Arc::new(render::Authorities::of(cluster));
        }
        known.clone()
    }
}

impl FromRequestParts<Api> for Api {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(_: &mut Parts, api: &Api) -> Result<Api, Self::Rejection> {
        Ok(api.clone())
    }
}
