//! The host's sysctls. Failures are not fatal: some are machine-wide and cannot be set in a namespace.

use std::fs;
use std::path::{Path, PathBuf};

use tracing::debug;

/// Neighbour table sizes: a container has one entry for each task that it talks to, all
/// namespaces together share these limits, and the defaults (128, 512, 1024) are for one LAN.
const NEIGHBOURS: [(&str, u32); 3] = [
    ("net/ipv4/neigh/default/gc_thresh1", 8_192),
    ("net/ipv4/neigh/default/gc_thresh2", 32_768),
    ("net/ipv4/neigh/default/gc_thresh3", 65_536),
];
/// Loose: an answer to a client's address may come in by another bridge than its own route's.
const REVERSE_PATH_LOOSE: u32 = 2;

/// Host-wide settings.
pub fn prepare_host() {
    // Engine 20.10 takes one for each log that the agent follows; the default is 128.
    at_least("fs/inotify/max_user_instances", 1_024);
    for (key, value) in NEIGHBOURS.iter().rev() {
        at_least(key, *value);
    }
}

/// Settings of one of our bridges.
pub fn prepare_bridge(bridge: &str) {
    at_least(&format!("net/ipv4/conf/{bridge}/rp_filter"), REVERSE_PATH_LOOSE);
    // With `src_valid_mark`, which VPNs set, every source of a marked reply looks like this host.
    set(&format!("net/ipv4/conf/{bridge}/accept_local"), "1");
    // The overlay is IPv4; a link-local address would be flooded for nothing.
    set(&format!("net/ipv6/conf/{bridge}/disable_ipv6"), "1");
}

/// Settings of a WireGuard device. A node may answer on another device than it is sent to.
pub fn prepare_mesh_device(name: &str) {
    at_least(&format!("net/ipv4/conf/{name}/rp_filter"), REVERSE_PATH_LOOSE);
    set(&format!("net/ipv6/conf/{name}/disable_ipv6"), "1");
}

/// Whether the setting that `sysctl --system` overwrites on many distributions was changed.
#[must_use]
pub fn is_bridge_reset(bridge: &str) -> bool {
    read(&format!("net/ipv4/conf/{bridge}/rp_filter")).is_some_and(|it| it < REVERSE_PATH_LOOSE)
}

fn read(key: &str) -> Option<u32> {
    fs::read_to_string(path(key)).ok()?.trim().parse().ok()
}

fn path(key: &str) -> PathBuf {
    Path::new("/proc/sys").join(key)
}

fn at_least(key: &str, value: u32) {
    if read(key).is_none_or(|now| now < value) {
        set(key, &value.to_string());
    }
}

fn set(key: &str, value: &str) {
    if let Err(error) = fs::write(path(key), value) {
        debug!(key, value, %error, "cannot change a kernel setting");
    }
}
