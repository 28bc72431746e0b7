//! The states that this manager gave up for the leader's, encrypted as its log is.
//!
//! Each is a directory named by its revision, which stays until an operator removes it.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::api::ReplacedState;
use orchestrator_core::State;
use orchestrator_core::upgrade::ResyncScope;

use crate::host::write_secret;
use crate::log::seal::Seal;

const STATE: &str = "state";
/// The names of the objects that differed. Written last, so it marks a complete directory.
const OBJECTS: &str = "objects";

/// Names that are kept, so that they fit into a reply.
const MAX_NAMES: usize = 1_000;

/// The directory of replaced states. Its functions block.
pub struct Archive {
    pub(crate) directory: PathBuf,
    pub(crate) seal: Arc<Seal>,
}

impl Archive {
    /// Saves `old`, if it differs from `new` in anything that users wrote. Fails if that is beyond
    /// `scope`.
    pub(super) fn keep(&self, old: &State, new: &State, scope: ResyncScope) -> io::Result<()> {
        let objects: Vec<String> = old.differences(new).into_iter().take(MAX_NAMES).collect();
        if objects.is_empty() {
            tracing::info!("taking the leader's state; nothing that users wrote differs");
            return Ok(());
        }
        if scope == ResyncScope::Reports {
            return Err(io::Error::other(format!("it differs in: {}", objects.join(", "))));
        }
        let directory = self.directory.join(format!("{:020}", old.revision().0));
        fs::create_dir_all(&directory)?;
        for (name, content) in [(STATE, old.to_bytes()), (OBJECTS, serde_json::to_vec(&objects)?)] {
            write_secret(&directory.join(name), &self.seal.seal(name.as_bytes(), &content))?;
        }
        for parent in self.directory.ancestors().take(2) {
            fs::File::open(parent)?.sync_all()?;
        }
        tracing::warn!(?objects, saved = %directory.display(), "taking the leader's state");
        Ok(())
    }

    /// The newest replaced state. One that is unreadable is reported without its objects.
    pub(super) fn summary(&self) -> Option<ReplacedState> {
        let directory = self.newest()?;
        let objects = self.read(&directory, OBJECTS).ok();
        let objects =
            objects.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
        Some(ReplacedState { directory: directory.display().to_string(), objects })
    }

    /// The bytes of the newest replaced state.
    pub(super) fn state(&self) -> io::Result<Vec<u8>> {
        let directory =
            self.newest().ok_or_else(|| io::Error::other("it keeps no replaced state"))?;
        self.read(&directory, STATE)
    }

    fn newest(&self) -> Option<PathBuf> {
        let all = fs::read_dir(&self.directory).ok()?.flatten().map(|entry| entry.path());
        all.filter(|directory| directory.join(OBJECTS).exists()).max()
    }

    fn read(&self, directory: &Path, name: &str) -> io::Result<Vec<u8>> {
        self.seal
            .unseal(name.as_bytes(), &fs::read(directory.join(name))?)
            .map_err(io::Error::other)
    }
}
