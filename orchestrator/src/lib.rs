//! The manager: Raft log and storage, transport, CA, API, agent sessions, the leader's loop.
//!
//! The decision logic is in `orchestrator-core`; this crate does the I/O. Read [`log`] first: every
//! change of the cluster is an entry of it; then [`manager`], which puts log and port together, and
//! [`wiring`], which puts sessions, [`leader`] loop and API on top.

pub mod api;
mod attachments;
mod attempt;
pub mod backend;
mod built_images;
pub mod ca;
pub mod cluster;
pub mod consistency;
pub mod controllers;
mod counters;
pub mod disk;
pub mod enrolment;
pub mod forward;
pub mod history;
mod host;
pub mod leader;
pub mod lock;
pub mod log;
pub mod manager;
pub mod metrics;
mod node_rights;
mod oidc;
pub mod operations;
mod rejoin;
pub mod sessions;
mod site_certificates;
mod term;
mod traces;
pub mod transport;
mod webhook;
pub mod wiring;
