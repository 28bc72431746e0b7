//! The nftables table that queues handshakes for the data plane, as text for `nft`.
//!
//! It is separate from the [other tables](crate::net::rules), so that those load on a kernel that
//! cannot queue packets.

use std::collections::BTreeSet;

use crate::net::marks::{OFFLOAD_MARK, OVERLAY_MARK, TO_TASK_MARK};
use crate::net::overlay::BRIDGE_PREFIX;
use crate::net::relay::HEADER;

/// The table's name, in the family `ip`.
pub const TABLE: &str = "swarmctl-offload";
/// Far from the low numbers that other programs use by default.
pub const SYN_QUEUE: u16 = 4789;
pub const REPLY_QUEUE: u16 = 4790;
/// Each queue with the chain that sends packets to it. [`table`] leaves these chains as they are.
pub const QUEUES: [(&str, u16); 2] = [(SYN_CHAIN, SYN_QUEUE), (REPLY_CHAIN, REPLY_QUEUE)];
const SYN_CHAIN: &str = "queue_syn";
const REPLY_CHAIN: &str = "queue_reply";
/// After any firewall, and after source NAT.
const LAST: i32 = 10_000;
/// The IPv4 and TCP headers without options.
const MIN_HEADERS: usize = 40;

/// Creates or updates the table. If `ports` is `None`, no new connection is offloaded, not even a
/// relayed one.
///
/// The table is not replaced, because the kernel drops all queued packets when a hook is removed.
#[must_use]
pub fn table(ports: Option<&BTreeSet<u16>>, relay_port: u16) -> String {
    let mut text = format!(
        "table ip {TABLE} {{\n\
         \x20 chain {SYN_CHAIN} {{ }}\n\
         \x20 chain {REPLY_CHAIN} {{ }}\n\
         \x20 chain pre {{ type filter hook prerouting priority -150; }}\n\
         \x20 chain input {{ type filter hook input priority {LAST}; }}\n\
         \x20 chain output {{ type route hook output priority -150; }}\n\
         \x20 chain post {{ type filter hook postrouting priority {LAST}; }}\n\
         }}\n"
    );
    let input = input(ports, relay_port);
    for (chain, rules) in [("pre", pre()), ("input", input), ("output", output()), ("post", post())]
    {
        text += &replace_rules(chain, &rules);
    }
    text
}

/// Fills the chains of [`QUEUES`]. Packets pass while no data plane runs.
#[must_use]
pub fn queues() -> String {
    QUEUES
        .map(|(chain, queue)| replace_rules(chain, &[format!("queue num {queue} bypass")]))
        .concat()
}

fn replace_rules(chain: &str, rules: &[String]) -> String {
    let added = rules.iter().map(|rule| format!("add rule ip {TABLE} {chain} {rule}\n"));
    format!("flush chain ip {TABLE} {chain}\n") + &added.collect::<String>()
}

fn pre() -> Vec<String> {
    vec![
        format!("ct mark & {OFFLOAD_MARK:#x} != 0 meta mark set meta mark | {OFFLOAD_MARK:#x}"),
        format!(
            "ct mark & {TO_TASK_MARK:#x} != 0 ct direction original ct status dnat \
             meta mark set meta mark | {OVERLAY_MARK:#x}"
        ),
    ]
}

/// Replies to a client on one of the host's bridges could bypass the translation. A connection that
/// another rule has translated no longer shows the address that the client expects replies from.
fn input(ports: Option<&BTreeSet<u16>>, relay_port: u16) -> Vec<String> {
    let Some(ports) = ports else { return Vec::new() };
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    let mut rules = vec!["ct status & (confirmed | snat | dnat) != 0 accept".to_owned()];
    for local in ["lo", "docker0", "br-*", &format!("{BRIDGE_PREFIX}*")] {
        rules.push(format!("iifname \"{local}\" accept"));
    }
    if !ports.is_empty() {
        rules.push(format!("ct state new tcp dport {{ {} }} goto {SYN_CHAIN}", ports.join(", ")));
    }
    rules.push(format!(
        "ct state new tcp dport {relay_port} ip length >= {} goto {SYN_CHAIN}",
        MIN_HEADERS + HEADER
    ));
    rules
}

/// This host's own ICMP errors about a task's replies, such as "fragmentation needed", need the
/// route to the task too. They quote the reply, so the default route would also disclose it.
fn output() -> Vec<String> {
    vec![format!(
        "ct state related ct mark & {TO_TASK_MARK:#x} != 0 ct direction original ct status dnat \
         meta mark set meta mark | {OVERLAY_MARK:#x}"
    )]
}

/// A connection is assured when its handshake is complete. Until then the proxy may still take it
/// over, so ICMP errors must not reach the client. Other programs may use the bit of our mark too.
fn post() -> Vec<String> {
    let is_early_reply = "ct direction reply ct status & assured == 0";
    vec![
        format!("ct mark & {OFFLOAD_MARK:#x} == 0 accept"),
        "ct status & assured != 0 tcp flags & syn == 0 accept".to_owned(),
        "ct status & dnat == 0 accept".to_owned(),
        "tcp flags & syn != 0 tcp option maxseg size set rt mtu".to_owned(),
        format!("{is_early_reply} meta l4proto tcp goto {REPLY_CHAIN}"),
        format!("{is_early_reply} ct state related drop"),
    ]
}
