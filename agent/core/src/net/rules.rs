//! Generates the nftables tables that rarely change, as text for `nft`.
//!
//! A table is always replaced atomically: the text begins with `add` and `delete`, so the kernel
//! swaps it in one transaction and no packet sees a partial table.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr};

use super::forward_probe::MATCH as PROBE;
use super::marks::{OVERLAY_MARK, PUBLISHED_MARK, TRANSPARENT_MARK};
use super::overlay::{BRIDGE_PREFIX, Mac, Segment};
use super::routes::PublishedPort;

/// The name of our table, on the host (`inet`) and in a container (`ip`).
pub const TABLE: &str = "swarmctl";
/// Where the agent listens for DNS inside a container: next to the engine's own address.
pub const DNS_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
/// Its port; 53 is diverted to it.
pub const DNS_PORT: u16 = 5300;
/// Packets with this mark reach the engine's own resolver in a container, not the agent's.
pub const ENGINE_DNS_MARK: u32 = 0x0053_0000;

/// The host's table: who may send into the tunnels, which networks may talk to each other (none),
/// which packets are a client's to a published port ([`super::firewall`]), and which belong to the proxy
/// though they carry a client's address.
#[must_use]
pub fn host(
    segments: &[Segment],
    peers: &BTreeSet<IpAddr>,
    port: u16,
    published: &BTreeSet<PublishedPort>,
) -> String {
    let mut text = nothing("inet");
    let v4 = elements(peers.iter().filter(|peer| peer.is_ipv4()));
    let v6 = elements(peers.iter().filter(|peer| peer.is_ipv6()));
    let same = elements(segments.iter().map(|s| format!("\"{0}\" . \"{0}\" : accept", s.bridge)));
    let internal =
        elements(segments.iter().filter(|s| s.internal).map(|s| format!("\"{}\"", s.bridge)));
    let published =
        elements(published.iter().map(|it| format!("{} . {}", it.transport.name(), it.port)));
    // Every forwarded packet passes these chains, so lookups that cannot match are avoided: in an
    // empty set, and of the proxy's socket for a connection that the kernel translates.
    let isolation = if internal.is_empty() {
        ""
    } else {
        "    iifname @internal counter drop\n    oifname @internal counter drop\n"
    };
    let _ = write!(
        text,
        "table inet {TABLE} {{\n\
         \x20 set peers {{\n    type ipv4_addr\n{v4}  }}\n\
         \x20 set peers6 {{\n    type ipv6_addr\n{v6}  }}\n\
         \x20 map same {{\n    type ifname . ifname : verdict\n{same}  }}\n\
         \x20 set internal {{\n    type ifname\n{internal}  }}\n\
         \x20 set published {{\n    type inet_proto . inet_service\n{published}  }}\n\
         \x20 chain input {{\n\
         \x20   type filter hook input priority -10; policy accept;\n\
         \x20   udp dport {port} ip saddr != @peers drop\n\
         \x20   udp dport {port} ip6 saddr != @peers6 drop\n\
         \x20   iifname != \"lo\" ct direction original meta l4proto . th dport @published \
         meta mark set meta mark | {PUBLISHED_MARK:#x}\n\
         \x20 }}\n\
         \x20 chain between {{\n\
         \x20   iifname . oifname vmap @same\n\
         \x20   counter drop\n\
         \x20 }}\n\
         \x20 chain forward {{\n\
         \x20   type filter hook forward priority -10; policy accept;\n\
         \x20   {PROBE} ct state new counter\n\
         \x20   iifname \"{BRIDGE_PREFIX}*\" oifname \"{BRIDGE_PREFIX}*\" goto between\n\
         {isolation}\
         \x20 }}\n\
         \x20 chain pre {{\n\
         \x20   type filter hook prerouting priority -150; policy accept;\n\
         \x20   ct status dnat accept\n",
    );
    for from in [&format!("{BRIDGE_PREFIX}*"), "docker0"] {
        for protocol in ["tcp", "udp"] {
            let _ = writeln!(
                text,
                "    iifname \"{from}\" meta l4proto {protocol} socket transparent 1 \
                 meta mark set meta mark | {TRANSPARENT_MARK:#x}"
            );
        }
    }
    text.push_str("  }\n}\n");
    text
}

/// The host's tables for container packets: marks those routed over our bridges, and masquerades
/// those that leave the host unless the engine already has. Packets from containers to the host's
/// address on their network are marked too, including ARP requests.
///
/// Replies are recognised by the mark of their connection; those to connections that are older than
/// the mark, by the address that was translated.
#[must_use]
pub fn routing(segments: &[Segment]) -> String {
    let subnets = elements(segments.iter().map(Segment::subnet));
    let own = elements(segments.iter().map(|segment| segment.gateway));
    let is_marked = format!("ct mark & {OVERLAY_MARK:#x} == {OVERLAY_MARK:#x}");
    let mark = format!("meta mark set meta mark | {OVERLAY_MARK:#x}");
    format!(
        "{}table arp {TABLE} {{\n\
         \x20 chain input {{\n\
         \x20   type filter hook input priority 0; policy accept;\n\
         \x20   iifname \"{BRIDGE_PREFIX}*\" {mark}\n\
         \x20 }}\n\
         }}\n\
         {}table ip {TABLE} {{\n\
         \x20 set overlays {{\n    type ipv4_addr\n    flags interval\n    auto-merge\n{subnets}  }}\n\
         \x20 set own {{\n    type ipv4_addr\n{own}  }}\n\
         \x20 chain pre {{\n\
         \x20   type filter hook prerouting priority -150; policy accept;\n\
         \x20   iifname \"{BRIDGE_PREFIX}*\" ct direction original ct mark set ct mark | {OVERLAY_MARK:#x}\n\
         \x20   iifname \"{BRIDGE_PREFIX}*\" ip daddr @own {mark}\n\
         \x20   ct direction reply {is_marked} {mark}\n\
         \x20   ct direction reply ct status snat ct original ip saddr @overlays {mark}\n\
         \x20 }}\n\
         \x20 chain output {{\n\
         \x20   type route hook output priority -150; policy accept;\n\
         \x20   ct direction reply {is_marked} {mark}\n\
         \x20 }}\n\
         \x20 chain probes {{\n\
         \x20   type nat hook postrouting priority 99; policy accept;\n\
         \x20   {PROBE} counter drop\n\
         \x20 }}\n\
         \x20 chain post {{\n\
         \x20   type nat hook postrouting priority 101; policy accept;\n\
         \x20   oifname != \"{BRIDGE_PREFIX}*\" {is_marked} masquerade\n\
         \x20 }}\n\
         }}\n",
        nothing("arp"),
        nothing("ip"),
    )
}

/// Lets a container with a user-defined MAC address receive frames from other nodes.
///
/// They address frames to `mac`, which is derived from its IP address; without this the kernel
/// treats them as addressed to another host. Empty when there is no such interface.
#[must_use]
pub fn own_macs(interfaces: &[(String, Mac)]) -> String {
    if interfaces.is_empty() {
        return String::new();
    }
    let mut text = nothing("netdev");
    let _ = writeln!(text, "table netdev {TABLE} {{");
    for (interface, mac) in interfaces {
        let mac = mac.map(|octet| format!("{octet:02x}")).join(":");
        let _ = write!(
            text,
            "  chain {interface} {{\n\
             \x20   type filter hook ingress device \"{interface}\" priority 0; policy accept;\n\
             \x20   ether daddr {mac} meta pkttype set host\n\
             \x20 }}\n"
        );
    }
    text.push_str("}\n");
    text
}

/// Removes our table of a family; succeeds where there is none.
#[must_use]
pub fn nothing(family: &str) -> String {
    removal(family, TABLE)
}

/// Removes a table; succeeds where there is none.
#[must_use]
pub fn removal(family: &str, table: &str) -> String {
    format!("add table {family} {table}\ndelete table {family} {table}\n")
}

fn elements(list: impl Iterator<Item: ToString>) -> String {
    let list = Vec::from_iter(list.map(|element| element.to_string()));
    if list.is_empty() {
        return String::new();
    }
    format!("    elements = {{ {} }}\n", list.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::routes::Transport;
    use std::collections::BTreeMap;

    #[test]
    fn frames_for_the_clusters_mac_reach_an_interface_with_another() {
        assert_eq!(own_macs(&[]), "");
        let expected = "\
add table netdev swarmctl
delete table netdev swarmctl
table netdev swarmctl {
  chain eth0 {
    type filter hook ingress device \"eth0\" priority 0; policy accept;
    ether daddr 02:42:0a:01:00:05 meta pkttype set host
  }
}
";
        assert_eq!(own_macs(&[("eth0".into(), [2, 0x42, 10, 1, 0, 5])]), expected);
    }

    #[test]
    fn a_host_takes_tunnel_packets_from_peers_and_keeps_networks_apart() {
        let segment = Segment {
            network: model::NetworkId::default(),
            bridge: "ob1".into(),
            vxlan: "ov1".into(),
            vni: 1,
            mtu: 1450,
            mesh_source: None,
            gateway: Ipv4Addr::new(10, 1, 0, 1),
            prefix: 24,
            internal: false,
            learning: false,
            remote: BTreeMap::new(),
            flood: BTreeSet::new(),
            published: BTreeSet::new(),
        };
        let back = Segment {
            bridge: "ob2".into(),
            gateway: Ipv4Addr::new(10, 1, 1, 2),
            internal: true,
            ..segment.clone()
        };
        let peers = BTreeSet::from(["192.0.2.2".parse().expect("an address")]);
        let expected = "\
add table inet swarmctl
delete table inet swarmctl
table inet swarmctl {
  set peers {
    type ipv4_addr
    elements = { 192.0.2.2 }
  }
  set peers6 {
    type ipv6_addr
  }
  map same {
    type ifname . ifname : verdict
    elements = { \"ob1\" . \"ob1\" : accept, \"ob2\" . \"ob2\" : accept }
  }
  set internal {
    type ifname
    elements = { \"ob2\" }
  }
  set published {
    type inet_proto . inet_service
    elements = { tcp . 80, udp . 53 }
  }
  chain input {
    type filter hook input priority -10; policy accept;
    udp dport 4789 ip saddr != @peers drop
    udp dport 4789 ip6 saddr != @peers6 drop
    iifname != \"lo\" ct direction original meta l4proto . th dport @published meta mark set meta mark | 0x1000000
  }
  chain between {
    iifname . oifname vmap @same
    counter drop
  }
  chain forward {
    type filter hook forward priority -10; policy accept;
    udp dport 9 udp length 8 ct state new counter
    iifname \"ob*\" oifname \"ob*\" goto between
    iifname @internal counter drop
    oifname @internal counter drop
  }
  chain pre {
    type filter hook prerouting priority -150; policy accept;
    ct status dnat accept
    iifname \"ob*\" meta l4proto tcp socket transparent 1 meta mark set meta mark | 0x2000000
    iifname \"ob*\" meta l4proto udp socket transparent 1 meta mark set meta mark | 0x2000000
    iifname \"docker0\" meta l4proto tcp socket transparent 1 meta mark set meta mark | 0x2000000
    iifname \"docker0\" meta l4proto udp socket transparent 1 meta mark set meta mark | 0x2000000
  }
}
";
        let segments = [segment, back];
        let port = |transport, port| PublishedPort { transport, port };
        let published = BTreeSet::from([port(Transport::Tcp, 80), port(Transport::Udp, 53)]);
        assert_eq!(host(&segments, &peers, 4789, &published), expected);
        let expected = "\
add table arp swarmctl
delete table arp swarmctl
table arp swarmctl {
  chain input {
    type filter hook input priority 0; policy accept;
    iifname \"ob*\" meta mark set meta mark | 0x10000000
  }
}
add table ip swarmctl
delete table ip swarmctl
table ip swarmctl {
  set overlays {
    type ipv4_addr
    flags interval
    auto-merge
    elements = { 10.1.0.0/24, 10.1.1.0/24 }
  }
  set own {
    type ipv4_addr
    elements = { 10.1.0.1, 10.1.1.2 }
  }
  chain pre {
    type filter hook prerouting priority -150; policy accept;
    iifname \"ob*\" ct direction original ct mark set ct mark | 0x10000000
    iifname \"ob*\" ip daddr @own meta mark set meta mark | 0x10000000
    ct direction reply ct mark & 0x10000000 == 0x10000000 meta mark set meta mark | 0x10000000
    ct direction reply ct status snat ct original ip saddr @overlays meta mark set meta mark | 0x10000000
  }
  chain output {
    type route hook output priority -150; policy accept;
    ct direction reply ct mark & 0x10000000 == 0x10000000 meta mark set meta mark | 0x10000000
  }
  chain probes {
    type nat hook postrouting priority 99; policy accept;
    udp dport 9 udp length 8 counter drop
  }
  chain post {
    type nat hook postrouting priority 101; policy accept;
    oifname != \"ob*\" ct mark & 0x10000000 == 0x10000000 masquerade
  }
}
";
        assert_eq!(routing(&segments), expected);
        assert_eq!(nothing("inet"), "add table inet swarmctl\ndelete table inet swarmctl\n");
    }
}
