//! The iptables rules that containers need on the host, and their repair after a flush.
//!
//! Our own table cannot accept a packet that another table drops, so these few rules go into the
//! host's chains. Input: the output of `iptables-save -t filter`. Output: input for
//! `iptables-restore --noflush`.

use std::fmt::Write;

use model::wire::mesh::DEVICE_PREFIX;

use super::marks::{OFFLOAD_MARK, OLD_PUBLISHED_MARK, PUBLISHED_MARK};
use super::overlay::BRIDGE_PREFIX;

/// Accepts outbound container traffic, its replies and offloaded connections where the `FORWARD`
/// policy is to drop.
const OWN_CHAIN: &str = "SWARMCTL-FORWARD";
/// The engine's chain for the administrator's rules; the engine never flushes it.
const USERS_CHAIN: &str = "DOCKER-USER";
/// Leads to [`USERS_CHAIN`]. After a downgrade, release 0.1.0 would take a direct jump for its own,
/// though the mark differs, and leave the ports open.
const INPUT_CHAIN: &str = "SWARMCTL-INPUT";
/// Accepts what WireGuard has decrypted. [`super::mesh::rules`] has limited that to our ports.
const MESH_CHAIN: &str = "SWARMCTL-MESH";

/// The rules that are missing or in excess; nothing when all is well.
///
/// `forward`: whether the rules of the `FORWARD` chain count. Overlay networks are IPv4 only, published ports
/// are not.
#[must_use]
pub fn repair(saved: &str, forward: Forward) -> Option<String> {
    let mut lines = String::new();
    if forward == Forward::Keep {
        keep_forwarding(saved, &mut lines);
    }
    keep_users_rules(saved, &mut lines);
    script(&lines)
}

/// Lets the mesh through `INPUT`, if that refuses anything; nothing when all is well.
#[must_use]
pub fn admit_mesh(saved: &str) -> Option<String> {
    let filters = rules(saved, "INPUT").next().is_some() || saved.contains(":INPUT DROP");
    let in_place = rules(saved, "INPUT").any(|rule| leads_to(rule, MESH_CHAIN))
        && rules(saved, MESH_CHAIN).next().is_some();
    let mut lines = String::new();
    if filters && !in_place {
        delete_jumps(saved, "INPUT", MESH_CHAIN, &mut lines);
        let _ = writeln!(lines, ":{MESH_CHAIN} - [0:0]");
        let _ = writeln!(lines, "-A {MESH_CHAIN} -i {DEVICE_PREFIX}+ -j ACCEPT");
        let _ = writeln!(lines, "-I INPUT 1 -j {MESH_CHAIN}");
    }
    script(&lines)
}

/// Takes our rules back; nothing when there are none.
#[must_use]
pub fn removal(saved: &str) -> Option<String> {
    let mut lines = String::new();
    delete_chain(saved, "FORWARD", OWN_CHAIN, &mut lines);
    delete_chain(saved, "INPUT", MESH_CHAIN, &mut lines);
    delete_users_jumps(saved, &mut lines);
    script(&lines)
}

/// Whether the administrator has put rules into `DOCKER-USER`.
#[must_use]
pub fn has_users_rules(saved: &str) -> bool {
    rules(saved, USERS_CHAIN).any(|rule| rule != "-j RETURN")
}

/// Whether forwarded packets are filtered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forward {
    Keep,
    Ignore,
}

/// Our chain goes after the rules of the engine and others, but before a final reject-all rule.
fn keep_forwarding(saved: &str, lines: &mut String) {
    let rules: Vec<&str> = rules(saved, "FORWARD").collect();
    let end = rules.iter().position(|rule| refuses_everything(rule));
    if end.is_none() && !saved.lines().any(|line| line.starts_with(":FORWARD DROP")) {
        return;
    }
    let own = own_rules();
    let jump = rules.iter().position(|rule| leads_to(rule, OWN_CHAIN));
    let in_place = jump.is_some_and(|jump| end.is_none_or(|end| jump < end));
    // Counted, not compared: versions of iptables print the same rule differently.
    if in_place && self::rules(saved, OWN_CHAIN).count() == own.len() {
        return;
    }
    delete_jumps(saved, "FORWARD", OWN_CHAIN, lines);
    let _ = writeln!(lines, ":{OWN_CHAIN} - [0:0]");
    for rule in own {
        let _ = writeln!(lines, "-A {OWN_CHAIN} {rule}");
    }
    let _ = match end {
        // Rules are numbered from 1; any earlier jump to our chain has been removed by now.
        Some(end) => {
            let before = rules[..end].iter().filter(|rule| !leads_to(rule, OWN_CHAIN)).count();
            writeln!(lines, "-I FORWARD {} -j {OWN_CHAIN}", before + 1)
        }
        None => writeln!(lines, "-A FORWARD -j {OWN_CHAIN}"),
    };
}

/// Isolates containers from those on the engine's bridges. [`super::rules::host`] has already
/// dropped traffic between our networks, and that of internal ones.
///
/// Releases recognise their rules by number, so a change must change that too.
fn own_rules() -> [String; 6] {
    [
        format!(
            "-m mark --mark {OFFLOAD_MARK:#x}/{OFFLOAD_MARK:#x} -m conntrack --ctstate DNAT -j ACCEPT"
        ),
        format!("-i {BRIDGE_PREFIX}+ -o docker+ -j RETURN"),
        format!("-i {BRIDGE_PREFIX}+ -o br-+ -j RETURN"),
        format!("-i {BRIDGE_PREFIX}+ -j ACCEPT"),
        format!("-o {BRIDGE_PREFIX}+ -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT"),
        format!("-o {BRIDGE_PREFIX}+ -m conntrack --ctstate DNAT -j ACCEPT"),
    ]
}

/// Applies `DOCKER-USER` to our published ports, as under Swarm. They are host sockets, so their
/// packets would otherwise bypass that chain.
fn keep_users_rules(saved: &str, lines: &mut String) {
    if !has_users_rules(saved) {
        return delete_users_jumps(saved, lines);
    }
    if rules(saved, INPUT_CHAIN).next().is_none() {
        let _ = writeln!(lines, ":{INPUT_CHAIN} - [0:0]\n-A {INPUT_CHAIN} -j {USERS_CHAIN}");
    }
    if !rules(saved, "INPUT").any(|rule| leads_to(rule, INPUT_CHAIN)) {
        let mark = format!("{PUBLISHED_MARK:#x}/{PUBLISHED_MARK:#x}");
        let _ = writeln!(lines, "-I INPUT 1 -m mark --mark {mark} -j {INPUT_CHAIN}");
    }
}

fn delete_users_jumps(saved: &str, lines: &mut String) {
    delete_chain(saved, "INPUT", INPUT_CHAIN, lines);
    delete_jumps(saved, "INPUT", USERS_CHAIN, lines);
}

fn delete_chain(saved: &str, from: &str, chain: &str, lines: &mut String) {
    delete_jumps(saved, from, chain, lines);
    if has_chain(saved, chain) {
        let _ = write!(lines, "-F {chain}\n-X {chain}\n");
    }
}

/// The rules of a chain, without its name.
fn rules<'a>(saved: &'a str, chain: &'a str) -> impl Iterator<Item = &'a str> {
    saved
        .lines()
        .filter_map(move |line| line.strip_prefix("-A ")?.strip_prefix(chain)?.strip_prefix(' '))
}

fn has_chain(saved: &str, chain: &str) -> bool {
    saved
        .lines()
        .any(|line| line.strip_prefix(':').and_then(|l| l.split(' ').next()) == Some(chain))
}

fn leads_to(rule: &str, chain: &str) -> bool {
    rule.strip_suffix(chain).is_some_and(|rest| rest.ends_with("-j "))
}

fn refuses_everything(rule: &str) -> bool {
    rule == "-j DROP" || rule == "-j REJECT" || rule.starts_with("-j REJECT --reject-with ")
}

fn delete_jumps(saved: &str, from: &str, to: &str, lines: &mut String) {
    for rule in rules(saved, from).filter(|rule| leads_to(rule, to) && is_own(rule)) {
        let _ = writeln!(lines, "-D {from} {rule}");
    }
}

/// Foreign rules may send other packets to these chains.
fn is_own(rule: &str) -> bool {
    rule == format!("-j {OWN_CHAIN}")
        || rule == format!("-j {MESH_CHAIN}")
        || [PUBLISHED_MARK, OLD_PUBLISHED_MARK]
            .iter()
            .any(|mark| rule.contains(&format!("--mark {mark:#x}/")))
}

fn script(lines: &str) -> Option<String> {
    (!lines.is_empty()).then(|| format!("*filter\n{lines}COMMIT\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAIN: &str = "\
:SWARMCTL-FORWARD - [0:0]
-A SWARMCTL-FORWARD -m mark --mark 0x4000000/0x4000000 -m conntrack --ctstate DNAT -j ACCEPT
-A SWARMCTL-FORWARD -i ob+ -o docker+ -j RETURN
-A SWARMCTL-FORWARD -i ob+ -o br-+ -j RETURN
-A SWARMCTL-FORWARD -i ob+ -j ACCEPT
-A SWARMCTL-FORWARD -o ob+ -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A SWARMCTL-FORWARD -o ob+ -m conntrack --ctstate DNAT -j ACCEPT
";

    fn saved(forward: &str, rules: &str) -> String {
        format!("*filter\n:INPUT ACCEPT [0:0]\n:FORWARD {forward} [9:9]\n{rules}COMMIT\n")
    }

    fn repaired(saved: &str) -> Option<String> {
        repair(saved, Forward::Keep)
    }

    #[test]
    fn containers_are_let_out_where_the_host_forwards_nothing_by_itself() {
        assert_eq!(repaired(&saved("ACCEPT", "")), None);
        let jump = "-A FORWARD -j SWARMCTL-FORWARD\n";
        let expected = format!("*filter\n{CHAIN}{jump}COMMIT\n");
        assert_eq!(repaired(&saved("DROP", "")), Some(expected.clone()));
        assert_eq!(repaired(&saved("DROP", &format!("{jump}{CHAIN}"))), None);
        // `iptables -F` leaves the chains, without a rule.
        assert_eq!(repaired(&saved("DROP", ":SWARMCTL-FORWARD - [0:0]\n")), Some(expected));
        assert_eq!(repair(&saved("DROP", ""), Forward::Ignore), None);
    }

    #[test]
    fn our_rules_stand_before_one_that_refuses_everything() {
        let reject = "-A FORWARD -j REJECT --reject-with icmp-host-prohibited\n";
        let jump = "-A FORWARD -j SWARMCTL-FORWARD\n";
        let first = "-A FORWARD -j DOCKER-USER\n";
        let expected = format!("*filter\n{CHAIN}-I FORWARD 2 -j SWARMCTL-FORWARD\nCOMMIT\n");
        assert_eq!(repaired(&saved("ACCEPT", &format!("{first}{reject}"))), Some(expected));
        let behind = saved("ACCEPT", &format!("{first}{reject}{jump}{CHAIN}"));
        let expected = format!(
            "*filter\n-D FORWARD -j SWARMCTL-FORWARD\n{CHAIN}-I FORWARD 2 -j SWARMCTL-FORWARD\nCOMMIT\n"
        );
        assert_eq!(repaired(&behind), Some(expected));
        let well = saved("ACCEPT", &format!("{first}{jump}{reject}{CHAIN}"));
        assert_eq!(repaired(&well), None);
    }

    #[test]
    fn rules_in_docker_user_hold_for_published_ports_while_there_are_any() {
        let none = ":DOCKER-USER - [0:0]\n-A DOCKER-USER -j RETURN\n";
        let some =
            ":DOCKER-USER - [0:0]\n-A DOCKER-USER -i eth0 -j DROP\n-A DOCKER-USER -j RETURN\n";
        let jump = "INPUT -m mark --mark 0x200000/0x200000 -j DOCKER-USER\n";
        let chain = ":SWARMCTL-INPUT - [0:0]\n-A SWARMCTL-INPUT -j DOCKER-USER\n";
        let rule = "-m mark --mark 0x1000000/0x1000000 -j SWARMCTL-INPUT\n";
        assert_eq!(repaired(&saved("ACCEPT", none)), None);
        // Also beside the jump of release 0.1.0.
        for rules in [some, &format!("-A {jump}{some}")] {
            assert_eq!(
                repaired(&saved("ACCEPT", rules)),
                Some(format!("*filter\n{chain}-I INPUT 1 {rule}COMMIT\n"))
            );
        }
        assert_eq!(repaired(&saved("ACCEPT", &format!("{chain}-A INPUT {rule}{some}"))), None);
        let deleted = format!("*filter\n-D {jump}COMMIT\n");
        assert_eq!(repaired(&saved("ACCEPT", &format!("-A {jump}{none}"))), Some(deleted));
    }

    #[test]
    fn firewall_cleanup_removes_only_own_rules() {
        assert_eq!(removal(&saved("DROP", "-A FORWARD -j DOCKER-USER\n")), None);
        let rules =
            format!("-A FORWARD -j SWARMCTL-FORWARD\n-A INPUT -i eth1 -j DOCKER-USER\n{CHAIN}");
        let expected = "*filter\n-D FORWARD -j SWARMCTL-FORWARD\n-F SWARMCTL-FORWARD\n-X SWARMCTL-FORWARD\nCOMMIT\n";
        assert_eq!(removal(&saved("DROP", &rules)).as_deref(), Some(expected));
    }
}
