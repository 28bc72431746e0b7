//! Autolock: a restarted manager reads its data only after an operator supplies the key.
//!
//! The key (`SWMKEY-1-…`, Docker's form: 32 bytes, base 64) is generated when autolock is enabled
//! and stored in the encrypted state. Each manager wraps its data key with it ([`follow`]). A
//! manager that starts and finds its data key wrapped rejects every request except unlock
//! ([`wait`]); its host continues as a worker meanwhile.
//!
//! Deliberately absent: data key rotation. Data written before the lock is encrypted with a key
//! that was once on disk in plain text. The host's certificate is not locked, because its tasks
//! keep running.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::State as Shared;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64_NOPAD;
use model::NodeId;
use model::api::{SwarmInfo, UnlockKey};
use orchestrator_core::State;
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use transport::backoff::Backoff;
use zeroize::Zeroizing;

use crate::backend::error_response;
use crate::host::random;
use crate::log::Log;
use crate::log::seal::{self, SealError, SecretKey};

/// The prefix of a key.
const PREFIX: &str = "SWMKEY-1-";

/// The pauses between attempts to change the lock.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(60));

/// Docker's text of a manager that waits for its key.
const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \
    \"docker swarm unlock\" to unlock it.";

/// A new key, as people see it.
///
/// # Errors
/// The operating system's random generator failed.
pub fn new_key() -> std::io::Result<String> {
    let mut key = SecretKey::default();
    random(&mut *key)?;
    Ok(format!("{PREFIX}{}", BASE64_NOPAD.encode(&*key)))
}

/// Decodes a key; `None` if it is invalid.
#[must_use]
pub fn parse_key(text: &str) -> Option<SecretKey> {
    let bytes = BASE64_NOPAD.decode(text.trim().strip_prefix(PREFIX)?.as_bytes()).ok()?;
    Some(Zeroizing::new(Zeroizing::new(bytes)[..].try_into().ok()?))
}

/// How long the unlocking client has to read that the manager failed to start.
const FAREWELL: std::time::Duration = std::time::Duration::from_secs(1);

/// The supplied key, and the client that waits for the manager to start.
pub(crate) struct Unlocked {
    pub(crate) key: SecretKey,
    told: oneshot::Sender<Result<(), String>>,
    /// Ends when all answers have been read.
    served: JoinHandle<std::io::Result<()>>,
}

impl Unlocked {
    /// The manager answers from now on.
    pub(crate) fn succeed(self) {
        // The client may have disconnected.
        let _ = self.told.send(Ok(()));
    }

    /// The manager does not start, and is about to end.
    pub(crate) async fn fail(self, why: String) {
        let _ = self.told.send(Err(why));
        let _ = tokio::time::timeout(FAREWELL, self.served).await;
    }
}

struct WaitingForKey {
    node: NodeId,
    key_file: PathBuf,
    unlocked: mpsc::Sender<(SecretKey, oneshot::Sender<Result<(), String>>)>,
}

/// Answers on `socket` that this manager is locked, until the right key is given.
///
/// # Errors
/// Those of the socket.
pub(crate) async fn wait(
    socket: UnixListener,
    key_file: &Path,
    node: NodeId,
) -> std::io::Result<Unlocked> {
    let (unlocked, mut given) = mpsc::channel(1);
    let waiting = Arc::new(WaitingForKey { node, key_file: key_file.to_owned(), unlocked });
    let router = Router::new()
        .route("/_swarm/info", get(info))
        .route("/swarm/unlock", post(unlock))
        .fallback(async || error_response(StatusCode::SERVICE_UNAVAILABLE, LOCKED))
        .with_state(waiting);
    let closing = CancellationToken::new();
    let until = closing.clone().cancelled_owned();
    // Keeps running after this returns, because the client has no response yet.
    let mut served =
        tokio::spawn(axum::serve(socket, router).with_graceful_shutdown(until).into_future());
    tracing::warn!("this manager is locked; waiting for its key (swarmctl unlock)");
    tokio::select! {
        Some((key, told)) = given.recv() => {
            closing.cancel();
            Ok(Unlocked { key, told, served })
        }
        ended = &mut served => Err(match ended {
            Ok(Err(error)) => error,
            Ok(Ok(())) | Err(_) => std::io::Error::other("the socket was closed"),
        }),
    }
}

async fn info(Shared(waiting): Shared<Arc<WaitingForKey>>) -> Json<SwarmInfo> {
    Json(SwarmInfo {
        node_id: waiting.node.to_string(),
        local_node_state: "locked".to_owned(),
        ..SwarmInfo::default()
    })
}

async fn unlock(Shared(waiting): Shared<Arc<WaitingForKey>>, body: Bytes) -> Response {
    let Ok(UnlockKey { unlock_key }) = serde_json::from_slice(&body) else {
        let text = "the request's body is not JSON with an UnlockKey";
        return error_response(StatusCode::BAD_REQUEST, text);
    };
    let Some(key) = parse_key(&unlock_key) else {
        let text = "no unlock key: it begins with SWMKEY-1- and is 52 characters long";
        return error_response(StatusCode::BAD_REQUEST, text);
    };
    match seal::try_unlock(&waiting.key_file, &key) {
        Ok(()) => {}
        Err(SealError::Unreadable) => {
            let text = "swarm could not be unlocked: invalid key provided";
            return error_response(StatusCode::UNAUTHORIZED, text);
        }
        Err(error) => return error_response(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
    let (told, serving) = oneshot::channel();
    // An error means that another request was faster, or that the manager was killed.
    let _ = waiting.unlocked.send((key, told)).await;
    let why = match serving.await {
        Ok(Ok(())) => return StatusCode::OK.into_response(),
        Ok(Err(why)) => why,
        Err(_) => "see its log for the reason".to_owned(),
    };
    let text = format!("the key is right, but the manager does not start: {why}");
    error_response(StatusCode::INTERNAL_SERVER_ERROR, text)
}

/// Locks this manager's data key according to the cluster's state, now and whenever that changes.
/// `current` opens it now. Runs until it is dropped, or the log ends.
pub(crate) async fn follow(log: Log<State>, key_file: PathBuf, mut current: Option<SecretKey>) {
    let (mut state, mut changes) = log.watch();
    let mut backoff = BACKOFF;
    loop {
        // A state without a cluster has not caught up yet.
        let known = state.state.cluster().map(|c| c.unlock_key.as_deref().and_then(parse_key));
        let mut tried_in_vain = false;
        if let Some(wanted) = known.filter(|wanted| *wanted != current) {
            match seal::relock(&key_file, current.as_ref(), wanted.as_ref()) {
                Ok(()) => {
                    let locked = wanted.is_some();
                    tracing::info!(locked, "the lock of this manager has changed");
                    current = wanted;
                    backoff.reset();
                }
                Err(error) => {
                    tracing::error!(%error, "cannot change the lock of this manager's data");
                    tried_in_vain = true;
                }
            }
        }
        tokio::select! {
            () = backoff.pause(), if tried_in_vain => {}
            change = changes.next_throttled() => match change {
                Some(_) => state = log.state(),
                None => return,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_back_and_nothing_else_is_a_key() {
        let key = new_key().expect("random numbers");
        assert_eq!(key.len(), 52);
        assert!(parse_key(&key).is_some());
        assert!(parse_key(&format!(" {key}\n")).is_some());
        assert_ne!(new_key().expect("random numbers"), key);
        for wrong in ["", "SWMKEY-1-", "SWMKEY-2-AAAA", &key[..40], &format!("{key}A")] {
            assert!(parse_key(wrong).is_none(), "{wrong}");
        }
    }
}
