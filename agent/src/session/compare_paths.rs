//! Finds out whether a stack would leave anything behind if it mounted another checkout's path.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use model::object::VolumeContent;
use model::wire::agent_call::{OldPath, PathComparison, PathPair};
use tokio::sync::oneshot;
use walkdir::WalkDir;

use crate::inventory::has_content;
use crate::sqlite_files::may_have_journal;

/// A larger tree counts as written, so that the answer comes in time.
const MAX_ENTRIES: usize = 200_000;

/// On a thread of its own: one of the runtime that hangs in a file server would hold up the agent's exit.
pub(super) async fn compare_all(pairs: Vec<PathPair>) -> io::Result<Vec<PathComparison>> {
    let ((sender, receiver), now) = (oneshot::channel(), SystemTime::now());
    let work = move || sender.send(pairs.iter().map(|pair| compare(pair, now)).collect());
    std::thread::Builder::new().name("compare-paths".to_owned()).spawn(work)?;
    receiver.await.map_err(io::Error::other)
}

fn compare(pair: &PathPair, now: SystemTime) -> PathComparison {
    let (old, new) = (Path::new(&pair.old), Path::new(&pair.new));
    let inode = |path: &Path| path.metadata().map(|it| (it.dev(), it.ino())).ok();
    let since = pair.age.and_then(|age| now.checked_sub(Duration::from_millis(age.0)));
    let old = match content(old) {
        VolumeContent::Missing => OldPath::Missing,
        _ if inode(old).is_some_and(|it| Some(it) == inode(new)) => OldPath::Same,
        VolumeContent::Empty => OldPath::Unwritten,
        _ if may_have_journal(old) => OldPath::Written,
        _ if since.is_some_and(|since| is_older(old, since)) => OldPath::Unwritten,
        _ => OldPath::Written,
    };
    let mut timeline = None;
    let _ = crate::generations::update(new, |found| {
        timeline = found.stamp.as_ref().map(|it| it.generation.timeline);
        None
    });
    PathComparison {
        old,
        new: content(new),
        timeline,
        inode: inode(pair.old.as_ref()).map(|it| it.1),
    }
}

fn content(path: &Path) -> VolumeContent {
    match path.metadata().and_then(|it| Ok(!it.is_dir() || has_content(path)?)) {
        Ok(true) => VolumeContent::Data,
        Ok(false) => VolumeContent::Empty,
        Err(error) if error.kind() == ErrorKind::NotFound => VolumeContent::Missing,
        Err(_) => VolumeContent::Unknown,
    }
}

/// Not by the time of the inode, which an entrypoint's `chown` changes.
fn is_older(root: &Path, since: SystemTime) -> bool {
    let Ok(root) = root.canonicalize() else { return false };
    WalkDir::new(root).into_iter().enumerate().all(|(count, entry)| {
        let modified = entry.and_then(|it| it.metadata()).ok().and_then(|it| it.modified().ok());
        count < MAX_ENTRIES && modified.is_some_and(|it| it <= since)
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use model::Millis;

    use super::*;

    #[test]
    fn old_path_is_written_only_if_it_has_changed_since_its_first_use() {
        let home = tempfile::tempdir().expect("a directory");
        let path = |name: &str| home.path().join(name).display().to_string();
        let (hour, later) =
            (Some(Millis::from_secs(3_600)), SystemTime::now() + Duration::from_secs(7_200));
        let old = |old: &str, new: &str, age| {
            compare(&PathPair { old: path(old), new: path(new), age }, later).old
        };
        for name in ["one/sub", "two", "empty"] {
            fs::create_dir_all(path(name)).expect("created");
        }
        let file = fs::File::create(path("one/sub/rows")).expect("created");
        std::os::unix::fs::symlink(path("one"), path("link")).expect("linked");
        assert_eq!(old("gone", "one", None), OldPath::Missing);
        assert_eq!(old("link", "one", None), OldPath::Same);
        assert_eq!(old("empty", "one", None), OldPath::Unwritten);
        assert_eq!(old("one", "two", None), OldPath::Written);
        fs::write(path("wal.db"), "SQLite format 3\0\x10\0\x02").expect("written");
        assert_eq!(old("wal.db", "two", hour), OldPath::Written);
        for (modified, expected) in
            [(SystemTime::now(), OldPath::Unwritten), (later, OldPath::Written)]
        {
            file.set_modified(modified).expect("set");
            for name in ["one", "link", "one/sub/rows"] {
                assert_eq!(old(name, "two", hour), expected, "{name}");
            }
        }
    }
}
