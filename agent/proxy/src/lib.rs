//! The HTTP reverse proxy of the ingress. hyper speaks the protocols; `model::routing` and
//! `agent_core::http` decide; the data plane provides the sockets.
//!
//! A request passes `server` (TLS, HTTP versions), `exchange` and `forwarding` (its normal form),
//! `router` (the route), `middleware`, `service` (the task, retries) and `pool` (its connection).

mod access_log;
mod basic_auth;
mod body;
mod certificates;
mod compression;
mod continuation;
mod cors;
mod early_response;
mod error_pages;
mod event_stream;
mod exchange;
mod forward_auth;
mod forwarding;
mod headers;
mod limits;
mod middleware;
mod pool;
mod proxy_protocol;
mod router;
mod server;
mod service;
mod shared;
mod sticky;

pub use server::Proxy;
pub use shared::{Dialer, ProxyMetrics};
