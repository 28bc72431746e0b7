//! IPv4 forwarding, without which containers reach nothing outside of their networks.
//!
//! It makes the host a router between all its links. So it is switched on the way Docker does it:
//! the `FORWARD` chain is set to drop first, and container traffic is allowed explicitly.

use std::sync::Once;

use tracing::{info, warn};

use super::iptables::{self, IptablesFamily};
use super::{KernelError, nft};

const SETTING: &str = "/proc/sys/net/ipv4/ip_forward";
/// An engine that has this table uses no iptables rules, and would not get its packets past a
/// closed chain. It leaves forwarding to the administrator.
const ENGINE_TABLE: &str = "ip docker-bridges";

/// Logged once, not on every check.
static LOGGED: Once = Once::new();

/// Enables forwarding if it is off and can be restricted to containers.
pub async fn ensure() {
    let outcome = tokio::task::spawn_blocking(|| if is_off() { switch_on() } else { Ok(()) });
    if let Ok(Err(error)) = outcome.await {
        LOGGED.call_once(|| {
            warn!(
                %error,
                "IPv4 forwarding is off, so containers reach nothing outside of their networks: restrict what \
                 this host may forward, then set net.ipv4.ip_forward = 1"
            );
        });
    }
}

/// Whether the host forwards nothing.
#[must_use]
pub fn is_off() -> bool {
    std::fs::read_to_string(SETTING).is_ok_and(|value| value.trim() == "0")
}

fn switch_on() -> Result<(), KernelError> {
    if nft::tables()?.contains(ENGINE_TABLE) {
        return Err(KernelError::refused("iptables", "this host's engine works without it"));
    }
    iptables::close_forward(IptablesFamily::V4)?;
    std::fs::write(SETTING, "1")
        .map_err(|source| KernelError::Io { what: format!("writing {SETTING}"), source })?;
    info!("IPv4 forwarding switched on, with the FORWARD chain closed for all but containers");
    Ok(())
}
