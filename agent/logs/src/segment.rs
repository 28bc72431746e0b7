//! The files of the store: `STACK@SERVICE/FIRST-TASK-SLOT.log`, and `.zst` once that is sealed.
//!
//! A line is its time in nanoseconds as 19 digits, `o` or `e` for its stream, a space and its text.
//! Times rise within a file. `FIRST` is the first, and a sealed file's modification time is the last.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use model::TaskId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The bytes of a line before its text.
pub(crate) const PREFIX: usize = 21;
pub(crate) const OPEN: &str = "log";
const SEALED: &str = "zst";
const PARTIAL: &str = "tmp";
/// No segment is larger, so a damaged one cannot take more memory.
pub(crate) const MAX_SEGMENT: usize = 2 << 20;
/// Some file systems keep only seconds.
const TIME_SLACK: Duration = Duration::from_secs(1);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');

/// Whose log it is.
#[derive(Clone, Debug, Default)]
pub struct LogSource {
    /// Empty for none.
    pub stack: String,
    pub service: String,
    /// A number, or the id of a node.
    pub slot: String,
    pub task: TaskId,
}

/// A directory of logs.
#[derive(Debug)]
pub struct LogStore {
    root: PathBuf,
    /// Held while files are listed, created or renamed, so that a listing has each segment once.
    names: Mutex<()>,
}

/// One file.
#[derive(Debug)]
pub(crate) struct Segment {
    pub path: PathBuf,
    pub task: TaskId,
    pub slot: String,
    pub first: u64,
    /// No line is later. `None` while it is written.
    pub last: Option<u64>,
    pub bytes: u64,
}

impl LogStore {
    /// The directory is created with the first line.
    #[must_use]
    pub fn new(root: PathBuf) -> LogStore {
        LogStore { root, names: Mutex::default() }
    }

    /// Seals what an earlier process left open. Call it before the first writer.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn recover(&self) -> io::Result<()> {
        for directory in self.directories()? {
            for segment in self.segments(&directory)?.iter().filter(|it| it.last.is_none()) {
                self.seal(&segment.path)?;
            }
        }
        Ok(())
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ()> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn directory(&self, source: &LogSource) -> PathBuf {
        self.root.join(format!("{}@{}", escape(&source.stack), escape(&source.service)))
    }

    /// One for each service.
    pub(crate) fn directories(&self) -> io::Result<Vec<PathBuf>> {
        let mut found = entries(&self.root)?;
        found.retain(|path| names_of(path).is_some());
        Ok(found)
    }

    pub(crate) fn segments(&self, directory: &Path) -> io::Result<Vec<Segment>> {
        let _names = self.lock();
        Ok(entries(directory)?.into_iter().filter_map(Segment::at).collect())
    }

    /// Compresses an open segment.
    pub(crate) fn seal(&self, path: &Path) -> io::Result<()> {
        let mut lines = fs::read(path)?;
        drop_torn_line(&mut lines);
        let Some(last) = last_time(&lines) else { return fs::remove_file(path) };
        let partial = path.with_extension(PARTIAL);
        let written = File::create(&partial).and_then(|mut file| {
            file.write_all(&zstd::bulk::compress(&lines, zstd::DEFAULT_COMPRESSION_LEVEL)?)?;
            file.set_modified(UNIX_EPOCH + Duration::from_nanos(last))?;
            file.sync_all()
        });
        written.inspect_err(|_| drop(fs::remove_file(&partial)))?;
        let _names = self.lock();
        fs::rename(partial, path.with_extension(SEALED))?;
        fs::remove_file(path)
    }
}

impl Segment {
    fn at(path: PathBuf) -> Option<Segment> {
        let mut parts = path.file_stem()?.to_str()?.splitn(3, '-');
        let (first, task) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let (slot, metadata) = (parts.next()?.to_owned(), path.metadata().ok()?);
        let modified = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        let last = match path.extension()?.to_str()? {
            OPEN => None,
            SEALED => Some((modified + TIME_SLACK).as_nanos().try_into().ok()?),
            _ => return None,
        };
        Some(Segment { path, task, slot, first, last, bytes: metadata.len() })
    }

    /// Puts its whole lines into `lines`. Since the listing it may have been sealed or removed.
    pub fn read(&self, lines: &mut Vec<u8>) -> io::Result<()> {
        lines.clear();
        if self.last.is_none()
            && let Some(bytes) = if_found(fs::read(&self.path))?
        {
            lines.extend(bytes);
        } else if let Some(bytes) = if_found(fs::read(self.path.with_extension(SEALED)))? {
            lines.reserve(MAX_SEGMENT);
            let read = zstd::bulk::Decompressor::new()?.decompress_to_buffer(&bytes, lines);
            read.map_err(|error| {
                io::Error::other(format!("{} is damaged ({error}); remove it", self.path.display()))
            })?;
        }
        drop_torn_line(lines);
        Ok(())
    }
}

/// Any name becomes part of one file name.
pub(crate) fn escape(name: &str) -> String {
    format!("{:.120}", utf8_percent_encode(name, ESCAPED).to_string())
}

/// The escaped names of a directory's stack and service.
pub(crate) fn names_of(directory: &Path) -> Option<(&str, &str)> {
    directory.file_name()?.to_str()?.split_once('@')
}

pub(crate) fn time_of(line: &[u8]) -> Option<u64> {
    str::from_utf8(line.get(..PREFIX - 2)?).ok()?.parse().ok()
}

pub(crate) fn last_time(lines: &[u8]) -> Option<u64> {
    lines.rsplit(|byte| *byte == b'\n').find_map(time_of)
}

fn drop_torn_line(lines: &mut Vec<u8>) {
    lines.truncate(memchr::memrchr(b'\n', lines).map_or(0, |end| end + 1));
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if_found(fs::read_dir(directory))?.into_iter().flatten().map(|it| Ok(it?.path())).collect()
}

pub(crate) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
