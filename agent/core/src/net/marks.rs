//! Our bits in the marks of the host's packets and connections.
//!
//! They lie in the top byte. Tailscale owns `0xff0000`; kube-proxy, CNI's portmap and wg-quick use lower bits.

use std::fmt::Write as _;

/// Packets that clients send to a published port.
pub const PUBLISHED_MARK: u32 = 0x0100_0000;
/// Packets that belong to a transparent socket of the ingress proxy.
pub const TRANSPARENT_MARK: u32 = 0x0200_0000;
/// Offloaded connections and their packets.
pub const OFFLOAD_MARK: u32 = 0x0400_0000;
/// Those offloaded connections that lead to a task of this host.
pub const TO_TASK_MARK: u32 = 0x0800_0000;
/// Packets for containers on networks of ours, and connections that containers opened: their
/// route is looked up in [`super::overlay::Table::Overlay`].
pub const OVERLAY_MARK: u32 = 0x1000_0000;

/// The same in release 0.1.0.
pub const OLD_PUBLISHED_MARK: u32 = 0x0020_0000;
pub const OLD_TRANSPARENT_MARK: u32 = 0x0004_0000;
pub const OLD_OVERLAY_MARK: u32 = 0x0010_0000;
const OF_CONNECTIONS: [(u32, u32); 3] =
    [(OLD_OVERLAY_MARK, OVERLAY_MARK), (0x0040_0000, OFFLOAD_MARK), (0x0080_0000, TO_TASK_MARK)];

/// Removes the table of [`translation`]; succeeds where there is none.
pub const NO_TRANSLATION: &str =
    "add table ip swarmctl-upgrade\ndelete table ip swarmctl-upgrade\n";

/// A table that gives connections the marks of both releases, so that they outlive an upgrade and a
/// downgrade. It is for a host that has run the old release since it booted.
#[must_use]
pub fn translation() -> String {
    let mut text = format!("{NO_TRANSLATION}table ip swarmctl-upgrade {{\n");
    for hook in ["prerouting", "output"] {
        let _ = writeln!(text, "chain at_{hook} {{ type filter hook {hook} priority -151;");
        for both in OF_CONNECTIONS.map(|(old, new)| old | new) {
            let _ = writeln!(text, "ct mark & {both:#x} != 0 ct mark set ct mark | {both:#x}");
        }
        text.push_str("}\n");
    }
    text + "}\n"
}
