//! The protocol between managers and agents, over a single TLS port.
//!
//! [`orders`] is the desired state of a node; [`session`] are the frames of the stream that carries
//! orders down and statuses up; [`join`] is how a host joins, [`frame`] how frames are delimited,
//! [`start`] how a manager is run.
//!
//! A frame is a 32-bit big-endian length and that many bytes of JSON, at most [`MAX_FRAME`].
//! Unknown fields are ignored, so that versions can be mixed during an upgrade.

pub mod access_log;
pub mod agent_call;
pub mod attachments;
pub mod frame;
pub mod inventory;
pub mod join;
pub mod logs;
pub mod mesh;
pub mod orders;
pub mod session;
pub mod start;
pub mod traffic;
pub mod volumes;

/// The largest frame, bytes.
pub const MAX_FRAME: usize = 64 << 20;
