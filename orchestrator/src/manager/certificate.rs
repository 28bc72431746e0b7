//! Loads the certificate whenever the agent renews it, and reports it to the leader: the rotation
//! of the authority waits until every manager uses its new one.
//!
//! With an invalid certificate nobody can be asked for another, so a manager then issues its own.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use futures_util::StreamExt as _;
use inotify::{EventStream, Inotify, WatchMask};
use model::wire::start::NODE_CERT;
use orchestrator_core::State;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::backoff::Backoff;
use transport::certificate::{Subject, request_for, validity};

use crate::ca::Authority;
use crate::enrolment::{certify, report_trust};
use crate::host::{clock, write_secret};
use crate::log::Log;
use crate::transport::{Identity, Pool};

/// Until the files are loaded and the state records them, and on a host without inotify.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(2));

/// For what inotify misses, such as a replaced directory, and for a clock that is set.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs until it is dropped.
pub(super) async fn follow(
    data_dir: PathBuf,
    identity: watch::Sender<Arc<Identity>>,
    log: Log<State>,
    pool: Arc<Pool>,
) {
    let cert = data_dir.join(NODE_CERT);
    let mut files = DirectoryWatch::new(&cert.with_file_name("."))
        .inspect_err(|error| tracing::warn!(%error, "cannot watch the certificate; polling it"));
    // The inode reveals a replaced file even if the modification time is unchanged.
    let version = || fs::metadata(&cert).ok().map(|m| (m.modified().ok(), m.ino()));
    // None yet: it may have been renewed while this manager waited for its key.
    let (mut seen, mut backoff) = (None, BACKOFF);
    loop {
        let now = version();
        if now != seen {
            match Identity::load(&data_dir) {
                Ok(new) => {
                    if new.pems != identity.borrow().pems {
                        tracing::info!("the certificate has been renewed");
                        identity.send_replace(Arc::new(new));
                    }
                    seen = now;
                    backoff.reset();
                }
                // Only some of the files have been written; retry.
                Err(error) => tracing::warn!(%error, "cannot load the renewed certificate"),
            }
        }
        let current = identity.borrow().clone();
        if now == seen
            && let Err(error) = reissue_if_invalid(&cert, &current, &log.state().state)
        {
            tracing::error!(%error, "cannot replace this manager's invalid certificate");
        }
        let used = identity.borrow().trust.clone();
        if let Err(error) = report_trust(&log, &pool, &used).await {
            tracing::debug!(%error, "the leader has not heard which certificate is used");
        }
        let recorded = log.state().state.node(log.node()).and_then(|n| n.manager_trust.clone());
        let is_done = now == seen && recorded == Some(used);
        match &mut files {
            Ok(files) if is_done => files.changed_within(RECHECK_INTERVAL).await,
            Ok(files) => files.changed_within(backoff.next_delay()).await,
            Err(_) => backoff.pause().await,
        }
    }
}

/// Keeps the key, so that only one file changes. The agent finds it there.
fn reissue_if_invalid(cert: &Path, identity: &Identity, state: &State) -> anyhow::Result<()> {
    let ([cert_pem, key_pem, _], Subject { node, role, .. }) = (&identity.pems, identity.subject);
    let is_invalid =
        validity(cert_pem.as_bytes()).is_some_and(|(from, to)| !(from..to).contains(&clock()));
    let Some(cluster) = state.cluster().filter(|_| is_invalid && state.node(node).is_some()) else {
        return Ok(());
    };
    let issued = certify(&Authority::of(cluster)?, cluster, node, role, &request_for(key_pem)?)?;
    write_secret(cert, issued.cert_pem.as_bytes())?;
    tracing::warn!(
        "this manager's certificate was not valid by its clock; it has issued a new one"
    );
    Ok(())
}

/// Reports files that are written or renamed into a directory.
struct DirectoryWatch(EventStream<Vec<u8>>);

impl DirectoryWatch {
    fn new(directory: &Path) -> io::Result<DirectoryWatch> {
        let inotify = Inotify::init()?;
        inotify.watches().add(directory, WatchMask::CLOSE_WRITE | WatchMask::MOVED_TO)?;
        inotify.into_event_stream(vec![0; 4096]).map(DirectoryWatch)
    }

    /// Returns after a change, or after `limit`.
    async fn changed_within(&mut self, limit: Duration) {
        if let Ok(Some(Err(_)) | None) = timeout(limit, self.0.next()).await {
            // A broken watch must not become a busy loop.
            sleep(limit).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_replaced_file_ends_the_wait() {
        let directory = tempfile::tempdir().expect("a directory");
        let (new, cert) = (directory.path().join("new"), directory.path().join("node.crt"));
        fs::write(&new, "renewed").expect("written");
        let mut files = DirectoryWatch::new(&cert.with_file_name(".")).expect("inotify");
        let mut changed = pin!(files.changed_within(Duration::from_secs(3600)));
        assert!(changed.as_mut().now_or_never().is_none());
        fs::rename(new, cert).expect("renamed");
        timeout(Duration::from_secs(60), changed).await.expect("noticed");
    }
}
