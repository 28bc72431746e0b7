//! Tells whether the host's firewall forwards the packets of containers.
//!
//! A probe is an empty datagram from a container. Our tables count it before the firewall's forward
//! chains, and count and drop it after them, so it never leaves the host. One that the container
//! drops itself is not counted at all.

use std::net::Ipv4Addr;

use model::object::HostAlert;
use model::wire::orders::Orders;

use super::LocalContainer;
use super::rules::TABLE;

/// The port of the discard protocol.
pub const PORT: u16 = 9;
/// What the rules of a probe match.
pub(super) const MATCH: &str = "udp dport 9 udp length 8";
/// Reserved for documentation, so it takes the default route.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);

/// A datagram to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardProbe {
    /// The path of the sender's network namespace.
    pub netns: String,
    pub to: Ipv4Addr,
}

impl ForwardProbe {
    /// What to report if it is dropped.
    #[must_use]
    pub fn alert(&self) -> HostAlert {
        let allow = "On that host, allow forwarding for the interfaces ob+: see `nft list ruleset` and `iptables -S FORWARD`.";
        if self.to != OUTSIDE {
            let summary = "a firewall drops the packets between containers".to_owned();
            return HostAlert { critical: true, summary, remedy: allow.to_owned() };
        }
        HostAlert {
            critical: false,
            summary: "a firewall drops the outbound connections of containers".to_owned(),
            remedy: format!(
                "{allow} If it is meant to, allow UDP to {OUTSIDE} port {PORT}: this check, which never leaves the host."
            ),
        }
    }
}

/// One probe to another task and one to the outside, as far as there are senders.
#[must_use]
pub fn probes(orders: &Orders, local: &[LocalContainer]) -> Vec<ForwardProbe> {
    let (mut inner, mut outer) = (None, None);
    for container in local {
        let (Some(netns), Some(task)) = (&container.netns, orders.tasks.get(&container.task))
        else {
            continue;
        };
        let probe = |to| ForwardProbe { netns: netns.clone(), to };
        for own in &task.attachments {
            let Some(network) = orders.networks.get(&own.network) else { continue };
            inner = inner.or_else(|| {
                network.members.tasks.keys().copied().find(|it| *it != own.address).map(probe)
            });
            outer = outer.or_else(|| (!network.internal).then(|| probe(OUTSIDE)));
        }
    }
    inner.into_iter().chain(outer).collect()
}

/// The script for `nft` whose output [`counters`] reads.
#[must_use]
pub fn listing() -> String {
    format!("list chain inet {TABLE} forward\nlist chain ip {TABLE} probes\n")
}

/// The probes that have entered the firewall, and those that have passed it.
#[must_use]
pub fn counters(listed: &str) -> Option<(u64, u64)> {
    let rules = listed.lines().filter(|line| line.contains("udp length 8"));
    let mut counts =
        rules.map(|rule| rule.split_once("packets ")?.1.split(' ').next()?.parse().ok());
    Some((counts.next()??, counts.next()??))
}
