//! What the agent and the gate of a container (`agent/init`) agree on.
//!
//! The engine calls a container running as soon as its gate runs. The agent tells from the name of
//! the container's first process whether the service's program has started too.

use std::ffi::CStr;
use std::time::Duration;

/// A data plane that is being replaced or that waits for a busy machine is back long before that.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// The name that a gate which stays as init takes once the program has started.
pub const INIT_NAME: &CStr = c"container-init";

/// Whether the first process of a gated container has this name before the program starts: it is
/// runc's until the gate is executed, and then that of the gate's path in the container.
#[must_use]
pub fn is_waiting(name: &str) -> bool {
    name == "docker-init" || name.starts_with("runc:")
}
