//! The cluster's feature level: the entries that are written at it, and the step to a higher one.

use model::object::Node;
use model::{FeatureLevel, Timestamp};

use super::transaction::Transaction;
use super::{State, acme_secrets, legacy_status};
use crate::command::{AppliedEntry, Batch, CommandError, Entry, Response};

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

    /// The nodes of release 0.1.0, which lack what level 3 added to agents. Entries of level 3
    /// depend on this set, so it does not follow the latest level.
    pub fn old_nodes(&self) -> impl Iterator<Item = &Node> {
        self.index.old_nodes.iter().filter_map(|id| self.node(*id)).map(AsRef::as_ref)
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
        if from < FeatureLevel::V2 {
            self.adopt_manager_addresses();
        }
        self.migrate_service_status(from);
        self.migrate_acme(from);
        if from < FeatureLevel::V3 {
            self.migrate_outcomes();
        }
        self.state.migrate_volumes(from);
        if let Some(cluster) = self.state.cluster.clone() {
            self.put_cluster((*cluster).clone());
        }
        Ok(Response::Done)
    }

    /// Level 1 keeps the address with which a node joined.
    fn adopt_manager_addresses(&mut self) {
        for node in self.state.nodes.clone().values() {
            let reported = &node.description.manager_address;
            if reported.is_some() && *reported != node.manager_address {
                self.put_node(Node { manager_address: reported.clone(), ..(**node).clone() });
            }
        }
    }
}
