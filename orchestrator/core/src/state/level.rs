//! The cluster's feature level, and the entries that are written at it.

use model::object::Revision;
use model::{FeatureLevel, Timestamp};

use super::State;
use crate::command::{AppliedEntry, Batch, Entry};
use crate::released::Lower;

impl State {
    /// The state before the first entry of a log whose entries, unless they name a level, are of
    /// this one.
    #[must_use]
    pub fn empty(level: FeatureLevel) -> State {
        State { level, ..State::default() }
    }

    /// The cluster's feature level.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Whether an entry of `level` did nothing, and the level has risen since. Its batch is then to
    /// be proposed again.
    #[must_use]
    pub fn has_overtaken(&self, level: FeatureLevel, applied: &AppliedEntry) -> bool {
        level < self.level && applied.responses.iter().all(Result::is_err)
    }

    /// The entry that carries `batch` at the cluster's level, with one command for each of its own.
    #[must_use]
    pub fn entry(&self, at: Timestamp, mut batch: Batch) -> Entry {
        batch.commands.iter_mut().for_each(|command| command.lower(self));
        Entry { at, by: None, level: Some(self.level), batch }
    }

    /// Applies the batch as the next entry, to try it on a copy of the state.
    pub(crate) fn apply_next(&mut self, at: Timestamp, batch: Batch) -> AppliedEntry {
        self.apply(Revision(self.revision.0 + 1), &self.entry(at, batch))
    }
}
