//! Keeps a manager with a new log from standing for election until it has caught up.
//!
//! A former manager returns with an empty log and its old id. It then replays its own past, in
//! which it may have been the only voter; acting on that, it would elect itself and lead a cluster
//! of one. So it first gets the leader's commit index, which is past its last removal. A marker
//! file records across restarts that it has not caught up. Until then the leader does not make it a
//! voter, so that the voters can always elect.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};

use super::state_machine::StateMachine;
use super::time::sleep;
use super::{Log, LogInner};

/// The marker file, in the manager's directory.
const FILE: &str = "catching-up";

/// Whether this manager has yet to catch up for the first time.
pub(super) struct CatchUp {
    folder: PathBuf,
    admitted: AtomicBool,
}

impl CatchUp {
    pub(super) fn in_folder(folder: &Path, log_is_new: bool) -> io::Result<CatchUp> {
        let file = folder.join(FILE);
        if log_is_new {
            File::create(&file)?.sync_all()?;
            File::open(folder)?.sync_all()?;
        }
        Ok(CatchUp { folder: folder.to_owned(), admitted: AtomicBool::new(!file.try_exists()?) })
    }

    /// Removes the file.
    pub(super) fn forget(folder: &Path) {
        let file = folder.join(FILE);
        // Durably: a learner does not vote, and a power failure must not turn a voter into one.
        let removed = std::fs::remove_file(&file)
            .and_then(|()| File::open(folder).and_then(|f| f.sync_all()));
        if let Err(error) = removed
            && error.kind() != io::ErrorKind::NotFound
        {
            // It only catches up once more after the next start.
            tracing::warn!(file = %file.display(), %error, "cannot be removed");
        }
    }
}

impl<M: StateMachine> LogInner<M> {
    /// Lets this manager stand for elections, if it was a learner.
    pub(super) fn admit(&self) {
        if !self.is_admitted() {
            CatchUp::forget(&self.catch_up.folder);
            self.catch_up.admitted.store(true, Ordering::Relaxed);
            self.allow_elections();
        }
    }

    /// Whether it may stand for elections.
    pub(super) fn is_admitted(&self) -> bool {
        self.catch_up.admitted.load(Ordering::Relaxed)
    }
}

/// Admits a learner once its log reaches the commit index read after it joined.
pub(super) async fn catch_up<M: StateMachine>(log: Weak<LogInner<M>>) {
    while let Some(log) = log.upgrade().map(Log) {
        let pause = log.0.timing.election_max;
        if log.read().await.is_ok() {
            tracing::info!("caught up; this manager may vote and be elected from now on");
            log.0.admit();
            return;
        }
        drop(log);
        sleep(pause).await;
    }
}
