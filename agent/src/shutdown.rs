//! Detects whether the host is shutting down. If so, its containers stop too and managers should
//! not wait for them.

use std::path::Path;
use std::time::Duration;

use tokio::process::Command;

/// systemd is at its busiest during a shutdown. Half of the unit's `TimeoutStopSec`.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Whether the host is being shut down or restarted, according to systemd; false without systemd.
pub async fn is_under_way() -> bool {
    if !Path::new("/run/systemd/system").exists() {
        return false;
    }
    let asked = Command::new("systemctl").arg("is-system-running").kill_on_drop(true).output();
    let printed = tokio::time::timeout(TIMEOUT, asked).await;
    printed.is_ok_and(|printed| {
        printed.is_ok_and(|printed| printed.stdout.trim_ascii() == b"stopping")
    })
}
