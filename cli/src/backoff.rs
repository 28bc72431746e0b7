//! The pauses between the attempts of a command that keeps running.

use std::time::Duration;

use transport::backoff::Backoff;

pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(8));
