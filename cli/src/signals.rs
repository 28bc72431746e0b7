//! Signals that end a command, for those that have something to clean up first.

#[cfg(unix)]
use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGTERM, and returns the exit code for it. `None` where there is no such signal.
pub(crate) async fn terminated() -> Option<u8> {
    #[cfg(unix)]
    return signal(SignalKind::terminate()).ok()?.recv().await.map(|()| 143);
    #[cfg(not(unix))]
    None
}

/// Waits for Ctrl-C, SIGTERM or the end of the terminal.
pub(crate) async fn interrupted() {
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        Some(_) = terminated() => {}
        Some(()) = hung_up() => {}
    }
}

async fn hung_up() -> Option<()> {
    #[cfg(unix)]
    return signal(SignalKind::hangup()).ok()?.recv().await;
    #[cfg(not(unix))]
    None
}
