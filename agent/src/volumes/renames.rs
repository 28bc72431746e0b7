//! Finds the directories that were renamed into their places during a move. That changes no time of
//! the files inside, which may also have the sizes and times of those that were copied from there.

use std::collections::{BTreeMap, HashMap};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use model::storage::VolumeName;
use walkdir::Metadata;
use walkdir::os::unix::MetadataExt as _;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A move that was cancelled leaves its record behind.
const KEPT_SECONDS: i64 = 24 * 3_600;

/// The last survey of each volume that is moving away. Without it, more files are compared.
#[derive(Clone, Default)]
pub(super) struct SurveyedDirectories(Arc<Mutex<BTreeMap<VolumeName, RenameFinder>>>);

impl SurveyedDirectories {
    pub(super) fn take(&self, name: &VolumeName, at: i64) -> RenameFinder {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, it| at - it.at < KEPT_SECONDS);
        all.remove(name).unwrap_or_default().next(at)
    }

    pub(super) fn put(&self, name: VolumeName, finder: RenameFinder) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(name, finder);
    }
}

/// For one walk, which visits each directory before its entries.
#[derive(Default)]
pub(super) struct RenameFinder {
    at: i64,
    /// By a hash of path and inode: the first survey that has found the directory there.
    earlier: HashMap<u64, i64>,
    found: HashMap<u64, i64>,
    parents: Vec<Directory>,
}

#[derive(Clone, Copy, Default)]
struct Directory {
    is_changed: bool,
    is_renamed: bool,
}

impl RenameFinder {
    fn next(self, at: i64) -> RenameFinder {
        RenameFinder { at, earlier: self.found, ..RenameFinder::default() }
    }

    /// Whether the entry may have come to its path with a directory since then.
    pub(super) fn visit(&mut self, path: &Path, depth: usize, file: &Metadata, since: i64) -> bool {
        self.parents.resize(depth, Directory::default());
        let parent = self.parents.last().copied().unwrap_or_default();
        if file.is_dir() {
            let key = xxh3_64_with_seed(path.as_os_str().as_bytes(), file.ino());
            let first = self.earlier.get(&key).copied();
            self.found.insert(key, first.unwrap_or(self.at));
            // A new entry sets both times, and a rename only one.
            let has_stayed = first.is_some_and(|it| it <= since)
                && (file.ctime(), file.ctime_nsec()) == (file.mtime(), file.mtime_nsec());
            let is_changed = file.ctime() >= since;
            let is_renamed = parent.is_renamed || is_changed && parent.is_changed && !has_stayed;
            self.parents.push(Directory { is_changed, is_renamed });
        }
        parent.is_renamed
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn swapped_directory_is_found_but_none_that_has_only_got_an_entry() -> std::io::Result<()> {
        let root = tempfile::tempdir()?;
        let at = |name: &str| root.path().join(name);
        for name in ["current/deep", "next/deep", "uploads"] {
            fs::create_dir_all(at(name))?;
            fs::write(at(name).join("data"), name)?;
        }
        let renamed = |finder: &mut RenameFinder| {
            let all = walkdir::WalkDir::new(root.path()).sort_by_file_name().into_iter().flatten();
            let found = all.filter(|it| {
                finder.visit(it.path(), it.depth(), &it.metadata().expect("it is there"), 0)
                    && it.file_type().is_file()
            });
            Vec::from_iter(found.map(walkdir::DirEntry::into_path))
        };
        let mut finder = RenameFinder::default();
        assert_eq!(renamed(&mut finder).len(), 3, "no earlier survey rules it out");

        fs::rename(at("current"), at("previous"))?;
        fs::rename(at("next"), at("current"))?;
        fs::remove_dir_all(at("previous"))?;
        for name in ["current", "uploads"] {
            fs::write(at(name).join("new"), "")?;
        }
        assert_eq!(renamed(&mut finder.next(1)), [at("current/deep/data"), at("current/new")]);
        Ok(())
    }
}
