//! The shared types: ids, quantities, specs, objects, task life cycle, reasons, wire messages.
//!
//! Every other crate uses these types. They do no I/O and make no decisions; they define only text
//! forms, ordering and legal state transitions.
//!
//! Read in this order: [`id`] and [`time`], [`spec`] (what users ask for, in Docker's own JSON),
//! [`object`] (what the cluster keeps), [`lifecycle`] (how a task lives), [`reason`] (why something
//! waits), [`wire`] (the protocol between managers and agents), [`api`] (what clients see),
//! [`api_routes`] (what they may request), [`json`] (how requests are read), [`diff`] (how two of
//! them differ), [`metrics`] (what is measured).

pub mod access;
pub mod anonymous;
pub mod api;
pub mod api_routes;
pub mod archive;
pub mod automation;
mod backoff;
pub mod built_image;
pub mod constraint;
pub mod diff;
pub mod disruption;
pub mod duration;
pub mod encoding;
pub mod exclusive;
pub mod features;
pub mod id;
pub mod json;
pub mod lease;
pub mod legacy_status;
pub mod level;
pub mod lifecycle;
pub mod log_stream;
pub mod metrics;
mod moment;
pub mod object;
pub mod probe;
pub mod reason;
pub mod registry;
mod requests;
pub mod routing;
pub mod spec;
pub mod storage;
pub mod takeover;
pub mod time;
pub mod wait;
pub mod wire;

pub use id::{ClusterId, ConfigId, Id, NetworkId, NodeId, SecretId, ServiceId, TaskId};
pub use level::FeatureLevel;
pub use lifecycle::{Desired, TaskState};
pub use time::{Millis, Timestamp};
