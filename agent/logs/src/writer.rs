//! Appends one task's lines to its segments.

use std::fs::{DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::PathBuf;
use std::sync::Arc;

use crate::segment::{LogSource, LogStore, MAX_SEGMENT, OPEN, if_found, last_time};

/// A segment of this many bytes is sealed.
const SEGMENT_BYTES: usize = MAX_SEGMENT / 2;
/// Longer lines are split, so that one always fits a response.
const MAX_LINE: usize = 256 << 10;
/// The engine may deliver stdout and stderr this many nanoseconds out of order. More means that the
/// clock was set back.
const MAX_DISORDER: u64 = 1_000_000_000;

/// One line of a container.
#[derive(Clone, Debug)]
pub struct Line {
    /// Since 1970.
    pub nanos: u64,
    pub stderr: bool,
    /// Without its line end.
    pub text: Vec<u8>,
}

/// Writes the log of one task.
#[derive(Debug)]
pub struct TaskWriter {
    store: Arc<LogStore>,
    source: LogSource,
    /// The open segment, and its length.
    open: Option<(PathBuf, usize)>,
    last: u64,
}

impl TaskWriter {
    /// Continues after the task's stored lines. Those later than `now` are from a wrong clock.
    #[must_use]
    pub fn resume(store: Arc<LogStore>, source: LogSource, now: u64) -> TaskWriter {
        let all = store.segments(&store.directory(&source)).unwrap_or_default();
        let own = all.iter().filter(|it| it.task == source.task && it.first <= now);
        let last = own.max_by_key(|it| it.first).map_or(0, |newest| {
            let mut lines = Vec::new();
            newest.read(&mut lines).ok().and_then(|()| last_time(&lines)).unwrap_or(newest.first)
        });
        TaskWriter { store, source, open: None, last: last.min(now) }
    }

    /// The time of the last line; 0 without one.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.last
    }

    /// # Errors
    /// Those of the file system. Some of the lines are then lost; later ones can be written.
    pub fn append(&mut self, lines: &[Line]) -> io::Result<()> {
        let mut buffer = Vec::new();
        for line in lines {
            if line.nanos.saturating_add(MAX_DISORDER) < self.last {
                self.flush(&mut buffer)?;
                self.seal()?;
                self.last = 0;
            }
            let parts = line.text.split(|byte| *byte == b'\n');
            for text in parts.flat_map(|it| it.chunks(MAX_LINE).chain(it.is_empty().then_some(it)))
            {
                let written = self.open.as_ref().map_or(0, |(_, length)| length + buffer.len());
                if written >= SEGMENT_BYTES {
                    self.flush(&mut buffer)?;
                    self.seal()?;
                }
                self.last = line.nanos.max(self.last + 1);
                if self.open.is_none() {
                    let name =
                        format!("{}-{}-{}.{OPEN}", self.last, self.source.task, self.source.slot);
                    self.open = Some((self.store.directory(&self.source).join(name), 0));
                }
                write!(buffer, "{:019}{} ", self.last, if line.stderr { 'e' } else { 'o' })?;
                buffer.extend_from_slice(text);
                buffer.push(b'\n');
            }
        }
        self.flush(&mut buffer)
    }

    /// Compresses the open segment, so that it can expire.
    ///
    /// # Errors
    /// Those of the file system; it then stays open.
    pub fn seal(&mut self) -> io::Result<()> {
        if let Some((path, _)) = &self.open {
            if_found(self.store.seal(path))?;
        }
        self.open = None;
        Ok(())
    }

    /// Opens the file each time, because someone may have removed it to free space.
    fn flush(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        let Some((path, length)) = &mut self.open else { return Ok(()) };
        let names = self.store.lock();
        DirBuilder::new().recursive(true).mode(0o700).create(path.with_file_name(""))?;
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        drop(names);
        let end = file.metadata()?.len();
        file.write_all_at(buffer, end).inspect_err(|_| drop(file.set_len(end)))?;
        *length += buffer.len();
        buffer.clear();
        Ok(())
    }
}
