//! The cluster's feature level: the entries that are written at it, and the step to a higher one.

use model::{FeatureLevel, Timestamp};

use super::transaction::Transaction;
use super::{State, acme_secrets, legacy_status};
use crate::command::{Batch, CommandError, Entry, Response};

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

    /// The entry that carries `batch` at the cluster's level, with one command for each of its own.
    #[must_use]
    pub fn entry(&self, at: Timestamp, mut batch: Batch) -> Entry {
        if self.level < FeatureLevel::V3 {
            for command in &mut batch.commands {
                legacy_status::rewrite(self, command);
                acme_secrets::rewrite(self, command);
            }
        }
        Entry { at, by: None, level: Some(self.level), batch }
    }
}

impl Transaction<'_> {
    pub(super) fn raise_level(&mut self, to: FeatureLevel) -> Result<Response, CommandError> {
        if to <= self.state.level {
            return Ok(Response::Done);
        }
        let from = std::mem::replace(&mut self.state.level, to);
        self.migrate_service_status(from);
        self.migrate_acme(from);
        if let Some(cluster) = self.state.cluster.clone() {
            self.put_cluster((*cluster).clone());
        }
        Ok(Response::Done)
    }
}
