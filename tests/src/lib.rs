//! Support code for tests on real hosts.

pub mod cluster;
pub mod flags;
pub mod generated;
pub mod lab;
pub mod process;
