//! Puts our bridges and WireGuard devices into a zone of firewalld that accepts their packets.
//!
//! The engine does that too, but only if firewalld ran before it. The entry is not permanent, so it is
//! made again after each reload.

use std::time::Duration;

use agent_core::net::overlay::BRIDGE_PREFIX;
use model::wire::mesh::DEVICE_PREFIX;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};
use transport::backoff::Backoff;

use super::kernel::program::{complaint, run};

const PREFIXES: [&str; 2] = [BRIDGE_PREFIX, DEVICE_PREFIX];
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

/// Works beside the data plane's loop, because `firewall-cmd` can take seconds.
#[derive(Default)]
pub(super) struct Firewalld(Option<(mpsc::Sender<()>, AbortOnDropHandle<()>)>);

impl Firewalld {
    /// Call it whenever firewalld's table may have changed.
    pub fn check(&mut self) {
        let (wake, _) = self.0.get_or_insert_with(|| {
            let (wake, woken) = mpsc::channel(1);
            (wake, AbortOnDropHandle::new(tokio::spawn(keep(woken))))
        });
        // Full: a check is due already.
        let _ = wake.try_send(());
    }

    /// Takes the entry back.
    pub async fn clear(&mut self) {
        if self.0.take().is_some() {
            let remove = |prefix| firewall_cmd(&[&format!("--remove-interface={prefix}+")]);
            let _ = spawn_blocking(move || PREFIXES.map(remove)).await;
        }
    }
}

async fn keep(mut woken: mpsc::Receiver<()>) {
    while woken.recv().await.is_some() {
        let mut backoff = BACKOFF;
        while let Ok(Err(error)) = spawn_blocking(ensure).await {
            warn!(error, "firewalld may block containers");
            backoff.pause().await;
        }
    }
}

fn ensure() -> Result<(), String> {
    let table = run("nft", &["--terse", "list", "table", "inet", "firewalld"], "")
        .map_err(|error| error.to_string())?;
    let rules = String::from_utf8_lossy(&table.stdout);
    let missing = PREFIXES.iter().filter(|prefix| !rules.contains(&format!("\"{prefix}*\"")));
    for prefix in missing.filter(|_| table.status.success()) {
        // Both accept everything, and the engine's may not exist.
        let zone = if rules.contains("chain filter_IN_docker ") { "docker" } else { "trusted" };
        firewall_cmd(&["--zone", zone, &format!("--add-interface={prefix}+")])?;
        info!(zone, prefix, "added the cluster's links to a zone of firewalld");
    }
    Ok(())
}

fn firewall_cmd(arguments: &[&str]) -> Result<(), String> {
    let output =
        run("firewall-cmd", arguments, "").map_err(|error| format!("firewall-cmd: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(complaint(&output)) }
}
