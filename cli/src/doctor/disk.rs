//! Checks the free disk space for the engine and the agent's state.

use std::path::{Path, PathBuf};

use nix::sys::statvfs::statvfs;

use super::Check;
use super::host::HostFacts;

const NAME: &str = "disk";
const GIB: u64 = 1 << 30;
/// Below this images cannot be pulled, and a manager may soon be unable to write its log.
const MIN_FREE_BYTES: u64 = GIB;
/// The warning threshold in bytes.
const LOW_FREE_BYTES: u64 = 5 * GIB;
/// The minimum number of free inodes.
const MIN_FREE_INODES: u64 = 10_000;

/// The free space in a directory.
#[derive(Debug)]
pub(super) struct FreeSpace {
    pub what: &'static str,
    pub path: PathBuf,
    /// The bytes and inodes available to root, or the error.
    pub free: Result<(u64, u64), String>,
}

pub(super) fn gather(host: &HostFacts) -> Vec<FreeSpace> {
    let of_engine = host.engine.as_ref().ok().and_then(|info| info.get("DockerRootDir")?.as_str());
    let of_engine = of_engine.unwrap_or("/var/lib/docker");
    let room = |what, path: &Path| {
        // The directory does not exist before the first start; use its nearest ancestor.
        let there = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        let free = statvfs(there).map_err(|error| error.to_string()).map(|of| {
            let files = if of.files() == 0 { u64::MAX } else { of.files_free() };
            (of.blocks_available().saturating_mul(of.fragment_size()), files)
        });
        FreeSpace { what, path: path.to_owned(), free }
    };
    vec![room("engine", Path::new(of_engine)), room("agent and manager", &host.data_dir)]
}

pub(super) fn judge(rooms: &[FreeSpace]) -> Vec<Check> {
    let judge_one = |FreeSpace { what, path, free }: &FreeSpace| {
        let path = path.display();
        let (bytes, files) = match free {
            Ok(free) => *free,
            Err(why) => return Check::unknown(NAME, format!("{path} ({what}): {why}")),
        };
        let cure = "docker system df says what takes the room, docker system prune removes what nothing uses";
        let tenths = bytes.saturating_mul(10) / GIB;
        let text = format!("{path} ({what}) has {}.{} GiB left", tenths / 10, tenths % 10);
        if files < MIN_FREE_INODES {
            Check::problem(NAME, format!("{path} ({what}) has room for {files} files only"), cure)
        } else if bytes < MIN_FREE_BYTES {
            Check::problem(NAME, text, cure)
        } else if bytes < LOW_FREE_BYTES {
            Check::warning(NAME, text, cure)
        } else {
            Check::ok(NAME, text)
        }
    };
    rooms.iter().map(judge_one).collect()
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn little_room_is_a_warning_and_none_a_problem() {
        let with = |bytes, files| {
            let path = PathBuf::from("/d");
            let room = FreeSpace { what: "engine", path, free: Ok((bytes, files)) };
            judge(&[room]).remove(0)
        };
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
