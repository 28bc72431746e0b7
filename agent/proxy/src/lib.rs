//! The HTTP reverse proxy of the ingress. hyper speaks the protocols; `model::routing` and
//! `agent_core::http` decide; the data plane provides the sockets.
//!
//! A request passes `server` (TLS, HTTP versions), `exchange` (normalization, forwarding headers),
//! `router` (the route), `middleware`, `service` (the task, retries) and `pool` (its connection).

mod access_log;
mod basic_auth;
mod body;
mod certificates;
mod event_stream;
mod exchange;
mod forward_auth;
mod middleware;
mod pool;
mod router;
mod server;
mod service;
mod shared;
mod sticky;

pub use server::Proxy;
pub use shared::{Dialer, ProxyMetrics};
