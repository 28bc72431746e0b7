//! Checks the free disk space for the engine and the agent's state.

use std::path::Path;

use nix::sys::statvfs::statvfs;

use super::host::HostFacts;
use super::{Check, Topic};

const TOPIC: Topic = Topic("disk");
const GIB: u64 = 1 << 30;
/// Below this images cannot be pulled, and a manager may soon be unable to write its log.
const MIN_FREE_BYTES: u64 = GIB;
/// The warning threshold in bytes.
const LOW_FREE_BYTES: u64 = 5 * GIB;
/// The minimum number of free inodes.
const MIN_FREE_INODES: u64 = 10_000;

pub(super) fn check(host: &HostFacts) -> Vec<Check> {
    let of_engine = host.engine.as_ref().ok().and_then(|info| info.get("DockerRootDir")?.as_str());
    let of_engine = of_engine.unwrap_or("/var/lib/docker");
    let room = |what: &str, path: &Path| {
        // The directory does not exist before the first start; use its nearest ancestor.
        let there = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        let place = format!("{} ({what})", path.display());
        match statvfs(there) {
            Ok(of) => {
                let files = if of.files() == 0 { u64::MAX } else { of.files_free() };
                judge(&place, of.blocks_available().saturating_mul(of.fragment_size()), files)
            }
            Err(why) => TOPIC.unknown(format!("{place}: {why}")),
        }
    };
    vec![room("engine", Path::new(of_engine)), room("agent and manager", &host.data_dir)]
}

/// `bytes` and `files` are what is left.
fn judge(place: &str, bytes: u64, files: u64) -> Check {
    let cure =
        "docker system df says what takes the room, docker system prune removes what nothing uses";
    let tenths = bytes.saturating_mul(10) / GIB;
    let text = format!("{place} has {}.{} GiB left", tenths / 10, tenths % 10);
    if files < MIN_FREE_INODES {
        TOPIC.problem(format!("{place} has room for {files} files only"), cure)
    } else if bytes < MIN_FREE_BYTES {
        TOPIC.problem(text, cure)
    } else if bytes < LOW_FREE_BYTES {
        TOPIC.warning(text, cure)
    } else {
        TOPIC.ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn little_room_is_a_warning_and_none_a_problem() {
        let with = |bytes, files| judge("/d (engine)", bytes, files);
        assert_eq!(with(20 * GIB, u64::MAX).state, CheckState::Ok);
        assert_eq!(with(20 * GIB, 12).state, CheckState::Problem);
        assert_eq!(with(GIB / 2, u64::MAX).state, CheckState::Problem);
        let little = with(2 * GIB + GIB / 2, u64::MAX);
        assert_eq!(
            (little.state, &*little.text),
            (CheckState::Warning, "/d (engine) has 2.5 GiB left")
        );
    }
}
