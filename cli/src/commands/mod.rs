//! The commands: their API requests and their output.

pub mod backup;
pub mod build;
pub mod ca;
pub mod cluster;
pub mod common;
pub mod completion;
pub mod config;
pub mod context;
pub mod convert;
pub mod dashboard;
pub mod deploy;
#[cfg(target_os = "linux")]
pub mod dev;
#[cfg(not(target_os = "linux"))]
pub use crate::not_linux::dev;
pub mod cp;
pub mod digest;
pub mod edit;
pub mod events;
pub mod exec;
pub mod explain;
pub mod files;
mod history;
pub mod inspect;
pub mod job;
pub mod lock;
pub mod login;
pub mod logs;
pub mod network;
pub mod node;
pub mod plan;
pub mod port_forward;
pub mod rebalance;
pub mod revisions;
pub mod secret;
pub mod service;
pub mod stack;
pub mod stats;
pub mod status;
mod target;
pub mod task;
pub mod top;
pub mod version;
pub mod versions;
pub mod volume;
pub mod watch;
