//! The agent's decision logic, without I/O: task steps, network diffs, DNS answers, routing,
//! address selection.

pub mod acceptance;
pub mod address;
pub mod alerts;
pub mod attachments;
pub mod generations;
pub mod http;
pub mod image_gc;
pub mod lease;
pub mod net;
pub mod probes;
pub mod session;
pub mod traffic_history;
pub mod usage;
pub mod worker;
