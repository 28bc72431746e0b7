//! The nftables chains that keep clear text out of the mesh and the mesh out of the host.

use model::wire::mesh::{DEVICE_PREFIX, MeshPorts, SUBNET};
use model::wire::orders::Orders;

/// The table's name, in the family `inet`.
pub const TABLE: &str = "swarmctl-mesh";
/// Where a UDP packet has the VXLAN network identifier: its offset and length in bits.
const VNI: &str = "@th,96,24";

/// The table's chains, on one line; `None` without a mesh. `port` is the data path port.
#[must_use]
pub fn chains(orders: &Orders, port: u16) -> Option<String> {
    let enforced = &orders.cluster.mesh.as_ref()?.enforced;
    let networks = orders.networks.values().filter(|network| enforced.covers([network.id]));
    let vnis = Vec::from_iter(networks.map(|network| network.vni.to_string())).join(", ");
    let drop_clear = if enforced.everything {
        format!("udp dport {port} counter drop;")
    } else if vnis.is_empty() {
        String::new()
    } else {
        format!("udp dport {port} {VNI} {{ {vnis} }} counter drop;")
    };
    let ours = format!("\"{DEVICE_PREFIX}*\"");
    let inside = MeshPorts::below(port).inside().map(|port| port.to_string()).join(", ");
    Some(format!(
        "chain pre {{ type filter hook prerouting priority -300; \
           iifname {ours} ip daddr {SUBNET} accept; iifname {ours} drop; iifname \"lo\" accept; \
           ip saddr {SUBNET} drop; ip daddr {SUBNET} drop; }}; \
         chain from_mesh {{ \
           meta l4proto {{ tcp, udp }} th dport {{ {inside} }} accept; \
           ct direction reply accept; meta l4proto icmp accept; drop; }}; \
         chain input {{ type filter hook input priority -20; \
           iifname {ours} goto from_mesh; {drop_clear} }}; \
         chain output {{ type filter hook output priority -20; \
           ip daddr {SUBNET} accept; {drop_clear} }}; \
         chain post {{ type filter hook postrouting priority 200; \
           ip daddr {SUBNET} oifname != {ours} oifname != \"lo\" counter drop; }};"
    ))
}

/// Replaces the table with these chains, or removes it.
#[must_use]
pub fn table(chains: Option<&str>) -> String {
    let new = chains.map(|chains| format!("table inet {TABLE} {{ {chains} }}\n"));
    crate::net::rules::removal("inet", TABLE) + &new.unwrap_or_default()
}
