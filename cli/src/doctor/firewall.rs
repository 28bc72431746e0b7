//! Checks the kernel's rules for whether the firewall admits the other nodes.
//!
//! Only certain problems are reported: a chain that drops by default and mentions none of our
//! ports. Rules that admit specific hosts are not evaluated; the port checks cover them.

use std::process::{Command, Stdio};

use model::wire::mesh::{Generation, MeshPorts};

use super::{Check, Topic};
use crate::manager_address::MANAGER_PORT;

const TOPIC: Topic = Topic("firewall");
/// The first lines of the data plane's tables that name our ports.
const OWN_TABLES: [&str; 3] = ["inet swarmctl {", "inet swarmctl-mesh", "ip swarmctl-offload {"];

/// The inputs of the firewall checks.
#[derive(Debug)]
pub(super) struct FirewallFacts {
    /// The output of `nft list ruleset`, or the error.
    pub rules: Result<String, String>,
    /// Legacy iptables rules exist, which `nft` does not show.
    pub legacy: bool,
    /// The data path port.
    pub port: u16,
    pub manager_port: u16,
}

impl FirewallFacts {
    pub(super) fn gather(port: u16, manager_port: Option<u16>) -> FirewallFacts {
        let list = Command::new("nft").args(["list", "ruleset"]).stdin(Stdio::null()).output();
        let rules = match list {
            Ok(output) if output.status.success() => {
                Ok(String::from_utf8_lossy(&output.stdout).into_owned())
            }
            Ok(output) => {
                let why = String::from_utf8_lossy(&output.stderr);
                Err(why.lines().next().unwrap_or("nft has failed").to_owned())
            }
            Err(error) => Err(format!("nft: {error}")),
        };
        let legacy = std::fs::read_to_string("/proc/net/ip_tables_names").unwrap_or_default();
        let legacy = legacy.lines().any(|table| table == "filter");
        FirewallFacts { rules, legacy, port, manager_port: manager_port.unwrap_or(MANAGER_PORT) }
    }
}

pub(super) fn judge(facts: &FirewallFacts) -> Check {
    let rules = match &facts.rules {
        Ok(rules) => rules,
        Err(why) => return TOPIC.unknown(format!("cannot be read (as root?): {why}")),
    };
    let rules = &foreign_tables(rules);
    // Whoever has opened WireGuard's ports may need no other for data.
    let wireguard = MeshPorts::below(facts.port).direct(Generation::default());
    let data = if unnamed(rules, [wireguard]).is_empty() { wireguard } else { facts.port };
    let closed = unnamed(rules, [facts.manager_port, data]).join(" and ");
    match closing_chain(rules) {
        Some(chain) if !closed.is_empty() => TOPIC.warning(
            format!("{chain} drops what it does not name, port {closed} among it"),
            cure(facts.manager_port, facts.port),
        ),
        _ if facts.legacy => TOPIC.unknown(
            "rules of iptables-legacy exist, which are not checked: iptables-legacy -S INPUT",
        ),
        Some(chain) => TOPIC.ok(format!("{chain} names the ports of the cluster")),
        None => TOPIC.ok("no input chain drops packets by default"),
    }
}

/// Unlike Docker's, our published ports are subject to the host's input rules.
pub(super) fn judge_published(
    facts: &FirewallFacts,
    ports: impl IntoIterator<Item = u16>,
) -> Option<Check> {
    let rules = foreign_tables(facts.rules.as_ref().ok()?);
    let (chain, closed) = (closing_chain(&rules)?, unnamed(&rules, ports));
    let (first, all) = (closed.first()?, closed.join(" and "));
    let text = format!("{chain} drops what it does not name, published port {all} among it");
    Some(TOPIC.warning(text, format!("unless that is meant, open it, as by `ufw allow {first}`")))
}

/// Our own rules only restrict tunnel senders; they do not override other tables.
fn foreign_tables(rules: &str) -> String {
    let rules = format!("\n{rules}");
    let others = rules
        .split("\ntable ")
        .filter(|table| !OWN_TABLES.iter().any(|own| table.starts_with(own)));
    others.map(|table| format!("table {table}\n")).collect()
}

fn unnamed(rules: &str, ports: impl IntoIterator<Item = u16>) -> Vec<String> {
    let words = || rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let ports = ports.into_iter().map(|port| port.to_string());
    ports.filter(|port| !words().any(|word| word == port)).collect()
}

fn cure(manager: u16, data: u16) -> String {
    format!(
        "let the other nodes in at {manager}/tcp, {data}/tcp and {data}/udp. ufw: `ufw allow from SUBNET`; \
         firewalld: `firewall-cmd --permanent --zone=trusted --add-source=SUBNET`, `firewall-cmd --reload`; \
         nftables: `ip saddr SUBNET accept` in the chain"
    )
}

/// The table and name of the first input chain that drops unmatched packets.
fn closing_chain(rules: &str) -> Option<String> {
    let (mut table, mut chain) = ("", "");
    let mut is_input = false;
    for line in rules.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("table ") {
            table = name.trim_end_matches([' ', '{']);
        } else if let Some(name) = line.strip_prefix("chain ") {
            chain = name.trim_end_matches([' ', '{']);
            is_input = false;
        }
        let is_hook = line.starts_with("type filter hook input");
        is_input |= is_hook;
        // firewalld has a final rule for all packets, and an accept policy.
        if (is_hook && line.contains("policy drop")) || (is_input && is_catch_all(line)) {
            return Some(format!("{table} {chain}"));
        }
    }
    None
}

/// Whether a rule matches every packet.
fn is_catch_all(rule: &str) -> bool {
    let mut words = rule.split_whitespace();
    matches!(words.next(), Some("drop" | "reject"))
        || rule.starts_with("counter packets") && matches!(words.nth(4), Some("drop" | "reject"))
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    fn state(rules: &str, legacy: bool) -> CheckState {
        judge(&FirewallFacts {
            rules: Ok(rules.to_owned()),
            legacy,
            port: 4789,
            manager_port: 2377,
        })
        .state
    }

    const DROP: &str = "table inet filter {\n\tchain input {\n\t\ttype filter hook input priority filter; policy drop;\n\t\ttcp dport 22 accept\n";

    #[test]
    fn a_chain_that_drops_the_cluster_s_ports_is_warned_of() {
        assert_eq!(state("", false), CheckState::Ok);
        assert_eq!(state(DROP, false), CheckState::Warning);
        let open = format!(
            "{DROP}\t\ttcp dport {{ 2377, 4789 }} accept\n\t\tudp dport 4789 accept\n\t}}\n}}\n"
        );
        assert_eq!(state(&open, false), CheckState::Ok);
        let half = format!("{DROP}\t\ttcp dport 2377 accept\n\t}}\n}}\n");
        let facts =
            FirewallFacts { rules: Ok(half), legacy: false, port: 4789, manager_port: 2377 };
        let text = judge(&facts).text;
        assert_eq!(text, "inet filter input drops what it does not name, port 4789 among it");
    }

    #[test]
    fn the_cluster_s_own_rules_open_nothing() {
        let own = "table inet swarmctl {\n\tchain in {\n\t\tudp dport 4789 accept\n\t\ttcp dport 2377 accept\n\t}\n}\n";
        assert_eq!(state(&format!("{DROP}\t}}\n}}\n{own}"), false), CheckState::Warning);
        assert_eq!(state(&format!("{own}{DROP}\t}}\n}}\n"), false), CheckState::Warning);
        let offload = own.replace("inet swarmctl", "ip swarmctl-offload");
        assert_eq!(state(&format!("{offload}{DROP}\t}}\n}}\n"), false), CheckState::Warning);
    }

    #[test]
    fn forwarding_is_not_meant_and_a_last_rule_counts_as_the_policy() {
        let forward = DROP.replace("hook input", "hook forward");
        assert_eq!(state(&forward, false), CheckState::Ok);
        let last = DROP.replace("policy drop", "policy accept")
            + "\t\tcounter packets 3 bytes 180 reject with icmpx admin-prohibited\n";
        assert_eq!(state(&last, false), CheckState::Warning);
        let some = DROP.replace("policy drop", "policy accept") + "\t\tct state invalid drop\n";
        assert_eq!(state(&some, false), CheckState::Ok);
    }

    #[test]
    fn unreadable_firewall_rules_are_reported() {
        assert_eq!(state("", true), CheckState::Unknown);
        let facts = FirewallFacts {
            rules: Err("not permitted".into()),
            legacy: false,
            port: 4789,
            manager_port: 2377,
        };
        assert_eq!(judge(&facts).state, CheckState::Unknown);
    }

    #[test]
    fn published_port_that_no_rule_names_is_warned_of() {
        let facts = FirewallFacts {
            rules: Ok(DROP.to_owned()),
            legacy: false,
            port: 4789,
            manager_port: 2377,
        };
        assert_eq!([22, 8080].map(|port| judge_published(&facts, [port]).is_some()), [false, true]);
    }
}
