//! The HTTP reverse proxy of the ingress. hyper and h2 speak the protocols; `model::routing` and
//! `agent_core::http` decide; the data plane provides the sockets.
//!
//! A request passes `server` (TLS, HTTP versions), `exchange` and `forwarding` (its normal form),
//! `router` (the route), `middleware`, `service` (the task, retries) and `pool` (its connection).

mod access_log;
mod basic_auth;
mod body;
mod certificates;
mod client_stream;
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
mod http2;
mod interim;
mod limits;
mod long_polls;
mod middleware;
mod pool;
mod proxy_protocol;
mod request_lines;
mod response_body;
mod router;
mod server;
mod service;
mod shared;
mod sticky;

pub use server::Proxy;
pub use shared::{Dialer, ProxyMetrics};
