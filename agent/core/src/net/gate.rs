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

/// Where the gate is mounted in a container: in place of the engine's own init.
pub const PATH: &str = "/sbin/docker-init";

/// Where a standalone container has the directory with [`ADDRESSES_FILE`].
pub const ATTACHED_DIRECTORY: &str = "/.swarmctl-attached";

/// The host's reserved addresses, one on each line. A container keeps its gate when it is
/// disconnected, and must not wait unless it has one of them.
pub const ADDRESSES_FILE: &str = "addresses";

/// Whether the first process of a gated container has started the program, by its `comm` and
/// `cmdline` in `/proc`. Before that its name is runc's, and then the file name of [`PATH`].
#[must_use]
pub fn has_started(comm: &[u8], cmdline: &[u8]) -> bool {
    let program = cmdline.split(|byte| *byte == 0).next().unwrap_or_default();
    match comm.trim_ascii_end() {
        // Some images run an init of their own under this name, `docker:dind` for one.
        b"docker-init" => !program.is_empty() && program != PATH.as_bytes(),
        name => !name.starts_with(b"runc:"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_runc_and_the_gate_have_not_started_the_program() {
        assert!(has_started(b"web\n", b"web\0"));
        assert!(has_started(INIT_NAME.to_bytes(), b"/sbin/docker-init\0--\0web\0"));
        assert!(has_started(b"docker-init\n", b"docker-init\0--\0dockerd\0"));
        assert!(!has_started(b"docker-init\n", b"/sbin/docker-init\0--\0docker-init\0"));
        assert!(!has_started(b"docker-init\n", b""), "a zombie");
        assert!(!has_started(b"runc:[2:INIT]\n", b"runc\0init\0"));
    }
}
