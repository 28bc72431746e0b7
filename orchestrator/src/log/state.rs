//! The cluster's state as a [`StateMachine`]: `orchestrator-core` decides what an entry means.

use std::io;

use model::object::Revision;
use model::{FeatureLevel, Timestamp};
use orchestrator_core::{AppliedEntry, Batch, Entry, State};

use super::state_machine::StateMachine;
use super::{CommittedEntry, Log, LogProposeError};

impl Log<State> {
    /// Proposes `batch` at the cluster's feature level. `by` names the client.
    ///
    /// # Errors
    /// Those of [`Log::propose`].
    pub async fn propose_batch(
        &self,
        at: Timestamp,
        by: Option<String>,
        mut batch: Batch,
    ) -> Result<CommittedEntry<AppliedEntry>, LogProposeError> {
        loop {
            let state = self.state().state.clone();
            let level = state.level();
            let spare = (level < FeatureLevel::LATEST).then(|| batch.clone());
            let entry = Entry { by: by.clone(), ..state.entry(at, batch) };
            drop(state);
            let done = self.propose(entry).await?;
            match spare.filter(|_| self.state().state.has_overtaken(level, &done.applied)) {
                Some(spare) => batch = spare,
                None => return Ok(done),
            }
        }
    }
}

impl StateMachine for State {
    type Entry = Entry;
    type Applied = AppliedEntry;

    fn empty(level: FeatureLevel) -> Self {
        State::empty(level)
    }

    fn level(&self) -> FeatureLevel {
        State::level(self)
    }

    fn apply(&mut self, position: u64, entry: Entry) -> AppliedEntry {
        State::apply(self, Revision(position), &entry)
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<()> {
        out.write_all(&self.to_bytes())
    }

    fn load(input: &mut dyn io::Read, level: FeatureLevel) -> io::Result<Self> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes)?;
        State::from_bytes_at(&bytes, level)
            .map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))
    }
}
