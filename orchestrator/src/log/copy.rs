//! Takes a crash-consistent copy of the log and its snapshots while the manager is writing.
//!
//! Snapshots are opened first, then the log is read in one transaction. Entries purged by then must
//! be in one of them; if not, a newer snapshot was taken in between, and the copy is retried.

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::Path;

use super::state_machine::StateMachine;
use super::{Log, SNAPSHOTS};

/// Files of a manager's folder, by their paths in it, each at its beginning.
pub(crate) type Files = Vec<(String, File)>;

/// Snapshots are thousands of entries apart, so one retry is enough unless they are lost.
const MAX_ATTEMPTS: u32 = 10;

impl<M: StateMachine> Log<M> {
    /// Copies what is in `folder`, where it needs as much room as the log has. Blocking.
    ///
    /// # Errors
    /// Those of the file system, and when the log has been closed.
    pub(crate) fn copy(&self, folder: &Path) -> io::Result<Files> {
        for _ in 0..MAX_ATTEMPTS {
            let snapshots = match self.0.snapshots.open_files() {
                // Removed for a newer one before it could be opened.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                snapshots => snapshots?,
            };
            let newest = snapshots.iter().filter_map(|(_, meta, _)| meta.last_log_id).max();
            // Without a name, so that nothing of it stays.
            let mut log = tempfile::tempfile_in(folder)?;
            if !self.0.store.copy_into(log.try_clone()?, |purged| purged <= newest)? {
                continue;
            }
            log.rewind()?;
            let named = |(name, _, file)| (format!("{SNAPSHOTS}/{name}"), file);
            let log = [("log.redb".to_owned(), log)];
            return Ok(snapshots.into_iter().map(named).chain(log).collect());
        }
        Err(io::Error::other("no snapshot covers the purged log entries"))
    }
}
