//! The stored logs of one host's tasks. Every call blocks.
//!
//! There is no index: the names and times of the files say all, so nothing can disagree after a crash.
//! Read `segment` for the files, then `writer`, `retention`, `filter` and `search`.

mod filter;
mod retention;
mod search;
mod segment;
#[cfg(test)]
mod tests;
mod writer;

pub use retention::Retention;
pub use segment::{LogSource, LogStore};
pub use writer::{Line, TaskWriter};
